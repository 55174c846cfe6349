//! Copies records from the outbox and the buffer to the database, and deletes old ones.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use orama_proto::command::MetaCommand;
use orama_proto::log_limiter::LogLimiter;
use orama_proto::sql::SqlError;
use orama_proto::{RequestId, Timestamp};

use super::{AuditLog, table};
use crate::database::tables::platform_query;

/// Records per transaction. A batch of maximum-size records must fit in one Raft log entry.
const BATCH: usize = 100;
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const FIRST_PRUNE_DELAY: Duration = Duration::from_secs(60);
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);

static FAILURES: LogLimiter = LogLimiter::new();

impl AuditLog {
    /// Stores this node's pending records. The leader of the metadata also drains the outbox and prunes the log.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut next_prune = Instant::now() + FIRST_PRUNE_DELAY;
        loop {
            let _ = tokio::time::timeout(WRITE_INTERVAL, self.wait_for_full_batch()).await;
            let in_outbox = self.meta.audit_outbox_len();
            let buffered = self.buffer.lock().len();
            self.metrics.waiting(in_outbox, buffered);
            let is_leader = self.meta.leader() == Some(self.node);
            let should_drain = is_leader && in_outbox > 0;
            if should_drain || buffered > 0 || self.stalled.load(Ordering::Relaxed) {
                // A failure is logged, and the next round tries again.
                let _ = self.flush().await;
            }
            if should_drain {
                self.drain_outbox().await;
            }
            if is_leader && Instant::now() >= next_prune {
                next_prune = Instant::now() + PRUNE_INTERVAL;
                if let Err(error) = self.prune().await {
                    tracing::warn!(error = error.message, "failed to prune the audit log");
                }
            }
        }
    }

    /// Waits until the outbox holds a full batch. This wakes the writer early, so that a burst cannot fill the outbox.
    async fn wait_for_full_batch(&self) {
        let mut changes = self.meta.changes();
        changes.mark_unchanged();
        while changes.changed().await.is_ok() {
            if self.meta.audit_outbox_len() >= BATCH && self.is_writable() {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// Stores the outbox and the buffer. Nodes may call this concurrently, and a cancelled call loses nothing.
    pub(super) async fn flush(&self) -> Result<(), SqlError> {
        let mut stored_position = self.stored_position.lock().await;
        loop {
            // The outbox comes first, so that an export is listed after the change that preceded it.
            let changes = self.meta.audit_outbox(*stored_position, BATCH);
            let buffered = self.buffer.lock().oldest(BATCH - changes.len());
            let records = changes.iter().map(|(_, record)| (&**record, false));
            let others = buffered.iter().map(|(record, sampled)| (record, *sampled));
            let records: Vec<_> = records.chain(others).collect();
            if !records.is_empty()
                && let Err(error) = self.db.execute(table::insert(&records)).await
            {
                if FAILURES.due() {
                    let error = &error.message;
                    tracing::warn!(error, "failed to store audit records; will retry");
                }
                self.stall();
                return Err(error);
            }
            *stored_position = changes
                .last()
                .map_or(*stored_position, |(position, _)| *position);
            self.buffer.lock().remove_oldest(buffered.len());
            self.stalled.store(false, Ordering::Relaxed);
            if records.len() < BATCH {
                return Ok(());
            }
        }
    }

    async fn drain_outbox(&self) {
        let through = *self.stored_position.lock().await;
        let oldest = self.meta.audit_outbox(0, 1);
        if oldest.first().is_none_or(|(first, _)| *first > through) {
            return;
        }
        let command = MetaCommand::DrainAuditOutbox { through };
        if let Err(error) = self.meta.propose(&RequestId::random(), command).await {
            tracing::debug!(%error, "failed to drain the audit outbox; will retry");
        }
    }

    async fn prune(&self) -> Result<(), SqlError> {
        let query = platform_query(table::POOLS, Vec::new());
        let pools = self.db.rows(query).await?;
        for statements in table::prune(&pools, Timestamp::settled()).chunks(10) {
            self.db.execute(statements.to_vec()).await?;
        }
        Ok(())
    }
}
