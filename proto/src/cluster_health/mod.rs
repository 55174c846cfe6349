//! Summarises cluster health in one sentence and lists the problems, worst first. The CLI prints the result, and nodes
//! serve it as warnings.

mod warnings;

use std::collections::BTreeSet;

use crate::api::{ClusterGroup, ClusterNode, ClusterStatus, ReplicaDefect};
use crate::limits::CLOCK_SKEW_MAX_MS;

pub use warnings::{LastBackup, cluster_warnings};

/// A node rejects writes when its disk has less free space than this.
pub const DISK_RESERVED_BYTES: u64 = 32 << 20;
/// The number of digits of a node id that are shown. `--json` prints the full id.
const SHORT_ID_CHARS: usize = 8;

/// Whether a member did not respond.
pub fn is_unreachable(status: &ClusterStatus, node: &ClusterNode) -> bool {
    node.state == "unreachable" || status.silent.contains(&node.name)
}

/// A node's name, or the start of its id if it is no longer a member.
pub fn node_name(status: &ClusterStatus, id: &str) -> String {
    match status.nodes.iter().find(|n| n.id == id) {
        Some(node) => node.name.clone(),
        None => format!("?{}", short_id(id)),
    }
}

/// The start of an id, for display.
pub fn short_id(id: &str) -> String {
    id.chars().take(SHORT_ID_CHARS).collect()
}

/// The kind of a problem or note, which selects its advice. The strings are node names.
#[derive(Debug, PartialEq, Eq)]
enum Cause {
    Diverged,
    NoLeader,
    Unreachable(String),
    Lost,
    Stopped,
    Fenced,
    Damaged,
    FilesLost,
    MasterKey,
    AtRisk,
    Network,
    Timing,
    Disk,
    NoProgress,
    MetadataDiffers,
    Clocks,
    Erasure,
    Draining(String),
    Leaving,
    Indispensable,
    Versions,
    Backup,
}

/// The problems and notes about a cluster.
#[derive(Debug, PartialEq, Eq)]
pub struct Verdict {
    /// Worst first; empty if the cluster is healthy.
    problems: Vec<(String, Cause)>,
    /// Facts that need no action but are worth knowing.
    notes: Vec<(String, Cause)>,
    /// The summary of a healthy cluster.
    healthy: String,
}

impl Verdict {
    pub fn new(status: &ClusterStatus) -> Self {
        let nodes = &status.nodes;
        let unreachable: Vec<&ClusterNode> =
            nodes.iter().filter(|n| is_unreachable(status, n)).collect();
        let responding = nodes.len() - unreachable.len();
        let mut problems = Vec::new();
        problems.extend(diverged(status).map(|text| (text, Cause::Diverged)));
        problems.extend(leaderless(status).map(|text| (text, Cause::NoLeader)));
        problems.extend(lost(status).map(|text| (text, Cause::Lost)));
        if let Some(first) = unreachable.first() {
            let text = format!(
                "{responding} of {} nodes respond: {} cannot be reached",
                nodes.len(),
                list(unreachable.iter().map(|n| n.name.as_str()))
            );
            problems.push((text, Cause::Unreachable(first.name.clone())));
        }
        problems.extend(stopped(status).map(|text| (text, Cause::Stopped)));
        problems.extend(fenced(status).map(|text| (text, Cause::Fenced)));
        problems.extend(damaged(status).map(|text| (text, Cause::Damaged)));
        problems.extend(without_master_key(status).map(|text| (text, Cause::MasterKey)));
        let full = nodes
            .iter()
            .filter(|n| !has_disk_space(n))
            .map(|n| format!("{} is out of disk space and rejects writes", n.name));
        problems.extend(full.map(|text| (text, Cause::Disk)));
        problems.extend(
            nodes
                .iter()
                .filter_map(lacks_room)
                .map(|text| (text, Cause::Disk)),
        );
        problems.extend(faults(status).map(|text| (text, Cause::NoProgress)));
        problems.extend(at_risk(status).map(|text| (text, Cause::AtRisk)));
        problems.extend(network(status).map(|text| (text, Cause::Network)));
        let differing = nodes.iter().filter(|n| n.metadata_differ);
        problems.extend(differing.map(|n| {
            let text = format!(
                "the metadata of {} differs from that of the responding node: restart \
            one of them with an empty data directory",
                n.name
            );
            (text, Cause::MetadataDiffers)
        }));
        problems.extend(clock_skew(status).map(|text| (text, Cause::Clocks)));
        problems.extend(overdue(status).map(|text| (text, Cause::Erasure)));
        let mut notes = Vec::new();
        // No change of the cluster brings them back, so they must not hold up a rollout that waits for its health.
        notes.extend(lost_files(status).map(|text| (text, Cause::FilesLost)));
        let draining = nodes.iter().filter(|n| n.state == "draining");
        notes.extend(draining.map(|n| {
            let text = format!("{} is draining", n.name);
            (text, Cause::Draining(n.name.clone()))
        }));
        let leaving = nodes
            .iter()
            .filter(|n| n.state == "leaving" || !n.waiting_for.is_empty());
        notes.extend(leaving.map(|n| (leave_progress(status, n), Cause::Leaving)));
        // This note is about the cluster's layout, not about a passing defect.
        let is_all_usable = status.groups.iter().all(|group| group.unusable.is_empty());
        if unreachable.is_empty() && is_all_usable && nodes.len() > 1 {
            let single_points_of_failure = nodes.iter().filter_map(|n| indispensable(status, n));
            notes.extend(single_points_of_failure.map(|text| (text, Cause::Indispensable)));
        }
        let mut versions: Vec<&str> = nodes.iter().map(|n| n.version.as_str()).collect();
        versions.sort_unstable();
        versions.dedup();
        if versions.len() > 1 {
            let text = format!("nodes run different versions: {}", list(versions));
            notes.push((text, Cause::Versions));
        }
        notes.extend(mixed_timing(status).map(|text| (text, Cause::Timing)));
        let healthy = if status.cluster_id.is_empty() {
            "This node runs standalone, and every group has a leader".to_owned()
        } else {
            format!(
                "{responding} of {} nodes respond; every group has a leader",
                nodes.len()
            )
        };
        Self {
            problems,
            notes,
            healthy,
        }
    }

