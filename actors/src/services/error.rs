//! The failures of a service call. An exception that the callee sends as its reply is not among them.

use orama_proto::limits::{DURABLE_MESSAGE_MAX_BYTES, INVOKE_BODY_MAX_BYTES, KIB, MIB};
use orama_proto::{ApiError, ErrorCode, FunctionName};

use super::message::HEAD_MAX_BYTES;
use crate::invoke::nested::{CallFailure, TooDeep};
use crate::runtime::operations::Failed;

#[derive(Debug, thiserror::Error)]
pub(super) enum ServiceError {
    #[error("no service can be called while the module initialises")]
    NoCaller,
    /// Has only a column, because the parser's message may quote the tenant's data.
    #[error("the JSON of the call is invalid at column {0}")]
    InvalidJson(usize),
    #[error("the request's URL must be absolute")]
    InvalidUrl,
    #[error("the message has {0} bytes, the limit is {limit} MiB", limit = DURABLE_MESSAGE_MAX_BYTES / MIB)]
    MessageTooLarge(usize),
    #[error("the URL and headers have {0} bytes, the limit is {limit} KiB", limit = HEAD_MAX_BYTES / KIB)]
    HeadTooLarge(usize),
    #[error(transparent)]
    TooDeep(#[from] TooDeep),
    #[error(
        "it has no RPC methods or named entrypoints. These need a JavaScript function that uses `WorkerEntrypoint`, \
         deployed with Orama 0.3.3 or later. The call has not run"
    )]
    NoEntrypoints,
    #[error(
        "the request body has more than {limit} MiB, which needs `stream_request: true` in the function that is called",
        limit = INVOKE_BODY_MAX_BYTES / MIB
    )]
    BodyTooLarge,
    #[error("no concurrency slot became free in time. The call has not run")]
    NoSlot,
    #[error(
        "it has run, but was stopped, because no concurrency slot became free for its stream, socket or background work"
    )]
    NoSlotToContinue,
    #[error("this node is starting or shutting down, so the outcome of the call is unknown")]
    Stopped,
    #[error("it ended without a reply; its log has the reason")]
    NoReply,
    #[error("it failed during its response; its log has the reason")]
    BrokenResponse,
    /// The caller's own arguments, body or memory.
    #[error(transparent)]
    Caller(#[from] Failed),
    /// The invocation was rejected, or failed.
    #[error("{}", .0.message)]
    Invocation(ApiError),
}

impl From<ApiError> for ServiceError {
    fn from(error: ApiError) -> Self {
        Self::Invocation(error)
    }
}

impl From<serde_json::Error> for ServiceError {
    fn from(error: serde_json::Error) -> Self {
        Self::InvalidJson(error.column())
    }
}

impl ServiceError {
    pub(super) fn is_overload(&self) -> bool {
        match self {
            Self::NoSlot | Self::NoSlotToContinue => true,
            Self::Invocation(error) => error.code == ErrorCode::RateLimited,
            _ => false,
        }
    }

    /// The failure as the calling JavaScript sees it. `function` is the callee, once it is known.
    pub(super) fn for_caller(&self, function: Option<&FunctionName>) -> CallFailure {
        let message = match function {
            Some(name) => format!("the call to the service \"{name}\" failed: {self}"),
            None => format!("the call to a service failed: {self}"),
        };
        let retryable = match self {
            Self::Stopped => true,
            Self::Invocation(error) => error.retryable && !self.is_overload(),
            _ => false,
        };
        CallFailure {
            retryable,
            overloaded: self.is_overload(),
            ..CallFailure::permanent(message)
        }
    }
}
