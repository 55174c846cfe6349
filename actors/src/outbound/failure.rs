//! Errors of outbound requests, with messages for the function's author.

use std::error::Error;
use std::io::ErrorKind;

use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::{FETCH_BODY_MAX_BYTES, FETCH_MAX_SECS, FETCH_REDIRECTS_MAX};

use super::BlockedAddress;
use super::upload::STALL_TIMEOUT;
use crate::runtime::call_deadline::TimeIsShort;
use crate::runtime::operations::InputError;

/// A request that got no complete response.
#[derive(Debug, thiserror::Error)]
#[error("{problem}")]
pub struct Failure {
    /// The status of the response if it had begun, else 0.
    pub status: u16,
    pub problem: Problem,
}

#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// The request cannot be sent as it is.
    #[error("{0}")]
    Request(String),
    /// The egress policy blocks the address.
    #[error(transparent)]
    Blocked(BlockedAddress),
    /// The URL points at a member's mesh port.
    #[error(
        "{0} is closed to functions at this port: the cluster's nodes talk to each other there"
    )]
    Mesh(String),
    #[error("{0} is closed to functions at this port: it is the egress proxy")]
    Proxy(String),
    #[error("port {0} is closed to TCP sockets: {1}")]
    Port(u16, &'static str),
    /// There were too many redirects, usually because of a loop.
    #[error("more than {FETCH_REDIRECTS_MAX} redirects")]
    Redirects,
    /// Too many other requests are in progress.
    #[error("too many requests are in progress: no free slot within {FETCH_MAX_SECS} s")]
    Busy,
    /// The response did not end in time.
    #[error("no complete response within {FETCH_MAX_SECS} s")]
    Timeout,
    /// The event's timeout is near.
    #[error(transparent)]
    TimeIsShort(TimeIsShort),
    /// The server stopped reading a streamed body.
    #[error("the server read nothing of the body for {} s", STALL_TIMEOUT.as_secs())]
    Stalled,
    /// The response is larger than the limit.
    #[error("the response has more than {FETCH_BODY_MAX_BYTES} bytes")]
    TooLarge,
    /// The node has no HTTP client.
    #[error("this node cannot send requests; its log says why")]
    NotSetUp,
    /// A socket could not connect.
    #[error("{0}")]
    Connect(String, ErrorKind),
    /// The network failed, or the response was not valid HTTP.
    #[error("{0}")]
    Failed(String),
}

impl Problem {
    /// The `error.type` of the request's span.
    pub(super) fn error_type(&self) -> &'static str {
        match self {
            Self::Request(_) => "invalid_request",
            Self::Blocked(_) | Self::Mesh(_) | Self::Proxy(_) | Self::Port(..) => "blocked_address",
            Self::Redirects => "too_many_redirects",
            Self::Busy | Self::Timeout | Self::TimeIsShort(_) | Self::Stalled => "timeout",
            Self::TooLarge => "response_too_large",
            Self::NotSetUp | Self::Connect(..) | Self::Failed(_) => "failed",
        }
    }
}

impl Failure {
    pub(super) fn new(status: u16, problem: Problem) -> Self {
        Self { status, problem }
    }

    pub(super) fn request(text: String) -> Self {
        Self::new(0, Problem::Request(text))
    }

    /// Explains an error of the HTTP client by its innermost cause. The outer ones only name parts of the
    /// client and contain the URL, which may have a secret in it.
    pub(super) fn from_reqwest(status: u16, host: &str, error: &reqwest::Error) -> Self {
        let mut cause: &(dyn Error + 'static) = error;
        loop {
            if let Some(blocked) = cause.downcast_ref::<BlockedAddress>() {
                return blocked.clone().into();
            }
            if let Some(incomplete) = cause.downcast_ref::<InputError>() {
                return Self::new(status, Problem::Request(incomplete.to_string()));
            }
            match cause.source() {
                Some(inner) => cause = inner,
                None => break,
            }
        }
        // Strip the documentation link from the end of some TLS errors.
        let cause = cause.to_string();
        let cause = cause.split(": https://docs.rs").next().unwrap_or_default();
        let text = match (error.is_connect(), status) {
            (true, _) => format!("cannot connect to {host}: {cause}"),
            (false, 0) => format!("no response from {host}: {cause}"),
            (false, _) => format!("the response from {host} was cut off: {cause}"),
        };
        Self::new(status, Problem::Failed(text))
    }
}

/// Whether a connection ended after the request was sent and before a response began.
pub(super) fn is_connection_lost(error: &reqwest::Error) -> bool {
    error.is_request() && !error.is_connect() && !error.is_timeout()
}

impl From<&Failure> for HostError {
    fn from(failure: &Failure) -> Self {
        let (code, outcome_unknown) = match failure.problem {
            Problem::Request(_) => (HostErrorCode::InvalidArgument, false),
            Problem::Blocked(_) | Problem::Mesh(_) | Problem::Proxy(_) | Problem::Port(..) => {
                (HostErrorCode::AuthForbidden, false)
            }
            Problem::Busy => (HostErrorCode::RateLimited, false),
            Problem::NotSetUp => (HostErrorCode::Internal, false),
            Problem::Timeout | Problem::TimeIsShort(_) | Problem::Stalled => {
                (HostErrorCode::DeadlineExceeded, true)
            }
            Problem::TooLarge => (HostErrorCode::PayloadTooLarge, true),
            // Even a failure to connect may follow a redirect, whose server has handled the request.
            Problem::Redirects | Problem::Connect(..) | Problem::Failed(_) => {
                (HostErrorCode::Unavailable, true)
            }
        };
        Self {
            code,
            message: failure.to_string(),
            outcome_unknown,
        }
    }
}

impl From<TimeIsShort> for Failure {
    fn from(error: TimeIsShort) -> Self {
        Self::new(0, Problem::TimeIsShort(error))
    }
}

impl From<BlockedAddress> for Failure {
    fn from(blocked: BlockedAddress) -> Self {
        Self::new(0, Problem::Blocked(blocked))
    }
}