    /// The report for the CLI. The first line is the worst problem, or the summary of a healthy cluster.
    pub fn lines(&self) -> Vec<String> {
        let mut problems = self.problems.iter();
        let mut lines = match problems.next() {
            None => vec![format!("{}.", self.healthy)],
            Some((first, _)) => vec![format!("PROBLEM: {first}.")],
        };
        lines.extend(problems.map(|(p, _)| format!("Also: {p}.")));
        lines.extend(self.notes.iter().map(|(n, _)| format!("Note: {n}.")));
        lines
    }

    /// The worst problem.
    pub fn into_problem(self) -> Option<String> {
        self.problems.into_iter().next().map(|(text, _)| text)
    }
}

/// Why the replica of a group on the node with this id is not usable.
pub fn defect(group: &ClusterGroup, id: &str) -> Option<ReplicaDefect> {
    let replica = group.unusable.iter().find(|replica| replica.node == id);
    replica.map(|replica| replica.defect)
}

fn diverged(status: &ClusterStatus) -> impl Iterator<Item = String> {
    status.diverged.iter().map(|name| {
        format!(
            "{name} has stopped, because it has acknowledged changes that the other members lack: do not empty its \
             data directory before you have compared it with `orama node recover`"
        )
    })
}

fn lost(status: &ClusterStatus) -> Option<String> {
    let lost = status.groups.iter().flat_map(|group| &group.lost);
    let lost = list(lost.map(String::as_str));
    (!lost.is_empty()).then(|| format!("no replica has or can rebuild {lost}"))
}

fn damaged(status: &ClusterStatus) -> impl Iterator<Item = String> {
    status
        .nodes
        .iter()
        .filter(|node| !node.damaged.is_empty())
        .map(|node| {
            format!(
                "{} has found damage in {}",
                node.name,
                list(node.damaged.iter().map(String::as_str))
            )
        })
}

fn lost_files(status: &ClusterStatus) -> Option<String> {
    let files: BTreeSet<&str> = status
        .nodes
        .iter()
        .chain(&status.workers)
        .flat_map(|node| &node.lost_files)
        .map(String::as_str)
        .collect();
    (!files.is_empty()).then(|| {
        format!(
            "lost, because no member has an intact copy: {}",
            list(files)
        )
    })
}

fn without_master_key(status: &ClusterStatus) -> impl Iterator<Item = String> {
    status
        .nodes
        .iter()
        .chain(&status.workers)
        .filter(|node| node.lacks_master_key)
        .map(|node| format!("{} lacks the active master key", node.name))
}

/// The nodes with stopped replicas.
fn stopped(status: &ClusterStatus) -> impl Iterator<Item = String> {
    status.nodes.iter().filter_map(|node| {
        let groups = groups_where(status, |group| {
            defect(group, &node.id) == Some(ReplicaDefect::Stopped)
        });
        let name = &node.name;
        match groups.len() {
            0 => None,
            1 => Some(format!("{name} has stopped its replica of {}", groups[0])),
            _ => Some(format!(
                "{name} has stopped its replicas of {}",
                list(groups)
            )),
        }
    })
}

