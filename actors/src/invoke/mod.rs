//! Runs invocations: `worker/` on this node, and `router/` on a peer. `nested/` has the calls between functions.

pub(crate) mod lifetime;
pub(crate) mod nested;
pub(crate) mod response;
pub(crate) mod router;
pub(crate) mod worker;

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::function::FunctionVersion;
use orama_proto::http::{HttpHead, HttpSummary};
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{FunctionName, Namespace, RequestId};

pub use response::{declared_length, stream_length};
pub use worker::{
    Bodies, BodyMemory, Handled, Invoker, Share, SocketClient, SocketEvents, SocketSession,
    UNCOUNTED_BYTES,
};

/// A request to run a function.
pub struct Invoke {
    pub request_id: RequestId,
    pub namespace: Namespace,
    pub name: FunctionName,
    /// The version; `None` for the latest active one.
    pub version: Option<u64>,
    /// The canary that the gateway chose, or the version for which it streams the body. It runs in place of `version`,
    /// even if it has just been aborted or replaced.
    pub canary: Option<Arc<FunctionVersion>>,
    /// The caller.
    pub principal: Arc<Principal>,
    pub kind: InvocationKind,
    /// The source of the invocation.
    pub trigger: Trigger,
    /// The chain of messages and calls that led to it.
    pub lineage: Lineage,
    /// The HTTP request that started it, if the function reads the request or streams its response.
    pub http_request: Option<Arc<crate::runtime::HttpExchange>>,
    /// The method and path of a synchronous HTTP request, for the log.
    pub http_summary: Option<HttpSummary>,
    /// The input, which the function reads from stdin.
    pub input: Bytes,
    /// Whether the caller gave an `Idempotency-Key`, so that it may safely run twice.
    pub repeatable: bool,
}

/// The result of an invocation that succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvokeOutput {
    /// stdout, or the body that the function chose.
    pub output: Bytes,
    /// Status and headers, if the function chose them.
    pub http: Option<HttpHead>,
    /// Whether its record shows a failure nonetheless. Only the node that ran it knows this.
    pub has_logged_failure: bool,
    /// The duration of the last attempt.
    pub duration_ms: u64,
    /// The name of the node that ran it.
    pub node: Arc<str>,
}
