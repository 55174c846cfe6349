//! Decides when a node that has just started is ready for requests.
//!
//! By then the node is a member with current metadata (`networked`). The data groups take longer: a new cluster places
//! them in sequence, one replica founds each group, and the other replicas become voters a moment later.
//!
//! Readiness is decided once, at startup. A node stays ready during a later election, and requests wait for the new
//! leader. Otherwise an election would remove all nodes from the load balancer at once.

use std::time::{Duration, Instant};

use orama_proto::GroupId;

use super::core::Core;
use super::quorum::round_down_to_odd;
use orama_raft::Group;

/// How long one check of a group may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the groups are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// After this long without progress, the node reports ready anyway. A group without a quorum must not make the other
/// databases and all functions unavailable.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout while other nodes serve a group and this node's replica is catching up. It is long because installing a
/// snapshot can take minutes, and reporting ready early would let a rolling restart stop one of those nodes.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

/// The result of checking a group.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GroupCheck {
    Usable,
    /// Other nodes serve the group, and this node's replica lags. The number grows while the replica makes progress.
    Behind(u64),
    /// No node serves the group, or some of its replicas are not set up yet.
    Unsettled,
}

/// See [`super::Cluster::wait_until_usable`].
pub(super) async fn usable(core: &Core) {
    let mut missing: Vec<GroupId> = (1..=core.meta.topology().data_groups)
        .map(GroupId)
        .collect();
    let mut progress_at = Instant::now();
    let mut last_progress = None;
    loop {
        let checks = missing.iter().map(|group| check_group(core, *group));
        let results = futures::future::join_all(checks).await;
        let lagging = Vec::from_iter(results.iter().filter_map(|check| match check {
            GroupCheck::Behind(progress) => Some(*progress),
            _ => None,
        }));
        let missing_before = missing.len();
        let mut results = results.into_iter();
        missing.retain(|_| results.next() != Some(GroupCheck::Usable));
        if missing.is_empty() {
            return;
        }
        let timeout = if lagging.is_empty() {
            PROGRESS_TIMEOUT
        } else {
            CATCH_UP_TIMEOUT
        };
        if missing.len() < missing_before || last_progress.as_ref() != Some(&lagging) {
            progress_at = Instant::now();
            last_progress = Some(lagging);
        }
        if progress_at.elapsed() >= timeout {
            let groups: Vec<String> = missing.iter().map(GroupId::to_string).collect();
            tracing::warn!(
                ?groups,
                "databases of these groups are not available yet; the node serves everything else"
            );
            return;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Whether databases of a group can be read and written through this node.
async fn check_group(core: &Core, group: GroupId) -> GroupCheck {
    let topology = core.meta.topology();
    let Some(placement) = topology.groups.get(&group).filter(|p| p.formed) else {
        return GroupCheck::Unsettled;
    };
    let deadline = || Instant::now() + REQUEST_TIMEOUT;
    if !placement.replicas.contains(&core.node) {
        // There is no local replica, so test the group with a linearizable read, routed like any request.
        return match core.data.register(group, "ready", deadline()).await {
            Ok(_) => GroupCheck::Usable,
            Err(_) => GroupCheck::Unsettled,
        };
    }
    let running = core.groups.get(group);
    if running.as_ref().is_some_and(Group::is_stopped) {
        return GroupCheck::Unsettled;
    }
    if core.data.is_current(group, deadline()).await {
        // Also wait until the founder has promoted the other replicas to voters, and this node has the live state. A
        // rolling restart stops the next node as soon as this node is ready.
        let voters = running.map_or(0, |group| group.view().voters.len());
        let has_voters = voters >= round_down_to_odd(placement.replicas.len());
        return if has_voters && core.live.is_settled(group, deadline()).await {
            GroupCheck::Usable
        } else {
            GroupCheck::Unsettled
        };
    }
    // With a full disk, the replica will not catch up.
    let has_space = running.as_ref().is_none_or(Group::has_disk_space);
    if has_space && core.data.others_serve(group, deadline()).await {
        // The group is not running yet while it is being opened.
        GroupCheck::Behind(running.map_or(0, |group| group.progress()))
    } else {
        GroupCheck::Unsettled
    }
}
