//! Outbound HTTP requests and TCP sockets on behalf of functions. See OVERVIEW.md.

mod egress;
mod exact;
mod failure;
mod gzip;
mod headers;
pub(crate) mod host;
mod members;
mod metrics;
mod pools;
mod ports;
mod proxy;
mod redirect;
mod resolver;
mod slots;
mod streaming;
pub(crate) mod tcp;
pub(crate) mod tcp_stream;
#[cfg(test)]
pub(crate) mod tests;
mod upload;
mod websocket;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use orama_proto::Namespace;
use orama_proto::limits::{FETCH_BODY_MAX_BYTES, FETCH_MAX_SECS, FETCH_REDIRECTS_MAX};
use prometheus::Registry;
use reqwest::header::{
    ACCEPT_ENCODING, CONNECTION, CONTENT_LENGTH, HeaderMap, HeaderValue, RANGE, UPGRADE,
};
use reqwest::{Method, Url};
use tokio::time::{Instant, timeout_at};

use crate::runtime::call_deadline::CallDeadline;
use crate::runtime::operations::Input;
use crate::tenant_limit::{Permit, TenantLimit};
use gzip::Gunzip;
use metrics::Metrics;
use pools::{Connection, Pools};
use redirect::Sent;
use resolver::Lookup;
use slots::Slots;

pub use egress::{AllowRule, BlockedAddress, Egress};
pub use failure::{Failure, Problem};
pub use headers::{check as check_headers, is_hop_by_hop};
pub use members::{FUNCTION_HEADER, Members};
pub use ports::TcpPorts;
pub use proxy::{InvalidProxy, Proxy, ProxyException};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A request to send.
#[derive(Debug, Default, Clone)]
pub struct Request {
    /// GET when empty.
    pub method: String,
    /// http or https.
    pub url: String,
    /// Headers that control the connection are left out.
    pub headers: Vec<(String, String)>,
    pub body: Bytes,
}

/// The response, whatever its status.
#[derive(Debug)]
pub struct Response {
    /// The status after all redirects.
    pub status: u16,
    pub headers: HeaderMap,
    /// The body without its content encoding.
    pub body: Vec<u8>,
}

/// How a response is received.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// As a whole, within the timeout of a request.
    Buffered,
    /// As a stream with backpressure and no timeout.
    Stream { follows_redirects: bool },
    /// As a stream, for a request of `exact.rs`. Nothing is decompressed, and no redirect is followed.
    Exact,
    /// As a stream that is upgraded to a WebSocket.
    WebSocket,
}

impl Mode {
    fn follows_redirects(self) -> bool {
        match self {
            Self::Buffered => true,
            Self::Stream { follows_redirects } => follows_redirects,
            Self::Exact | Self::WebSocket => false,
        }
    }
}

/// A response whose head has arrived.
struct OpenResponse {
    response: reqwest::Response,
    /// The requested host, for error messages.
    host: String,
    redirected: bool,
    gunzip: Option<Box<Gunzip>>,
    /// Taken from `response` by [`Self::keep_trailers`].
    body: Option<reqwest::Body>,
    trailers: Option<HeaderMap>,
    slot: Permit,
}

impl OpenResponse {
    /// Makes reading the body also read its trailers. Of the head, only the status remains.
    fn keep_trailers(&mut self) {
        let mut rest = hyper::Response::new(Bytes::new());
        *rest.status_mut() = self.response.status();
        self.body = Some(std::mem::replace(&mut self.response, rest.into()).into());
    }

    /// The next part of the body, before it is decompressed.
    async fn receive(&mut self) -> Result<Option<Bytes>, Failure> {
        let status = self.response.status().as_u16();
        let cut_off = |error| Failure::from_reqwest(status, &self.host, &error);
        let Some(body) = &mut self.body else {
            return self.response.chunk().await.map_err(cut_off);
        };
        while let Some(frame) = body.frame().await.transpose().map_err(cut_off)? {
            match frame.into_data() {
                Ok(data) => return Ok(Some(data)),
                Err(frame) => self.trailers = frame.into_trailers().ok(),
            }
        }
        Ok(None)
    }

