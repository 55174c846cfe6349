//! Notices that this node has founded a second cluster: it lost its disk, and still had `--bootstrap-expect 1`.

use std::time::Duration;

use orama_proto::Timestamp;
use orama_proto::topology::Topology;

use super::super::core::Core;

/// The former members dial every few seconds, until they stop or this node's predecessor is removed.
const CONTACT_TTL: Duration = Duration::from_secs(30);
/// An older cluster with data is in use, whoever dials its address.
const NEW_FOR_SECS: u64 = 24 * 3600;

/// `was_detected` is the previous result.
pub(super) fn detect(core: &Core, topology: &Topology, was_detected: bool) -> bool {
    let contact = core
        .mesh
        .as_ref()
        .and_then(|mesh| mesh.sought_by_other_cluster_at());
    if contact.is_none_or(|at| at.elapsed() > CONTACT_TTL) {
        return false;
    }
    let sole_member = topology
        .nodes
        .get(&core.node)
        .filter(|_| topology.nodes.len() == 1);
    was_detected
        || sole_member.is_some_and(|member| {
            Timestamp::now().secs() < member.joined_at.secs() + NEW_FOR_SECS
                || core.meta.namespace_entries().is_empty()
        })
}
