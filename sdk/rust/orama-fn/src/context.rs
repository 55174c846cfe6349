use crate::host::{call, take_if_found, take_result};
use crate::{Error, Result};

fn text(packed: u64) -> String {
    String::from_utf8_lossy(&take_result(packed)).into_owned()
}

/// The caller's identity: the subject of the JWT, or the namespace for an API key. Empty for an anonymous caller.
pub fn caller() -> String {
    text(call!(get_caller_wallet()))
}

/// The subject of the caller's JWT, or empty.
pub fn subject() -> String {
    text(call!(get_caller_jwt_subject()))
}

/// A custom claim of the caller's JWT, or empty.
pub fn claim(name: &str) -> String {
    text(call!(get_caller_claim(name)))
}

/// What started an invocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trigger {
    /// A request, including an asynchronous one without a key of the namespace.
    Http,
    /// An event of a WebSocket.
    WebSocket,
    /// A published message.
    Topic,
    /// A cron schedule.
    Cron,
    /// Another function, or an asynchronous request with a key of the namespace.
    Function,
    /// A workflow run.
    Workflow,
    /// A batch from a queue.
    Queue,
    /// The start of a Durable Object.
    Object,
}

/// What started the invocation. Unlike the input, a caller cannot forge it.
pub fn trigger() -> Trigger {
    match call!(get_trigger()) {
        1 | 8..=10 => Trigger::WebSocket,
        2 => Trigger::Topic,
        3 => Trigger::Cron,
        4 => Trigger::Function,
        5 => Trigger::Workflow,
        6 => Trigger::Queue,
        7 => Trigger::Object,
        _ => Trigger::Http,
    }
}

/// The request ID, as shown in the `X-Request-ID` response header and in the logs.
pub fn request_id() -> String {
    text(call!(get_request_id()))
}

/// An environment variable from `env` in function.yaml, or empty.
pub fn env(name: &str) -> String {
    text(call!(get_env(name)))
}

/// Reads a secret of the namespace. A missing or empty secret is an error with the code `NOT_FOUND`.
pub fn secret(name: &str) -> Result<String> {
    let Some(secret) = take_if_found("secret", call!(get_secret(name)))? else {
        let message = format!("there is no {name}; `orama function secrets set {name}` sets it");
        return Err(Error::with_code("secret", "NOT_FOUND", message));
    };
    String::from_utf8(secret).map_err(|_| Error::new("secret", format!("{name} is not UTF-8")))
}

/// Writes a line to the invocation's log; see [`log!`](crate::log).
pub fn log_info(line: &str) {
    call!(log_info(line));
}

/// Writes a line to the invocation's log at level warning.
pub fn log_warn(line: &str) {
    call!(log_warn(line));
}

/// Writes a line to the invocation's log at level error.
pub fn log_error(line: &str) {
    call!(log_error(line));
}

/// Writes a line to the invocation's log, formatted like `println!`.
#[macro_export]
macro_rules! log {
    ($($words:tt)*) => { $crate::log_info(&format!($($words)*)) };
}
