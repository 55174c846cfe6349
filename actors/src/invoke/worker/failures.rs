//! Decides which details of a failure a caller sees.
//!
//! An expected failure is the function's response, with its own status and message. The message of any other
//! failure may contain SQL, addresses or secrets, so only callers who may read the function's log see it.

use orama_proto::error::ErrorEnvelope;
use orama_proto::http::HttpHead;
use orama_proto::invocation::{Principal, Trigger};
use orama_proto::invocation_kind::{InvocationKind, Recipient, Retries};
use orama_proto::{ApiError, ErrorCode, Scope};

use super::request::Request;
use crate::errors;
use crate::runtime::{GuestError, Outcome, PreparedModule};

/// The exit code of a guest whose handler threw an exception or returned an error.
const EXIT_EXCEPTION: i32 = 1;
/// The exit code with which a scheduled invocation fails without being retried.
const EXIT_NO_RETRY: i32 = 1000;
/// How much of a response's body an error quotes.
const EXCERPT_BYTES: usize = 1024;
/// The `retry_after` of a failure that gives no reason to hold the function's other events.
const NO_PAUSE: Option<f64> = Some(0.0);

/// The status and error that a waiting client gets for an expected failure. Returns `None` for events and for
/// `function_invoke`, which treat it as an ordinary failure.
pub(super) fn expected(error: &GuestError, request: &Request) -> Option<(u16, ApiError)> {
    let (status, message) = error.expected()?;
    let is_client = match request.kind.recipient() {
        Recipient::HttpClient | Recipient::SocketClient | Recipient::ServiceCaller => true,
        Recipient::Function | Recipient::Platform => false,
    };
    if !is_client || request.response_started() {
        return None;
    }
    let message = match message {
        "" => format!("the function returned status {status}"),
        message => message.to_owned(),
    };
    Some((
        status,
        ApiError::new(ErrorCode::from_status(status), message),
    ))
}

/// The error of any other failure.
pub(super) fn unexpected(error: &GuestError, request: &Request) -> ApiError {
    let mut failure = errors::guest(error, &request.id, &request.function.name);
    let is_final = matches!(error, GuestError::Exit { code, .. } if *code == EXIT_NO_RETRY);
    if is_final && request.trigger == Trigger::Cron {
        // This code makes the event queue dead-letter the event without retries.
        failure.code = ErrorCode::ValidationFailed;
    }
    // 408 and 429 may come from a service that is overloaded.
    let blames_input = |(status, _)| status < 500 && !matches!(status, 408 | 429);
    if request.kind.retries() == Retries::Queue && error.expected().is_some_and(blames_input) {
        failure.retry_after = NO_PAUSE;
    }
    failure
}

/// Whether an event's function works, and has failed on purpose because of its input.
pub(crate) fn rejects_input(error: &ApiError) -> bool {
    error.code == ErrorCode::FunctionExecutionFailed && error.retry_after == NO_PAUSE
}

/// The error in an attempt's record. A service's exception appears without its exit code, like that of an object.
pub(super) fn for_record(error: &GuestError, request: &Request) -> String {
    match error {
        GuestError::Exit { code, detail }
            if request.kind.recipient() == Recipient::ServiceCaller
                && (*code == EXIT_EXCEPTION || error.expected().is_some())
                && !detail.is_empty() =>
        {
            detail.clone()
        }
        _ => error.to_string(),
    }
}

/// Turns an expected failure into the response that the function chose. So it can have any status, travels between
/// nodes as other responses do, and does not count as an error of the function.
pub(super) fn respond_to_expected(outcome: &mut Outcome, request: &Request) {
    let failure = outcome
        .result
        .as_ref()
        .err()
        .filter(|_| match request.kind.recipient() {
            Recipient::HttpClient | Recipient::ServiceCaller => true,
            Recipient::SocketClient | Recipient::Function | Recipient::Platform => false,
        });
    let Some((status, mut error)) = failure.and_then(|error| expected(error, request)) else {
        return;
    };
    error.request_id = Some(request.id.to_string());
    // The envelope can always be serialized.
    let body = serde_json::to_vec(&ErrorEnvelope::from(error)).unwrap_or_default();
    outcome.result = Ok(body.into());
    outcome.http = Some(HttpHead {
        status,
        headers: vec![("Content-Type".into(), "application/json".into())],
    });
}

/// Fails an asynchronous invocation or a frame whose response has an error status, because no client reads that status.
pub(super) fn fail_by_status(outcome: &mut Outcome, request: &Request, module: &PreparedModule) {
    // A compiled function with this setting could always set a response, whose body is its result.
    let is_raw = request.function.spec.options.raw_http_response && module.script.is_none();
    if matches!(
        request.kind,
        InvocationKind::Event | InvocationKind::SocketFrame
    ) && !is_raw
        && let Some(head) = outcome.http.take_if(|head| head.status >= 400)
        && let Ok(body) = &outcome.result
    {
        let excerpt = &body[..body.len().min(EXCERPT_BYTES)];
        outcome.result = Err(GuestError::Exit {
            code: head.status.into(),
            detail: String::from_utf8_lossy(excerpt).into_owned(),
        });
    }
}

/// Removes the function's own output from an error, unless the caller may read its log.
pub(super) fn for_caller(mut error: ApiError, request: &Request) -> ApiError {
    let function = &request.function;
    let principal = &*request.principal;
    // Errors of events are not redacted, because only the owner sees them. A caller from another namespace is anonymous
    // here.
    let reads_log = request.kind.recipient() == Recipient::Platform
        || matches!(principal, Principal::Admin | Principal::System)
        || principal.has_scope(Scope::Read);
    if error.code == ErrorCode::FunctionExecutionFailed && !reads_log {
        error.message = format!(
            "function '{}' failed; its log has the reason under request {}",
            function.name, request.id
        );
    }
    error
}
