//! The task that commits an object's sealed turns, one commit at a time, and resolves its tickets. It runs only while
//! it has work, and may outlive the instance.

use std::sync::Arc;

use super::layer::Layer;
use super::turns::Round;
use super::{Broken, ObjectState};
use crate::durable_objects::store::{Commit, CommitError, ObjectRow};

/// Breaks the object if the task is dropped before its end, as by a panic. Its tickets would wait for ever otherwise.
struct Unfinished(Option<Arc<ObjectState>>);

impl Unfinished {
    fn disarm(&mut self) {
        self.0 = None;
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(state) = &self.0 {
            // A commit may still be applied, and only a new token prevents that.
            state.lease.mark_lost();
            state.fail(Broken::Lost);
        }
    }
}

pub(super) fn run(state: Arc<ObjectState>) -> impl Future<Output = ()> + Send {
    let mut unfinished = Unfinished(Some(Arc::clone(&state)));
    async move {
        if let Err(broken) = state.run_rounds().await {
            state.fail(broken);
        }
        unfinished.disarm();
    }
}

impl ObjectState {
    async fn run_rounds(&self) -> Result<(), Broken> {
        while let Some(round) = self.start_round() {
            match round.writes {
                // A later claim fences a commit that is abandoned here, or sees it.
                Some(writes) => tokio::select! {
                    biased;
                    () = self.lease.lost() => return Err(Broken::Lost),
                    committed = Box::pin(self.commit_turns(&writes)) => committed?,
                },
                None => {
                    self.metrics.confirmations.inc();
                    self.lease.confirm().await.map_err(|_| Broken::Lost)?;
                }
            }
            self.verdicts
                .send_modify(|all| all.released = round.last_ticket);
        }
        Ok(())
    }

    fn start_round(&self) -> Option<Round> {
        let mut inner = self.inner.lock();
        let round = inner.turns.start_round();
        inner.has_committer = round.is_some();
        drop(inner);
        self.progress.notify_waiters();
        round
    }

    async fn commit_turns(&self, writes: &Layer) -> Result<(), Broken> {
        let result = self.commit(writes).await;
        let mut is_lost = matches!(result, Err(Broken::Lost));
        // A statement that is slower than the timeout gives the token up.
        let may_be_slow = is_lost && !writes.changes().attachments.is_empty();
        // The alarm is still due, and would fail again at once. This comes before the object breaks, because its next
        // instance starts then. The retry and a late attempt have the same guard, so at most one of them is applied.
        if (may_be_slow || matches!(result, Err(Broken::Attachment(_))))
            && let Some(retry) = self.lost_alarm_run()
        {
            is_lost |= matches!(self.commit(&retry).await, Err(Broken::Lost));
        }
        if is_lost {
            self.lease.mark_lost();
            return Err(Broken::Lost);
        }
        let row = result?;

        // The row, with its storage id, changes in the same step in which the overlay stops hiding the replica.
        let mut inner = self.inner.lock();
        inner.row = row;
        inner.turns.overlay.committed();
        inner.release_unused();
        Ok(())
    }

    /// Returns the object's new row. After `Broken::Lost`, the caller must give the token up.
    async fn commit(&self, writes: &Layer) -> Result<Option<ObjectRow>, Broken> {
        let previous = self.inner.lock().row.clone();
        let commit = Commit {
            key: self.key,
            name: self.name(),
            token: self.lease.token(),
            previous: previous.as_ref(),
            changes: writes.changes(),
            ceiling: self.ceiling_for(writes),
        };
        let timer = self.metrics.commit_seconds.start_timer();
        let result = self.store.commit(self.lease.database(), commit).await;
        timer.observe_duration();
        if matches!(result, Err(CommitError::OverShare)) {
            // This reads the usage, so that the next write fails in the guest.
            let _ = self.lease.confirm().await;
        }
        let committed = result.map_err(|error| match error {
            CommitError::Fenced => Broken::Lost,
            CommitError::Conflict | CommitError::Gone => Broken::Rejected,
            CommitError::Full => Broken::Full,
            CommitError::OverShare => Broken::OverShare,
            CommitError::Attachment(error) => Broken::Attachment(error),
        })?;
        self.metrics.committed_bytes.inc_by(writes.bytes() as u64);
        self.lease.raise(committed.index);
        self.lease.note_usage(committed.usage);
        if let Some(Some(alarm)) = writes.changes().alarm {
            self.lease.note_alarm(alarm.due);
        }
        Ok(committed.row)
    }

    /// Fails all tickets, reads and writes from now on.
    fn fail(&self, broken: Broken) {
        let reason = match broken {
            Broken::Lost => "lost",
            Broken::Rejected => "rejected",
            Broken::Full | Broken::OverShare => "full",
            Broken::Attachment(_) => "commit_with",
        };
        if self.broken.set(broken).is_err() {
            return;
        }
        self.metrics.broken.with_label_values(&[reason]).inc();
        self.verdicts.send_modify(|all| all.is_broken = true);
        self.progress.notify_waiters();
    }
}
