//! Rebuilds fenced and damaged databases from a copy and the log. The copy is this node's last backup if the other
//! replicas agree with it, and otherwise comes from another replica.
//!
//! A node rebuilds one database at a time, and retries with exponential backoff, or as soon as disk space is freed.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::backoff::Backoff;
use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, NodeId};
use orama_sql::disk;
use xxhash_rust::xxh3::Xxh3;

use super::compare::{Verdict, judge};
use super::copies::TempCopy;
use super::state_machine::DataStateMachine;
use super::wire::{self, Copied, CopyFor, Request, Response};
use super::{DataGroups, Inner, rebuild};

/// How often to look for fenced databases without a notification.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How often to look for freed disk space after a failed rebuild.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A failed rebuild is retried early once the free disk space has grown by this much.
const FREED_BYTES: u64 = 8 << 20;
/// The first delay after a failed rebuild. It doubles with each attempt.
const RETRY_DELAY_FIRST: Duration = Duration::from_millis(500);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// How long another replica may take to make a copy, plus the time that its size needs at the rate below.
const COPY_TIMEOUT: Duration = Duration::from_secs(60);
const COPY_BYTES_PER_SECOND: u64 = 16 << 20;
/// How long one chunk of a copy may take.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);

/// Why another replica gave no copy.
#[derive(derive_more::From)]
enum CopyError {
    /// The other replica's database is fenced or damaged too.
    Fenced(String),
    #[from]
    Failed(String),
}

/// How a fence was lifted.
enum Repaired {
    /// The database had only waited for disk space.
    Resumed,
    /// Its file was replaced. Carries the source of the copy, as a metric label.
    RebuiltFrom(&'static str),
}

/// When a database is tried again.
struct Retry {
    at: Instant,
    backoff: Backoff,
    /// The free disk space at the last attempt, if that failed.
    free_at_failure: Option<u64>,
}

impl Retry {
    fn is_due(&self, now: Instant, free: Option<u64>) -> bool {
        let change = self.free_at_failure.zip(free);
        self.at <= now || change.is_some_and(|(then, now)| now.saturating_sub(then) >= FREED_BYTES)
    }
}

/// The backoff continues if a database is fenced again within this time after a rebuild.
const BACKOFF_RESET: Duration = Duration::from_secs(600);

type Retries = BTreeMap<(GroupId, DatabaseId), Retry>;

/// Forgets the databases that have not been fenced recently.
fn prune_retries(retries: &mut Retries, fenced: &[(GroupId, DatabaseId)], now: Instant) {
    retries.retain(|key, retry| fenced.contains(key) || now < retry.at + BACKOFF_RESET);
}

/// Records an attempt, and returns the delay before the next.
fn schedule_retry(
    retries: &mut Retries,
    key: (GroupId, DatabaseId),
    now: Instant,
    free_at_failure: Option<u64>,
) -> Duration {
    let mut backoff = match retries.remove(&key) {
        Some(previous) => previous.backoff,
        None => Backoff::new(RETRY_DELAY_FIRST, RETRY_DELAY_MAX),
    };
    let delay = backoff.next_delay();
    let at = now + delay;
    retries.insert(
        key,
        Retry {
            at,
            backoff,
            free_at_failure,
        },
    );
    delay
}

/// Runs as long as the node.
pub(super) async fn run(inner: Weak<Inner>) {
    let mut retries = Retries::new();
    let Some(fenced) = inner.upgrade().map(|inner| Arc::clone(&inner.fenced)) else {
        return;
    };
    loop {
        let now = Instant::now();
        // Ignore past times, which may belong to databases that are healthy by now.
        let next = retries.values().map(|a| a.at).filter(|at| *at > now).min();
        let has_failed = |retry: &Retry| retry.at > now && retry.free_at_failure.is_some();
        let next_check = if retries.values().any(has_failed) {
            now + SPACE_CHECK_INTERVAL
        } else {
            now + CHECK_INTERVAL
        };
        let until = next.map_or(next_check, |at| at.min(next_check));
        tokio::select! {
            () = fenced.notified() => {}
            () = tokio::time::sleep_until(until.into()) => {}
        }
        let Some(inner) = inner.upgrade() else { return };
        let groups = DataGroups(inner);
        let mut fenced = groups.fenced_here().await;
        // The database of a deleted namespace only waits for its drop.
        fenced.retain(|(group, id)| !groups.is_orphan(id) || groups.orphan_cleanup_paused(*group));
        prune_retries(&mut retries, &fenced, Instant::now());
        for key in fenced {
            let free = disk::free_bytes(&groups.0.options.dir);
            let retry = retries.get(&key);
            if retry.is_some_and(|retry| !retry.is_due(Instant::now(), free)) {
                continue;
            }
            let (group, id) = &key;
            // If it was fenced again soon after a rebuild, the local backup may be wrong too.
            let trust_local = !retries.contains_key(&key);
            match groups.repair(*group, id, trust_local).await {
                Ok(Repaired::Resumed) => {
                    tracing::warn!(%group, database = %id, "a database that waited for disk space has caught up");
                    retries.remove(&key);
                }
                Ok(Repaired::RebuiltFrom(from)) => {
                    groups.0.metrics.rebuilt(from);
                    tracing::warn!(%group, database = %id, from, "a database was rebuilt");
                    schedule_retry(&mut retries, key, Instant::now(), None);
                }
                Err(why) => {
                    groups.0.metrics.rebuilt("failed");
                    // Other work may have taken or released space during the attempt.
                    let free = free.min(disk::free_bytes(&groups.0.options.dir));
                    let delay = schedule_retry(&mut retries, key.clone(), Instant::now(), free);
                    tracing::warn!(%group, database = %id, why, pause = ?delay, "a database cannot be rebuilt yet");
                }
            }
        }
    }
}

impl DataGroups {
    async fn fenced_here(&self) -> Vec<(GroupId, DatabaseId)> {
        let machines: Vec<_> = self.0.machines.read().values().cloned().collect();
        let fenced = tokio::task::spawn_blocking(move || {
            let all = machines.iter().flat_map(|machine| {
                let mut ids = machine.repairable();
                ids.extend(machine.all_fenced().into_iter().map(|(id, _)| id));
                ids.into_iter().map(|id| (machine.group, id))
            });
            all.collect::<Vec<_>>()
        });
        fenced.await.unwrap_or_default()
    }

