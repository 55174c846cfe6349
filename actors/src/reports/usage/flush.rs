//! Adds this node's backlog to the hourly totals exactly once: periodically, on request, and at a stop.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::{Callers, Declined, Incoming, Lane, Service, rpc};
use orama_proto::boxed_future;
use orama_proto::sql::SqlError;
use serde_json::{Value, json};
use tokio::time::{sleep, sleep_until, timeout};

use super::Usage;
use super::tables::{create_tables, current_hour, month_of};
use crate::database::tables::{GuardedTransaction, exec_op, params};
use crate::instrumentation::metering::Quantity;

/// A crash loses up to one interval of counts.
const FLUSH_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum time between two flushes that write, however many reports request a flush.
const FLUSH_SPACING: Duration = Duration::from_millis(200);
/// How long a report or a stop waits for a flush.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout when the write is unlikely to succeed, or will be retried later.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(1);
/// Rows in one transaction. They have at most 300 bytes each.
const BATCH_ROWS: usize = 1_000;

/// In the order of the columns of `usage_counts`.
const COLUMNS: [Quantity; 9] = [
    Quantity::Requests,
    Quantity::Invocations,
    Quantity::FailedInvocations,
    Quantity::CpuMicros,
    Quantity::MemoryMibMillis,
    Quantity::SqlMicros,
    Quantity::Messages,
    Quantity::BytesIn,
    Quantity::BytesOut,
];

/// Violates NOT NULL, and so rolls the transaction back, if the writer has committed this batch or a later one.
const CLAIM_BATCH: &str = "INSERT INTO usage_writers VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE \
    SET batch = CASE WHEN excluded.batch > batch THEN excluded.batch END, month = excluded.month";
const ADD_COUNTS: &str = "INSERT INTO usage_counts SELECT value->>0, value->>1, value->>2, value->>3, value->>4, \
    value->>5, value->>6, value->>7, value->>8, value->>9, value->>10, value->>11, value->>12 FROM json_each(?1) \
    WHERE true ON CONFLICT DO UPDATE SET requests = requests + excluded.requests, \
    invocations = invocations + excluded.invocations, \
    failed_invocations = failed_invocations + excluded.failed_invocations, \
    cpu_micros = cpu_micros + excluded.cpu_micros, memory_mib_millis = memory_mib_millis + excluded.memory_mib_millis, \
    sql_micros = sql_micros + excluded.sql_micros, messages = messages + excluded.messages, \
    bytes_in = bytes_in + excluded.bytes_in, bytes_out = bytes_out + excluded.bytes_out";

/// The guard of [`CLAIM_BATCH`].
#[derive(Clone, Copy)]
struct NewBatch;

/// Numbers the batches of this process.
pub(super) struct Writer {
    id: i64,
    /// The number of the latest batch.
    batch: u64,
    /// Its rows, until they are known to be committed.
    pub(super) unconfirmed: Vec<Value>,
    /// When the next flush may write.
    resume_at: Instant,
}

impl Writer {
    pub(super) fn new() -> Self {
        Self {
            id: rand::random(),
            batch: 0,
            unconfirmed: Vec::new(),
            resume_at: Instant::now(),
        }
    }
}

impl Usage {
    pub(super) async fn flush_periodically(self: Arc<Self>) {
        let mut was_failing = false;
        loop {
            sleep(FLUSH_INTERVAL).await;
            self.collect();
            let result = self.flush().await;
            if let (Err(error), false) = (&result, was_failing) {
                tracing::warn!(%error, "cannot write usage; it is kept in memory meanwhile");
            }
            was_failing = result.is_err();
        }
    }

    /// Writes the backlog. After an error or a cancellation, the next flush repeats the same batch.
    pub(super) async fn flush(&self) -> Result<(), SqlError> {
        let mut writer = self.writer.lock().await;
        if writer.unconfirmed.is_empty() && self.backlog.lock().rows.is_empty() {
            return Ok(());
        }
        sleep_until(writer.resume_at.into()).await;
        writer.resume_at = Instant::now() + FLUSH_SPACING;
        if !writer.unconfirmed.is_empty() {
            self.write_batch(&mut writer).await?;
        }
        let batches = self.backlog.lock().rows.len().div_ceil(BATCH_ROWS);
        for _ in 0..batches {
            writer.unconfirmed = self.take_batch();
            writer.batch += 1;
            self.write_batch(&mut writer).await?;
        }
        Ok(())
    }