/// The nodes with fenced databases.
fn fenced(status: &ClusterStatus) -> impl Iterator<Item = String> {
    status.nodes.iter().filter_map(|node| {
        let replicas = status
            .groups
            .iter()
            .flat_map(|group| &group.unusable)
            .filter(|it| it.node == node.id && it.defect == ReplicaDefect::Fenced);
        let databases = list(replicas.flat_map(|it| &it.fenced).map(String::as_str));
        (!databases.is_empty()).then(|| format!("{} has fenced {databases}", node.name))
    })
}

/// The members and workers that respond, but make no progress.
fn faults(status: &ClusterStatus) -> impl Iterator<Item = String> {
    status
        .nodes
        .iter()
        .chain(&status.workers)
        .filter_map(|node| {
            let fault = node.fault.as_ref()?;
            let name = &node.name;
            let cause = &fault.description;
            if fault.impaired {
                Some(format!("{name} is impaired and fails readiness: {cause}"))
            } else {
                // A full disk has its own line.
                has_disk_space(node).then(|| format!("{name} makes no progress: {cause}"))
            }
        })
}

/// Unstable nodes, and the bad links between other nodes.
fn network(status: &ClusterStatus) -> impl Iterator<Item = String> {
    let unstable = &status.network.unstable;
    let nodes = unstable.iter().map(|name| {
        format!("{name} has an unstable network: most of its links flap or lose packets")
    });
    let links = |pairs: &[[String; 2]], state: &str| {
        let pairs = pairs
            .iter()
            .filter(|pair| !pair.iter().any(|name| unstable.contains(name)));
        let pairs = Vec::from_iter(pairs.map(|[a, b]| format!("{a} <-> {b}")));
        let names = list(pairs.iter().map(String::as_str));
        match pairs.len() {
            0 => None,
            1 => Some(format!("the link {names} is {state}")),
            _ => Some(format!("the links {names} are {state}")),
        }
    };
    let down = links(&status.network.links_down, "down");
    let degraded = links(&status.network.links_degraded, "flapping or losing packets");
    nodes.chain(down).chain(degraded)
}

fn mixed_timing(status: &ClusterStatus) -> Option<String> {
    let heartbeats = status.network.raft_heartbeats_ms.iter();
    let shortest = heartbeats.clone().min_by_key(|it| it.1)?;
    let longest = heartbeats.max_by_key(|it| it.1)?;
    Some(format!(
        "--raft-heartbeat is {} ms on {}, but {} ms on {}",
        shortest.1, shortest.0, longest.1, longest.0
    ))
}

/// The members and workers that still hold deleted data after the deadline.
fn overdue(status: &ClusterStatus) -> impl Iterator<Item = String> {
    let all_nodes = status.nodes.iter().chain(&status.workers);
    all_nodes
        .filter(|n| !n.erasure_overdue.is_empty())
        .map(|n| {
            let stores = n.erasure_overdue.join(", ");
            format!("{} is overdue with erasing deleted data ({stores})", n.name)
        })
}

/// Whether a group's leader and a quorum of its voters respond. The reported leader alone is not enough, because a
/// partitioned node still reports its last known leader.
fn has_leader(status: &ClusterStatus, group: &ClusterGroup) -> bool {
    let responds = |id: &String| {
        let node = status.nodes.iter().find(|n| n.id == *id);
        node.is_none_or(|n| !is_unreachable(status, n))
            && defect(group, id) != Some(ReplicaDefect::Stopped)
    };
    let responding = group.voters.iter().filter(|id| responds(id)).count();
    let has_quorum = 2 * responding > group.voters.len() || group.voters.is_empty();
    group.leader.as_ref().is_some_and(responds) && has_quorum
}

/// Reports groups without a leader, which accept no writes. `meta` is the most serious case.
fn leaderless(status: &ClusterStatus) -> Option<String> {
    let group_names = groups_where(status, |g| !has_leader(status, g));
    if group_names.contains(&"meta") {
        let suffix = match group_names.len() - 1 {
            0 => String::new(),
            n => format!("; {n} data groups also have no leader"),
        };
        return Some(format!(
            "the metadata has no leader, so nothing can be deployed or changed{suffix}"
        ));
    }
    match group_names.len() {
        0 => None,
        1 => Some(format!("group {} has no leader", group_names[0])),
        n => Some(format!("{n} groups have no leader: {}", list(group_names))),
    }
}

/// Whether a node has enough free disk space for writes. True if its free space is unknown.
fn has_disk_space(node: &ClusterNode) -> bool {
    node.free_bytes
        .is_none_or(|free| free >= DISK_RESERVED_BYTES)
}

fn lacks_room(node: &ClusterNode) -> Option<String> {
    let needed = node.needed_bytes?.div_ceil(1 << 20);
    let free = node.free_bytes? >> 20;
    Some(format!(
        "{} cannot catch up: it needs {needed} MiB of free disk space for a snapshot, and has {free} MiB",
        node.name
    ))
}

