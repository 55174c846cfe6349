//! Outbound HTTP requests and TCP sockets on behalf of functions. See OVERVIEW.md.

mod egress;
mod failure;
mod gzip;
mod headers;
pub(crate) mod host;
mod members;
mod metrics;
mod ports;
mod resolver;
mod slots;
mod streaming;
pub(crate) mod tcp;
#[cfg(test)]
pub(crate) mod tests;
mod upload;
mod websocket;

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use orama_proto::Namespace;
use orama_proto::limits::{FETCH_BODY_MAX_BYTES, FETCH_MAX_SECS, FETCH_REDIRECTS_MAX};
use prometheus::Registry;
use reqwest::header::{
    ACCEPT_ENCODING, CONNECTION, CONTENT_LENGTH, HeaderMap, HeaderValue, RANGE, UPGRADE,
};
use reqwest::{Client, Method, Url, redirect};
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};

use crate::runtime::operations::Input;
use crate::tenant_limit::{Permit, TenantLimit};
use gzip::Gunzip;
use metrics::Metrics;
use resolver::{Lookup, Resolver};
use slots::Slots;

pub use egress::{AllowRule, BlockedAddress, Egress};
pub use failure::{Failure, Problem};
pub use headers::{check as check_headers, is_hop_by_hop};
pub use members::{FUNCTION_HEADER, Members};
pub use ports::TcpPorts;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an unused connection is kept for the next request to the same host.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const IDLE_PER_HOST: usize = 32;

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
    /// As a stream that is upgraded to a WebSocket.
    WebSocket,
}

/// The redirects of one request.
struct Redirects {
    are_followed: bool,
    happened: Cell<bool>,
}

tokio::task_local! {
    /// Per-request redirect settings. They are task-local because reqwest has only one redirect policy per client.
    static REDIRECTS: Redirects;
}

/// A response whose head has arrived.
struct OpenResponse {
    response: reqwest::Response,
    /// The requested host, for error messages.
    host: String,
    redirected: bool,
    gunzip: Option<Box<Gunzip>>,
    slot: Permit,
}

impl OpenResponse {
    /// The next part of the body.
    async fn chunk(&mut self) -> Result<Option<Bytes>, Failure> {
        let status = self.response.status().as_u16();
        let host = &self.host;
        let cut_off = |error| Failure::from_reqwest(status, host, &error);
        let Some(gunzip) = &mut self.gunzip else {
            return self.response.chunk().await.map_err(cut_off);
        };
        let invalid = |error| {
            let text =
                format!("the response from {host} was cut off, or is not valid gzip: {error}");
            Failure::new(status, Problem::Failed(text))
        };
        loop {
            if let Some(output) = gunzip.next().map_err(invalid)? {
                return Ok(Some(output));
            }
            match self.response.chunk().await.map_err(cut_off)? {
                Some(input) => gunzip.push(input),
                None => return gunzip.finish().map(|()| None).map_err(invalid),
            }
        }
    }
}

