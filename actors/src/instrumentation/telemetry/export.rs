//! Sends the batches of one signal to the collector by OTLP/HTTP, one at a time, on a thread of its own.

use std::error::Error;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use opentelemetry_proto::tonic::resource::v1::Resource;
use orama_proto::backoff::Backoff;
use orama_proto::error::root_cause;
use orama_proto::limits::KIB;
use orama_proto::log_limiter::LogLimiter;
use prost::Message;
use reqwest::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use reqwest::{Certificate, Client, redirect};
use tokio::time::{Instant, timeout, timeout_at};

use super::metrics::Metrics;
use super::options::Target;
use super::queue::{Entry, Queue};

/// The first pause between two tries. It doubles until the export times out.
const FIRST_BACKOFF: Duration = Duration::from_millis(250);
/// The statuses that OTLP defines as retryable.
const RETRYABLE: [u16; 4] = [429, 502, 503, 504];
const RESPONSE_MAX_BYTES: usize = 64 * KIB;
const REASON_MAX_BYTES: usize = 300;
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);

/// The body of an error response, `google.rpc.Status`.
#[derive(Message)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
}

/// Starts the exporter and returns its queue. If that fails, the node runs without it.
pub(super) fn start<T: Entry>(
    target: Target,
    resource: &Resource,
    metrics: Metrics,
) -> Option<Arc<Queue<T>>> {
    let signal = metrics.signal;
    let parts = client(&target).and_then(|client| Ok((client, actix::Arbiter::try_new()?)));
    let (client, thread) = match parts {
        Ok(parts) => parts,
        Err(error) => {
            let error = root_cause(&*error);
            tracing::warn!(signal, error, "the OpenTelemetry export cannot start");
            return None;
        }
    };
    let queue = Arc::new(Queue::new(metrics));
    let exporter = Exporter { client, target };
    thread.spawn(exporter.run(Arc::clone(&queue), resource.clone()));
    Some(queue)
}

fn client(target: &Target) -> Result<Client, Box<dyn Error>> {
    orama_proto::tls::install_provider();
    let mut headers = target.headers.clone();
    let protobuf = HeaderValue::from_static("application/x-protobuf");
    headers.insert(CONTENT_TYPE, protobuf);
    if target.gzip {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    let builder = Client::builder()
        .user_agent(concat!("orama/", env!("CARGO_PKG_VERSION")))
        .default_headers(headers)
        .no_proxy()
        // Do not follow redirects, which could leak the credentials in the headers to another host.
        .redirect(redirect::Policy::none());
    let builder = match &target.certificate {
        // Skip loading CA certificates, so that plain HTTP works on a machine that has none.
        _ if target.url.scheme() == "http" => builder.tls_certs_only([]),
        Some(path) => {
            let pem = std::fs::read(path).map_err(|error| format!("{path}: {error}"))?;
            let chain =
                orama_proto::tls::certificates(&pem).map_err(|error| format!("{path}: {error}"))?;
            let roots: Result<Vec<_>, _> =
                chain.iter().map(|der| Certificate::from_der(der)).collect();
            builder.tls_certs_only(roots?)
        }
        None => builder,
    };
    Ok(builder.build()?)
}

struct Exporter {
    client: Client,
    target: Target,
}

/// A request that did not succeed.
struct Failure {
    reason: String,
    /// The minimum pause before a retry; `None` if the failure is permanent.
    retry_after: Option<Duration>,
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        Self {
            reason: root_cause(&error.without_url()),
            retry_after: Some(Duration::ZERO),
        }
    }
}