    fn take_batch(&self) -> Vec<Value> {
        let mut backlog = self.backlog.lock();
        let oldest = std::iter::from_fn(|| backlog.rows.pop_first()).take(BATCH_ROWS);
        let rows = oldest.map(|((hour, namespace, created_at), totals)| {
            let month = month_of(hour).0;
            let key = [
                json!(month),
                json!(namespace),
                json!(created_at.0),
                json!(hour),
            ];
            let counts = COLUMNS.map(|quantity| json!(totals[quantity]));
            key.into_iter().chain(counts).collect::<Value>()
        });
        rows.collect()
    }

    async fn write_batch(&self, writer: &mut Writer) -> Result<(), SqlError> {
        let month = month_of(current_hour()).0;
        let claim = params![writer.id, writer.batch, month];
        let mut transaction = GuardedTransaction::from(create_tables());
        transaction.push_guard(NewBatch, exec_op(CLAIM_BATCH, claim));
        transaction.push(exec_op(ADD_COUNTS, params![json!(writer.unconfirmed)]));
        match self.db.execute_guarded(transaction).await {
            Err(failure) if failure.guard.is_none() => return Err(failure.error),
            _ => writer.unconfirmed = Vec::new(),
        }
        let remaining = self.backlog.lock().rows.len();
        self.metrics.backlog.set(remaining as i64);
        Ok(())
    }

    /// Writes everything that this node has counted, with retries. Returns whether that succeeded in time.
    async fn flush_within(&self, limit: Duration) -> bool {
        self.collect();
        let flushed = async { while self.flush().await.is_err() {} };
        timeout(limit, flushed).await.is_ok()
    }

    /// Flushes when shutdown begins, because the quorum may be gone later if the whole cluster is stopping.
    pub(crate) async fn flush_before_stop(&self) {
        if !self.cluster.linked().is_empty() {
            self.flush_within(BRIEF_TIMEOUT).await;
        }
    }

    /// The final flush, at the end of shutdown.
    pub(crate) async fn flush_at_stop(&self) {
        let is_cut_off = !self.cluster.others().is_empty() && self.cluster.linked().is_empty();
        let limit = if is_cut_off {
            BRIEF_TIMEOUT
        } else {
            FLUSH_TIMEOUT
        };
        if !self.flush_within(limit).await || !self.backlog.lock().rows.is_empty() {
            tracing::warn!("the latest usage could not be written before shutdown, and is lost");
        }
    }

    /// Makes all members and workers flush. Returns the sorted names of the nodes that did not.
    #[boxed_future]
    pub async fn flush_cluster(&self) -> Vec<String> {
        let topology = self.cluster.topology();
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        let flush = |id| async move {
            let flushed = match self.cluster.mesh() {
                Some(mesh) if id != self.cluster.node_id() => {
                    let call = mesh.call(id, Lane::Calls, Service::Usage, Bytes::new(), deadline);
                    call.await.is_ok()
                }
                _ => self.flush_within(FLUSH_TIMEOUT).await,
            };
            flushed.then_some(())
        };
        rpc::gather(&topology, flush).await.1
    }

    pub(super) fn serve_flush_requests(self: &Arc<Self>) {
        if let Some(mesh) = self.cluster.mesh() {
            let callers = Callers::Members(|this: &Self| this.cluster.topology());
            mesh.serve(Service::Usage, rpc::handler(self, callers, respond));
        }
    }
}

async fn respond(usage: Arc<Usage>, _: Incoming) -> Result<Bytes, Declined> {
    if usage.flush_within(FLUSH_TIMEOUT).await {
        Ok(Bytes::new())
    } else {
        Err(Declined("its usage cannot be written".to_owned()))
    }
}
