//! The journal's actor: collects records, writes them in batches, and deletes old ones.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use actix::fut::wrap_future;
use actix::{Actor, ActorFutureExt, AsyncContext, Context};
use orama_cluster::JournalError;
use orama_proto::Timestamp;
use orama_proto::invocation::InvocationRecord;
use orama_proto::journal::Used;
use tokio::sync::{Mutex, oneshot};

use super::handle::{Shared, Sink};

/// How often lost records are reported in the node's log.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How often it is written what was used last.
const USES_INTERVAL: Duration = Duration::from_secs(60);
/// How long a busy worker collects records. Each of its batches costs a member a commit, and many workers may send
/// to one member.
const BUSY_WORKER_GATHER: Duration = Duration::from_millis(250);
/// The pause before an actor that panicked is replaced.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// Records that were taken from the queue and are not written yet. They outlive the actor, so that its
/// successor after a panic writes them.
#[derive(Default)]
pub(super) struct Intake {
    batch: Arc<Vec<InvocationRecord>>,
    /// The empty vector of an earlier batch, which the queue uses again.
    spare: Vec<InvocationRecord>,
    waiters: Vec<oneshot::Sender<()>>,
    /// How often writing this batch was tried.
    tries: u32,
    /// Whether the last batch had several records.
    is_busy: bool,
}

impl Intake {
    /// Waits for a batch. Returns false when the queue is closed and everything is taken.
    async fn gather(&mut self, shared: &Shared, is_worker: bool) -> bool {
        if !self.batch.is_empty() || !self.waiters.is_empty() {
            return true;
        }
        if !shared.queue.ready().await {
            return false;
        }
        let wait = match is_worker && self.is_busy {
            true => BUSY_WORKER_GATHER,
            false => shared.options.gather,
        };
        shared
            .queue
            .wait_for_batch(tokio::time::Instant::now() + wait)
            .await;
        let (batch, waiters) = shared.queue.take(std::mem::take(&mut self.spare));
        self.is_busy = batch.len() > 1;
        (self.batch, self.waiters) = (Arc::new(batch), waiters);
        true
    }

    /// Gives each record its id. This happens here because ids must rise in the order in which records become
    /// visible: a reader who follows a log asks for the records after the last id that it has seen.
    fn stamp(&mut self) {
        let Some(records) = Arc::get_mut(&mut self.batch) else {
            return;
        };
        for record in records.iter_mut().filter(|record| record.id.is_empty()) {
            record.id = uuid::Uuid::now_v7().to_string();
        }
        #[cfg(test)]
        assert!(
            self.tries > 1 || records.iter().all(|r| r.error_message != tests::BOMB),
            "a record that the test made to bring the actor down"
        );
    }
}

/// The actor. Nobody sends it messages: the queue is its mailbox, because invocations must be able to add a
/// record from any thread.
pub(super) struct JournalActor {
    shared: Arc<Shared>,
    sink: Arc<dyn Sink>,
    intake: Arc<Mutex<Intake>>,
    reported: u64,
}

impl JournalActor {
    pub(super) fn new(
        shared: Arc<Shared>,
        sink: Arc<dyn Sink>,
        intake: Arc<Mutex<Intake>>,
    ) -> Self {
        Self {
            shared,
            sink,
            intake,
            reported: 0,
        }
    }

    fn prune(&mut self, ctx: &mut Context<Self>) {
        let pass = prune(Arc::clone(&self.shared), Arc::clone(&self.sink));
        ctx.spawn(wrap_future(pass));
    }

    fn write_uses(&mut self, ctx: &mut Context<Self>) {
        let (shared, sink) = (Arc::clone(&self.shared), Arc::clone(&self.sink));
        let written = tokio::task::spawn_blocking(move || shared.write_uses(&*sink));
        ctx.spawn(wrap_future(written).map(|written, _, _| {
            if let Ok(Err(error)) = written {
                tracing::warn!(%error, "failed to write the last-use times of functions, secrets and files; retrying");
            }
        }));
    }

    fn report(&mut self, _: &mut Context<Self>) {
        let dropped = self.shared.metrics.dropped();
        if dropped > self.reported {
            let lost = dropped - self.reported;
            tracing::warn!(lost, "invocation records were lost");
            self.reported = dropped;
        }
    }
}

