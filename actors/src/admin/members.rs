//! Cluster administration: status, draining and removing members, leadership transfer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use orama_cluster::DatabaseStatus;
use orama_cluster::data::Expect;
use orama_cluster::membership::Departure;
use orama_proto::api::{ClusterStatus, RegisterValue};
use orama_proto::load::LoadReport;
use orama_proto::sql::StatementStats;
use orama_proto::{ApiError, GroupId, Namespace, NodeId, RequestId};

use super::Admin;
use crate::errors;

/// Registers whose keys begin with this belong to the platform itself.
const RESERVED_KEY_PREFIX: &str = "_orama/";

/// Timeout for a member's status response.
pub(super) const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a request waits for a member to leave. The removal continues after the timeout.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a request waits for new data groups. Their setup continues after the timeout.
const GROW_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a group may take to change its leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of reading or writing a register.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(5);

impl Admin {
    /// Fails if this node has founded a cluster by mistake, while its former cluster still runs.
    pub fn reject_second_cluster(&self) -> Result<(), ApiError> {
        if self.cluster.progress().is_second_cluster() {
            return Err(errors::unavailable(
                "this node has founded a second cluster, which lacks the data of its former one: see `orama cluster status`",
            ));
        }
        Ok(())
    }

    /// The status of members and groups, with the members' recent load reports.
    pub async fn cluster_status(&self) -> ClusterStatus {
        let (mut status, without_key) = tokio::join!(
            self.cluster.status(Instant::now() + STATUS_TIMEOUT),
            self.nodes_without_master_key()
        );
        for node in status.nodes.iter_mut().chain(&mut status.workers) {
            node.lacks_master_key = without_key.contains(&node.name);
        }
        with_loads(status, &self.router.loads().into_iter().collect())
    }

    /// The members whose changes a backup may lack.
    pub async fn divergence(&self) -> orama_cluster::Divergence {
        self.cluster.divergence(STATUS_TIMEOUT).await
    }

    /// Like [`Self::cluster_status`], with the data of which only one member has a usable copy.
    pub async fn cluster_status_without(&self, node: &str) -> Result<ClusterStatus, ApiError> {
        let only_copies = self.cluster.only_copies_on(node).await;
        let (id, only_copy_of) = only_copies.map_err(errors::operation)?;
        let mut status = self.cluster_status().await;
        if let Some(member) = status.nodes.iter_mut().find(|it| it.id == id.to_string()) {
            member.only_copy_of = only_copy_of;
        }
        Ok(status)
    }

    /// Stops a member from leading and taking forwarded work, or undoes that.
    pub async fn drain_member(
        &self,
        request_id: &RequestId,
        node: &str,
        undo: bool,
    ) -> Result<(), ApiError> {
        let result = self.cluster.drain(request_id, node, undo).await;
        result.map_err(errors::operation)?;
        self.meta.settle().await;
        Ok(())
    }

    /// Moves all replicas off a member and removes it. Returns the member's entry in the confirmed topology, and
    /// whether the removal is complete.
    pub async fn remove_member(
        &self,
        request_id: &RequestId,
        node: &str,
        accept_data_loss: bool,
    ) -> Result<Departure, ApiError> {
        if !accept_data_loss {
            let checked = self.cluster.check_histories_without(node).await;
            checked.map_err(errors::operation)?;
        }
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        let result = self
            .cluster
            .leave(request_id, node, accept_data_loss, deadline)
            .await;
        let departure = result.map_err(errors::operation)?;
        self.meta.settle().await;
        Ok(departure)
    }

    /// Raises the number of data groups. Returns whether the new groups already accept namespaces.
    pub async fn grow_data_groups(
        &self,
        request_id: &RequestId,
        count: u32,
    ) -> Result<bool, ApiError> {
        let deadline = Instant::now() + GROW_TIMEOUT;
        let result = self.cluster.grow_data_groups(request_id, count, deadline);
        result.await.map_err(errors::operation)
    }

    /// Makes a node lead a group.
    pub async fn transfer(
        &self,
        request_id: &RequestId,
        group: GroupId,
        node: &str,
    ) -> Result<(), ApiError> {
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        let result = self.cluster.transfer(request_id, group, node, deadline);
        result.await.map_err(errors::operation)
    }

    /// The namespaces' databases in a data group, on every replica that responds.
    pub async fn databases(&self, group: GroupId) -> Result<Vec<DatabaseStatus>, ApiError> {
        let mut replicas = self
            .cluster
            .data()
            .databases(group, STATUS_TIMEOUT)
            .await
            .map_err(errors::data)?;
        replicas.retain(|replica| !replica.database.is_platform());
        Ok(replicas)
    }