    /// Resumes or rebuilds a database. The local backup is tried first if `trust_local` is set or if there is no other
    /// replica.
    async fn repair(
        &self,
        group: GroupId,
        id: &DatabaseId,
        trust_local: bool,
    ) -> Result<Repaired, String> {
        let replica = self.replica(group).ok_or("this node has no replica")?;
        let machine = replica.machine;
        // Another replica's copy would need at least as much space as the rewrite.
        if machine.awaits_space(id) {
            resume(machine, id.clone()).await?;
            return Ok(Repaired::Resumed);
        }
        let replicas = 1 + self.other_replicas(group).len();
        // Unlike a divergence, a failed check casts no doubt on a backup that passes it.
        if replicas > 1
            && trust_local
            && (machine.is_damaged(id) || self.others_agree_with_saved(&machine, group, id).await)
        {
            match locally(Arc::clone(&machine), id.clone()).await {
                Ok(()) => return Ok(Repaired::RebuiltFrom("local")),
                Err(why) => {
                    tracing::info!(%group, database = %id, %why, "cannot rebuild from local data; asking another replica");
                }
            }
        }
        let applied = replica.group.applied_index();
        let mut nodes = self.peers_with_replica(group);
        let leader = replica.group.view().leader;
        nodes.sort_by_key(|n| Some(*n) != leader);
        let mut last_error = String::from("no other replica can be reached");
        let mut fenced_peers = 0;
        for node in nodes {
            match self.repair_from(&machine, node, group, id, applied).await {
                Ok(()) => {
                    return Ok(Repaired::RebuiltFrom("replica"));
                }
                Err(CopyError::Fenced(why)) => {
                    fenced_peers += 1;
                    last_error = format!("node {node} has no healthy copy either: {why}");
                }
                Err(CopyError::Failed(why)) => last_error = why,
            }
        }
        if fenced_peers + 1 < replicas {
            return Err(last_error);
        }
        // No replica is healthy, so use the local backup and the log. The next comparison verifies the result.
        let rebuilt = locally(Arc::clone(&machine), id.clone()).await;
        if rebuilt.as_ref().is_err_and(rebuild::is_permanent) {
            machine.mark_irreparable(id);
        }
        rebuilt.map_err(|error| error.to_string())?;
        Ok(Repaired::RebuiltFrom("local"))
    }

