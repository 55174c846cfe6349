//! The name and attributes of each kind of span, following OpenTelemetry's semantic conventions.
//!
//! Everything that a span can contain is chosen here. Paths, queries, headers, bodies, SQL arguments and the details of
//! errors may hold secrets, and are left out.

use std::time::Duration;

use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use orama_cluster::{QueryResponse, Written};
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::{InvocationRecord, InvocationStatus, Trigger};
use orama_proto::sql::{SqlError, SqlOutcome};
use orama_proto::{FunctionName, Namespace, RequestId, Timestamp};
use reqwest::Url;

use super::span::{OnDrop, OpenSpan, Span, nanos};
use super::sql_text;

const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
/// The longest name that DNS allows.
const HOST_MAX_BYTES: usize = 253;

impl Span {
    pub(super) fn request(id: &RequestId, method: &str) -> Self {
        Self::start(id, SpanKind::Server, |span| {
            span.method(method);
            span.text("orama.request_id", id.as_str());
        })
    }

    /// Ends the span of a request. `route` is the pattern that matched its path.
    #[inline]
    pub fn end_request(self, route: &str, status: u16) {
        self.end_with(|span| {
            if route.starts_with('/') {
                span.data.name = format!("{} {route}", span.data.name);
                span.text("http.route", route);
            }
            span.status(status, 500);
            // Drop health checks, or load balancer probes would flood the tracing backend.
            if route.ends_with("/health") {
                span.on_drop = OnDrop::Discard;
            }
        });
    }

    #[inline]
    pub(crate) fn attempt(id: &RequestId, function: &FunctionVersion, trigger: Trigger) -> Self {
        Self::start(id, SpanKind::Internal, |span| {
            span.data.name = function.name.to_string();
            span.text("faas.name", function.name.as_str());
            span.text("faas.version", &function.version.to_string());
            span.text("faas.invocation_id", id.as_str());
            let trigger = match trigger {
                Trigger::Http => "http",
                Trigger::Pubsub | Trigger::Queue => "pubsub",
                Trigger::Cron => "timer",
                Trigger::Websocket | Trigger::Function | Trigger::Workflow | Trigger::Object => {
                    "other"
                }
            };
            span.text("faas.trigger", trigger);
            span.text("orama.namespace", function.namespace.as_str());
        })
    }

    /// Ends the span of an attempt, and makes the record's id refer to it.
    #[inline]
    pub(crate) fn end_attempt(self, record: &mut InvocationRecord) {
        if let Some(context) = self.context() {
            record.request_id = record.request_id.clone().with_parent(Some(context));
        }
        self.end_with(|span| {
            span.number("orama.attempt", record.attempt);
            if let Some(timing) = &record.timing {
                for (key, micros) in [
                    ("orama.timing.queue_us", timing.queue_us),
                    ("orama.timing.cpu_us", timing.cpu_us),
                    ("orama.timing.sql_us", timing.sql_us),
                    ("orama.timing.fetch_us", timing.fetch_us),
                    ("orama.timing.other_us", timing.other_us),
                ] {
                    span.number(key, i64::try_from(micros).unwrap_or(i64::MAX));
                }
            }
            if record.status != InvocationStatus::Success {
                span.fail(record.status.as_str(), summary(&record.error_message));
            }
        });
    }

    /// A wait for a resource that is often available immediately. It ends when the span is dropped.
    pub(crate) fn wait(id: &RequestId, name: &'static str) -> Self {
        Self::start(id, SpanKind::Internal, |span| {
            span.data.name = name.to_owned();
            span.on_drop = OnDrop::ExportIfLong;
        })
    }

    /// Records that this span began with a wait on another node.
    pub(crate) fn began_with_wait(&self, id: &RequestId, name: &'static str, wait: Duration) {
        let Some(start) = self.start_time() else {
            return;
        };
        let mut span = Self::wait(&self.id_within(id), name);
        span.set_times(start, wait);
    }

