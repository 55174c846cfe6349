//! Remembers the leaders of the groups that this node has no replica of, so that a write or a cache call takes one hop.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use orama_proto::{GroupId, NodeId};
use parking_lot::Mutex;

use super::DataGroups;
use super::wire::{self, Request, Response};

/// A follower passes a write on without saying so. A hint in use is therefore checked this often.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct LeaderHints(Mutex<HashMap<GroupId, Hint>>);

#[derive(Default)]
struct Hint {
    leader: Option<NodeId>,
    checked_at: Option<Instant>,
}

impl DataGroups {
    /// Like [`Self::peers_with_replica`], with the presumed leader first if its link is healthy.
    pub(crate) fn peers_leader_first(&self, group: GroupId) -> Vec<NodeId> {
        let mut nodes = self.peers_with_replica(group);
        let (Some(mesh), Some(&next)) = (&self.0.mesh, nodes.first()) else {
            return nodes;
        };
        let leader = self.presumed_leader(group, next);
        if let Some(at) = nodes
            .iter()
            .position(|node| Some(*node) == leader && mesh.is_healthy(*node))
        {
            nodes[..=at].rotate_right(1);
        }
        nodes
    }

    /// Asks `replica` in the background if the hint is old.
    pub(super) fn presumed_leader(&self, group: GroupId, replica: NodeId) -> Option<NodeId> {
        let mut hints = self.0.leader_hints.0.lock();
        let hint = hints.entry(group).or_default();
        let is_due = hint
            .checked_at
            .is_none_or(|at| at.elapsed() >= REFRESH_INTERVAL);
        if is_due {
            hint.checked_at = Some(Instant::now());
        }
        let leader = hint.leader;
        drop(hints);
        if is_due {
            tokio::spawn(self.clone().ask_for_leader(group, replica));
        }
        leader
    }

    /// Records what a replica has said about its leader.
    pub(crate) fn note_leader(&self, group: GroupId, leader: Option<NodeId>) {
        self.0
            .leader_hints
            .0
            .lock()
            .entry(group)
            .or_default()
            .leader = leader;
    }

    async fn ask_for_leader(self, group: GroupId, replica: NodeId) {
        let deadline = Instant::now() + REFRESH_INTERVAL;
        if let Ok(body) = wire::encode(&Request::Leader { group })
            && let Ok(Response::Leader(leader)) = self.call_node(replica, body, deadline).await
        {
            self.note_leader(group, leader);
        }
    }
}
