//! Reads the cluster's status, and waits for conditions on it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use orama_proto::api::{ClusterGroup, ClusterStatus};
use parking_lot::Mutex;
use reqwest::Method;
use serde_json::json;

use super::Cluster;
use crate::PATIENCE;
use crate::client::{Reply, send, try_send};

/// The expected size of a converged cluster.
#[derive(Debug, Clone, Copy)]
pub struct Convergence {
    /// Members.
    pub members: usize,
    /// Voters of the metadata group.
    pub voters: usize,
}

impl Cluster {
    /// The cluster's status as node `i` sees it, or `None` if the request fails.
    pub async fn try_status(&self, i: usize) -> Option<ClusterStatus> {
        let request = self.node(i).admin_request(Method::GET, "/v1/admin/cluster");
        let reply = try_send(request.timeout(Duration::from_secs(10))).await;
        reply.ok().filter(|r| r.status == 200).map(|r| r.parse())
    }
    /// The cluster as one of its nodes sees it.
    pub async fn status(&self, i: usize) -> ClusterStatus {
        let request = self.node(i).admin_request(Method::GET, "/v1/admin/cluster");
        send(request).await.expect(200).parse()
    }
    /// Sends a cluster admin request to a node, without checking the response.
    pub async fn operate(&self, i: usize, path: &str, body: serde_json::Value) -> Reply {
        let path = format!("/v1/admin/cluster{path}");
        send(self.node(i).admin_request(Method::POST, &path).json(&body)).await
    }
    /// The id of a member, by its name.
    pub async fn id_of(&self, i: usize) -> String {
        let via = *self.running().first().expect("a node that runs");
        let name = self.name(i);
        let status = self.status(via).await;
        let node = status.nodes.into_iter().find(|n| n.name == name);
        node.unwrap_or_else(|| panic!("{name} is not a member")).id
    }
    /// The index of a group's leader, as node `via` sees it.
    pub async fn leader(&self, via: usize, group: u32) -> Option<usize> {
        let status = self.try_status(via).await?;
        let leader = group_of(&status, group)?.leader.clone()?;
        let node = status.nodes.iter().find(|n| n.id == leader)?;
        Some(self.index(&node.name))
    }
    /// Makes a node lead a group, and waits until it does.
    pub async fn make_leader(&self, via: usize, group: u32, node: usize) {
        let path = format!("/groups/{group}/transfer");
        let body = json!({ "node": self.name(node) });
        let began = Instant::now();
        while self.leader(via, group).await != Some(node) {
            assert!(
                began.elapsed() < PATIENCE,
                "{} did not become the leader of group {group}",
                self.name(node)
            );
            let _ = self.operate(via, &path, body.clone()).await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    /// The data groups, by id.
    pub async fn data_groups(&self, via: usize) -> Vec<u32> {
        let status = self.status(via).await;
        let ids = status.groups.iter().map(|g| g.id).filter(|id| *id > 0);
        ids.collect()
    }

    /// Waits until the status on node `via` meets a condition. `condition` describes the mismatch, or returns
    /// `None`.
    pub async fn wait_until(
        &self,
        via: usize,
        condition: impl Fn(&ClusterStatus) -> Option<String>,
    ) -> ClusterStatus {
        self.wait_at_most(PATIENCE, via, condition).await
    }

    /// Like [`Self::wait_until`], with a time limit. Use it when the state must be reached promptly.
    pub async fn wait_at_most(
        &self,
        limit: Duration,
        via: usize,
        condition: impl Fn(&ClusterStatus) -> Option<String>,
    ) -> ClusterStatus {
        let began = Instant::now();
        loop {
            let status = self.try_status(via).await;
            let mismatch = match &status {
                Some(status) => condition(status),
                None => Some("it does not respond".into()),
            };
            match (mismatch, status) {
                (None, Some(status)) => return status,
                (mismatch, status) => assert!(
                    began.elapsed() < limit,
                    "{} after {limit:?}: {}; status: {status:#?}",
                    self.name(via),
                    mismatch.unwrap_or_default()
                ),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until every running node sees all members, and every group has one leader and the expected voters.
    ///
    /// Each group must also have applied the entries that its log had at the first check. Later entries do not count,
    /// so clients may keep writing.
    pub async fn converged(&self, expected: Convergence) {
        for i in self.running() {
            let target_indexes = Mutex::new(BTreeMap::new());
            self.wait_until(i, |status| {
                convergence_problem(status, expected, &mut target_indexes.lock())
            })
            .await;
        }
        self.await_same_leaders().await;
    }

    /// Waits until all running nodes name the same leaders and terms.
    async fn await_same_leaders(&self) {
        let began = Instant::now();
        loop {
            let mut views = Vec::new();
            for i in self.running() {
                let Some(status) = self.try_status(i).await else {
                    continue;
                };
                let mut view: Vec<_> = status
                    .groups
                    .iter()
                    .map(|g| (g.id, g.leader.clone(), g.term))
                    .collect();
                view.sort();
                views.push(view);
            }
            if views.len() == self.running().len() && views.windows(2).all(|w| w[0] == w[1]) {
                return;
            }
            assert!(
                began.elapsed() < PATIENCE,
                "the nodes do not agree on the leaders: {views:#?}"
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// A group in a status.
pub(super) fn group_of(status: &ClusterStatus, id: u32) -> Option<&ClusterGroup> {
    status.groups.iter().find(|g| g.id == id)
}

/// Describes why the cluster has not converged. `target_indexes` holds each group's last index at the first check.
fn convergence_problem(
    status: &ClusterStatus,
    expected: Convergence,
    target_indexes: &mut BTreeMap<u32, u64>,
) -> Option<String> {
    if status.nodes.len() != expected.members {
        return Some(format!("{} members", status.nodes.len()));
    }
    if !status.silent.is_empty() {
        return Some(format!("silent: {:?}", status.silent));
    }
    if let Some(node) = status.nodes.iter().find(|n| n.state != "active") {
        return Some(format!("{} is {}", node.name, node.state));
    }
    let Some(meta) = group_of(status, 0) else {
        return Some("no meta".into());
    };
    if meta.voters.len() != expected.voters {
        return Some(format!("{} voters of meta", meta.voters.len()));
    }
    if status.groups.len() < 2 {
        return Some("no data groups".into());
    }
    for group in &status.groups {
        let non_member = group
            .voters
            .iter()
            .chain(&group.learners)
            .find(|id| status.nodes.iter().all(|n| n.id != **id));
        if let Some(id) = non_member {
            return Some(format!("{} still includes {id}", group.name));
        }
        if group.leader.is_none() {
            return Some(format!("{} has no leader", group.name));
        }
        let last = *target_indexes.entry(group.id).or_insert(group.last);
        if group.applied < last.min(group.last) {
            return Some(format!(
                "{} has applied {} of {last}",
                group.name, group.applied
            ));
        }
        if group.id > 0 && group.voters.len() != expected.members.min(3) {
            return Some(format!("{} has {} voters", group.name, group.voters.len()));
        }
    }
    None
}