    pub(super) fn queued(
        id: &RequestId,
        function: &FunctionName,
        topic: &str,
        due: Timestamp,
    ) -> Self {
        Self::start(id, SpanKind::Consumer, |span| {
            span.data.name = format!("queue {function}");
            // Clamp the start to now, because `due` may come from a node whose clock is ahead.
            span.data.start_time_unix_nano = nanos(due.min(Timestamp::now()));
            span.text("messaging.system", "orama");
            span.text("messaging.operation.name", "queue");
            span.text("messaging.message.id", id.as_str());
            if !topic.is_empty() {
                span.text("messaging.destination.name", topic);
            }
        })
    }

    /// The call to a peer that is offered an invocation.
    pub(crate) fn forward(id: &RequestId, function: &FunctionName, peer: &str) -> Self {
        Self::start(id, SpanKind::Client, |span| {
            span.data.name = format!("forward {function}");
            span.text("orama.peer", peer);
        })
    }

    /// Ends the call to a peer that declined the invocation, which is not an error.
    pub(crate) fn end_declined(self) {
        self.end_with(|span| span.data.name += " (declined)");
    }

    pub(crate) fn sql<'a>(
        id: &RequestId,
        namespace: &Namespace,
        mut statements: impl ExactSizeIterator<Item = &'a String>,
    ) -> Self {
        Self::start(id, SpanKind::Client, |span| {
            let count = u32::try_from(statements.len()).unwrap_or(u32::MAX);
            let text = sql_text::without_literals(statements.next().map_or("", String::as_str));
            let operation = match count {
                0 | 1 => sql_text::operation(&text),
                _ => Some("BATCH"),
            };
            span.data.name = operation.unwrap_or("sqlite").to_owned();
            span.text("db.system.name", "sqlite");
            span.text("db.namespace", namespace.as_str());
            span.text("db.query.text", &text);
            if count > 1 {
                span.number("db.operation.batch.size", count);
            }
        })
    }

    pub(crate) fn end_write(self, result: &Result<Written, SqlError>) {
        let error = match result.as_ref().map(|written| &written.outcome) {
            Ok(SqlOutcome::Committed(_)) => None,
            Ok(SqlOutcome::RolledBack { error, .. }) | Err(error) => Some(error),
        };
        self.end(error.map(|error| error.code.as_str()));
    }

    pub(crate) fn end_read(self, result: &Result<QueryResponse, SqlError>) {
        let error = match result {
            Ok(response) => response
                .results
                .iter()
                .find_map(|query_result| query_result.as_ref().err()),
            Err(error) => Some(error),
        };
        self.end(error.map(|error| error.code.as_str()));
    }

    pub(crate) fn fetch(id: &RequestId, method: &str, url: &str) -> Self {
        Self::start(id, SpanKind::Client, |span| {
            span.method(if method.is_empty() { "GET" } else { method });
            if let Ok(url) = Url::parse(url)
                && matches!(url.scheme(), "http" | "https")
                && let Some(host) = url.host_str().filter(|host| host.len() <= HOST_MAX_BYTES)
            {
                span.text("url.scheme", url.scheme());
                span.text("server.address", host);
                span.number("server.port", url.port_or_known_default().unwrap_or(0));
            }
        })
    }

    /// Ends the span of a `fetch` with the status of its response, or the type of its error.
    pub(crate) fn end_fetch(self, result: Result<u16, &'static str>) {
        self.end_with(|span| match result {
            Ok(status) => span.status(status, 400),
            Err(error) => span.fail(error, ""),
        });
    }
}

impl OpenSpan {
    fn method(&mut self, method: &str) {
        let standard_method = METHODS.into_iter().find(|m| m.eq_ignore_ascii_case(method));
        self.data.name = standard_method.unwrap_or("HTTP").to_owned();
        self.text("http.request.method", standard_method.unwrap_or("_OTHER"));
    }

    fn status(&mut self, status: u16, min_error_status: u16) {
        self.number("http.response.status_code", status);
        if status >= min_error_status {
            self.fail(&status.to_string(), "");
        }
    }
}

/// A message of the platform up to its first colon. The rest may quote SQL, a URL or the function's output.
pub(super) fn summary(message: &str) -> &str {
    message.split_once(':').map_or(message, |(first, _)| first)
}
