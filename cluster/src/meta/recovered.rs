//! Rewrites the metadata for a single-node cluster after quorum loss.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use orama_proto::command::{COMMAND_VERSION, MetaEnvelope};
use orama_proto::sealed::SealedValue;
use orama_proto::topology::{ClusterId, NodeState, Placement, Topology};
use orama_proto::{GroupId, Namespace, NodeId, SecretName, Timestamp, record};
use orama_raft::Manifest;

use super::MetaMachine;
use super::catalog::Catalog;
use super::keys::{self, TopologyRecord};
use super::restore::PAUSED;

/// Gives the cluster a new id, which excludes the lost members, and makes this node the only member, with all groups.
/// Groups that are not in `available_groups` restart empty. All namespaces are paused, because nodes of the old cluster
/// may still run their schedules and events.
pub(crate) fn single_node_metadata(
    pairs: Manifest,
    node: NodeId,
    cluster: ClusterId,
    available_groups: &BTreeSet<GroupId>,
) -> Result<Manifest, String> {
    let catalog = Catalog::load(&mut pairs.iter().map(|(k, v)| (&k[..], &v[..])))?;
    let topology = &catalog.topology;
    let mut member = topology
        .nodes
        .get(&node)
        .cloned()
        .ok_or("this node is not a member")?;
    member.state = NodeState::Active;
    let record = TopologyRecord {
        cluster: Some(cluster),
        data_groups: topology.data_groups,
        first_voters: 1,
        epoch: topology.epoch.saturating_add(1),
    };
    let is_topology_key = |key: &[u8]| matches!(key.first(), Some(b't' | b'm' | b'w' | b'g'));
    let others = pairs.into_iter().filter(|(key, _)| !is_topology_key(key));
    let mut pairs: BTreeMap<_, _> = others.collect();
    pairs.insert(keys::TOPOLOGY.to_vec(), keys::encode(&record)?);
    pairs.insert(keys::member(node), keys::encode(&member)?);
    for group in (1..=topology.data_groups).map(GroupId) {
        let placement = Placement {
            replicas: vec![node],
            founder: node,
            formed: available_groups.contains(&group),
        };
        pairs.insert(keys::placement(group), keys::encode(&placement)?);
    }
    let paused = SecretName::parse(PAUSED).map_err(|error| error.to_string())?;
    for namespace in catalog.namespaces.keys() {
        let flag = keys::encode(&SealedValue::flag())?;
        pairs.insert(keys::setting(namespace, &paused), flag);
    }
    Ok(pairs.into_iter().collect())
}

/// The topology in a state machine, and its namespaces with their data groups.
pub(crate) fn contents(machine: &MetaMachine) -> (Arc<Topology>, Vec<(Namespace, GroupId)>) {
    let catalog = machine.catalog.read();
    let namespaces = catalog
        .namespaces
        .iter()
        .map(|(name, contents)| (name.clone(), catalog.group_of(contents)));
    (Arc::clone(&catalog.topology), namespaces.collect())
}

/// When a command was proposed.
pub(crate) fn time_of(command: &[u8]) -> Option<Timestamp> {
    let envelope: Result<MetaEnvelope, _> = record::decode(COMMAND_VERSION, command);
    envelope.ok().map(|envelope| envelope.at)
}
