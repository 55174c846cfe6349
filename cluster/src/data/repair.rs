//! Rebuilds databases that are fenced: from this node's last copy where the others agree
//! with it, else from another replica's; then the log adds what the copy lacks.
//!
//! One at a time on a node, tried again with growing pauses until it works.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, NodeId};
use xxhash_rust::xxh3::Xxh3;

use super::compare::{Verdict, judge};
use super::copies::TempCopy;
use super::state_machine::DataStateMachine;
use super::wire::{self, Copied, CopyFor, Request, Response};
use super::{DataGroups, Inner, rebuild};

/// How often fenced databases are looked for when none is announced.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A database that could not be rebuilt is tried again after this long, twice as long each time.
const RETRY_DELAY_FIRST: Duration = Duration::from_millis(500);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// How long another replica may take to make a copy, and for how many bytes it gets a second more.
const COPY_TIMEOUT: Duration = Duration::from_secs(60);
const COPY_BYTES_A_SECOND: u64 = 16 << 20;
/// How long fetching a whole copy may take.
const FETCH_TIMEOUT: Duration = Duration::from_secs(1800);
/// How long one piece of a copy may take.
const PIECE_TIMEOUT: Duration = Duration::from_secs(20);

/// Why another replica gave no copy.
enum NoCopy {
    /// The other replica has no sound copy either.
    Fenced(String),
    Failed(String),
}

impl From<String> for NoCopy {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

/// When a database is tried again.
struct Retry {
    at: Instant,
    pause: Duration,
}

/// A database that is fenced again this soon after it was rebuilt waits too, as if it had failed.
const CALM_AFTER: Duration = Duration::from_secs(600);

type Tries = BTreeMap<(GroupId, DatabaseId), Retry>;

/// Forgets what is neither fenced nor was so lately.
fn tidy(again: &mut Tries, fenced: &[(GroupId, DatabaseId)], now: Instant) {
    again.retain(|key, tried| fenced.contains(key) || now < tried.at + CALM_AFTER);
}

/// Notes one more try, and answers how long to wait before the next.
fn once_more(again: &mut Tries, key: (GroupId, DatabaseId), now: Instant) -> Duration {
    let before = again.get(&key);
    let pause = before.map_or(RETRY_DELAY_FIRST, |a| (a.pause * 2).min(RETRY_DELAY_MAX));
    let at = now + pause;
    again.insert(key, Retry { at, pause });
    pause
}

/// Runs as long as the node.
pub(super) async fn run(inner: Weak<Inner>) {
    let mut again = Tries::new();
    let Some(fenced) = inner.upgrade().map(|inner| Arc::clone(&inner.fenced)) else {
        return;
    };
    loop {
        let now = Instant::now();
        // Times that have passed may be those of databases that are sound by now.
        let next = again.values().map(|a| a.at).filter(|at| *at > now).min();
        let look = now + CHECK_INTERVAL;
        let until = next.map_or(look, |at| at.min(look));
        tokio::select! {
            () = fenced.notified() => {}
            () = tokio::time::sleep_until(until.into()) => {}
        }
        let Some(inner) = inner.upgrade() else { return };
        let groups = DataGroups(inner);
        let fenced = groups.fenced_here().await;
        tidy(&mut again, &fenced, Instant::now());
        for key in fenced {
            if again.get(&key).is_some_and(|a| a.at > Instant::now()) {
                continue;
            }
            let (group, id) = &key;
            groups.give_away(*group).await;
            // Rebuilt lately, and fenced again: what is here may have been wrong before it was noticed.
            let trusted = !again.contains_key(&key);
            match groups.repair(*group, id, trusted).await {
                Ok(from) => {
                    groups.0.metrics.rebuilt(from);
                    tracing::warn!(%group, database = %id, from, "a database was rebuilt");
                    once_more(&mut again, key, Instant::now());
                }
                Err(why) => {
                    groups.0.metrics.rebuilt("failed");
                    let shown = key.clone();
                    let pause = once_more(&mut again, key, Instant::now());
                    let (group, id) = &shown;
                    tracing::warn!(%group, database = %id, why, ?pause, "a database cannot be rebuilt yet");
                }
            }
        }
    }
}

impl DataGroups {
    async fn fenced_here(&self) -> Vec<(GroupId, DatabaseId)> {
        let keepers: Vec<Arc<DataStateMachine>> = self.0.keepers.read().values().cloned().collect();
        let fenced = tokio::task::spawn_blocking(move || {
            let all = keepers.iter().flat_map(|keeper| {
                let fenced = keeper.all_fenced().into_iter();
                fenced.map(|(id, _)| (keeper.group, id))
            });
            all.collect::<Vec<_>>()
        });
        fenced.await.unwrap_or_default()
    }

