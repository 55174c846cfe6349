//! The input and the result of one attempt to run a guest.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
pub use futures::future::BoxFuture;
use orama_proto::function::{Compatibility, FunctionVersion};
use orama_proto::http::HttpHead;
use orama_proto::invocation::{InvocationStatus, Lineage, LogLine, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::timing::Timing;
use orama_proto::{RequestId, Timestamp};

use super::exchange::Survival;
use super::request_body::BodyError;
use super::slices::{Activity, SlowLane};
use super::time_limit::{LongRequestLimit, LongRequests};
use super::waiting::{ConnectionLimit, Connections};
use super::{EventGuard, HttpExchange};
use crate::budget::Reservation;

pub struct Call {
    pub request_id: RequestId,
    pub function: Arc<FunctionVersion>,
    /// The caller.
    pub principal: Arc<Principal>,
    pub kind: InvocationKind,
    /// The source of the invocation.
    pub trigger: Trigger,
    /// The chain of messages and calls that led to it.
    pub lineage: Lineage,
    /// The HTTP request that started it, for guests that read it.
    pub http_request: Option<Arc<HttpExchange>>,
    /// The same for every guest, to learn of a disconnect.
    pub client: Option<Arc<HttpExchange>>,
    /// The input, which the guest reads from stdin.
    pub input: Bytes,
    pub event_guard: EventGuard,
    /// Memory that is reserved for the guest. Without it, only the function's own limit counts.
    pub memory: Option<Arc<Reservation>>,
    /// The slow lane of this worker thread, which a guest needs for every slice after its first few.
    pub slow_lane: Arc<SlowLane>,
    /// Shows whether the guest is waiting. Set if its CPU time is measured.
    pub activity: Option<Arc<Activity>>,
    /// Set if the call may last longer than its function's timeout.
    pub long_requests: Option<Arc<LongRequests>>,
    /// Set if the call may become a stream, a socket or a long poll.
    pub connections: Option<Arc<Connections>>,
}

pub(super) struct Surviving(Arc<HttpExchange>);

impl Drop for Surviving {
    fn drop(&mut self) {
        self.0.set_survival(Survival::None);
    }
}

impl Call {
    /// Lets the guest survive a disconnect until the result is dropped.
    pub(super) fn survive(&self) -> Option<Surviving> {
        let client = self.client.clone()?;
        client.set_survival(if self.is_workers() && client.streams() {
            Survival::Always
        } else {
            Survival::UntilStream
        });
        Some(Surviving(client))
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_secs(u64::from(self.function.spec.timeout_seconds))
    }

    pub(super) fn is_workers(&self) -> bool {
        self.function.spec.options.compatibility == Compatibility::Workers
    }
}

/// Why a guest did not succeed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GuestError {
    /// The guest ran out of time.
    #[error("function execution timeout")]
    Timeout { after: Duration },
    /// An event ran out of time after one of its calls had got no response. Unlike a timeout, it is retried.
    #[error("a call got no response, and the function ran out of time afterwards")]
    HungCall,
    /// A request that may pass its timeout reached another limit.
    #[error("function execution timeout: {0}")]
    LongRequest(LongRequestLimit),
    /// The guest exited with a non-zero code.
    #[error("the function exited with code {code}{}", detail_suffix(detail))]
    Exit {
        code: i32,
        /// The end of its stderr, or else of its stdout. For an expected failure, this is the message.
        detail: String,
    },
    /// The guest trapped. The text has the reason and the end of stderr.
    #[error("the function trapped: {0}")]
    Trap(String),
    /// The guest failed after reaching its memory limit.
    #[error("memory limit exceeded ({limit_mb} MB){}", detail_suffix(detail))]
    Memory {
        limit_mb: u32,
        /// The failure that followed.
        detail: String,
    },
    /// The node had no more memory for the guest, because others use it.
    #[error("this node has no more memory for it now; its side effects so far are not rolled back")]
    NodeMemory,
    /// Its stream or socket could not stay open.
    #[error(transparent)]
    Connection(ConnectionLimit),
    /// The guest failed because its streamed request body did, or did not fit into its memory.
    #[error(transparent)]
    RequestBody(BodyError),
    /// The guest wrote more than it may.
    #[error("output too large: the limit is {limit} bytes")]
    OutputTooLarge { limit: usize },
    /// The node could not create an instance.
    #[error("failed to create an instance: {0}")]
    Instance(String),
}

/// Exit codes that signal an expected failure. The code is the HTTP status, and the last line of stderr is the message.
/// This works in any language without a host function.
pub(super) const EXPECTED_FAILURES: std::ops::Range<i32> = 400..600;

impl GuestError {
    /// Status and message, if the guest expected this failure.
    pub(crate) fn expected(&self) -> Option<(u16, &str)> {
        match self {
            Self::Exit { code, detail } if EXPECTED_FAILURES.contains(code) => {
                Some((u16::try_from(*code).ok()?, detail))
            }
            _ => None,
        }
    }
}

fn detail_suffix(detail: &str) -> String {
    if detail.is_empty() {
        String::new()
    } else {
        format!(": {detail}")
    }
}

/// Receives a guest's outcome, mainly its log, when its future is dropped. The result is the output so far.
pub type PartialOutcome = parking_lot::Mutex<Option<Outcome>>;

/// The outcome of an attempt, however it ended.
#[derive(Debug)]
pub struct Outcome {
    /// The guest's output, or its error.
    pub result: Result<Bytes, GuestError>,
    /// A failure that only logs and metrics show, because the caller reads it from the output.
    pub logged_failure: Option<(InvocationStatus, String)>,
    /// Status and headers of the response, if the guest chose them.
    pub http: Option<HttpHead>,
    pub started_at: Timestamp,
    pub duration: Duration,
    /// Bytes that the guest wrote to stdout, also when it failed.
    pub output_size: u64,
    /// The peak of its linear memory and its files in bytes.
    pub memory_peak: usize,
    /// How long it waited for SQL calls.
    pub sql_wait: Duration,
    /// The parts of `duration`. Its queue time is that in the slow lane.
    pub timing: Timing,
    pub logs: Vec<LogLine>,
    /// Log lines that were dropped because there were too many.
    pub dropped_log_lines: u64,
}
