//! The journal's actor: collects records, writes them in batches, and deletes old ones.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use actix::fut::wrap_future;
use actix::{Actor, ActorFutureExt, AsyncContext, Context};
use orama_cluster::{JournalError, MetaStore};
use orama_proto::Timestamp;
use orama_proto::backoff::Backoff;
use orama_proto::invocation::InvocationRecord;
use orama_proto::journal::UsedResource;
use tokio::sync::{Mutex, oneshot};

use super::gather::blocking;
use super::handle::{Shared, Sink};

/// How often lost records are reported in the node's log.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How often last-use times are written.
const USES_INTERVAL: Duration = Duration::from_secs(60);
/// How long a busy worker batches records. It is longer than on a member, because each batch costs the receiving member
/// a commit, and many workers may share one member.
const BUSY_WORKER_BATCH_DELAY: Duration = Duration::from_millis(250);
/// The pause before an actor that panicked is replaced.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// Records that were taken from the queue and are not written yet. They outlive the actor, so that its
/// successor after a panic writes them.
#[derive(Default)]
pub(super) struct PendingBatch {
    batch: Arc<Vec<InvocationRecord>>,
    /// The empty vector of an earlier batch, which the queue uses again.
    spare: Vec<InvocationRecord>,
    waiters: Vec<oneshot::Sender<()>>,
    /// The number of attempts to write this batch.
    tries: u32,
    /// Whether the last batch had several records.
    is_busy: bool,
}

impl PendingBatch {
    /// Waits for a batch. Returns false when the queue is closed and everything is taken.
    async fn fill(&mut self, shared: &Shared, is_worker: bool) -> bool {
        if !self.batch.is_empty() || !self.waiters.is_empty() {
            return true;
        }
        if !shared.queue.ready().await {
            return false;
        }
        let wait = if is_worker && self.is_busy {
            BUSY_WORKER_BATCH_DELAY
        } else {
            shared.options.batch_delay
        };
        shared
            .queue
            .wait_for_batch(tokio::time::Instant::now() + wait)
            .await;
        let (mut batch, waiters) = shared.queue.take(std::mem::take(&mut self.spare));
        // A record that has its id comes from a worker.
        for record in batch.iter_mut().filter(|record| record.id.is_empty()) {
            record.node.clone_from(&shared.options.node);
        }
        self.is_busy = batch.len() > 1;
        self.batch = Arc::new(batch);
        self.waiters = waiters;
        true
    }

    /// Drops the records of deleted namespaces. They are stored by name, so a later namespace would show them.
    fn drop_deleted(&mut self, shared: &Shared, meta: &MetaStore) {
        let Some(records) = Arc::get_mut(&mut self.batch) else {
            return;
        };
        let deleted = Vec::from_iter(records.extract_if(.., |it| meta.is_deleted(&it.namespace)));
        shared.release(&deleted);
    }

    /// Gives each record its id. This happens here because ids must rise in the order in which records become
    /// visible: a client that follows a log requests the records after the last id that it has seen.
    fn assign_ids(&mut self) {
        let Some(records) = Arc::get_mut(&mut self.batch) else {
            return;
        };
        for record in records.iter_mut().filter(|record| record.id.is_empty()) {
            record.id = orama_proto::time_ordered_id();
        }
        #[cfg(test)]
        assert!(
            self.tries > 1
                || records
                    .iter()
                    .all(|r| r.error_message != tests::PANIC_MARKER),
            "the test has injected a panic"
        );
    }
}

/// The actor. It receives no messages: the queue is its mailbox, because invocations must be able to add a record from
/// any thread.
pub(super) struct JournalActor {
    shared: Arc<Shared>,
    sink: Arc<dyn Sink>,
    pending: Arc<Mutex<PendingBatch>>,
    reported_drops: u64,
}

impl JournalActor {
    fn prune(&mut self, ctx: &mut Context<Self>) {
        let pass = prune(Arc::clone(&self.shared), Arc::clone(&self.sink));
        ctx.spawn(wrap_future(pass));
    }

    fn write_uses(&mut self, ctx: &mut Context<Self>) {
        let shared = Arc::clone(&self.shared);
        let sink = Arc::clone(&self.sink);
        let written = tokio::task::spawn_blocking(move || shared.write_uses(&*sink));
        ctx.spawn(wrap_future(written).map(|written, _, _| {
            if let Ok(Err(error)) = written {
                tracing::warn!(%error, "failed to write the last-use times; retrying");
            }
        }));
    }

    fn report(&mut self, _: &mut Context<Self>) {
        let dropped = self.shared.metrics.dropped();
        if dropped > self.reported_drops {
            let lost = dropped - self.reported_drops;
            tracing::warn!(lost, "invocation records were lost");
            self.reported_drops = dropped;
        }
    }
}

