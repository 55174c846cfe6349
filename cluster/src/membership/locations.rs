//! The zones and machines of members, over which replicas, voters and files are spread.
//!
//! Locations are not replicated. The planning node queries the members, which know their location from their settings.
//! That is enough, because nothing is placed on an unreachable node.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use orama_proto::NodeId;
use orama_proto::topology::{Location, Topology};

use super::core::Core;
use super::peers::DatedLocations;
use super::wire::{Request, Response};

/// How long a location is cached. The member may have restarted elsewhere since.
const LOCATION_MAX_AGE: Duration = Duration::from_secs(5);

/// The known locations of members.
pub type Locations = BTreeMap<NodeId, Location>;

/// How many pairs of nodes share a zone, and how many share a machine. Lower is better, and zones take priority.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Crowding {
    zones: usize,
    machines: usize,
}

/// How many of `others` share the node's zone and machine. Nodes with an unknown location are not counted.
pub fn crowding<'a>(
    locations: &Locations,
    node: NodeId,
    others: impl IntoIterator<Item = &'a NodeId>,
) -> Crowding {
    let mut crowding = Crowding::default();
    let Some(location) = locations.get(&node) else {
        return crowding;
    };
    for other_location in others.into_iter().filter_map(|other| locations.get(other)) {
        crowding.zones += usize::from(location.zone == other_location.zone);
        crowding.machines += usize::from(location.machine == other_location.machine);
    }
    crowding
}

/// The locations of the current members, from the others' reports and this node's settings.
fn of_members(core: &Core, topology: &Topology, reported: DatedLocations) -> Locations {
    reported
        .into_iter()
        .map(|(node, (_, location))| (node, location))
        .chain([(core.node, core.options.location.clone())])
        .filter(|(node, _)| topology.nodes.contains_key(node))
        .collect()
}

/// Returns the cached locations, refreshing them first only if a reachable member's location is missing.
pub(super) async fn known(core: &Core, topology: &Topology, within: Duration) -> Locations {
    let cached = core.peers.locations();
    let others = core.linked_others(topology);
    if others.iter().all(|node| cached.contains_key(node)) {
        of_members(core, topology, cached)
    } else {
        gather(core, topology, within).await
    }
}

/// Refreshes outdated locations. An unreachable member keeps its last location.
pub(super) async fn gather(core: &Core, topology: &Topology, within: Duration) -> Locations {
    let mut cached = core.peers.locations();
    let is_old = |(at, _): &(Instant, Location)| at.elapsed() >= LOCATION_MAX_AGE;
    let mut outdated = core.linked_others(topology);
    outdated.retain(|node| cached.get(node).is_none_or(is_old));
    let mut fresh = DatedLocations::new();
    for (node, response) in core.call_all(&outdated, &Request::Location, within).await {
        if let Response::Location(location) = response {
            fresh.insert(node, (Instant::now(), location));
        }
    }
    core.peers.learn_locations(fresh.clone()).await;
    cached.extend(fresh);
    of_members(core, topology, cached)
}
