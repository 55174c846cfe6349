//! The HTTP client for a gateway. Redirects are not followed, so that a credential is sent to that gateway
//! only.

mod version_check;

use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use orama_proto::api::WhoAmI;
use orama_proto::cli_version::CliVersion;
use reqwest::header::{HeaderMap, USER_AGENT};
use reqwest::multipart::Form;
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::net::TcpStream;

use super::environments::normalized_url;
use super::error::{ApiFailure, CliError, ConnectionFault, Result};
use super::failover::Gateways;
use super::target::Token;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Below any usual keep-alive timeout, so that an upload after a long build does not race with the gateway's close.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// The timeout of calls that only read or change metadata.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The size limit of a response. A function's output has at most 8 MiB, and JSON may need six characters for a byte.
const RESPONSE_MAX_BYTES: usize = 64 * 1024 * 1024;
/// How much of an error body is shown if it is not a JSON envelope.
const ERROR_EXCERPT_BYTES: usize = 500;

/// A successful response.
pub struct Response {
    status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
    url: String,
}

impl Response {
    /// Whether the work continues after the response (202).
    pub fn accepted(&self) -> bool {
        self.status == 202
    }

    /// Parses the body as a type of the API.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T> {
        self.parse_borrowed()
    }

    /// Parses the body without copying its strings.
    pub fn parse_borrowed<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(|e| CliError::BadResponse {
            url: self.url.clone(),
            reason: e.to_string(),
        })
    }

    /// A header as text; empty when it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .and_then(|v| v.to_str().ok())
            .unwrap_or("")
    }
}

/// Connects to one cluster with one credential.
pub struct Client {
    http: reqwest::Client,
    base: Url,
    gateways: Gateways,
    token: Option<Token>,
    version: CliVersion<'static>,
    /// Set once the gateway's version has passed the check.
    node_version: OnceLock<String>,
}

impl Client {
    /// Creates a client, which connects on its first request.
    pub fn new(base: Url, token: Option<Token>) -> Result<Self> {
        Self::with_fallbacks(base, &[], token)
    }

    pub fn with_fallbacks(base: Url, fallbacks: &[Url], token: Option<Token>) -> Result<Self> {
        let urls = [std::slice::from_ref(&base), fallbacks].concat();
        orama_proto::tls::install_provider();
        let mut builder = reqwest::Client::builder()
            // A TLS proxy may offer HTTP/2, which cannot upgrade a request to a WebSocket.
            .http1_only()
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .redirect(reqwest::redirect::Policy::none());
        if urls.iter().all(|url| url.scheme() == "http") {
            // Plain HTTP needs no system certificates. Reading them takes time and may fail.
            builder = builder.tls_certs_only([]);
        }
        if urls.iter().all(is_loopback) {
            builder = builder.no_proxy();
        }
        let http = builder
            .build()
            .map_err(|e| CliError::Failed(format!("cannot set up HTTP: {}", root_cause(&e))))?;
        Ok(Self {
            http,
            base,
            gateways: Gateways::new(&urls),
            token,
            version: CliVersion {
                version: env!("CARGO_PKG_VERSION"),
                is_maintenance: false,
            },
            node_version: OnceLock::new(),
        })
    }

    /// The URL of the gateway in use.
    pub fn url(&self) -> String {
        self.gateways.current().to_owned()
    }

