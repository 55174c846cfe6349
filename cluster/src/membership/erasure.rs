//! Erases deleted namespaces and scrubbed rows from this node's snapshots, log and sled.
//!
//! Each group's replicated state has a marker that changes with every deletion. The file `erased-raft` stores each
//! group's marker as of this node's last completed erasure, so pending work survives restarts and needs no
//! coordination. One pass handles all groups. It starts when the oldest pending deletion has used up half the deadline.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::command::{COMMAND_VERSION, MetaCommand, MetaEnvelope};
use orama_proto::sql::DatabaseId;
use orama_proto::topology::Topology;
use orama_proto::{GroupId, Namespace, NodeId, RequestId, Timestamp, record};

use super::core::Core;
use super::wire::{Request, Response};
use crate::data_dir::write_atomically;
use crate::erasure::Deletions;

const FILE: &str = "erased-raft";
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The longest pause between the two snapshots of a pass, and before a retry.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The minimum timeout of a step, which normally gets a quarter of the erasure deadline.
const STEP_TIMEOUT_MIN: Duration = Duration::from_secs(30);
/// A replica counts as up to date if its last leader contact and its lag are within these two limits.
const CURRENT_CONTACT: Duration = Duration::from_secs(2);
const CURRENT_ENTRIES: u64 = 1024;

struct Eraser {
    core: Arc<Core>,
    /// The contents of [`FILE`]: the last erased deletion marker of each group with a local replica.
    erased: BTreeMap<GroupId, Deletions>,
    /// When each replica was last seen to be up to date. This is the earliest possible time of a newly seen deletion.
    current_at: BTreeMap<GroupId, Instant>,
    /// The time of the oldest pending deletion in each group.
    pending: BTreeMap<GroupId, Instant>,
    undropped: BTreeMap<DatabaseId, Instant>,
    /// A retry keeps its group's goal, so that a snapshot which has outlasted its step still counts.
    goals: BTreeMap<GroupId, Goal>,
}

/// The deletions that are being erased, and the log index that covers them.
#[derive(Clone, Copy)]
struct Goal {
    deletions: Deletions,
    index: u64,
    /// The earliest possible time of a later deletion.
    chosen_at: Instant,
}

pub(super) async fn run(core: Arc<Core>) {
    let deadline = core.erasure.deadline();
    let file = core.dir.join(FILE);
    // A missing or unreadable file is safe: the erasure is simply repeated.
    let text = tokio::task::spawn_blocking(move || std::fs::read_to_string(file))
        .await
        .ok()
        .and_then(Result::ok)
        .unwrap_or_default();
    let mut eraser = Eraser {
        core,
        erased: text.lines().filter_map(parse_line).collect(),
        current_at: BTreeMap::new(),
        pending: BTreeMap::new(),
        undropped: BTreeMap::new(),
        goals: BTreeMap::new(),
    };
    let mut saved = eraser.erased.clone();
    let mut retry_at = Instant::now();
    loop {
        tokio::time::sleep((deadline / 60).clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)).await;
        let work = eraser.find_work();
        let is_due = |id: &GroupId| {
            eraser
                .pending
                .get(id)
                .is_some_and(|at| at.elapsed() >= deadline / 2)
        };
        if Instant::now() >= retry_at && work.iter().any(|(id, _)| is_due(id)) {
            if let Err(error) = eraser.pass(work).await {
                tracing::warn!(%error, "cannot erase deleted data yet; will retry");
                retry_at = Instant::now() + eraser.pause();
            }
            eraser.report();
        }
        if eraser.erased != saved {
            let dir = eraser.core.dir.clone();
            let erased = eraser.erased.clone();
            if let Ok(Ok(())) = tokio::task::spawn_blocking(move || save(&dir, &erased)).await {
                saved.clone_from(&eraser.erased);
            }
        }
    }
}