/// Reports clock skew large enough that nodes reject each other's tokens.
fn clock_skew(status: &ClusterStatus) -> Option<String> {
    let offsets = || status.nodes.iter().filter_map(|n| n.clock_ahead_ms);
    let skew_ms = offsets().max()? - offsets().min()?;
    let seconds = skew_ms / 1_000;
    (skew_ms.unsigned_abs() > CLOCK_SKEW_MAX_MS).then(|| {
        format!("node clocks differ by {seconds} s, so tokens may be rejected: synchronise them with NTP")
    })
}

/// The groups whose usable voters are no quorum without this node. Leadership is ignored: failover takes seconds.
pub fn groups_losing_quorum_without<'a>(
    status: &'a ClusterStatus,
    node: &ClusterNode,
) -> Vec<&'a str> {
    let can_write = |group: &ClusterGroup, id: &String| {
        let found = status.nodes.iter().find(|n| n.id == *id);
        found.is_some_and(|n| {
            n.id != node.id && !is_unreachable(status, n) && has_disk_space(n) && n.fault.is_none()
        }) && defect(group, id).is_none()
    };
    groups_where(status, |g| {
        let usable = g.voters.iter().filter(|id| can_write(g, id)).count();
        !g.voters.is_empty() && 2 * usable <= g.voters.len()
    })
}

/// Returns the names of the groups that meet `condition`.
fn groups_where(status: &ClusterStatus, condition: impl Fn(&ClusterGroup) -> bool) -> Vec<&str> {
    let groups = status.groups.iter().filter(|g| condition(g));
    groups.map(|g| g.name.as_str()).collect()
}

fn indispensable(status: &ClusterStatus, node: &ClusterNode) -> Option<String> {
    let stopped = groups_losing_quorum_without(status, node);
    (!stopped.is_empty()).then(|| {
        format!(
            "{} is a single point of failure: {} would lose quorum",
            node.name,
            list(stopped)
        )
    })
}

/// Groups that would lose quorum if one more node failed.
fn at_risk(status: &ClusterStatus) -> Option<String> {
    let is_alive = |group: &ClusterGroup, id: &String| {
        let node = status.nodes.iter().find(|n| n.id == *id);
        node.is_some_and(|n| !is_unreachable(status, n) && n.fault.is_none())
            && !defect(group, id).is_some_and(ReplicaDefect::is_fault)
    };
    let vulnerable = groups_where(status, |g| {
        let voters = g.voters.len();
        let alive = g.voters.iter().filter(|id| is_alive(g, id)).count();
        has_leader(status, g) && voters > 1 && alive < voters && alive <= voters / 2 + 1
    });
    match vulnerable.len() {
        0 => None,
        1 => Some(format!("group {} cannot lose another node", vulnerable[0])),
        n if n == status.groups.len() => Some("no group can lose another node".to_owned()),
        n => Some(format!(
            "{n} groups cannot lose another node: {}",
            list(vulnerable)
        )),
    }
}

/// Formats a list as `a, b and c`, and truncates it if it is long.
fn list<'a>(items: impl IntoIterator<Item = &'a str>) -> String {
    const ITEMS_MAX: usize = 5;
    let items: Vec<&str> = items.into_iter().collect();
    match items.split_last() {
        None => String::new(),
        Some((one, [])) => (*one).to_owned(),
        Some(_) if items.len() > ITEMS_MAX => format!(
            "{} and {} more",
            items[..ITEMS_MAX].join(", "),
            items.len() - ITEMS_MAX
        ),
        Some((last, rest)) => format!("{} and {last}", rest.join(", ")),
    }
}

/// The groups that a leaving node still belongs to, and what it waits for.
pub fn leave_progress(status: &ClusterStatus, node: &ClusterNode) -> String {
    let group_names = groups_where(status, |g| {
        g.voters.contains(&node.id) || g.learners.contains(&node.id)
    });
    let leader_count = status
        .groups
        .iter()
        .filter(|g| g.leader.as_deref().map(|id| node_name(status, id)) == Some(node.name.clone()))
        .count();
    let state = match node.state.as_str() {
        "unreachable" if !node.waiting_for.is_empty() => "leaving and unreachable",
        state => state,
    };
    let progress = match group_names.len() {
        0 => format!("{} no longer holds any group", node.name),
        n => format!(
            "{} is {state}: it still holds {n} group(s) ({}) and leads {leader_count}",
            node.name,
            list(group_names)
        ),
    };
    if node.waiting_for.is_empty() {
        return progress;
    }
    format!(
        "{progress}. Waiting for {}",
        node.waiting_for.join("; for ")
    )
}

#[cfg(test)]
mod tests;
