//! One group's log as openraft sees it.

use std::cmp::min_by_key;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use openraft::errors::LeaderChanged;
use openraft::storage::{IOFlushed, LeaderBoundedStreamError, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend, RaftLogReader};
use orama_proto::GroupId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::PurgeLimit;
use super::engine::{Engine, Op};
use super::record;
use super::tail::Tail;
use super::writer::{Done, Queue, Request};
use crate::fault::StorageFault;
use crate::types::{Leader, Position, RaftEntry, RaftLogId, RaftVote, Types, VoteRecord};

/// The size limit of one read. A read returns at least one entry.
const READ_BYTES: usize = 1 << 20;

/// The maximum payload of an entry. It is far above the proposal limit, and only guards the 32-bit length fields.
const RECORD_MAX: usize = 256 << 20;

fn size_of(entry: &RaftEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(command) => command.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// The log of one group. Cheap to clone; also its reader.
#[derive(Clone)]
pub struct GroupLog {
    group: GroupId,
    engine: Engine,
    queue: Queue,
    tail: Arc<Mutex<Tail>>,
    limit: Arc<Mutex<PurgeLimit>>,
}

fn stopped() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the Raft log writer has stopped")
}

fn invalid(fault: StorageFault) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, fault)
}

impl GroupLog {
    pub(super) fn new(group: GroupId, engine: Engine, queue: Queue, tail: Tail) -> Self {
        Self {
            group,
            engine,
            queue,
            tail: Arc::new(Mutex::new(tail)),
            limit: Arc::new(Mutex::new(PurgeLimit::Unlimited)),
        }
    }

    pub(super) fn set_cache_share(&self, bytes: Option<usize>) {
        self.tail.lock().share = bytes;
    }

    /// The last purged position, and the position of the last entry.
    pub fn ends(&self) -> (Option<Position>, Option<Position>) {
        let tail = self.tail.lock();
        (tail.purged, tail.last)
    }

    /// The last saved commit position, which may lag.
    pub fn committed(&self) -> Option<Position> {
        self.tail.lock().committed
    }

    /// Has a deferred commit mark written, without waiting for that.
    pub fn write_commit_mark(&self) {
        self.queue.wake();
    }

    /// Whether nothing was ever written for this group.
    pub fn is_pristine(&self) -> bool {
        let tail = self.tail.lock();
        tail.vote.is_none() && tail.last.is_none()
    }

    /// The position of the entry with this index, or `None` if it is not in the log. Blocks.
    pub fn position(&self, index: u64) -> Result<Option<Position>, StorageFault> {
        if let Some(purged) = self.tail.lock().purged
            && purged.index == index
        {
            return Ok(Some(purged));
        }
        let (entries, _) = self.read(index, index.saturating_add(1), READ_BYTES)?;
        Ok(entries.first().map(|e| e.log_id.into()))
    }

    /// Sets how far purging may go from now on.
    pub fn limit_purge(&self, limit: PurgeLimit) {
        *self.limit.lock() = limit;
    }

    /// How far purging may go.
    pub fn purge_limit(&self) -> PurgeLimit {
        *self.limit.lock()
    }

    /// The same log, purged without regard to snapshots.
    #[cfg(test)]
    pub fn without_limit(mut self) -> Self {
        self.limit = Arc::new(Mutex::new(PurgeLimit::Unlimited));
        self
    }