fn parse_line(line: &str) -> Option<(GroupId, Deletions)> {
    let mut words = line.split(' ');
    let group = GroupId(words.next()?.parse().ok()?);
    let deletions = [words.next()?.parse().ok()?, words.next()?.parse().ok()?];
    Some((group, deletions))
}

fn save(dir: &Path, erased: &BTreeMap<GroupId, Deletions>) -> io::Result<()> {
    let lines = erased
        .iter()
        .map(|(id, [a, b])| format!("{} {a} {b}\n", id.0));
    write_atomically(dir, FILE, &lines.collect::<Vec<_>>().concat())
}

/// A metadata command that changes nothing, since no key has an empty id.
fn no_op() -> io::Result<Vec<u8>> {
    let envelope = MetaEnvelope {
        request_id: RequestId::from("erasure"),
        at: Timestamp::now(),
        command: MetaCommand::RevokeApiKey {
            namespace: Namespace::parse("erasure").map_err(io::Error::other)?,
            key_id: String::new(),
        },
    };
    record::encode(COMMAND_VERSION, &envelope).map_err(io::Error::other)
}

impl Eraser {
    /// The groups with deletions that are not erased yet. `None` marks a group whose replica was removed.
    fn find_work(&mut self) -> Vec<(GroupId, Option<Deletions>)> {
        let core = Arc::clone(&self.core);
        let now = Instant::now();
        // After a start, the age of a deletion is unknown, so it is due at once.
        let assumed_since = now.checked_sub(core.erasure.deadline() / 2).unwrap_or(now);
        let mut work = Vec::new();
        for id in (0..=core.meta.topology().data_groups).map(GroupId) {
            let is_current = core.groups.get(id).is_some_and(|group| {
                let contact = group.since_leader_contact();
                contact.is_some_and(|it| it <= CURRENT_CONTACT) && group.behind() <= CURRENT_ENTRIES
            });
            let deletions = if id == GroupId::META {
                let (newest, older) = core.meta.deleted_up_to();
                Some([newest.0, older as u64])
            } else {
                core.data.deletions(id)
            };
            let has_work = match deletions {
                Some(deletions) => *self.erased.entry(id).or_default() != deletions,
                None => {
                    self.erased.contains_key(&id) && core.groups.is_pristine(id).unwrap_or(false)
                }
            };
            if has_work {
                let since = self.current_at.get(&id).copied().unwrap_or(assumed_since);
                self.pending.entry(id).or_insert(since);
                work.push((id, deletions));
            } else if deletions.is_some() {
                self.pending.remove(&id);
            }
            if is_current {
                self.current_at.insert(id, now);
            }
        }
        let since = |id: DatabaseId| {
            let since = self.undropped.get(&id).copied().unwrap_or(now);
            (id, since)
        };
        self.undropped = core.data.undropped().into_iter().map(since).collect();
        self.report();
        work
    }

    fn report(&self) {
        let erasure = &self.core.erasure;
        erasure.set_pending("log and snapshots", self.pending.values().min().copied());
        erasure.set_pending("databases", self.undropped.values().min().copied());
    }

    /// Runs one erasure pass. A failure in one group does not stop the others.
    async fn pass(&mut self, work: Vec<(GroupId, Option<Deletions>)>) -> io::Result<()> {
        let group_error =
            |id: GroupId, error: io::Error| io::Error::other(format!("group {id}: {error}"));
        let began = Instant::now();
        let mut result = Ok(());
        let mut started = Vec::new();
        let mut erased_groups = Vec::new();
        for (id, deletions) in work {
            match self.begin_group(id, deletions).await {
                Ok(goal) => started.push((id, goal)),
                Err(error) => result = Err(group_error(id, error)),
            }
        }
        if !started.is_empty() {
            // Pause before purging, so that a lagging or restarting follower can still catch up from the log. Otherwise
            // it would need a full snapshot transfer, and would lose its history.
            tokio::time::sleep(self.pause()).await;
        }
        for (id, goal) in started {
            match self.erase_group(id, goal).await {
                Ok(()) => erased_groups.push((id, goal)),
                Err(error) => result = Err(group_error(id, error)),
            }
        }
        if erased_groups.is_empty() {
            return result;
        }
        self.core.groups.rewrite_log(self.step_deadline()).await?;
        let millis = began.elapsed().as_millis() as u64;
        tracing::info!(
            groups = erased_groups.len(),
            millis,
            "erased deleted data from the log and the snapshots"
        );
        for (id, goal) in erased_groups {
            self.pending.remove(&id);
            self.goals.remove(&id);
            if let Some(goal) = goal {
                self.erased.insert(id, goal.deletions);
                let current_at = self.current_at.get(&id).copied();
                self.current_at
                    .extend(current_at.map(|at| (id, at.min(goal.chosen_at))));
            } else {
                self.erased.remove(&id);
            }
        }
        result
    }

