//! Admission control on the leader. A disk machine may delay or reject a command before it is appended to the log.

use std::future::Future;
use std::pin::Pin;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::fault::ProposeFault;
use super::group::Group;

/// How long a command may wait for admission. It never waits for more than half of its remaining time.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(4);
/// A command counts as in flight until its outcome is known, even if the proposer has stopped waiting. The timeout is
/// needed because a leader that has lost its peers never learns the outcome.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(60);

/// Held while a command is in flight.
pub type AdmissionPermit = Box<dyn Send + Sync>;

/// Whether a command may be appended.
pub enum Admission {
    /// The command may be appended at once. Without a permit it does not count as in flight.
    Now(Option<AdmissionPermit>),
    /// The command may be appended once the permit arrives. If the sender is dropped, the caller must request admission
    /// again.
    Later {
        /// Receives the permit.
        permit: oneshot::Receiver<AdmissionPermit>,
        /// When to try again if the permit does not come in time.
        retry_after: Duration,
    },
    /// The command is rejected, and may be retried after this delay.
    Busy(Duration),
    /// This leader could not report the command's result. The proposer retries, as if there were no leader.
    OtherLeader,
}

/// Why a command was not admitted. Nothing was appended.
pub(super) enum NotAdmitted {
    Fault(ProposeFault),
    /// The leader may have changed, so the caller should retry.
    Retry,
}

impl Group {
    /// Waits until the disk machine admits a command. Called on the leader.
    pub(super) async fn wait_for_admission(
        &self,
        command: &[u8],
        deadline: Instant,
    ) -> Result<Option<AdmissionPermit>, NotAdmitted> {
        let Some(driver) = &self.inner.driver else {
            return Ok(None);
        };
        match driver.disk_machine.admit(command, self.term()) {
            Admission::Now(permit) => Ok(permit),
            Admission::OtherLeader => Err(NotAdmitted::Retry),
            Admission::Busy(retry_after) => {
                Err(NotAdmitted::Fault(ProposeFault::Busy(retry_after)))
            }
            Admission::Later {
                permit,
                retry_after,
            } => {
                let now = Instant::now();
                let wait = (deadline.saturating_duration_since(now) / 2).min(ADMISSION_TIMEOUT);
                match tokio::time::timeout(wait, permit).await {
                    Ok(Ok(permit)) => Ok(Some(permit)),
                    Ok(Err(_)) => Err(NotAdmitted::Retry),
                    Err(_) => Err(NotAdmitted::Fault(ProposeFault::Busy(retry_after))),
                }
            }
        }
    }
}

/// A command submitted to openraft. Its permit is held until the write completes, even if the caller stops waiting.
pub(super) struct InFlight<T: Send + 'static> {
    write: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
    permit: Option<AdmissionPermit>,
}

impl<T: Send + 'static> InFlight<T> {
    pub(super) fn new(
        write: impl Future<Output = T> + Send + 'static,
        permit: Option<AdmissionPermit>,
    ) -> Self {
        Self {
            write: Some(Box::pin(write)),
            permit,
        }
    }

    /// Returns the write's result, or `None` if it takes longer than `wait`.
    pub(super) async fn response(mut self, wait: Duration) -> Option<T> {
        let write = self.write.as_mut()?;
        let response = tokio::time::timeout(wait, write).await.ok()?;
        self.write = None;
        Some(response)
    }
}

impl<T: Send + 'static> Drop for InFlight<T> {
    fn drop(&mut self) {
        if let (Some(write), Some(permit)) = (self.write.take(), self.permit.take())
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move {
                let _permit = permit;
                // Only completion matters here, not the result.
                let _ = tokio::time::timeout(OUTCOME_TIMEOUT, write).await;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn permit_is_held_until_the_write_completes_even_after_a_timeout() {
        let (sender, receiver) = std::sync::mpsc::channel::<()>();
        let permit = |sender: &std::sync::mpsc::Sender<()>| -> Option<AdmissionPermit> {
            Some(Box::new(parking_lot::Mutex::new(sender.clone())))
        };
        let (response, write) = oneshot::channel::<u8>();
        let in_flight = InFlight::new(write, permit(&sender));
        drop(sender);
        assert!(
            in_flight.response(Duration::ZERO).await.is_none(),
            "the wait times out"
        );
        let is_released = |receiver: &std::sync::mpsc::Receiver<()>| {
            receiver.try_recv() == Err(std::sync::mpsc::TryRecvError::Disconnected)
        };
        tokio::task::yield_now().await;
        assert!(!is_released(&receiver), "still in flight");
        response.send(1).unwrap();
        while !is_released(&receiver) {
            tokio::task::yield_now().await;
        }
        let (sender, receiver) = std::sync::mpsc::channel::<()>();
        let in_flight = InFlight::new(async { 2 }, permit(&sender));
        drop(sender);
        assert_eq!(in_flight.response(Duration::from_secs(9)).await, Some(2));
        assert!(is_released(&receiver));
    }
}