    /// The next part of the body.
    async fn chunk(&mut self) -> Result<Option<Bytes>, Failure> {
        let output = loop {
            let Some(gunzip) = &mut self.gunzip else {
                return self.receive().await;
            };
            if let Some(output) = gunzip.next().transpose() {
                break output.map(Some);
            }
            match (self.receive().await?, &mut self.gunzip) {
                (Some(input), Some(gunzip)) => gunzip.push(input),
                (_, gunzip) => {
                    let finished = gunzip.as_mut().map_or(Ok(()), |it| it.finish());
                    break finished.map(|()| None);
                }
            }
        };
        output.map_err(|error| {
            let host = &self.host;
            let text =
                format!("the response from {host} was cut off, or is not valid gzip: {error}");
            Failure::new(self.response.status().as_u16(), Problem::Failed(text))
        })
    }
}

/// The HTTP client of a node.
pub struct Outbound {
    egress: Arc<Egress>,
    members: Members,
    lookup: Lookup,
    pools: Pools,
    slots: Slots,
    /// The timeout of a request.
    timeout: Duration,
    stall_timeout: Duration,
    metrics: Metrics,
}

impl Outbound {
    /// Creates a client that reaches the addresses that `egress` allows, except the members' internal ports.
    pub fn new(
        egress: Egress,
        members: Members,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Self::resolving(egress, members, resolver::system, registry)
    }

    fn resolving(
        egress: Egress,
        members: Members,
        lookup: Lookup,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let egress = Arc::new(egress);
        let metrics = Metrics::register(registry)?;
        Ok(Self {
            pools: Pools::new(Arc::clone(&egress), lookup, metrics.pools.clone()),
            egress,
            members,
            lookup,
            slots: Slots::register(registry)?,
            timeout: Duration::from_secs(FETCH_MAX_SECS),
            stall_timeout: upload::STALL_TIMEOUT,
            metrics,
        })
    }

    /// Sends the node's own request and reads the response. Waits while the namespace or the node has too many
    /// requests in progress. Dropping the future cancels the request.
    ///
    /// # Errors
    /// No complete response arrived. An HTTP error status is not an error.
    pub async fn send(&self, namespace: &Namespace, request: Request) -> Result<Response, Failure> {
        let deadline = Instant::now() + self.timeout;
        self.send_until(
            &self.slots.platform,
            namespace,
            request,
            deadline,
            CallDeadline::default(),
        )
        .await
    }

    async fn send_until(
        &self,
        limit: &Arc<TenantLimit>,
        namespace: &Namespace,
        request: Request,
        deadline: Instant,
        call_deadline: CallDeadline,
    ) -> Result<Response, Failure> {
        let mut running = self.metrics.begin();
        let exchange = self.exchange(limit, namespace, request, deadline);
        let result = within(&call_deadline, exchange).await;
        running.record(&result);
        result
    }

    /// Checks that a string is a valid and allowed base URL.
    pub fn check_base(&self, text: &str) -> Result<(), Failure> {
        let url = url(text)?;
        if url.query().is_some() || url.fragment().is_some() {
            return Err(Failure::request(
                "it must end with its path, without ? and #".into(),
            ));
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(Failure::request(
                "it must be without credentials, because it is not kept secret".into(),
            ));
        }
        self.egress.check_url(&url)?;
        // Host names are checked when they are resolved. Only well-known names can be rejected now.
        self.egress
            .allowed_addresses(url.host_str().unwrap_or_default(), Vec::new())?;
        Ok(())
    }