    /// Takes the first snapshot. A group whose replica was removed has no goal.
    async fn begin_group(
        &mut self,
        id: GroupId,
        deletions: Option<Deletions>,
    ) -> io::Result<Option<Goal>> {
        let Some(deletions) = deletions else {
            let files = self.core.groups.files_of(id);
            if files.exists() {
                let files = files.display();
                return Err(io::Error::other(format!(
                    "{files} is left from a replica that was removed: delete it"
                )));
            }
            return Ok(None);
        };
        let goal = match self.goals.get(&id) {
            Some(goal) => *goal,
            None => self.choose_goal(id, deletions).await?,
        };
        self.goals.insert(id, goal);
        let core = &self.core;
        let deadline = self.step_deadline();
        if id == GroupId::META {
            core.meta_group
                .snapshot_through(goal.index, &no_op()?, deadline)
                .await?;
        } else {
            core.data.snapshot_through(id, goal.index, deadline).await?;
        }
        Ok(Some(goal))
    }

    async fn choose_goal(&self, id: GroupId, deletions: Deletions) -> io::Result<Goal> {
        let chosen_at = Instant::now();
        let index = if id == GroupId::META {
            // Commit a no-op to get an index that covers the deletion. The published applied index may lag behind the
            // catalog.
            let proposed = self.core.meta_group.propose(no_op()?).await;
            proposed.map_err(io::Error::other)?.index
        } else {
            self.core.data.erasure_index(id)?
        };
        Ok(Goal {
            deletions,
            index,
            chosen_at,
        })
    }

    async fn erase_group(&self, id: GroupId, goal: Option<Goal>) -> io::Result<()> {
        let Some(Goal {
            deletions: [_, scrubs],
            index,
            ..
        }) = goal
        else {
            return Ok(());
        };
        let core = &self.core;
        let deadline = self.step_deadline();
        if id == GroupId::META {
            core.groups
                .purge_through(&core.meta_group, index, &no_op()?, deadline)
                .await?;
            return core.groups.rewrite_state().await;
        }
        let was_scrubbed = self.erased.get(&id).is_none_or(|[_, old]| *old != scrubs);
        let erased = core.data.erase_through(id, index, was_scrubbed, deadline);
        erased.await
    }

    fn pause(&self) -> Duration {
        (self.core.erasure.deadline() / 12).min(PAUSE_MAX)
    }

    fn step_deadline(&self) -> Instant {
        let quarter = self.core.erasure.deadline() / 4;
        Instant::now() + quarter.clamp(STEP_TIMEOUT_MIN, 60 * CHECK_INTERVAL_MAX)
    }
}

/// The overdue stores of every member and worker that responds.
pub(super) async fn gather(
    core: &Core,
    topology: &Topology,
    within: Duration,
) -> BTreeMap<NodeId, Vec<String>> {
    let peers = core.linked_peers(topology);
    let request = Request::ErasureOverdue;
    let mut overdue = BTreeMap::from([(core.node, core.erasure.overdue())]);
    for (node, response) in core.call_all(&peers, &request, within).await {
        if let Response::ErasureOverdue(stores) = response {
            overdue.insert(node, stores);
        }
    }
    overdue
}
