//! The handle of the journal: invocations add records through it and never wait.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use actix::Arbiter;
use orama_cluster::{Cluster, JournalError, JournalStore, MetaStore};
use orama_proto::api::ActorInfo;
use orama_proto::invocation::InvocationRecord;
use orama_proto::journal::{FunctionCalls, JournalRange, UsedResource};
use orama_proto::limits::{LOGS_KEPT_DAYS, MIB};
use orama_proto::sql::DatabaseId;
use orama_proto::{FunctionName, Namespace, Timestamp};
use parking_lot::Mutex;
use prometheus::Registry;

use super::actor::supervise;
use super::metrics::Metrics;
use super::queue::Queue;
use super::sender::Sender;
use super::stats::InvocationStats;
use crate::last_uses::LastUses;

#[derive(Clone)]
pub(crate) struct JournalOptions {
    /// The maximum number of queued records.
    pub(crate) queue: usize,
    /// The maximum size of the queued records.
    pub(crate) queue_bytes: usize,
    /// Records in one commit.
    pub(crate) batch: usize,
    /// How long a record waits for its batch to fill.
    pub(crate) batch_delay: Duration,
    /// The number of attempts to write a batch before it is dropped.
    pub(crate) tries: u32,
    /// The initial backoff after a failed write. It grows to 32 times this value.
    pub(crate) retry_after: Duration,
    /// How often old records are deleted.
    pub(crate) prune_interval: Duration,
    /// The age at which a record is deleted.
    pub(crate) retention: Duration,
    /// Tells which record versions the other nodes read. Without it, all versions are written.
    pub(crate) meta: Option<MetaStore>,
    /// The name of this node in its records.
    pub(crate) node: Option<Arc<str>>,
}

impl Default for JournalOptions {
    fn default() -> Self {
        Self {
            queue: 8_192,
            queue_bytes: 64 * MIB,
            batch: 4_096,
            batch_delay: Duration::from_millis(20),
            tries: 20,
            retry_after: Duration::from_millis(100),
            prune_interval: Duration::from_secs(10 * 60),
            retention: Duration::from_secs(u64::from(LOGS_KEPT_DAYS) * 24 * 60 * 60),
            meta: None,
            node: None,
        }
    }
}

/// The destination of batches: the node's journal file, a member, or a fake in tests. Its methods block.
pub(super) trait Sink: Send + Sync + 'static {
    fn append(&self, records: &[InvocationRecord]) -> Result<(), JournalError>;
    /// Whether the journal has grown enough to be pruned now.
    fn has_grown(&self) -> bool;
    fn prune(&self, before: Timestamp) -> Result<u64, JournalError>;
    fn note_uses(&self, uses: &[(Namespace, UsedResource, Timestamp)]) -> Result<(), JournalError>;
    /// Whether the records are stored on this node. Only the storing node counts them in its statistics.
    fn is_local(&self) -> bool {
        true
    }
}

impl Sink for JournalStore {
    fn append(&self, records: &[InvocationRecord]) -> Result<(), JournalError> {
        JournalStore::append(self, records)
    }
    fn has_grown(&self) -> bool {
        JournalStore::has_grown(self)
    }
    fn prune(&self, before: Timestamp) -> Result<u64, JournalError> {
        JournalStore::prune(self, before)
    }
    fn note_uses(&self, uses: &[(Namespace, UsedResource, Timestamp)]) -> Result<(), JournalError> {
        JournalStore::record_uses(self, uses)
    }
}

/// The state that the handle and the actor share.
pub(super) struct Shared {
    pub(super) options: JournalOptions,
    pub(super) metrics: Metrics,
    pub(super) stats: InvocationStats,
    pub(super) uses: Arc<LastUses>,
    /// The id of the last record that this node has made for each namespace.
    last_ids: Mutex<HashMap<DatabaseId, String>>,
    pub(super) queue: Queue,
    pub(super) bytes: AtomicUsize,
    pub(super) handled: AtomicU64,
    pub(super) restarts: AtomicU64,
}

impl Shared {
    /// Writes when functions, secrets and files were last used. Blocks meanwhile.
    pub(super) fn write_uses(&self, sink: &dyn Sink) -> Result<(), JournalError> {
        let rows = self.uses.waiting();
        if !rows.is_empty() {
            sink.note_uses(&rows)?;
            self.uses.written(rows);
        }
        Ok(())
    }

    pub(super) fn note_last_ids(&self, records: &[InvocationRecord]) {
        let mut last_ids = self.last_ids.lock();
        let is_same = |a: &InvocationRecord, b: &InvocationRecord| {
            a.namespace == b.namespace && a.namespace.binding() == b.namespace.binding()
        };
        for last in records.chunk_by(is_same).filter_map(<[_]>::last) {
            if let Some(created_at) = last.namespace.binding() {
                last_ids.insert(
                    DatabaseId::new(last.namespace.clone(), created_at),
                    last.id.clone(),
                );
            }
        }
    }

    /// Releases the queue capacity of records that were written or dropped.
    pub(super) fn release(&self, records: &[InvocationRecord]) {
        let bytes = records.iter().map(estimated_size).sum();
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.metrics.queued_bytes.sub(bytes as i64);
        self.metrics.queued.sub(records.len() as i64);
    }
}

/// Roughly the bytes that a record takes in memory.
pub(super) fn estimated_size(record: &InvocationRecord) -> usize {
    let lines: usize = record.wasm_logs.iter().map(|l| l.message.len() + 48).sum();
    512 + record.error_message.len() + record.caller_wallet.len() + lines
}