    /// Answers where the copy came from. This node's own is taken first when it is `trusted`, and
    /// when there is no other replica.
    async fn repair(
        &self,
        group: GroupId,
        id: &DatabaseId,
        trusted: bool,
    ) -> Result<&'static str, String> {
        let replica = self.replica(group).ok_or("this node has no replica")?;
        let keeper = replica.keeper;
        let topology = self.0.meta.topology();
        let replicas = topology.groups.get(&group).map_or(0, |p| p.replicas.len());
        if replicas <= 1 || (trusted && self.others_agree_with_saved(&keeper, group, id).await) {
            match locally(Arc::clone(&keeper), id.clone()).await {
                Ok(()) => return Ok("local"),
                Err(why) if replicas <= 1 => return Err(why),
                Err(why) => {
                    tracing::info!(%group, database = %id, why, "cannot rebuild from local data; asking another replica");
                }
            }
        }
        let applied = replica.group.applied_index();
        let mut nodes = self.others_with(group);
        let leader = replica.group.view().leader;
        nodes.sort_by_key(|n| Some(*n) != leader);
        let mut failed = String::from("no other replica can be reached");
        let mut fenced = 0;
        for node in nodes {
            match self.repair_from(&keeper, node, group, id, applied).await {
                Ok(()) => return Ok("replica"),
                Err(NoCopy::Fenced(why)) => {
                    fenced += 1;
                    failed = format!("node {node} has no healthy copy either: {why}");
                }
                Err(NoCopy::Failed(why)) => failed = why,
            }
        }
        if fenced + 1 < replicas {
            return Err(failed);
        }
        // Nobody has a sound one. What is here and the log is all there is; the next comparison judges it.
        locally(keeper, id.clone()).await.map(|()| "local")
    }

    /// Whether this node's last copy is what a majority has, as far as they know.
    async fn others_agree_with_saved(
        &self,
        keeper: &Arc<DataStateMachine>,
        group: GroupId,
        id: &DatabaseId,
    ) -> bool {
        let (keeper, wanted) = (Arc::clone(keeper), id.clone());
        let saved = tokio::task::spawn_blocking(move || {
            let newest = keeper.saved().into_iter().next()?;
            let saved = keeper.databases()?.saved(&newest.pairs, &wanted).ok()?;
            saved.map(|backup| backup.mark)
        });
        let Ok(Some(mark)) = saved.await else {
            return false;
        };
        let of = vec![(id.clone(), mark.applied)];
        let answers = self.hashes_of_others(group, of).await;
        let others: Vec<_> = answers
            .iter()
            .map(|(_, hashes)| hashes.first().copied().flatten())
            .collect();
        let known = others.contains(&Some(mark.hash));
        known && judge(mark.hash, &others, None) == Verdict::Right
    }

