//! Divergence detection: replicas compare the hashes of their databases. Statements are replicated rather than
//! their effects, so a replica that computes a different result must be detected.
//!
//! Each replica asks the others about the databases that changed since they were last verified. Hashes are
//! comparable only at the same index, and a constantly written database is never at the same index on two replicas.
//! A replica therefore also asks about a *boundary*: an index at which all replicas record their hash.
//!
//! The majority's hash wins, or the leader's if there is no majority. A suspected mismatch is checked once more, at
//! the same index, before the database is fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, NodeId};

use super::wire::{self, COMPARED_MAX, Request, Response};
use super::{DataGroups, Inner, Replica};
use orama_sql::{DatabaseInfo, Mark};

/// How long another replica may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of comparing this replica with the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// This replica agrees with the others.
    Agrees,
    /// There are too few responses to decide.
    Undecided,
    /// This replica differs from the majority, or from the leader.
    Diverged,
}

/// Compares this replica's hash with the others' (`None` if unknown). `leader` is the leader's hash, if it is known and
/// another node leads.
pub(super) fn judge(local_hash: u128, others: &[Option<u128>], leader: Option<u128>) -> Verdict {
    let replicas = others.len() + 1;
    let agreeing = 1 + others.iter().filter(|h| **h == Some(local_hash)).count();
    if agreeing * 2 > replicas {
        return Verdict::Agrees;
    }
    let differing = others.iter().flatten().filter(|h| **h != local_hash);
    let votes = differing.map(|hash| others.iter().filter(|h| **h == Some(*hash)).count());
    if votes.max().is_some_and(|count| count * 2 > replicas) {
        return Verdict::Diverged;
    }
    if others.contains(&None) {
        return Verdict::Undecided;
    }
    match leader {
        Some(hash) if hash != local_hash => Verdict::Diverged,
        // This node is the leader or agrees with it, or there is no leader.
        _ => Verdict::Agrees,
    }
}

/// The marks of a database that were last found equal to the others': the latest one, and one at a
/// boundary. Only later changes are compared again.
#[derive(Debug, Default, Clone, Copy)]
struct VerifiedMark {
    mark: Mark,
    passed: Mark,
}

type VerifiedMarks = BTreeMap<DatabaseId, VerifiedMark>;
type VerifiedByGroup = BTreeMap<GroupId, VerifiedMarks>;

/// One comparison: a database and this replica's hash of it after one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Point {
    id: DatabaseId,
    mark: Mark,
    /// Whether the mark is a boundary rather than the database's latest entry.
    passed: bool,
}

/// Selects the hashes to compare, and forgets deleted databases.
fn points_to_compare(listed: Vec<DatabaseInfo>, verified: &mut VerifiedMarks) -> Vec<Point> {
    let healthy: Vec<DatabaseInfo> = listed.into_iter().filter(|d| d.fenced.is_none()).collect();
    let existing: BTreeSet<&DatabaseId> = healthy.iter().map(|d| &d.id).collect();
    verified.retain(|id, _| existing.contains(id));
    let mut points = Vec::new();
    for database in healthy {
        let marks = verified.get(&database.id).copied().unwrap_or_default();
        if marks.mark == database.mark {
            continue;
        }
        if let Some(passed) = database.passed.filter(|p| *p != marks.passed) {
            points.push(Point {
                id: database.id.clone(),
                mark: passed,
                passed: true,
            });
        }
        points.push(Point {
            id: database.id,
            mark: database.mark,
            passed: false,
        });
    }
    points
}

/// Runs as long as the node.
pub(super) async fn run(inner: Weak<Inner>, interval: Duration) {
    let mut verified = VerifiedByGroup::new();
    while let Some(groups) = DataGroups::next_round(&inner, interval).await {
        let local_groups = groups.local_groups();
        verified.retain(|group, _| local_groups.contains(group));
        for group in local_groups {
            let marks = verified.entry(group).or_default();
            groups.compare(group, marks).await;
        }
    }
}

