//! The Raft log of all groups of a node: one directory of segments, one writer.

mod appender;
mod cleaner;
mod engine;
mod files;
mod frame;
#[cfg(test)]
mod golden_tests;
mod index;
mod probe;
mod record;
mod replay;
mod scan;
mod segment;
mod storage;
mod tail;
#[cfg(test)]
mod tests;
mod view;
mod writer;

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use self::appender::Appender;
use self::engine::{Engine, Op};
use self::writer::{Done, Queue, Request};
use super::fault::{HaltReason, StorageFault};
use super::metrics::Metrics;
use super::types::{Position, VoteRecord};

pub use self::files::segments;
pub use self::probe::LogProbe;
pub use self::storage::GroupLog;
pub use self::view::LogView;

/// The pause between two steps of a rewrite, so that other writes get disk time.
const REWRITE_PAUSE: Duration = Duration::from_millis(10);

/// How far a group's log may be purged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PurgeLimit {
    /// As far as openraft requests.
    Unlimited,
    /// Up to the older retained snapshot, so that the state can be rebuilt if the newest is corrupt. With `None`,
    /// nothing is purged.
    Snapshot(Option<Position>),
}

/// Handle of the log. Cheap to clone.
#[derive(Clone)]
pub struct RaftLog {
    engine: Engine,
    queue: Queue,
    groups: Arc<Mutex<HashMap<GroupId, GroupLog>>>,
    halt: HaltReason,
    cache_bytes: Arc<OnceLock<usize>>,
}

impl RaftLog {
    /// Opens or creates the directory, verifies all of it and starts the writer. Blocks.
    pub fn open(path: &Path, metrics: &Metrics) -> Result<Self, StorageFault> {
        let (engine, appender) = Engine::open(path)?;
        Self::start(engine, appender, metrics)
    }

    /// Whether the log is closed, and therefore fully written.
    pub fn is_closed(path: &Path) -> bool {
        !files::is_locked(path)
    }

    fn start(engine: Engine, appender: Appender, metrics: &Metrics) -> Result<Self, StorageFault> {
        let halt = HaltReason::default();
        metrics.log_bytes.set(appender.disk_bytes());
        let queue = writer::start(appender, halt.clone(), metrics.clone())
            .map_err(|e| StorageFault::io("(writer thread)", e))?;
        Ok(Self {
            engine,
            queue,
            groups: Arc::default(),
            cache_bytes: Arc::default(),
            halt,
        })
    }

    /// For how long the current write has been running.
    pub fn commit_age(&self) -> Option<Duration> {
        self.queue.committing_since.lock().map(|at| at.elapsed())
    }

    /// Why writing has stopped, if it has.
    pub fn halt(&self) -> &HaltReason {
        &self.halt
    }

    /// Returns a group's verified log. The first call for a group blocks.
    pub fn group(&self, group: GroupId) -> Result<GroupLog, StorageFault> {
        let mut groups = self.groups.lock();
        if let Some(log) = groups.get(&group) {
            return Ok(log.clone());
        }
        let tail = self.engine.tail(group)?;
        let log = GroupLog::new(group, self.engine.clone(), self.queue.clone(), tail);
        groups.insert(group, log.clone());
        self.divide_cache(&groups);
        Ok(log)
    }

    /// Limits the durable entries that all groups together keep in memory. Only the first call counts.
    pub fn limit_cache(&self, bytes: usize) {
        self.cache_bytes.get_or_init(|| bytes);
        self.divide_cache(&self.groups.lock());
    }

    fn divide_cache(&self, groups: &HashMap<GroupId, GroupLog>) {
        for log in groups.values() {
            log.set_cache_share(self.cache_bytes.get().map(|bytes| bytes / groups.len()));
        }
    }

    /// Whether nothing was ever written for a group, or all of it was erased.
    pub fn is_pristine(&self, group: GroupId) -> Result<bool, StorageFault> {
        Ok(match self.groups.lock().get(&group) {
            Some(log) => log.is_pristine(),
            None => self.engine.is_pristine(group),
        })
    }

    /// Durably erases a group. Its existing handles reject further writes, and [`RaftLog::group`] then starts a new
    /// log.
    pub async fn erase(&self, group: GroupId) -> io::Result<()> {
        let open_log = self.groups.lock().get(&group).cloned();
        if let Some(log) = open_log {
            log.retire();
        }
        self.write(Op::Erase { group }).await?;
        self.groups.lock().remove(&group);
        Ok(())
    }

    /// The index up to which a group's entries are durably purged.
    pub fn purged(&self, group: GroupId) -> Option<u64> {
        let index = self.engine.index.lock();
        index.groups.get(&group)?.purged.map(|(at, _)| at.index)
    }

    /// Moves all live records to new segments and deletes the old segments, which erases purged and truncated entries.
    /// Returns the number of the first new segment.
    pub async fn rewrite(&self, deadline: Instant) -> io::Result<u32> {
        let below = self.engine.index.lock().end();
        while Instant::now() < deadline {
            // Segments leave the index before their files are deleted, so wait for one more commit after this check.
            let is_done = self.engine.index.lock().base() >= below;
            self.write(Op::Vacate { below }).await?;
            if is_done {
                return Ok(below);
            }
            tokio::time::sleep(REWRITE_PAUSE).await;
        }
        Err(io::Error::other("the log was not rewritten in time"))
    }

    async fn write(&self, op: Op) -> io::Result<()> {
        let (reply, response) = oneshot::channel();
        let request = Request::Write {
            op,
            done: Done::Reply(reply),
        };
        let writer_stopped = || io::Error::from(io::ErrorKind::BrokenPipe);
        self.queue
            .send(request)
            .await
            .map_err(|()| writer_stopped())?;
        response.await.map_err(|_| writer_stopped())?
    }

    /// Writes deferred records and the close marker, and waits for the writer to stop. The directory can then be opened
    /// again.
    pub async fn close(&self) -> io::Result<()> {
        let (reply, response) = oneshot::channel();
        if self.queue.send(Request::Close(reply)).await.is_err() {
            return Ok(());
        }
        response.await.unwrap_or(Ok(()))
    }
}

/// Purges each group's log so that it continues after the given position. The position lies beyond the end of the log
/// and must be covered by a snapshot. The change is atomic across all groups. The log must be closed. Blocks.
pub fn restart_logs_after(
    path: &Path,
    positions: &[(GroupId, Position)],
) -> Result<(), StorageFault> {
    let (_, mut appender) = Engine::open(path)?;
    let ops: Vec<Op> = positions
        .iter()
        .flat_map(|&(group, upto)| {
            // A node with an entry of a term must also have a vote of that term.
            let vote = VoteRecord::new(upto.term, upto.leader, true);
            [Op::Vote { group, vote }, Op::Purge { group, upto }]
        })
        .collect();
    let written = appender.commit(&ops);
    let closed = appender.close(written.is_ok());
    written.and(closed).map_err(|e| StorageFault::io(path, e))
}