impl Actor for JournalActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        let work = run(
            Arc::clone(&self.shared),
            Arc::clone(&self.sink),
            Arc::clone(&self.pending),
        );
        // The work ends when the last handle is dropped and all records are written.
        ctx.spawn(
            wrap_future(work).map(|(), actor: &mut Self, ctx: &mut Context<Self>| {
                actor.report(ctx);
                actix::ActorContext::terminate(ctx);
            }),
        );
        self.prune(ctx);
        ctx.run_interval(self.shared.options.prune_interval, Self::prune);
        ctx.run_interval(REPORT_INTERVAL, Self::report);
        ctx.run_interval(USES_INTERVAL, Self::write_uses);
    }
}

/// Runs the journal's actor on the current thread until the journal is closed and written, and replaces one
/// that panics. The actor library's own supervisor would be torn down by the panic together with its actor.
pub(super) async fn supervise(shared: Arc<Shared>, sink: Arc<dyn Sink>) {
    let pending = Arc::new(Mutex::new(PendingBatch::default()));
    loop {
        let actor = JournalActor {
            shared: Arc::clone(&shared),
            sink: Arc::clone(&sink),
            pending: Arc::clone(&pending),
            reported_drops: 0,
        };
        match actix::spawn(Context::new().into_future(actor)).await {
            Err(error) if error.is_panic() => {
                tracing::error!(%error, "the journal panicked; restarting it");
                shared.restarts.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(RESTART_DELAY).await;
            }
            // The journal has finished, so stop its dedicated thread.
            _ => {
                actix::Arbiter::current().stop();
                return;
            }
        }
    }
}

/// Deletes records beyond the retention period or the size limit.
async fn prune(shared: Arc<Shared>, sink: Arc<dyn Sink>) {
    let cutoff = Timestamp::settled().minus(shared.options.retention);
    match tokio::task::spawn_blocking(move || sink.prune(cutoff)).await {
        Ok(Ok(removed)) => {
            shared.metrics.pruned.inc_by(removed);
            tracing::debug!(removed, "journal retention enforced");
        }
        Ok(Err(error)) => tracing::warn!(%error, "journal retention failed"),
        Err(error) => tracing::error!(%error, "journal retention was interrupted"),
    }
}

async fn run(shared: Arc<Shared>, sink: Arc<dyn Sink>, pending: Arc<Mutex<PendingBatch>>) {
    // Held for as long as this actor lives: there is one reader of the queue.
    let mut pending = pending.lock().await;
    let options = &shared.options;
    let new_backoff = || Backoff::new(options.retry_after, options.retry_after * 32);
    let mut backoff = new_backoff();
    while pending.fill(&shared, !sink.is_local()).await {
        // The attempt is counted first, so that a batch that causes a panic is eventually dropped.
        pending.tries += 1;
        if let Some(meta) = &options.meta {
            // A worker that has been cut off may have missed a deletion.
            if pending.tries > 1 && !sink.is_local() {
                meta.try_to_confirm().await;
            }
            pending.drop_deleted(&shared, meta);
        }
        pending.assign_ids();
        let written = if pending.tries > options.tries {
            Err(JournalError::Storage(
                "the retry limit was reached".to_owned(),
            ))
        } else {
            write(&shared, &sink, &pending.batch).await
        };
        if let Err(error) = written {
            shared.metrics.commit_failures.inc();
            if pending.tries < options.tries {
                if pending.tries == 1 {
                    tracing::warn!(%error, "failed to write a batch of invocation records; retrying");
                }
                // No further records are taken during retries, which preserves the order and bounds memory to one
                // batch.
                tokio::time::sleep(backoff.next_delay()).await;
                continue;
            }
            let records = pending.batch.len();
            shared.metrics.not_written.inc_by(records as u64);
            tracing::error!(%error, records, "dropped a batch of invocation records after repeated write failures");
        }
        pending.tries = 0;
        backoff = new_backoff();
        let batch = std::mem::take(&mut pending.batch);
        shared.release(&batch);
        if sink.is_local() {
            shared.stats.count(&batch);
            shared.note_last_ids(&batch);
            for record in batch.iter() {
                let function = UsedResource::Function(record.function.clone());
                let at = record.completed_at;
                shared.uses.record_at(&record.namespace, function, at);
            }
        }
        shared
            .handled
            .fetch_add(batch.len() as u64, Ordering::Relaxed);
        // Reuse the vector's allocation, unless the blocking thread still references it.
        if let Some(mut buffer) = Arc::into_inner(batch) {
            buffer.clear();
            pending.spare = buffer;
        }
        for waiter in pending.waiters.drain(..) {
            // The waiter may have timed out.
            let _ = waiter.send(());
        }
        if sink.has_grown() {
            prune(Arc::clone(&shared), Arc::clone(&sink)).await;
        }
    }
}

async fn write(
    shared: &Shared,
    sink: &Arc<dyn Sink>,
    batch: &Arc<Vec<InvocationRecord>>,
) -> Result<(), JournalError> {
    if batch.is_empty() {
        return Ok(());
    }
    let start = Instant::now();
    let sink = Arc::clone(sink);
    let records = Arc::clone(batch);
    blocking(move || sink.append(&records)).await?;
    shared
        .metrics
        .commit_seconds
        .observe(start.elapsed().as_secs_f64());
    shared.metrics.written.inc_by(batch.len() as u64);
    Ok(())
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