struct Inner {
    shared: Arc<Shared>,
    sink: Arc<dyn Sink>,
    /// Kept to end the thread on [`Journal::stop`].
    thread: Mutex<Option<Arbiter>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.shared.queue.close();
    }
}

/// The journal. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Journal(Arc<Inner>);

impl Journal {
    /// Starts the journal on a dedicated `thread`. The journal also persists the last-use times in `uses`.
    pub(crate) fn start(
        store: JournalStore,
        uses: Arc<LastUses>,
        options: JournalOptions,
        thread: Arbiter,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Self::with_sink(Arc::new(store), uses, options, thread, registry)
    }

    /// Starts the journal of a worker, which sends its records to members.
    pub(crate) fn start_on_worker(
        cluster: Cluster,
        uses: Arc<LastUses>,
        options: JournalOptions,
        thread: Arbiter,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let sink = Arc::new(Sender { cluster });
        Self::with_sink(sink, uses, options, thread, registry)
    }

    /// The range of the records that this node has made for a deleted namespace since its start. Flush first.
    pub(crate) fn take_range_of(&self, deleted: &DatabaseId) -> Option<JournalRange> {
        let last_id = self.0.shared.last_ids.lock().remove(deleted)?;
        Some(JournalRange {
            // The smallest text after the id.
            before: Some(last_id + "\0"),
            ..JournalRange::all_of(&deleted.namespace)
        })
    }

    pub(super) fn with_sink(
        sink: Arc<dyn Sink>,
        uses: Arc<LastUses>,
        options: JournalOptions,
        thread: Arbiter,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let shared = Arc::new(Shared {
            queue: Queue::new(options.queue, options.batch),
            options,
            metrics: Metrics::register(registry)?,
            stats: InvocationStats::default(),
            uses,
            last_ids: Mutex::default(),
            bytes: AtomicUsize::new(0),
            handled: AtomicU64::new(0),
            restarts: AtomicU64::new(0),
        });
        let for_actor = (Arc::clone(&shared), Arc::clone(&sink));
        thread.spawn_fn(move || {
            actix::spawn(supervise(for_actor.0, for_actor.1));
        });
        Ok(Self(Arc::new(Inner {
            shared,
            sink,
            thread: Mutex::new(Some(thread)),
        })))
    }

    /// Puts a record into the queue, or counts it as lost. Never waits.
    pub(crate) fn record(&self, record: InvocationRecord) {
        let shared = &*self.0.shared;
        let bytes = estimated_size(&record);
        let before = shared.bytes.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes > shared.options.queue_bytes {
            shared.bytes.fetch_sub(bytes, Ordering::Relaxed);
            shared.metrics.bytes_full.inc();
            return;
        }
        shared.metrics.queued.inc();
        shared.metrics.queued_bytes.add(bytes as i64);
        if shared.queue.push(record).is_err() {
            shared.bytes.fetch_sub(bytes, Ordering::Relaxed);
            shared.metrics.queued.dec();
            shared.metrics.queued_bytes.sub(bytes as i64);
            shared.metrics.queue_full.inc();
        }
    }

    /// Waits until every earlier record is written or dropped. Returns whether that happened in time.
    pub(crate) async fn flush(&self, timeout: Duration) -> bool {
        let flushed = async {
            let written = self.0.shared.queue.flush()?;
            written.await.ok()
        };
        matches!(tokio::time::timeout(timeout, flushed).await, Ok(Some(())))
    }

    pub(crate) fn remove_calls(&self, namespace: &Namespace) {
        self.0.shared.stats.remove(namespace);
    }

    /// The invocation statistics of a namespace's functions on this node, for the last day.
    pub(super) fn calls(&self, namespace: &Namespace) -> Vec<(FunctionName, FunctionCalls)> {
        self.0.shared.stats.for_namespace(namespace)
    }

    /// Writes when functions, secrets and files were last used. Blocks meanwhile.
    pub(crate) fn write_uses(&self) -> Result<(), JournalError> {
        self.0.shared.write_uses(&*self.0.sink)
    }

    /// Records the last-use times that a worker has reported.
    pub(super) fn note_uses(&self, uses: Vec<(Namespace, UsedResource, Timestamp)>) {
        for (namespace, resource, at) in uses {
            self.0.shared.uses.record_at(&namespace, resource, at);
        }
    }

    /// Ends the journal's thread. Records that are still queued are lost, so flush first.
    pub(crate) fn stop(&self) {
        self.0.shared.queue.close();
        if let Some(thread) = self.0.thread.lock().take() {
            thread.stop();
        }
    }

    /// State of the actor.
    pub(crate) fn info(&self) -> ActorInfo {
        let metrics = &self.0.shared.metrics;
        let queued = u64::try_from(metrics.queued.get()).unwrap_or(0);
        let state = match queued {
            _ if self.0.shared.queue.is_closed() => "stopped",
            0 => "idle",
            _ => "running",
        };
        ActorInfo {
            name: "journal".to_owned(),
            state: state.to_owned(),
            mailbox: queued,
            handled: self.0.shared.handled.load(Ordering::Relaxed),
            restarts: self.0.shared.restarts.load(Ordering::Relaxed),
        }
    }

    #[cfg(test)]
    pub(crate) fn dropped(&self) -> u64 {
        self.0.shared.metrics.dropped()
    }
}