    pub async fn get(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Response> {
        let request = self.build_request(Method::GET, path, query)?;
        self.send(request).await
    }

    /// Checks that the gateway accepts the credential.
    ///
    /// # Errors
    /// [`CliError::Auth`] when it does not.
    pub async fn check_credential(&self) -> Result<()> {
        let response = self.get(&["auth", "whoami"], &[]).await?;
        if response.parse::<WhoAmI>()?.authenticated {
            return Ok(());
        }
        let message = format!("{} does not accept the credential", self.url());
        Err(CliError::Auth(message))
    }

    pub async fn delete(&self, path: &[&str]) -> Result<Response> {
        self.delete_with_query(path, &[]).await
    }

    pub async fn delete_with_query(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<Response> {
        let request = self.build_request(Method::DELETE, path, query)?;
        self.send(request).await
    }

    /// Sends a JSON body with PUT or PATCH.
    pub async fn json<T: Serialize>(
        &self,
        method: Method,
        path: &[&str],
        body: &T,
    ) -> Result<Response> {
        let request = self.build_request(method, path, &[])?;
        self.send(request.json(body)).await
    }

    /// Sends a JSON body with POST.
    pub async fn post<T: Serialize>(&self, path: &[&str], body: &T) -> Result<Response> {
        self.post_within(path, body, CALL_TIMEOUT).await
    }

    /// Like [`Self::post`], with a custom timeout.
    pub async fn post_within<T: Serialize>(
        &self,
        path: &[&str],
        body: &T,
        timeout: Duration,
    ) -> Result<Response> {
        let request = self.build_request(Method::POST, path, &[])?;
        self.send(request.timeout(timeout).json(body)).await
    }

    /// Sends a form with POST.
    pub async fn form(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        form: Form,
        timeout: Duration,
    ) -> Result<Response> {
        let request = self.build_request(Method::POST, path, query)?;
        self.send(request.timeout(timeout).multipart(form)).await
    }

    /// Sends raw bytes with POST.
    pub async fn bytes(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        body: Vec<u8>,
        timeout: Duration,
    ) -> Result<Response> {
        let request = self
            .build_request(Method::POST, path, query)?
            .header(reqwest::header::CONTENT_TYPE, "application/json");
        self.send(request.timeout(timeout).body(body)).await
    }

    /// Sends a tar archive with PUT.
    pub async fn put_archive(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        body: reqwest::Body,
        timeout: Duration,
    ) -> Result<Response> {
        let request = self
            .build_request(Method::PUT, path, query)?
            .header(reqwest::header::CONTENT_TYPE, "application/x-tar");
        self.send(request.timeout(timeout).body(body)).await
    }

    /// Downloads a response of any length into a file. Returns its size.
    ///
    /// # Errors
    /// A truncated response is an error.
    pub async fn download(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        writer: &mut (impl std::io::Write + ?Sized),
        name: &std::path::Path,
        timeout: Duration,
    ) -> Result<u64> {
        let request = self.build_request(Method::GET, path, query)?;
        let saved = self.save(request.timeout(timeout), writer, name).await;
        saved.map(|(bytes, _)| bytes)
    }

    /// Like [`Self::download`], and also returns the headers.
    pub(super) async fn save(
        &self,
        request: RequestBuilder,
        writer: &mut (impl std::io::Write + ?Sized),
        name: &std::path::Path,
    ) -> Result<(u64, HeaderMap)> {
        self.node_version().await?;
        let mut response = self
            .gateways
            .send(request)
            .await
            .map_err(|e| self.unreachable(&e))?;
        if !response.status().is_success() {
            return Err(self.rejection(response).await);
        }
        let content_length = response.content_length();
        let mut bytes = 0;
        while let Some(chunk) = self.next_chunk(&mut response).await? {
            bytes += chunk.len() as u64;
            writer
                .write_all(&chunk)
                .map_err(CliError::file("cannot write", name))?;
        }
        match content_length {
            Some(length) if length != bytes => {
                Err(self.bad_response(format!("received {bytes} of {length} bytes")))
            }
            _ => Ok((bytes, std::mem::take(response.headers_mut()))),
        }
    }

    /// The URL of these path segments and query parameters, each percent-encoded.
    fn endpoint(&self, segments: &[&str], query: &[(&str, &str)]) -> Result<Url> {
        // `Url` removes `.` and `..`, which would change the path.
        if segments.iter().any(|s| matches!(*s, "" | "." | "..")) {
            return Err(CliError::Usage("a name is empty, '.' or '..'".into()));
        }
        let mut url = self.base.clone();
        match url.path_segments_mut() {
            Ok(mut path) => {
                path.pop_if_empty().push("v1").extend(segments);
            }
            Err(()) => return Err(CliError::Usage(format!("{} has no path", self.base))),
        }
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        Ok(url)
    }

    /// Builds a request for [`Self::open`] or [`Self::send`].
    pub(super) fn build_request(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<RequestBuilder> {
        let request = self
            .http
            .request(method, self.endpoint(path, query)?)
            .header(USER_AGENT, self.version.user_agent())
            .timeout(CALL_TIMEOUT);
        Ok(match &self.token {
            Some(token) => request.bearer_auth(token.as_str()),
            None => request,
        })
    }

    /// Sends a request and returns its response without reading the body, for connections that stay open.
    pub(super) async fn open(&self, request: RequestBuilder) -> Result<reqwest::Response> {
        self.node_version().await?;
        let response = self
            .gateways
            .send(request)
            .await
            .map_err(|e| self.unreachable(&e))?;
        match response.status() {
            StatusCode::SWITCHING_PROTOCOLS => Ok(response),
            _ => Err(self.rejection(response).await),
        }
    }

    /// Reads the error from a response with an unexpected status.
    async fn rejection(&self, response: reqwest::Response) -> CliError {
        let status = response.status().as_u16();
        let headers = response.headers().clone();
        match self.read(response).await {
            Ok(body) => CliError::Api(failure(status, &body, &headers)),
            Err(error) => error,
        }
    }

    /// Sends a request that [`Self::build_request`] built.
    pub(super) async fn send(&self, request: RequestBuilder) -> Result<Response> {
        self.node_version().await?;
        self.send_unchecked(request).await
    }

    async fn send_unchecked(&self, request: RequestBuilder) -> Result<Response> {
        let response = self.gateways.send(request).await.map_err(|e| {
            if e.is_builder() {
                CliError::Usage(format!("the request cannot be made: {}", root_cause(&e)))
            } else if let Some(CliError::Damaged(damage)) = body_error(&e) {
                CliError::Damaged(damage.clone())
            } else if let Some(error) = body_error(&e) {
                CliError::Failed(error.to_string())
            } else {
                self.unreachable(&e)
            }
        })?;
        if !response.status().is_success() {
            return Err(self.rejection(response).await);
        }
        Ok(Response {
            status: response.status().as_u16(),
            headers: response.headers().clone(),
            body: self.read(response).await?,
            url: self.url(),
        })
    }

    pub(super) fn bad_response(&self, reason: String) -> CliError {
        let url = self.url();
        CliError::BadResponse { url, reason }
    }

    pub(super) fn unreachable(&self, error: &reqwest::Error) -> CliError {
        CliError::Unreachable {
            url: self.url(),
            reason: root_cause(error),
            fault: connection_fault(error),
        }
    }

    async fn next_chunk(&self, from: &mut reqwest::Response) -> Result<Option<Bytes>> {
        from.chunk().await.map_err(|error| CliError::Unreachable {
            url: self.url(),
            reason: format!("the response was cut off: {}", root_cause(&error)),
            fault: ConnectionFault::Network,
        })
    }

    async fn read(&self, mut response: reqwest::Response) -> Result<Bytes> {
        let mut body = Vec::new();
        while let Some(chunk) = self.next_chunk(&mut response).await? {
            if body.len() + chunk.len() > RESPONSE_MAX_BYTES {
                let reason = format!("it is longer than {RESPONSE_MAX_BYTES} bytes");
                return Err(self.bad_response(reason));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Bytes::from(body))
    }
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    host == "localhost" || address.is_ok_and(|ip| ip.is_loopback())
}

/// Checks whether a node listens on this machine, without sending anything. Other gateways may be behind a proxy, and
/// are assumed to be up.
///
/// # Errors
/// [`CliError::Unreachable`] when nothing listens.
pub async fn check_listening(url: &Url) -> Result<()> {
    let (Some(host), Some(port)) = (url.host_str(), url.port_or_known_default()) else {
        return Ok(());
    };
    if !is_loopback(url) {
        return Ok(());
    }
    match TcpStream::connect((host.trim_matches(['[', ']']), port)).await {
        Ok(_) => Ok(()),
        Err(error) => Err(CliError::Unreachable {
            url: normalized_url(url),
            reason: error.to_string(),
            fault: ConnectionFault::Network,
        }),
    }
}

/// Parses an error response, in our envelope or in the formats of other gateways.
fn failure(status: u16, body: &[u8], headers: &HeaderMap) -> ApiFailure {
    let header = |name: &str| headers.get(name).and_then(|v| v.to_str().ok());
    let parsed: Value = serde_json::from_slice(body).unwrap_or(Value::Null);
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let error = &parsed["error"];
    let field = |key: &str| text(&error[key]).or_else(|| text(&parsed[key]));
    let message = text(error).or_else(|| field("message")).unwrap_or_else(|| {
        let excerpt = &body[..body.len().min(ERROR_EXCERPT_BYTES)];
        match String::from_utf8_lossy(excerpt).trim() {
            "" => "the response has no body".to_owned(),
            text => text.to_owned(),
        }
    });
    ApiFailure {
        status,
        code: field("code").unwrap_or_default(),
        message,
        request_id: field("request_id").or_else(|| header("x-request-id").map(str::to_owned)),
        advice: None,
        failed_index: parsed["failed_index"]
            .as_u64()
            .and_then(|index| index.try_into().ok()),
        retryable: error
            .get("retryable")
            .or_else(|| parsed.get("retryable"))
            .and_then(Value::as_bool),
        retry_after: header("retry-after").and_then(|seconds| seconds.parse().ok()),
        of_deploy: false,
    }
}

/// Classifies an error by the types of its causes.
fn connection_fault(error: &(dyn std::error::Error + 'static)) -> ConnectionFault {
    if let Some(rustls::Error::InvalidCertificate(_)) = error.downcast_ref() {
        return ConnectionFault::Certificate;
    }
    if error.downcast_ref().is_some_and(hyper::Error::is_parse) {
        return ConnectionFault::NotHttp;
    }
    // The `source` of an I/O error skips the error that it wraps.
    let wrapped = error.downcast_ref().and_then(std::io::Error::get_ref);
    match wrapped {
        Some(wrapped) => connection_fault(wrapped),
        None => error
            .source()
            .map_or(ConnectionFault::Network, connection_fault),
    }
}

/// The error of a streamed request body whose source cannot be read. The gateway is not at fault then.
fn body_error<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a CliError> {
    error.downcast_ref().or_else(|| body_error(error.source()?))
}

/// The root cause of an error. The outer errors only say that the request failed.
fn root_cause(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "the request timed out".into();
    }
    orama_proto::error::root_cause(error)
}

#[cfg(test)]
#[path = "client_tests.rs"]
mod tests;