    /// Returns the entries in `from..to` that fit in `bytes` (at least one), and the index at which to continue. Blocks
    /// if they are not cached.
    pub fn read(
        &self,
        from: u64,
        to: u64,
        bytes: usize,
    ) -> Result<(Vec<RaftEntry>, u64), StorageFault> {
        let slice = self.tail.lock().slice(from, to);
        let mut out = Vec::new();
        let mut total_bytes = 0;
        let mut gap = None;
        let mut is_full = false;
        let disk = slice.disk.clone();
        self.engine
            .visit(self.group, disk.start, disk.end, |entry, size| {
                if let Some(last) = out.last().map(|e: &RaftEntry| e.log_id.index)
                    && entry.log_id.index != last + 1
                {
                    gap = Some(last + 1);
                    return false;
                }
                if !out.is_empty() && total_bytes + size > bytes {
                    is_full = true;
                    return false;
                }
                total_bytes += size;
                out.push(entry);
                true
            })?;
        // The entries from disk must start at the requested index and reach the cached entries, unless the log was
        // purged or truncated meanwhile.
        if gap.is_none() {
            let expected = self.tail.lock().slice(disk.start, disk.end).disk;
            let first = out.first().map_or(expected.end, |e| e.log_id.index);
            let next = out.last().map_or(expected.start, |e| e.log_id.index + 1);
            if first > expected.start {
                gap = Some(expected.start);
            } else if !is_full && next < expected.end {
                gap = Some(next);
            }
        }
        if let Some(index) = gap {
            return Err(StorageFault::LogRecord {
                group: self.group,
                record: format!("entry {index}"),
                what: "it is missing".into(),
            });
        }
        if !is_full {
            for (entry, size) in slice.recent {
                if !out.is_empty() && total_bytes + size > bytes {
                    break;
                }
                total_bytes += size;
                out.push(entry);
            }
        }
        let next = out.last().map_or(to, |e| e.log_id.index + 1);
        Ok((out, next))
    }

    async fn fetch(&self, from: u64, to: u64, bytes: usize) -> io::Result<(Vec<RaftEntry>, u64)> {
        let on_disk = !self.tail.lock().slice(from, to).disk.is_empty();
        if !on_disk {
            return self.read(from, to, bytes).map_err(invalid);
        }
        let log = self.clone();
        tokio::task::spawn_blocking(move || log.read(from, to, bytes))
            .await
            .map_err(io::Error::other)?
            .map_err(invalid)
    }

    /// Rejects further writes, because the group is about to be erased.
    pub(super) fn retire(&self) {
        self.tail.lock().erased = true;
    }

    fn check_not_erased(&self) -> io::Result<()> {
        if self.tail.lock().erased {
            Err(stopped())
        } else {
            Ok(())
        }
    }

    async fn write(&self, op: Op) -> io::Result<()> {
        let (reply, response) = oneshot::channel();
        let done = Done::Reply(reply);
        self.queue
            .send(Request::Write { op, done })
            .await
            .map_err(|()| stopped())?;
        response.await.map_err(|_| stopped())?
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(&at) => at,
        Bound::Excluded(&at) => at.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(&at) => at.saturating_add(1),
        Bound::Excluded(&at) => at,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<Types> for GroupLog {
    // There is no size limit, because the caller needs the whole range. It is short except at openraft's startup.
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<RaftEntry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        Ok(self.fetch(from, to, usize::MAX).await?.0)
    }

    async fn limited_get_log_entries(&mut self, from: u64, to: u64) -> io::Result<Vec<RaftEntry>> {
        Ok(self.fetch(from, to, READ_BYTES).await?.0)
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<RaftEntry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        let log = self.clone();
        let batches = stream::try_unfold(from, move |from| {
            let log = log.clone();
            async move {
                if from >= to {
                    return Ok(None);
                }
                let (entries, next) = log.fetch(from, to, READ_BYTES).await?;
                Ok::<_, io::Error>(Some((entries, next)))
            }
        });
        Box::pin(flatten(batches))
    }

    async fn leader_bounded_stream<RB>(
        &mut self,
        leader: Leader,
        range: RB,
    ) -> impl Stream<Item = Result<RaftEntry, LeaderBoundedStreamError<Types>>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        let log = self.clone();
        let batches = stream::try_unfold(from, move |from| {
            let log = log.clone();
            async move {
                log.check_leader(leader)?;
                if from >= to {
                    return Ok(None);
                }
                let (entries, next) = log.fetch(from, to, READ_BYTES).await?;
                // A new leader may have truncated while the file was read.
                log.check_leader(leader)?;
                Ok::<_, LeaderBoundedStreamError<Types>>(Some((entries, next)))
            }
        });
        Box::pin(flatten(batches))
    }