    /// The cost of a namespace's SQL statements on all members, most expensive first.
    pub async fn statements(&self, namespace: &Namespace) -> Result<Vec<StatementStats>, ApiError> {
        let deadline = Instant::now() + STATUS_TIMEOUT;
        let database = self.existing_database(namespace, deadline).await?;
        let data = self.cluster.data();
        Ok(data.statements(&database, STATUS_TIMEOUT).await)
    }

    /// Reads a register of a data group linearizably.
    pub async fn register(&self, group: GroupId, key: &str) -> Result<RegisterValue, ApiError> {
        let deadline = Instant::now() + REGISTER_TIMEOUT;
        let value = self.cluster.data().register(group, key, deadline).await;
        Ok(RegisterValue {
            value: value.map_err(errors::data)?,
            ..RegisterValue::default()
        })
    }

    /// Sets a register of a data group.
    ///
    /// # Errors
    /// An error for the client; `CONFLICT` when the value is not the expected one.
    pub async fn set_register(
        &self,
        group: GroupId,
        key: &str,
        value: RegisterValue,
    ) -> Result<(), ApiError> {
        if key.starts_with(RESERVED_KEY_PREFIX) {
            return Err(ApiError::validation(format!(
                "register names that begin with {RESERVED_KEY_PREFIX:?} are reserved"
            )));
        }
        let (value, expect) = parse_register(value)?;
        let deadline = Instant::now() + REGISTER_TIMEOUT;
        let data = self.cluster.data();
        let result = data.set_register(group, key, &value, expect, deadline);
        result.await.map_err(errors::data)
    }
}

/// The new value of a register, and the condition for setting it.
fn parse_register(request: RegisterValue) -> Result<(String, Expect), ApiError> {
    let value = request
        .value
        .ok_or_else(|| ApiError::validation("value required"))?;
    let expect = match (request.if_value, request.if_absent) {
        (None, false) => Expect::Anything,
        (None, true) => Expect::Absent,
        (Some(expected), false) => Expect::Value(expected),
        (Some(_), true) => {
            let text = "if_value and if_absent contradict each other";
            return Err(ApiError::validation(text));
        }
    };
    Ok((value, expect))
}

fn with_loads(mut status: ClusterStatus, loads: &BTreeMap<NodeId, LoadReport>) -> ClusterStatus {
    let by_id: BTreeMap<_, _> = loads.iter().map(|(id, l)| (id.to_string(), *l)).collect();
    for node in status.nodes.iter_mut().chain(&mut status.workers) {
        node.load = by_id.get(&node.id).copied();
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::api::ClusterNode;

    #[test]
    fn register_preconditions_are_parsed() {
        let parse = |value: Option<&str>, if_value: Option<&str>, if_absent| {
            let request = RegisterValue {
                value: value.map(str::to_owned),
                if_value: if_value.map(str::to_owned),
                if_absent,
            };
            parse_register(request).map_err(|e| e.code.status())
        };
        let v = "v".to_owned();
        assert_eq!(
            parse(Some("v"), None, false),
            Ok((v.clone(), Expect::Anything))
        );
        assert_eq!(
            parse(Some("v"), None, true),
            Ok((v.clone(), Expect::Absent))
        );
        let old = Expect::Value("o".into());
        assert_eq!(parse(Some("v"), Some("o"), false), Ok((v, old)));
        assert_eq!(parse(Some("v"), Some("o"), true), Err(400));
        assert_eq!(parse(None, None, false), Err(400));
    }

    #[test]
    fn load_reports_are_attached_to_their_nodes() {
        let node = |id: u64| ClusterNode {
            id: NodeId(id).to_string(),
            name: String::new(),
            addresses: Vec::new(),
            role: String::new(),
            state: String::new(),
            version: String::new(),
            zone: None,
            machine: None,
            load: None,
            free_bytes: None,
            clock_ahead_ms: None,
            needed_bytes: None,
            metadata_differ: false,
            fault: None,
            erasure_overdue: Vec::new(),
            waiting_for: Vec::new(),
            only_copy_of: Vec::new(),
            damaged: Vec::new(),
            lost_files: Vec::new(),
            lacks_master_key: false,
        };
        let status = ClusterStatus {
            diverged: Vec::new(),
            nodes: vec![node(1), node(0xab)],
            ..ClusterStatus::default()
        };
        let load = LoadReport {
            running: 7,
            ..LoadReport::default()
        };
        let status = with_loads(status, &BTreeMap::from([(NodeId(0xab), load)]));
        assert_eq!(status.nodes[0].load, None);
        assert_eq!(status.nodes[1].load, Some(load));
    }
}
