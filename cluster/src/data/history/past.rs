//! Builds a copy of a database as of an earlier time on this replica, and exports or queries it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, NodeId, Timestamp, limits};
use orama_sql::{Databases, PastError, disk, make_plain, make_readable, read_copy};
use parking_lot::Mutex;

use super::Histories;
use crate::data::copies::TempCopy;
use crate::data::limiter::Permit;
use crate::data::reads::{CancelOnDrop, engine_queries};
use crate::data::transfers::Source;
use crate::data::wire::{Copied, PointInTimeOperation, Response};
use crate::data::{DataError, Replica, SqlQuery};

/// How long a past copy is kept for further queries.
const CACHE_TTL: Duration = Duration::from_secs(30);

/// The past copy that was queried last on this node.
pub(in crate::data) type PastCache = Mutex<Option<CachedCopy>>;

#[derive(Clone)]
pub(in crate::data) struct CachedCopy {
    group: GroupId,
    database: DatabaseId,
    at: Timestamp,
    copy: Arc<TempCopy>,
    expires: Instant,
}

/// The copy, or the response that says why the history has none for that time.
type BuildResult = Result<TempCopy, Response>;

impl Histories<'_> {
    /// Serves a point-in-time request of the node `to` from the local replica.
    pub(in crate::data) async fn past_here(
        self,
        group: GroupId,
        id: &DatabaseId,
        at: Timestamp,
        purpose: &PointInTimeOperation,
        to: NodeId,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let unavailable = || DataError::Unavailable(group);
        let serve = async {
            let replica = self.wait_until_caught_up(group, id, deadline).await?;
            let copies = &self.groups.0.copies;
            let slot = copies.for_clients.acquire(&id.namespace, deadline);
            let slot = Arc::new(slot.await.map_err(|_| unavailable())?);
            let cached = self.cached_copy(id, at).await;
            if let PointInTimeOperation::Query(queries) = purpose
                && let Some(copy) = cached.clone()
            {
                return self.query_copy(&replica, id, copy, queries, slot).await;
            }
            // A restore takes over the copy of its preview, unless a query is still reading it.
            let cached = cached.inspect(|_| *self.groups.0.past_cache.lock() = None);
            let mut copy = match cached.and_then(Arc::into_inner) {
                Some(copy) => copy,
                None => match self.build_past(&replica, id, at, &slot).await? {
                    Ok(copy) => copy,
                    Err(refusal) => return Ok(refusal),
                },
            };
            match purpose {
                PointInTimeOperation::Query(queries) => {
                    let copy = Arc::new(copy);
                    *self.groups.0.past_cache.lock() = Some(CachedCopy {
                        group,
                        database: id.clone(),
                        at,
                        copy: Arc::clone(&copy),
                        expires: Instant::now() + CACHE_TTL,
                    });
                    self.query_copy(&replica, id, copy, queries, slot).await
                }
                PointInTimeOperation::Export => {
                    copy.permit = Arc::into_inner(slot);
                    self.export_copy(&replica, id, copy, to).await
                }
                PointInTimeOperation::Restore { tables, limits } => {
                    copy.permit = Arc::into_inner(slot);
                    self.groups
                        .restores()
                        .restore_from(&replica, id, copy, tables, *limits, deadline)
                        .await
                }
            }
        };
        let result = tokio::time::timeout_at(deadline.into(), Box::pin(serve)).await;
        result.unwrap_or_else(|_| match purpose {
            PointInTimeOperation::Restore { .. } => Err(DataError::Unknown(group)),
            _ => Err(unavailable()),
        })
    }

    /// Runs blocking work for a database on a thread with SQLite's stack size, and bills its time.
    pub(super) async fn run_blocking<T: Send + 'static>(
        self,
        replica: &Replica,
        database: &DatabaseId,
        work: impl FnOnce(&Databases) -> io::Result<T> + Send + 'static,
    ) -> Result<T, DataError> {
        let group = replica.machine.group;
        let unavailable = || DataError::Unavailable(group);
        let databases = replica.machine.databases().ok_or_else(unavailable)?;
        let groups = self.groups.clone();
        let id = database.clone();
        let billed_work = move || {
            let began = Instant::now();
            let result = work(&databases);
            groups.bill(&id, began);
            result
        };
        let outcome = self.groups.0.threads.run(billed_work).await;
        outcome.ok_or_else(unavailable)?.map_err(|error| {
            tracing::warn!(%group, %database, %error, "cannot use the history of a database");
            match error.kind() {
                io::ErrorKind::StorageFull => DataError::Full(group),
                _ => unavailable(),
            }
        })
    }

    /// Builds the past copy. Dropping the future cancels the build, which keeps its concurrency slot until it stops.
    async fn build_past(
        self,
        replica: &Replica,
        database: &DatabaseId,
        at: Timestamp,
        slot: &Arc<Permit>,
    ) -> Result<BuildResult, DataError> {
        let cancelled = Arc::new(AtomicBool::new(false));
        let _cancel = CancelOnDrop(Arc::clone(&cancelled));
        let groups = self.groups.clone();
        let id = database.clone();
        let slot = Arc::clone(slot);
        let build = move |databases: &Databases| {
            let _slot = slot;
            let dir = &groups.0.options.dir;
            let bytes = databases.bytes_of(&id);
            // Require space for two copies, as an export needs. Using the disk reserve would evict histories.
            if !disk::has_space_for_files(dir, 2 * bytes) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let keep_free = disk::reserve_for_files(dir);
            let _reservation = disk::reserve(dir, bytes, keep_free)?;
            let copy = groups.0.copies.new_file(None)?;
            let histories = databases.histories();
            match histories.write_past(&id, at, copy.path(), &cancelled) {
                Ok(_) => make_readable(copy.path()).map(|_| Ok(copy)),
                Err(PastError::Before(since)) => Ok(Err(Response::Before(since))),
                Err(PastError::Ambiguous) => Ok(Err(Response::AmbiguousTime)),
                Err(PastError::Future) => Ok(Err(Response::FutureTime)),
                Err(PastError::Io(error)) => Err(error),
                Err(error) => Err(io::Error::other(error)),
            }
        };
        self.run_blocking(replica, database, build).await
    }

    async fn export_copy(
        self,
        replica: &Replica,
        id: &DatabaseId,
        copy: TempCopy,
        to: NodeId,
    ) -> Result<Response, DataError> {
        let strip = move |_: &Databases| make_plain(copy.path()).map(|bytes| (copy, bytes));
        let (copy, bytes) = self.run_blocking(replica, id, strip).await?;
        let source = Source::File(Arc::new(copy));
        let token = self.groups.0.transfers.put(source, to);
        self.groups.0.metrics.exports.inc();
        Ok(Response::Copied(Copied {
            token: token.ok_or(DataError::Unavailable(replica.machine.group))?,
            bytes,
            sum: 0,
            at: 0,
        }))
    }

    async fn query_copy(
        self,
        replica: &Replica,
        id: &DatabaseId,
        copy: Arc<TempCopy>,
        queries: &[SqlQuery],
        slot: Arc<Permit>,
    ) -> Result<Response, DataError> {
        let (queries, max_rows) = engine_queries(queries, false);
        let until = Instant::now() + Duration::from_secs(limits::SQL_READ_MAX_SECS);
        let cancelled = Arc::new(AtomicBool::new(false));
        let _cancel = CancelOnDrop(Arc::clone(&cancelled));
        let read = move |_: &Databases| {
            let _slot = slot;
            let bytes = limits::SQL_RESULT_MAX_BYTES;
            read_copy(copy.path(), &queries, max_rows, bytes, until, &cancelled)
                .map_err(io::Error::other)
        };
        Ok(Response::Rows(self.run_blocking(replica, id, read).await?))
    }

    async fn cached_copy(self, id: &DatabaseId, at: Timestamp) -> Option<Arc<TempCopy>> {
        let cached = self.evict_past_copy().await?;
        (cached.database == *id && cached.at == at).then_some(cached.copy)
    }

    /// Deletes the cached copy if it has expired, or if a drop or a scrub has removed its time from the history.
    /// Returns it otherwise.
    pub(in crate::data) async fn evict_past_copy(self) -> Option<CachedCopy> {
        let cached = self.groups.0.past_cache.lock().clone()?;
        let id = cached.database.clone();
        let at = cached.at;
        if Instant::now() < cached.expires
            && let Some(replica) = self.groups.replica(cached.group)
        {
            let since = move |databases: &Databases| match databases.find(&id) {
                Some(_) => Ok(databases.histories().describe(&id)?.since),
                None => Ok(None),
            };
            let since = self.run_blocking(&replica, &cached.database, since).await;
            if since.is_ok_and(|since| since.is_some_and(|since| since <= at)) {
                return Some(cached);
            }
        }
        let is_same_copy = |current: &mut CachedCopy| Arc::ptr_eq(&current.copy, &cached.copy);
        self.groups.0.past_cache.lock().take_if(is_same_copy);
        None
    }
}