impl DataGroups {
    async fn compare(&self, group: GroupId, verified: &mut VerifiedMarks) {
        let Some(replica) = self.replica(group) else {
            return;
        };
        let Some(listed) = replica.list_databases().await else {
            return;
        };
        let mut points = points_to_compare(listed, verified);
        if points.len() > COMPARED_MAX {
            // Rotate, so that undecided comparisons do not starve the rest.
            let turn = self.0.turn.fetch_add(1, Ordering::Relaxed);
            let at = turn.wrapping_mul(COMPARED_MAX / 2) % points.len();
            points.rotate_left(at);
            points.truncate(COMPARED_MAX);
        }
        let mut diverged = Vec::new();
        for (point, verdict) in self.judge_all(group, &replica, points).await {
            match verdict {
                Verdict::Agrees => {
                    let marks = verified.entry(point.id).or_default();
                    if point.passed {
                        marks.passed = point.mark;
                    } else {
                        marks.mark = point.mark;
                    }
                }
                Verdict::Undecided => {}
                Verdict::Diverged => diverged.push(point),
            }
        }
        // Check again at the same index, because a hash may have come from a file that was being replaced.
        for (point, verdict) in self.judge_all(group, &replica, diverged).await {
            if verdict == Verdict::Diverged {
                self.fence_diverged(group, &replica, point).await;
            }
        }
    }

    /// Compares this replica's hashes with the others' at the same indexes.
    async fn judge_all(
        &self,
        group: GroupId,
        replica: &Replica,
        points: Vec<Point>,
    ) -> Vec<(Point, Verdict)> {
        if points.is_empty() {
            return Vec::new();
        }
        let positions = points.iter().map(|p| (p.id.clone(), p.mark.applied));
        let responses = self.hashes_of_others(group, positions.collect()).await;
        let leader = replica.group.view().leader;
        let judged = points.into_iter().enumerate().map(|(n, point)| {
            let hash = |hashes: &Vec<Option<u128>>| hashes.get(n).copied().flatten();
            let others: Vec<Option<u128>> = responses.iter().map(|(_, h)| hash(h)).collect();
            let leader_hash = responses
                .iter()
                .find(|(node, _)| Some(*node) == leader)
                .and_then(|(_, h)| hash(h));
            let verdict = judge(point.mark.hash, &others, leader_hash);
            (point, verdict)
        });
        judged.collect()
    }

    async fn fence_diverged(&self, group: GroupId, replica: &Replica, point: Point) {
        // If the logs differ too, this replica may be the only one with acknowledged writes.
        let Some(leader) = replica.group.view().leader else {
            return;
        };
        if !replica.group.agrees_with(leader).await {
            return;
        }
        let Point { id, mark, .. } = point;
        let machine = Arc::clone(&replica.machine);
        let applied = mark.applied;
        let database = id.clone();
        let fenced = tokio::task::spawn_blocking(move || {
            // Check the hash again, because the file may have been replaced since the comparison.
            let current_hash = machine.databases().and_then(|d| d.hash_at(&id, applied));
            if current_hash != Some(mark.hash) {
                return Ok(false);
            }
            let why = format!("it differs from the other replicas' after entry {applied}");
            machine.fence(&id, &why).map(|()| true)
        });
        match fenced.await {
            Ok(Ok(true)) => {
                self.0.metrics.divergences.inc();
                tracing::error!(%group, %database, applied, "this replica's database differs from the other replicas; rebuilding it");
            }
            Ok(Err(error)) => {
                self.0.metrics.divergences.inc();
                tracing::error!(%group, %database, applied, %error, "this replica's database differs from the other replicas and cannot be fenced");
            }
            Ok(Ok(false)) | Err(_) => {}
        }
    }