/// The HTTP client of a node.
pub struct Outbound {
    egress: Arc<Egress>,
    members: Members,
    lookup: Lookup,
    /// Created for the first request, because it reads the system's certificates.
    client: OnceCell<Client>,
    /// Speaks only HTTP/1.1. On a shared HTTP/2 connection, one tenant's unread responses would use up the flow
    /// control window and stall those of the others.
    client_for_streams: OnceCell<Client>,
    /// For bodies of unknown length. It reuses no connection, because after an HTTP/1.0 response hyper speaks HTTP/1.0,
    /// and silently drops such a body.
    client_without_pool: OnceCell<Client>,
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
        Ok(Self {
            egress: Arc::new(egress),
            members,
            lookup,
            client: OnceCell::new(),
            client_for_streams: OnceCell::new(),
            client_without_pool: OnceCell::new(),
            slots: Slots::register(registry)?,
            timeout: Duration::from_secs(FETCH_MAX_SECS),
            stall_timeout: upload::STALL_TIMEOUT,
            metrics: Metrics::register(registry)?,
        })
    }

    /// Sends the node's own request and reads the response. Waits while the namespace or the node has too many
    /// requests in progress. Dropping the future cancels the request.
    ///
    /// # Errors
    /// No complete response arrived. An HTTP error status is not an error.
    pub async fn send(&self, namespace: &Namespace, request: Request) -> Result<Response, Failure> {
        let deadline = Instant::now() + self.timeout;
        self.send_until(&self.slots.platform, namespace, request, deadline)
            .await
    }

    async fn send_until(
        &self,
        limit: &Arc<TenantLimit>,
        namespace: &Namespace,
        request: Request,
        deadline: Instant,
    ) -> Result<Response, Failure> {
        let mut running = self.metrics.begin();
        let result = self.exchange(limit, namespace, request, deadline).await;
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
        let method = method(&request.method)?;
        let url = url(&request.url)?;
        let mut headers = headers::parse(&request.headers)?;
        headers.insert(FUNCTION_HEADER, HeaderValue::from_static("1"));
        // Request only gzip by default. Brotli is supported, but its decoder may need 16 MiB per response.
        // Servers ignore a range when they compress.
        let encoding = if headers.contains_key(RANGE) {
            "identity"
        } else {
            "gzip"
        };
        headers
            .entry(ACCEPT_ENCODING)
            .or_insert(HeaderValue::from_static(encoding));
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
        self.egress.check_url(&url)?;
        let host = url.host_str().unwrap_or_default().to_owned();
        let start_by = deadline.min(Instant::now() + self.timeout);
        match timeout_at(start_by, members::is_mesh(&self.members, self.lookup, &url)).await {
            Ok(false) => {}
            Ok(true) => return Err(Failure::new(0, Problem::Mesh(host))),
            Err(_) => return Err(Failure::new(0, Problem::Timeout)),
        }

        let slot = acquire_slot(limit, namespace, start_by).await?;

        let (client, kind, idle_per_host) = if may_use_http2(mode, &host, input.as_ref()) {
            (&self.client, Mode::Buffered, IDLE_PER_HOST)
        } else if input.as_ref().is_some_and(|input| input.length().is_none()) {
            (&self.client_without_pool, mode, 0)
        } else {
            (&self.client_for_streams, mode, IDLE_PER_HOST)
        };
        let client = client
            .get_or_try_init(|| self.make_client(kind, idle_per_host))
            .await?;
        let is_idempotent = [Method::GET, Method::HEAD].contains(&method);
        let mut builder = client.request(method, url).headers(headers);
        let watcher = input.as_ref().map(Input::watcher);
        if let Some(input) = input {
            builder = upload::attach(builder, input);
        } else if has_body {
            builder = builder.body(request.body);
        }
        // Retry idempotent requests once, because a server may close a keep-alive connection just as it is reused.
        let retry = builder.try_clone().filter(|_| is_idempotent);
        let redirects = Redirects {
            are_followed: match mode {
                Mode::Buffered => true,
                Mode::Stream { follows_redirects } => follows_redirects,
                Mode::WebSocket => false,
            },
            happened: Cell::new(false),
        };
        let response = REDIRECTS.scope(redirects, async {
            let response = match (builder.send().await, retry) {
                (Err(error), Some(retry)) if failure::is_connection_lost(&error) => {
                    retry.send().await
                }
                (response, _) => response,
            };
            (
                response,
                REDIRECTS.with(|redirects| redirects.happened.get()),
            )
        });
        let (response, redirected) = match mode {
            Mode::Buffered => timeout_at(deadline, response)
                .await
                .map_err(|_| Failure::new(0, Problem::Timeout))?,
            _ => upload::unless_stalled(response, watcher, self.stall_timeout).await?,
        };
        Ok(OpenResponse {
            response: response.map_err(|error| Failure::from_reqwest(0, &host, &error))?,
            host,
            redirected,
            gunzip: None,
            slot,
        })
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
        let mut body = Vec::new();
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

    async fn make_client(&self, mode: Mode, idle_per_host: usize) -> Result<Client, Failure> {
        let egress = Arc::clone(&self.egress);
        let lookup = self.lookup;
        let members = Arc::clone(&self.members);
        let built = tokio::task::spawn_blocking(move || {
            build(&egress, &members, lookup, mode, idle_per_host)
        });
        let not_set_up = || Failure::new(0, Problem::NotSetUp);
        built.await.map_err(|_| not_set_up())?.map_err(|error| {
            tracing::error!(%error, "the outbound HTTP client cannot be created");
            not_set_up()
        })
    }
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

/// Whether a request may share an HTTP/2 connection with other namespaces.
fn may_use_http2(mode: Mode, host: &str, input: Option<&Input>) -> bool {
    // Apple's push service requires HTTP/2, and its responses are too small to stall a shared connection. A streamed
    // body, however, would occupy one of the connection's streams for as long as the guest likes.
    mode == Mode::Buffered || (input.is_none() && host.ends_with(".push.apple.com"))
}

fn install_crypto_provider() {
    // Ignore the error: it only means that a provider is already installed.
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms")]
    let _ = rustls::crypto::ring::default_provider().install_default();
}

fn build(
    egress: &Arc<Egress>,
    members: &Members,
    lookup: Lookup,
    mode: Mode,
    idle_per_host: usize,
) -> Result<Client, reqwest::Error> {
    install_crypto_provider();
    let builder = || {
        let policy = Arc::clone(egress);
        let egress = Arc::clone(egress);
        let members = Arc::clone(members);
        let builder = match mode {
            Mode::Buffered => Client::builder(),
            _ => Client::builder().http1_only(),
        };
        builder
            .user_agent(concat!("orama/", env!("CARGO_PKG_VERSION")))
            // Proxy settings in the node's environment are not meant for tenants.
            .no_proxy()
            .no_gzip()
            .dns_resolver(Resolver { egress, lookup })
            .redirect(redirect::Policy::custom(move |next| {
                let is_followed = REDIRECTS.try_with(|redirects| {
                    redirects.happened.set(redirects.are_followed);
                    redirects.are_followed
                });
                if !is_followed.unwrap_or(false) {
                    return next.stop();
                }
                if next.previous().len() > FETCH_REDIRECTS_MAX {
                    return next.error(Problem::Redirects);
                }
                if members::names_mesh(&members, next.url()) {
                    let host = next.url().host_str().unwrap_or_default().to_owned();
                    return next.error(Problem::Mesh(host));
                }
                match policy.check_url(next.url()) {
                    Ok(()) => next.follow(),
                    Err(blocked) => next.error(blocked),
                }
            }))
            .referer(false)
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(idle_per_host)
    };
    builder().build().or_else(|error| {
        // A machine without certificates can still speak plain HTTP.
        let client = builder().tls_certs_only([]).build()?;
        tracing::warn!(%error, "no CA certificates are installed: functions cannot use https");
        Ok(client)
    })
}

fn method(text: &str) -> Result<Method, Failure> {
    let method = match text {
        "" => Ok(Method::GET),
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