    /// Checks and sends a request, and waits for the head of its response. `input` is a streamed body. `deadline`
    /// limits the wait for a slot, and in [`Mode::Buffered`] also the wait for the response.
    async fn begin(
        &self,
        limit: &Arc<TenantLimit>,
        namespace: &Namespace,
        request: Request,
        input: Option<Input>,
        mode: Mode,
        deadline: Instant,
    ) -> Result<OpenResponse, Failure> {
        let method = method(&request.method, mode)?;
        let url = match mode {
            Mode::Exact => exact::url(&request.url)?,
            _ => url(&request.url)?,
        };
        let mut headers = headers::parse(&request.headers)?;
        headers.insert(FUNCTION_HEADER, HeaderValue::from_static("1"));
        // Request only gzip by default. Brotli is supported, but its decoder may need 16 MiB per response.
        // Servers ignore a range when they compress.
        let encoding = if headers.contains_key(RANGE) {
            "identity"
        } else {
            "gzip"
        };
        if mode == Mode::Exact {
            exact::add_host(&mut headers, &request.headers, &url, &self.egress)?;
        } else {
            let encoding = HeaderValue::from_static(encoding);
            headers.entry(ACCEPT_ENCODING).or_insert(encoding);
        }
        if mode == Mode::WebSocket {
            headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
            headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
        }
        let has_body = input.is_some() || !request.body.is_empty();
        if !has_body && [Method::POST, Method::PUT, Method::PATCH].contains(&method) {
            // Some servers require a length even for an empty body.
            headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        if request.body.len() > FETCH_BODY_MAX_BYTES {
            let bytes = request.body.len();
            return Err(Failure::request(format!(
                "the body has {bytes} bytes, the limit is {FETCH_BODY_MAX_BYTES}"
            )));
        }
        let host = url.host_str().unwrap_or_default().to_owned();
        let start_by = deadline.min(Instant::now() + self.timeout);
        timeout_at(start_by, self.check_destination(&method, &url))
            .await
            .map_err(|_| Failure::new(0, Problem::Timeout))??;

        let slot = acquire_slot(limit, namespace, start_by).await?;

        let connection = connection(mode, &host, input.as_ref());
        let client = self.pools.client(namespace, &url, connection, mode).await?;
        let mut builder = client.request(method, url).headers(headers);
        let watcher = input.as_ref().map(Input::watcher);
        if let Some(input) = input {
            builder = upload::attach(builder, input);
        } else if has_body {
            builder = builder.body(request.body);
        }
        let request = builder
            .build()
            .map_err(|error| Failure::from_reqwest(0, &host, &error))?;
        let response = self.follow(namespace, client, request, mode);
        let (response, redirected) = match mode {
            Mode::Buffered => timeout_at(deadline, response)
                .await
                .map_err(|_| Failure::new(0, Problem::Timeout))??,
            _ => upload::unless_stalled(response, watcher, self.stall_timeout).await??,
        };
        Ok(OpenResponse {
            response,
            host,
            redirected,
            gunzip: None,
            body: None,
            trailers: None,
            slot,
        })
    }

    /// Waits for a slot of a function's request.
    async fn request_slot(&self, namespace: &Namespace) -> Result<Permit, Failure> {
        let deadline = Instant::now() + self.timeout;
        acquire_slot(&self.slots.requests, namespace, deadline).await
    }

    /// Checks what the resolver of a connection cannot check.
    async fn check_destination(&self, method: &Method, url: &Url) -> Result<(), Failure> {
        self.egress.check_url(url)?;
        if members::is_mesh(&self.members, self.lookup, url).await {
            let host = url.host_str().unwrap_or_default().to_owned();
            return Err(Failure::new(0, Problem::Mesh(host)));
        }
        if let Some(proxy) = &self.egress.proxy {
            proxy.check(&self.egress, self.lookup, method, url).await?;
        }
        Ok(())
    }

    /// Sends a checked request, and follows redirects. Returns the last response, and whether there was a redirect.
    async fn follow(
        &self,
        namespace: &Namespace,
        mut client: reqwest::Client,
        mut request: reqwest::Request,
        mode: Mode,
    ) -> Result<(reqwest::Response, bool), Failure> {
        for redirects in 0..=FETCH_REDIRECTS_MAX {
            let mut host = request.url().host_str().unwrap_or_default().to_owned();
            if redirects > 0 {
                self.check_destination(request.method(), request.url())
                    .await?;
                let connection = connection(mode, &host, None);
                client = self
                    .pools
                    .client(namespace, request.url(), connection, mode)
                    .await?;
            }
            if self.egress.proxy_for(request.url()).is_some() {
                host.push_str(" through the egress proxy");
                proxy::bypass_cache(&mut request);
            }
            let sent = Sent::keep(&request);
            let mut result = client.execute(request).await;
            // A server may close a keep-alive connection just as it is reused.
            if result.as_ref().is_err_and(failure::is_connection_lost)
                && let Some(retry) = sent.repeat()
            {
                result = client.execute(retry).await;
            }
            let response = result.map_err(|error| Failure::from_reqwest(0, &host, &error))?;
            if let Some(proxy) = &self.egress.proxy {
                proxy.check_response(&response)?;
            }
            if mode.follows_redirects()
                && let Some(next) = sent.follow(&response)?
            {
                request = next;
            } else {
                return Ok((response, redirects > 0));
            }
        }
        Err(Failure::new(0, Problem::Redirects))
    }

    async fn exchange(
        &self,
        limit: &Arc<TenantLimit>,
        namespace: &Namespace,
        request: Request,
        deadline: Instant,
    ) -> Result<Response, Failure> {
        let mut open_response = self
            .begin(limit, namespace, request, None, Mode::Buffered, deadline)
            .await?;
        open_response.gunzip = Gunzip::for_response(&mut open_response.response);
        let status = open_response.response.status().as_u16();
        let declared = open_response.response.content_length().unwrap_or(0);
        let mut body = Vec::with_capacity(declared.min(FETCH_BODY_MAX_BYTES as u64) as usize);
        loop {
            match timeout_at(deadline, open_response.chunk()).await {
                Ok(Ok(Some(chunk))) if body.len() + chunk.len() > FETCH_BODY_MAX_BYTES => {
                    return Err(Failure::new(status, Problem::TooLarge));
                }
                Ok(Ok(Some(chunk))) => body.extend_from_slice(&chunk),
                Ok(Ok(None)) => break,
                Ok(Err(failure)) => return Err(failure),
                Err(_) => return Err(Failure::new(status, Problem::Timeout)),
            }
        }
        Ok(Response {
            status,
            headers: std::mem::take(open_response.response.headers_mut()),
            body,
        })
    }
}

async fn within<T>(
    deadline: &CallDeadline,
    call: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    deadline.limit(call).await?
}

async fn acquire_slot(
    limit: &Arc<TenantLimit>,
    namespace: &Namespace,
    deadline: Instant,
) -> Result<Permit, Failure> {
    timeout_at(deadline, limit.acquire(namespace))
        .await
        .map_err(|_| Failure::new(0, Problem::Busy))
}

fn connection(mode: Mode, host: &str, input: Option<&Input>) -> Connection {
    match input {
        // Apple's push service requires HTTP/2, and its responses are too small to stall a connection.
        None if mode == Mode::Buffered || host.ends_with(".push.apple.com") => Connection::Any,
        Some(input) if input.length().is_none() => Connection::NewHttp1,
        _ => Connection::Http1,
    }
}

fn method(text: &str, mode: Mode) -> Result<Method, Failure> {
    let method = match text {
        "" => Ok(Method::GET),
        text if mode == Mode::Exact => Method::from_bytes(text.as_bytes()),
        text => Method::from_bytes(text.to_ascii_uppercase().as_bytes()),
    };
    match method {
        // Reject CONNECT, because tunnels are not supported.
        Ok(method) if method != Method::CONNECT => Ok(method),
        _ => Err(Failure::request(format!(
            "{text:?} is not a supported HTTP method"
        ))),
    }
}

fn url(text: &str) -> Result<Url, Failure> {
    let url =
        Url::parse(text).map_err(|error| Failure::request(format!("the URL is wrong: {error}")))?;
    match url.scheme() {
        "http" | "https" => Ok(url),
        other => Err(Failure::request(format!(
            "the URL must begin with http or https, not {other}"
        ))),
    }
}