    async fn read_vote(&mut self) -> io::Result<Option<RaftVote>> {
        Ok(self.tail.lock().vote.map(Into::into))
    }
}

impl GroupLog {
    fn check_leader(&self, leader: Leader) -> Result<(), LeaderChanged<Types>> {
        let vote: Option<RaftVote> = self.tail.lock().vote.map(Into::into);
        match vote {
            Some(v) if v.leader_id == leader && v.committed => Ok(()),
            other => Err(LeaderChanged::new(leader, other)),
        }
    }
}

fn flatten<E>(
    batches: impl Stream<Item = Result<Vec<RaftEntry>, E>>,
) -> impl Stream<Item = Result<RaftEntry, E>> {
    batches.flat_map(|batch| {
        stream::iter(match batch {
            Ok(entries) => entries.into_iter().map(Ok).collect::<Vec<_>>(),
            Err(error) => vec![Err(error)],
        })
    })
}

impl RaftLogStorage<Types> for GroupLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let (purged, last) = self.ends();
        Ok(LogState {
            last_purged_log_id: purged.map(Into::into),
            last_log_id: last.map(Into::into),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        self.check_not_erased()?;
        let vote = VoteRecord::from(vote);
        let group = self.group;
        self.write(Op::Vote { group, vote }).await?;
        self.tail.lock().vote = Some(vote);
        Ok(())
    }

    // The commit mark need not be durable, so it is written with the next batch. If it is lost, the next leader's first
    // entry restores it.
    async fn save_committed(&mut self, committed: Option<RaftLogId>) -> io::Result<()> {
        let Some(at) = committed.map(Position::from) else {
            return Ok(());
        };
        self.check_not_erased()?;
        self.tail.lock().committed = Some(at);
        let group = self.group;
        let request = Request::Write {
            op: Op::Committed { group, at },
            done: Done::Lazy,
        };
        self.queue.send(request).await.map_err(|()| stopped())
    }

    async fn read_committed(&mut self) -> io::Result<Option<RaftLogId>> {
        let tail = self.tail.lock();
        // The mark is never ahead of the entries after a power loss, because both are written in the same batches.
        Ok(tail.committed.map(Into::into))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut records = Vec::new();
        let mut first = None;
        let mut last = 0;
        {
            let mut tail = self.tail.lock();
            if tail.erased {
                return Err(stopped());
            }
            for entry in entries {
                let index = entry.log_id.index;
                let start = records.len();
                if tail.next().is_some_and(|next| index > next) || size_of(&entry) > RECORD_MAX {
                    return Err(io::ErrorKind::InvalidInput.into());
                }
                record::put_entry(&mut records, self.group, &entry).map_err(io::Error::other)?;
                tail.append(entry, records.len() - start);
                first.get_or_insert(index);
                last = index;
            }
        }
        let Some(first) = first else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        let request = Request::Write {
            op: Op::Append {
                group: self.group,
                first,
                records,
            },
            done: Done::Appended {
                callback,
                tail: Arc::clone(&self.tail),
                last,
            },
        };
        self.queue.send(request).await.map_err(|()| stopped())
    }

    async fn truncate_after(&mut self, keep: Option<RaftLogId>) -> io::Result<()> {
        self.check_not_erased()?;
        let from = self.tail.lock().truncate(keep.map(Into::into));
        let Some(from) = from else { return Ok(()) };
        let group = self.group;
        self.write(Op::Truncate { group, from }).await
    }

    async fn purge(&mut self, upto: RaftLogId) -> io::Result<()> {
        let requested = Position::from(upto);
        let upto = match *self.limit.lock() {
            PurgeLimit::Unlimited => Some(requested),
            PurgeLimit::Snapshot(limit) => limit.map(|at| min_by_key(requested, at, |it| it.index)),
        };
        let Some(upto) = upto else { return Ok(()) };
        self.check_not_erased()?;
        if !self.tail.lock().purge(upto) {
            return Ok(());
        }
        let group = self.group;
        self.write(Op::Purge { group, upto }).await
    }
}
