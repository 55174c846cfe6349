//! An invocation on the node that runs it, and the state of its HTTP exchange.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use orama_proto::function::FunctionVersion;
use orama_proto::http::HttpSummary;
use orama_proto::invocation::{
    InvocationRecord, InvocationStatus, Lineage, Principal, SocketEvent, Trigger,
};
use orama_proto::invocation_kind::{InvocationKind, Timeout};
use orama_proto::{RequestId, Timestamp};

use crate::errors;
use crate::invoke::stream_length;
use crate::runtime::{HttpExchange, Outcome, PreparedModule, StreamEnd};

/// The longest error in a record.
const ERROR_MAX_BYTES: usize = 8 * 1024;

/// The head of an outsider's request whose own head is not available.
const UNKNOWN_HEAD: &str =
    r#"{"method":"POST","host":"unknown.invalid","path":"/","query":"","headers":{},"client":""}"#;

/// The parts of an invocation that are the same for all its attempts.
pub(crate) struct Request {
    pub(crate) id: RequestId,
    pub(crate) function: Arc<FunctionVersion>,
    /// The caller as the guest sees it.
    pub(crate) principal: Arc<Principal>,
    pub(crate) kind: InvocationKind,
    pub(crate) trigger: Trigger,
    pub(crate) lineage: Lineage,
    pub(crate) http_request: Option<Arc<HttpExchange>>,
    pub(crate) http_summary: Option<HttpSummary>,
    pub(crate) input_size: u64,
    /// Whether another guest calls the function, which then runs in that guest's slot.
    pub(crate) in_callers_slot: bool,
    /// Bytes that are reserved before it starts.
    pub(crate) memory: usize,
    /// Set when it is first offered to a peer or waits for the CPU, before its first attempt.
    pub(crate) queued_since: OnceLock<Instant>,
}

impl Request {
    /// The HTTP exchange that the guest sees. An outsider's input always has one, because functions take an invocation
    /// without a request for an event.
    pub(super) fn exchange_for(&self, module: &PreparedModule) -> Option<Arc<HttpExchange>> {
        // A script has a handler for each trigger. With a head, its `fetch` would reply differently to a frame.
        let reads_head = (module.reads_request || self.kind.is_socket_event())
            && !(self.kind == InvocationKind::SocketFrame && module.script.is_some());
        match &self.http_request {
            Some(http) if http.streams() || http.body().is_some() => Some(Arc::clone(http)),
            Some(http) if http.request.is_some() => reads_head.then(|| Arc::clone(http)),
            _ => (reads_head && self.is_from_outsider())
                .then(|| HttpExchange::new(UNKNOWN_HEAD.into())),
        }
    }

    pub(crate) fn is_from_outsider(&self) -> bool {
        matches!(
            self.trigger,
            Trigger::Http | Trigger::Websocket | Trigger::Function
        ) && self.lineage.call_depth == 0
            && self.principal.is_outsider_of(&self.function.namespace)
    }

    /// The HTTP exchange, if the response can be streamed.
    pub(crate) fn streaming_client(&self) -> Option<&Arc<HttpExchange>> {
        self.http_request.as_ref().filter(|http| http.streams())
    }

    /// Whether it has `stream: true`, a streamed body or an upgrade, and so runs on the node that the client reached.
    pub(crate) fn streams(&self) -> bool {
        let stream = self.function.spec.options.stream;
        let client = self.streaming_client();
        client.is_some_and(|http| stream || http.is_upgrade()) || self.streamed_bytes().is_some()
    }

    /// Whether it may become a stream, a socket or a long poll.
    pub(super) fn may_wait_long(&self) -> bool {
        self.kind.timeout() == Timeout::Request
            && (self.function.spec.options.long_requests || self.streaming_client().is_some())
    }

    /// How much of a streamed body the guest has read.
    fn streamed_bytes(&self) -> Option<u64> {
        Some(self.http_request.as_ref()?.body()?.bytes_read())
    }

    /// Whether another attempt would lack its client, a part of its body, or the chance to respond.
    pub(super) fn is_too_late_to_retry(&self) -> bool {
        self.response_started()
            || self.client_has_left()
            || self.streamed_bytes().is_some_and(|bytes| bytes > 0)
    }