impl Exporter {
    async fn run<T: Entry>(self, queue: Arc<Queue<T>>, resource: Resource) {
        let metrics = &queue.metrics;
        let limiter = LogLimiter::new();
        let mut last_logged_success = None;
        // Log only the origin, because the rest of the URL may contain a credential.
        let signal = metrics.signal;
        let endpoint = self.target.url.origin().ascii_serialization();
        loop {
            if !queue.is_closed() {
                // Wait for a full batch, or send a partial batch after the delay.
                let _ = timeout(self.target.delay, queue.ready.notified()).await;
            }
            let was_closed = queue.is_closed();
            let (batch, items) = match queue.take() {
                Some(batch) => batch,
                None if was_closed => break,
                None => continue,
            };
            let result = self.export(T::encode(batch, resource.clone())).await;
            let problem = match &result {
                Ok(response) => {
                    let (rejected, reason) = T::rejected(response).unwrap_or_default();
                    let rejected = u64::try_from(rejected).unwrap_or(0).min(items);
                    metrics.rejected.inc_by(rejected);
                    metrics.exported.inc_by(items - rejected);
                    let text = || format!("the collector rejected {rejected} of {items} items");
                    (rejected > 0).then(|| with_reason(text(), &reason))
                }
                Err(failure) => {
                    metrics.export_failed.inc_by(items);
                    Some(failure.reason.clone())
                }
            };
            if last_logged_success != Some(problem.is_none()) && limiter.due() {
                last_logged_success = Some(problem.is_none());
                match problem {
                    None => tracing::info!(signal, endpoint, "the OpenTelemetry export works"),
                    Some(error) => {
                        tracing::warn!(signal, endpoint, error, "the OpenTelemetry export fails");
                    }
                }
            }
            queue.is_exporting.send_replace(result.is_ok());
            // If `Retry-After` exceeded this batch's timeout, honour it before sending the next batch.
            if let Some(pause) = result.err().and_then(|failure| failure.retry_after) {
                tokio::time::sleep(pause).await;
            }
        }
        queue.is_exporting.send_replace(false);
    }

    /// Sends a batch, with retries until the timeout. Returns the response's body, or the reason for the failure.
    async fn export(&self, mut body: Vec<u8>) -> Result<Vec<u8>, Failure> {
        let permanent_failure = |reason| Failure {
            reason,
            retry_after: None,
        };
        if self.target.gzip {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            let compressed = encoder.write_all(&body).and_then(|()| encoder.finish());
            body = compressed.map_err(|error| permanent_failure(error.to_string()))?;
        }
        let body = Bytes::from(body);
        let limit = self.target.timeout;
        let deadline = Instant::now() + limit;
        let mut backoff = Backoff::new(FIRST_BACKOFF, limit);
        loop {
            let failure = match timeout_at(deadline, self.send(body.clone())).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(failure)) => failure,
                Err(_) => return Err(permanent_failure(format!("no response within {limit:?}"))),
            };
            let jittered = backoff
                .next_delay()
                .mul_f64(0.75 + rand::random::<f64>() / 2.0);
            match failure.retry_after.map(|pause| pause.max(jittered)) {
                Some(pause) if Instant::now() + pause < deadline => tokio::time::sleep(pause).await,
                _ => return Err(failure),
            }
        }
    }

    async fn send(&self, body: Bytes) -> Result<Vec<u8>, Failure> {
        let request = self.client.post(self.target.url.clone()).body(body);
        let mut response = request.send().await?;
        let status = response.status();
        let pause = response
            .headers()
            .get(RETRY_AFTER)
            .and_then(parse_retry_after);
        // The batch may have been accepted, so a truncated body does not cause a retry.
        let mut body = Vec::new();
        while let Ok(Some(chunk)) = response.chunk().await
            && body.len() + chunk.len() <= RESPONSE_MAX_BYTES
        {
            body.extend_from_slice(&chunk);
        }
        if status.is_success() {
            return Ok(body);
        }
        let reason = Status::decode(&body[..]).unwrap_or_default().message;
        let is_retryable = RETRYABLE.contains(&status.as_u16());
        Err(Failure {
            reason: with_reason(format!("the collector returned {status}"), &reason),
            retry_after: is_retryable.then(|| pause.unwrap_or_default()),
        })
    }
}

/// Reads `Retry-After`, which has seconds or a date.
pub(super) fn parse_retry_after(header: &HeaderValue) -> Option<Duration> {
    let text = header.to_str().ok()?;
    let pause = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => {
            let date = httpdate::parse_http_date(text).ok()?;
            date.duration_since(SystemTime::now()).ok()?
        }
    };
    Some(pause.min(RETRY_AFTER_MAX))
}

fn with_reason(text: String, reason: &str) -> String {
    match &reason[..reason.floor_char_boundary(REASON_MAX_BYTES)] {
        "" => text,
        reason => format!("{text}: {reason}"),
    }
}