    /// Returns the hashes of every other replica in request order. The list is empty for a replica that does not
    /// respond.
    pub(super) async fn hashes_of_others(
        &self,
        group: GroupId,
        positions: Vec<(DatabaseId, u64)>,
    ) -> Vec<(NodeId, Vec<Option<u128>>)> {
        let others = self.other_replicas(group).into_iter();
        let Ok(body) = wire::encode(&Request::Hashes {
            group,
            of: positions,
        }) else {
            return Vec::new();
        };
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let calls = others.map(|node| {
            let body = body.clone();
            async move {
                match self.call_node(node, body, deadline).await {
                    Ok(Response::Hashes(hashes)) => (node, hashes),
                    _ => (node, Vec::new()),
                }
            }
        });
        futures::future::join_all(calls).await
    }

    /// This replica's hashes after these entries.
    pub(super) async fn hashes_here(
        &self,
        group: GroupId,
        positions: Vec<(DatabaseId, u64)>,
    ) -> Option<Vec<Option<u128>>> {
        let machine = self.replica(group)?.machine;
        let databases = machine.databases()?;
        let hashes = tokio::task::spawn_blocking(move || {
            let hashes = positions.into_iter().map(|(id, index)| {
                let healthy = !machine.is_fenced(&id);
                healthy.then(|| databases.hash_at(&id, index)).flatten()
            });
            hashes.collect()
        });
        hashes.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::{Namespace, Timestamp};

    #[test]
    fn busy_database_is_compared_at_boundaries() {
        let mark = |applied| Mark {
            applied,
            hash: u128::from(applied),
        };
        let info = |applied, passed: u64| DatabaseInfo {
            id: DatabaseId {
                namespace: Namespace::parse("acme").unwrap(),
                created_at: Timestamp(1),
            },
            mark: mark(applied),
            passed: (passed > 0).then(|| mark(passed)),
            bytes: 0,
            fenced: None,
        };
        let at = |points: &[Point]| points.iter().map(|p| p.mark.applied).collect::<Vec<_>>();
        let mut verified = VerifiedMarks::new();
        assert_eq!(at(&points_to_compare(vec![info(7, 0)], &mut verified)), [7]);
        assert_eq!(
            at(&points_to_compare(vec![info(5000, 2048)], &mut verified)),
            [2048, 5000]
        );
        let marks = VerifiedMark {
            mark: mark(5000),
            passed: mark(2048),
        };
        verified.insert(info(1, 0).id, marks);
        assert!(points_to_compare(vec![info(5000, 2048)], &mut verified).is_empty());
        assert_eq!(
            at(&points_to_compare(vec![info(5001, 2048)], &mut verified)),
            [5001]
        );
        assert_eq!(
            at(&points_to_compare(vec![info(9000, 7168)], &mut verified)),
            [7168, 9000]
        );
        let fenced = DatabaseInfo {
            fenced: Some("why".into()),
            ..info(9000, 7168)
        };
        assert!(points_to_compare(vec![fenced], &mut verified).is_empty() && verified.is_empty());
    }

    #[test]
    fn majority_hash_wins_and_the_leader_breaks_ties() {
        use Verdict::{Agrees, Diverged, Undecided};
        let judge = |others: &[Option<u128>], leader| super::judge(1, others, leader);
        assert_eq!(judge(&[], None), Agrees, "a single replica");
        assert_eq!(judge(&[Some(1), None], None), Agrees, "two of three agree");
        assert_eq!(
            judge(&[Some(1), Some(2)], Some(2)),
            Agrees,
            "the leader is wrong"
        );
        assert_eq!(judge(&[Some(2), Some(2)], None), Diverged);
        assert_eq!(
            judge(&[Some(2), None], Some(2)),
            Undecided,
            "the third decides"
        );
        assert_eq!(judge(&[None, None], None), Undecided);
        assert_eq!(
            judge(&[Some(2)], Some(2)),
            Diverged,
            "the leader wins a tie"
        );
        assert_eq!(
            judge(&[Some(2)], None),
            Agrees,
            "a tie, and this node leads"
        );
        assert_eq!(
            judge(&[Some(2), Some(3)], Some(3)),
            Diverged,
            "three differ"
        );
        assert_eq!(judge(&[Some(2), Some(2), None, None], None), Undecided);
        let five = [Some(2), Some(2), Some(2), None];
        assert_eq!(judge(&five, None), Diverged);
    }
}