    pub(super) fn client_has_left(&self) -> bool {
        let client = self.http_request.as_ref();
        client.is_some_and(|http| http.client_has_left())
    }

    /// Whether a part of the response was sent. Then there can be neither another attempt nor another response.
    pub(crate) fn response_started(&self) -> bool {
        self.sent_status().is_some()
    }

    pub(super) fn sent_status(&self) -> Option<u16> {
        self.http_request.as_ref()?.sent_status()
    }

    pub(super) fn stream_end(&self) -> Option<StreamEnd> {
        self.streaming_client()?.stream_end()
    }

    /// The error of a streamed body that does not match its `Content-Length`, for which the gateway aborts the
    /// connection.
    pub(super) fn length_error(&self, outcome: &Outcome) -> Option<String> {
        let is_head = |http: &HttpSummary| &*http.method == "HEAD";
        if !self.streaming_client()?.is_stream() || self.http_summary.as_ref().is_some_and(is_head)
        {
            return None;
        }
        let keeps_length = self.function.spec.options.keeps_stream_length();
        let declared = stream_length(outcome.http.as_ref()?, keeps_length)?;
        let sent = outcome.output_size;
        // A body that a failure or a disconnect cut short is not the cause.
        let is_short = sent < declared && outcome.result.is_ok() && !self.client_has_left();
        (is_short || sent > declared)
            .then(|| format!("the body has {sent} bytes, but its Content-Length is {declared}"))
    }

    /// The status that an HTTP client gets if this outcome is the last.
    pub(super) fn response_status(&self, outcome: &Outcome) -> u16 {
        match (self.sent_status(), &outcome.result) {
            (Some(status), _) => status,
            (None, Err(error)) => {
                let error = errors::guest(error, &self.id, &self.function.name);
                error.code.status()
            }
            _ => outcome.http.as_ref().map_or(200, |head| head.status),
        }
    }

    fn socket_event(&self) -> SocketEvent {
        if self.kind == InvocationKind::SocketOpen {
            SocketEvent::Open
        } else if self.kind == InvocationKind::SocketClose {
            SocketEvent::Close
        } else {
            SocketEvent::Frame
        }
    }

    /// The record of a first attempt that failed without logs or output. All other records start from this one.
    pub(super) fn record(
        &self,
        started_at: Timestamp,
        took: Duration,
        error: String,
        response_status: Option<u16>,
    ) -> InvocationRecord {
        let logs_paths = self.function.spec.options.log_paths != Some(false);
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        InvocationRecord {
            // The journal assigns the ID when it writes the record.
            id: String::new(),
            request_id: self.id.clone(),
            namespace: self.function.namespace.clone(),
            function: self.function.name.clone(),
            version: self.function.version,
            attempt: 1,
            trigger_type: self.trigger,
            caller_wallet: self.principal.wallet().to_owned(),
            input_size: self.streamed_bytes().unwrap_or(self.input_size),
            output_size: 0,
            started_at,
            completed_at: Timestamp(started_at.0.saturating_add(micros)),
            duration_ms: micros / 1_000,
            status: InvocationStatus::Error,
            error_message: truncate_error(error),
            memory_used_mb: 0,
            wasm_logs: Vec::new(),
            dropped_log_lines: 0,
            http: self.http_summary.clone().map(|http| HttpSummary {
                method: http.method,
                path: http.path.filter(|_| logs_paths),
                status: response_status,
            }),
            key_id: self.principal.key_id().map(str::to_owned),
            timing: None,
            node: None,
            socket_event: (self.trigger == Trigger::Websocket).then(|| self.socket_event()),
        }
    }
}

fn truncate_error(mut text: String) -> String {
    if text.len() > ERROR_MAX_BYTES {
        let end = text.floor_char_boundary(ERROR_MAX_BYTES);
        text.truncate(end);
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_errors_are_cut_between_characters() {
        let text = truncate_error("é".repeat(ERROR_MAX_BYTES));
        assert!(text.len() <= ERROR_MAX_BYTES + 3 && text.ends_with('…'));
        assert_eq!(truncate_error("short".into()), "short");
    }
}