    async fn repair_from(
        &self,
        keeper: &Arc<DataStateMachine>,
        node: NodeId,
        group: GroupId,
        id: &DatabaseId,
        applied: u64,
    ) -> Result<(), NoCopy> {
        let body = wire::encode(&Request::Copy {
            group,
            database: id.clone(),
            copy_for: CopyFor::Replica(applied),
        })?;
        let bytes = keeper.databases().map_or(0, |d| d.bytes_of(id));
        let deadline =
            Instant::now() + COPY_TIMEOUT + Duration::from_secs(bytes / COPY_BYTES_A_SECOND);
        let response = self.ask_node(node, body, deadline).await;
        let (copy, at) = match response.map_err(|e| e.to_string())? {
            Response::NoDatabase { at } => (None, at),
            Response::Copied(copied) => {
                let fetched = self.fetch_copy(node, &copied).await;
                self.release(node, copied.token).await;
                (Some(fetched?), copied.at)
            }
            Response::Fenced(why) => return Err(NoCopy::Fenced(why)),
            _ => return Err(format!("node {node} cannot provide a copy").into()),
        };
        let (keeper, id) = (Arc::clone(keeper), id.clone());
        let placed = tokio::task::spawn_blocking(move || {
            let databases = keeper.databases().ok_or("the databases are closed")?;
            let path = copy.as_ref().map(TempCopy::path);
            rebuild::beside(&keeper, &databases, &id, path, at).map_err(|e| e.to_string())
        });
        let placed = placed.await.unwrap_or_else(|e| Err(e.to_string()));
        Ok(placed?)
    }

    /// Fetches a copy into a file and checks it.
    pub(super) async fn fetch_copy(
        &self,
        node: NodeId,
        copied: &Copied,
    ) -> Result<TempCopy, String> {
        if !self.0.copies.has_room(copied.bytes) {
            return Err("not enough disk space for a copy".into());
        }
        let (end, groups) = (Instant::now() + FETCH_TIMEOUT, self.clone());
        let made = tokio::task::spawn_blocking(move || {
            let copy = groups.0.copies.place(None)?;
            let file = std::fs::File::create(copy.path())?;
            Ok::<_, io::Error>((copy, file))
        });
        let made = made.await.map_err(|e| e.to_string())?;
        let (copy, mut file) = made.map_err(|e| e.to_string())?;
        let (mut offset, mut sum) = (0, Xxh3::new());
        while offset < copied.bytes {
            if Instant::now() > end {
                return Err(format!(
                    "only {offset} bytes were fetched in {FETCH_TIMEOUT:?}"
                ));
            }
            let deadline = Instant::now() + PIECE_TIMEOUT;
            let piece = self.piece(node, copied.token, offset, deadline).await;
            let piece = piece.map_err(|e| e.to_string())?;
            if piece.is_empty() || piece.len() as u64 > copied.bytes - offset {
                return Err(format!(
                    "node {node} sent a different copy than it announced"
                ));
            }
            offset += piece.len() as u64;
            let written = tokio::task::spawn_blocking(move || {
                sum.update(&piece);
                file.write_all(&piece).map(|()| (file, sum))
            });
            let written = written.await.map_err(|e| e.to_string())?;
            (file, sum) = written.map_err(|e| e.to_string())?;
        }
        match sum.digest128() == copied.sum {
            true => Ok(copy),
            false => Err(format!("the copy of node {node} arrived damaged")),
        }
    }
}

async fn locally(keeper: Arc<DataStateMachine>, id: DatabaseId) -> Result<(), String> {
    let placed = tokio::task::spawn_blocking(move || {
        let databases = keeper.databases().ok_or("the databases are closed")?;
        let done = rebuild::locally(&keeper, &databases, &id);
        done.map(drop).map_err(|e| e.to_string())
    });
    placed.await.unwrap_or_else(|e| Err(e.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::{Namespace, Timestamp};

    #[test]
    fn one_that_is_damaged_again_and_again_is_rebuilt_less_and_less_often() {
        let key = |n| {
            let namespace = Namespace::parse("acme").unwrap();
            let born = Timestamp(n);
            (GroupId(1), DatabaseId { namespace, born })
        };
        let (mut again, mut now) = (Tries::new(), Instant::now());
        let mut before = Duration::ZERO;
        for _ in 0..10 {
            let pause = once_more(&mut again, key(1), now);
            assert!(pause > before || pause == RETRY_DELAY_MAX);
            before = pause;
            now += pause;
            tidy(&mut again, &[key(1)], now);
        }
        assert_eq!(before, RETRY_DELAY_MAX);
        tidy(&mut again, &[], now + CALM_AFTER / 2);
        assert_eq!(again.len(), 1, "it may be fenced again at any moment");
        tidy(&mut again, &[], now + CALM_AFTER);
        assert!(again.is_empty());
        assert_eq!(once_more(&mut again, key(1), now), RETRY_DELAY_FIRST);
    }
}
