//! The pauses between the attempts of a call that has not started.

use crate::invoke::nested::CallFailure;
use std::time::Duration;

use orama_proto::NodeId;
use orama_proto::backoff::Backoff;
use tokio::time::Instant;

/// How long a call looks for a node that starts it. Several failovers fit.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Why an attempt gave no result.
pub(super) enum Miss {
    /// The call has not started: this node is not the owner, or is unreachable.
    Declined(NodeId),
    /// The call has not started, for another reason that may pass.
    Later,
    Failed(CallFailure),
}

impl From<CallFailure> for Miss {
    fn from(failure: CallFailure) -> Self {
        Self::Failed(failure)
    }
}

pub(super) struct Retries {
    deadline: Instant,
    backoff: Backoff,
    /// The node that declined the last attempt.
    pub(super) declined_by: Option<NodeId>,
}

impl Retries {
    pub(super) fn new() -> Self {
        Self {
            deadline: Instant::now() + START_TIMEOUT,
            backoff: Backoff::new(FIRST_PAUSE, PAUSE_MAX),
            declined_by: None,
        }
    }

    /// Fails if it is too late for another attempt.
    pub(super) fn check_deadline(&self) -> Result<(), CallFailure> {
        if Instant::now() < self.deadline {
            return Ok(());
        }
        Err(CallFailure::retryable(format!(
            "Durable Object is unavailable: no node could run it for {} seconds. The call has not run",
            START_TIMEOUT.as_secs()
        )))
    }

    /// Waits for the next attempt, unless the miss is final.
    pub(super) async fn pause_after(&mut self, miss: Miss) -> Result<(), CallFailure> {
        self.declined_by = match miss {
            Miss::Declined(node) => Some(node),
            Miss::Later => None,
            Miss::Failed(failure) => return Err(failure),
        };
        tokio::time::sleep(self.backoff.next_delay()).await;
        Ok(())
    }
}
