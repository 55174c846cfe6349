//! The reasons for rejecting an invocation before it starts, and their client errors.

use orama_proto::{ApiError, ErrorCode, Namespace};

use super::admission::Limits;

/// Seconds after which a rejected client should try again.
const RETRY_AFTER_SECS: f64 = 1.0;

/// Why an invocation was not allowed to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// The namespace's queue is full.
    NamespaceQueueFull,
    /// The wait for one of the namespace's slots timed out.
    NamespaceBusy,
    /// The node's queue is full.
    NodeQueueFull,
    /// The wait for one of the node's slots timed out.
    NodeBusy,
    /// The namespace's other invocations hold too much memory.
    NamespaceMemory,
    /// Other namespaces hold too much memory.
    NodeMemory,
    /// The node is shutting down.
    Draining,
    /// The wait for the CPU, behind earlier invocations of the function, timed out.
    CpuBusy,
    /// The cluster sheds load.
    Overloaded,
}

impl Rejection {
    pub(super) const ALL: [Self; 9] = [
        Self::NamespaceQueueFull,
        Self::NamespaceBusy,
        Self::NodeQueueFull,
        Self::NodeBusy,
        Self::NamespaceMemory,
        Self::NodeMemory,
        Self::Draining,
        Self::CpuBusy,
        Self::Overloaded,
    ];

    /// The value of the label in metrics.
    pub(super) fn reason(self) -> &'static str {
        match self {
            Self::NamespaceQueueFull => "namespace_queue_full",
            Self::NamespaceBusy => "namespace_busy",
            Self::NodeQueueFull => "node_queue_full",
            Self::NodeBusy => "node_busy",
            Self::NamespaceMemory => "namespace_memory",
            Self::NodeMemory => "node_memory",
            Self::Draining => "draining",
            Self::CpuBusy => "cpu_busy",
            Self::Overloaded => "overloaded",
        }
    }

    /// The client's error: 429 when the namespace itself causes it, else 503.
    pub(super) fn error(self, namespace: &Namespace, limits: &Limits) -> ApiError {
        let code = match self {
            Self::NamespaceQueueFull | Self::NamespaceBusy | Self::NamespaceMemory => {
                ErrorCode::RateLimited
            }
            _ => ErrorCode::ServiceUnavailable,
        };
        let message = match self {
            Self::NamespaceQueueFull => format!(
                "namespace {namespace:?} is at its limit of {} running and {} waiting invocations on this node",
                limits.per_namespace, limits.queued_per_namespace
            ),
            Self::NamespaceBusy => format!(
                "namespace {namespace:?} is at its limit of {} running invocations on this node, and no slot became free within {:?} (--max-queue-wait)",
                limits.per_namespace, limits.wait
            ),
            Self::NodeBusy => format!(
                "this node is at its limit of {} running invocations, and no slot became free within {:?} (--max-queue-wait)",
                limits.running, limits.wait
            ),
            Self::NodeQueueFull => format!(
                "this node is at its limit of {} running invocations",
                limits.running
            ),
            Self::NamespaceMemory => format!(
                "the running functions of namespace {namespace:?} have reached its memory limit on this node"
            ),
            Self::NodeMemory => "this node has no memory free for another invocation of this function now"
                .to_owned(),
            Self::Draining => "this node is shutting down".to_owned(),
            Self::CpuBusy => "the invocation did not start: it waited too long for the CPU behind earlier invocations of this function"
                .to_owned(),
            Self::Overloaded => format!(
                "the invocation did not start: the cluster is overloaded, and namespace {namespace:?} is among its heaviest users"
            ),
        };
        ApiError::new(code, message).after(RETRY_AFTER_SECS)
    }
}