    /// Whether a quorum confirms the hash of this node's last backup.
    async fn others_agree_with_saved(
        &self,
        machine: &Arc<DataStateMachine>,
        group: GroupId,
        id: &DatabaseId,
    ) -> bool {
        let machine = Arc::clone(machine);
        let wanted = id.clone();
        let saved = tokio::task::spawn_blocking(move || {
            let newest = machine.saved().into_iter().next()?;
            let saved = machine.databases()?.saved(&newest.pairs, &wanted).ok()?;
            saved.map(|backup| backup.mark)
        });
        let Ok(Some(mark)) = saved.await else {
            return false;
        };
        let positions = vec![(id.clone(), mark.applied)];
        let responses = self.hashes_of_others(group, positions).await;
        let others: Vec<_> = responses
            .iter()
            .map(|(_, hashes)| hashes.first().copied().flatten())
            .collect();
        let is_confirmed = others.contains(&Some(mark.hash));
        is_confirmed && judge(mark.hash, &others, None) == Verdict::Agrees
    }

    async fn repair_from(
        &self,
        machine: &Arc<DataStateMachine>,
        node: NodeId,
        group: GroupId,
        id: &DatabaseId,
        applied: u64,
    ) -> Result<(), CopyError> {
        let body = wire::encode(&Request::Copy {
            group,
            database: id.clone(),
            copy_for: CopyFor::Replica(applied),
        })?;
        let bytes = machine.databases().map_or(0, |d| d.bytes_of(id));
        let deadline =
            Instant::now() + COPY_TIMEOUT + Duration::from_secs(bytes / COPY_BYTES_PER_SECOND);
        let response = self.call_node(node, body, deadline).await;
        let (copy, at) = match response.map_err(|e| e.to_string())? {
            Response::NoDatabase { at } => (None, at),
            Response::Copied(copied) => {
                let fetched = self.fetch_copy(node, &copied).await;
                self.release(node, copied.token).await;
                if fetched.is_err() {
                    Self::fence_if_damaged(machine, id).await;
                }
                (Some(fetched?), copied.at)
            }
            Response::Fenced(why) => return Err(CopyError::Fenced(why)),
            _ => return Err(format!("node {node} cannot provide a copy").into()),
        };
        let has_copy = copy.is_some();
        let rebuilt = tokio::task::spawn_blocking({
            let machine = Arc::clone(machine);
            let id = id.clone();
            move || {
                let path = copy.as_ref().map(TempCopy::path);
                rebuild::in_background(&machine, &*machine.opened()?, &id, path, at)
            }
        });
        match rebuilt.await.map_err(|e| e.to_string())? {
            Ok(()) => Ok(()),
            // The copy was damaged after the sender had checked it.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                Err(CopyError::Fenced(error.to_string()))
            }
            Err(error) => {
                if has_copy {
                    Self::fence_if_damaged(machine, id).await;
                }
                Err(error.to_string().into())
            }
        }
    }

    /// Takes a damaged database out of service, because a peer has offered a copy that cannot be installed yet.
    async fn fence_if_damaged(machine: &Arc<DataStateMachine>, id: &DatabaseId) {
        if !machine.is_damaged(id) || machine.is_fenced(id) {
            return;
        }
        let machine = Arc::clone(machine);
        let id = id.clone();
        // After a failure, the next attempt to repair it comes here again.
        let _ = tokio::task::spawn_blocking(move || machine.fence(&id, rebuild::REPLACEABLE)).await;
    }