impl Actor for JournalActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        let work = run(
            Arc::clone(&self.shared),
            Arc::clone(&self.sink),
            Arc::clone(&self.intake),
        );
        // Ends when the last handle is gone and everything is written.
        ctx.spawn(
            wrap_future(work).map(|(), actor: &mut Self, ctx: &mut Context<Self>| {
                actor.report(ctx);
                actix::ActorContext::terminate(ctx);
            }),
        );
        self.prune(ctx);
        ctx.run_interval(self.shared.options.prune_every, Self::prune);
        ctx.run_interval(REPORT_INTERVAL, Self::report);
        ctx.run_interval(USES_INTERVAL, Self::write_uses);
    }
}

/// Runs the journal's actor on the current thread until the journal is closed and written, and replaces one
/// that panics. The actor library's own supervisor would be torn down by the panic together with its actor.
pub(super) async fn supervise(shared: Arc<Shared>, sink: Arc<dyn Sink>) {
    let intake = Arc::new(Mutex::new(Intake::default()));
    loop {
        let actor = JournalActor::new(Arc::clone(&shared), Arc::clone(&sink), Arc::clone(&intake));
        match actix::spawn(Context::new().into_future(actor)).await {
            Err(error) if error.is_panic() => {
                tracing::error!(%error, "the journal panicked; restarting it");
                shared.restarts.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(RESTART_DELAY).await;
            }
            // The thread's only purpose has ended.
            _ => {
                actix::Arbiter::current().stop();
                return;
            }
        }
    }
}

/// Deletes what is older or more than is kept.
async fn prune(shared: Arc<Shared>, sink: Arc<dyn Sink>) {
    let keep = u64::try_from(shared.options.keep_for.as_micros()).unwrap_or(u64::MAX);
    let before = Timestamp(Timestamp::now().0.saturating_sub(keep));
    match tokio::task::spawn_blocking(move || sink.prune(before)).await {
        Ok(Ok(removed)) => {
            shared.metrics.pruned.inc_by(removed);
            tracing::debug!(removed, "journal retention enforced");
        }
        Ok(Err(error)) => tracing::warn!(%error, "journal retention failed"),
        Err(error) => tracing::error!(%error, "journal retention was interrupted"),
    }
}

async fn run(shared: Arc<Shared>, sink: Arc<dyn Sink>, intake: Arc<Mutex<Intake>>) {
    // Held for as long as this actor lives: there is one reader of the queue.
    let mut intake = intake.lock().await;
    let options = &shared.options;
    while intake.gather(&shared, !sink.keeps()).await {
        // Counted before it is tried: whatever brings this actor down must not do so for ever.
        intake.tries += 1;
        intake.stamp();
        let written = if intake.tries > options.tries {
            Err(JournalError::Storage(
                "the retry limit was reached".to_owned(),
            ))
        } else {
            write(&shared, &sink, &intake.batch).await
        };
        if let Err(error) = written {
            shared.metrics.commit_failures.inc();
            if intake.tries < options.tries {
                if intake.tries == 1 {
                    tracing::warn!(%error, "failed to write a batch of invocation records; retrying");
                }
                // What came first stays first. Nothing further is taken from
                // the queue meanwhile, so what is held here stays one batch.
                let pause = options.retry_after * 2_u32.pow((intake.tries - 1).min(5));
                tokio::time::sleep(pause).await;
                continue;
            }
            let records = intake.batch.len();
            shared.metrics.not_written.inc_by(records as u64);
            tracing::error!(%error, records, "dropped a batch of invocation records after repeated write failures");
        }
        intake.tries = 0;
        let batch = std::mem::take(&mut intake.batch);
        shared.release(&batch);
        if sink.keeps() {
            shared.figures.count(&batch);
            for record in batch.iter() {
                let function = Used::Function(record.function.clone());
                let at = record.completed_at;
                shared.uses.note_at(&record.namespace, function, at);
            }
        }
        shared
            .handled
            .fetch_add(batch.len() as u64, Ordering::Relaxed);
        // The blocking thread has let go of it; where it has not, there is one room less.
        if let Some(mut room) = Arc::into_inner(batch) {
            room.clear();
            intake.spare = room;
        }
        for done in intake.waiters.drain(..) {
            // Whoever waited may have gone.
            let _ = done.send(());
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
    let (sink, records) = (Arc::clone(sink), Arc::clone(batch));
    tokio::task::spawn_blocking(move || sink.append(&records))
        .await
        .unwrap_or_else(|error| Err(JournalError::Storage(error.to_string())))?;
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