    /// Fetches a copy into a file and checks it.
    pub(super) async fn fetch_copy(
        &self,
        node: NodeId,
        copied: &Copied,
    ) -> Result<TempCopy, String> {
        let bytes = copied.bytes;
        let groups = self.clone();
        let created = tokio::task::spawn_blocking(move || {
            let dir = &groups.0.options.dir;
            let reservation = disk::reserve(dir, bytes, disk::BULK_RESERVED_BYTES)?;
            let copy = groups.0.copies.new_file(None)?;
            let file = std::fs::File::create(copy.path())?;
            Ok::<_, io::Error>((reservation, copy, file))
        })
        .await
        .map_err(|e| e.to_string())?;
        let (_reservation, copy, mut file) = created.map_err(|e| e.to_string())?;
        let mut offset = 0;
        let mut sum = Xxh3::new();
        while offset < copied.bytes {
            let deadline = Instant::now() + CHUNK_TIMEOUT;
            let chunk = self
                .chunk(node, copied.token, offset, deadline)
                .await
                .map_err(|e| e.to_string())?;
            if chunk.is_empty() || chunk.len() as u64 > copied.bytes - offset {
                return Err(format!(
                    "node {node} sent a different copy than it announced"
                ));
            }
            offset += chunk.len() as u64;
            let written = tokio::task::spawn_blocking(move || {
                sum.update(&chunk);
                file.write_all(&chunk).map(|()| (file, sum))
            })
            .await
            .map_err(|e| e.to_string())?;
            (file, sum) = written.map_err(|e| e.to_string())?;
        }
        if sum.digest128() == copied.sum {
            Ok(copy)
        } else {
            Err(format!("the copy of node {node} arrived damaged"))
        }
    }
}

async fn resume(machine: Arc<DataStateMachine>, id: DatabaseId) -> Result<(), String> {
    let resumed = tokio::task::spawn_blocking(move || {
        let databases = machine.databases().ok_or("the databases are closed")?;
        let result = rebuild::resume(&machine, &databases, &id).or_else(|error| {
            // Without its entries it needs a rebuild, like a damaged database.
            if rebuild::is_permanent(&error) && machine.awaits_space(&id) {
                machine.fence(&id, &error.to_string())?;
            }
            Err(error)
        });
        result.map_err(|e| e.to_string())
    });
    resumed.await.unwrap_or_else(|e| Err(e.to_string()))
}

async fn locally(machine: Arc<DataStateMachine>, id: DatabaseId) -> io::Result<()> {
    let rebuilt = tokio::task::spawn_blocking(move || {
        let result = rebuild::locally(&machine, &*machine.opened()?, &id);
        if result.as_ref().is_err_and(rebuild::is_permanent) {
            machine.mark_unrecoverable(&id);
        }
        result.map(drop)
    });
    rebuilt.await?
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::{Namespace, Timestamp};

    #[test]
    fn repeated_rebuilds_back_off_exponentially() {
        let key = |n| {
            let namespace = Namespace::parse("acme").unwrap();
            let created_at = Timestamp(n);
            (
                GroupId(1),
                DatabaseId {
                    namespace,
                    created_at,
                },
            )
        };
        let mut retries = Retries::new();
        let mut now = Instant::now();
        let mut previous = Duration::ZERO;
        for _ in 0..10 {
            let delay = schedule_retry(&mut retries, key(1), now, None);
            assert!(delay > previous || delay == RETRY_DELAY_MAX);
            previous = delay;
            now += delay;
            prune_retries(&mut retries, &[key(1)], now);
        }
        assert_eq!(previous, RETRY_DELAY_MAX);
        prune_retries(&mut retries, &[], now + BACKOFF_RESET / 2);
        assert_eq!(retries.len(), 1, "it may be fenced again at any moment");
        prune_retries(&mut retries, &[], now + BACKOFF_RESET);
        assert!(retries.is_empty());
        assert_eq!(
            schedule_retry(&mut retries, key(1), now, None),
            RETRY_DELAY_FIRST
        );
    }

    #[test]
    fn freed_disk_space_ends_the_backoff() {
        let now = Instant::now();
        let retry = Retry {
            at: now + RETRY_DELAY_MAX,
            backoff: Backoff::new(RETRY_DELAY_FIRST, RETRY_DELAY_MAX),
            free_at_failure: Some(100),
        };
        assert!(!retry.is_due(now, Some(101)));
        assert!(retry.is_due(now, Some(100 + FREED_BYTES)));
        assert!(retry.is_due(retry.at, Some(0)));
    }
}
