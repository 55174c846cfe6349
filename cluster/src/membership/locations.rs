//! The zones and machines of members, over which replicas, voters and files are spread.
//!
//! Locations are not replicated. Whoever plans with them asks the members: a location follows from a node's settings, so
//! it is known as long as the node can be reached, and nothing is placed on one that cannot.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use orama_proto::NodeId;
use orama_proto::topology::{Location, Release, Topology};
use parking_lot::Mutex;

use super::core::Core;
use super::wire::{Request, Response};

/// How long an answer is used before the member is asked again. It may have been restarted elsewhere.
const LOCATION_MAX_AGE: Duration = Duration::from_secs(5);

/// The locations of those members of which they are known.
pub type Locations = BTreeMap<NodeId, Location>;

/// How many pairs of some nodes share a zone, and how many a machine. Less is better, and zones count first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Crowding {
    zones: usize,
    machines: usize,
}

/// The pairs that a node forms with these others. Nodes whose location is not known form none.
pub fn crowding<'a>(
    locations: &Locations,
    node: NodeId,
    others: impl IntoIterator<Item = &'a NodeId>,
) -> Crowding {
    let mut crowding = Crowding::default();
    let Some(here) = locations.get(&node) else {
        return crowding;
    };
    for there in others.into_iter().filter_map(|other| locations.get(other)) {
        crowding.zones += usize::from(here.zone == there.zone);
        crowding.machines += usize::from(here.machine == there.machine);
    }
    crowding
}

/// What members have answered, and when.
#[derive(Default)]
pub(super) struct LocationCache(Mutex<BTreeMap<NodeId, (Instant, Location)>>);

impl LocationCache {
    fn all(&self) -> Locations {
        let cached = self.0.lock();
        cached
            .iter()
            .map(|(node, (_, location))| (*node, location.clone()))
            .collect()
    }
}

/// The cached locations. They are refreshed only if that of a reachable member is missing.
pub(super) async fn known(core: &Core, topology: &Topology, within: Duration) -> Locations {
    let linked = core.linked(topology);
    let known = core.locations.all();
    match linked
        .iter()
        .all(|node| known.contains_key(node) || !topology.nodes.contains_key(node))
    {
        true => known,
        false => gather(core, topology, within).await,
    }
}

/// Asks the members that were not asked lately. For one that cannot be reached its last answer counts. While a member
/// is too old to be asked, all count as being in one place.
pub(super) async fn gather(core: &Core, topology: &Topology, within: Duration) -> Locations {
    if !topology.all_know(Release::ZONES) {
        let members = topology.nodes.keys();
        return members.map(|node| (*node, Location::default())).collect();
    }
    let mut due = core.linked_with(topology, Release::ZONES);
    {
        let answers = core.locations.0.lock();
        let is_old = |(at, _): &(Instant, Location)| at.elapsed() >= LOCATION_MAX_AGE;
        due.retain(|node| answers.get(node).is_none_or(is_old));
    }
    let asked = due
        .iter()
        .map(|node| core.ask(*node, &Request::Location, within));
    let asked = futures::future::join_all(asked).await;
    let mut answers = core.locations.0.lock();
    for (node, answer) in due.into_iter().zip(asked) {
        if let Ok(Response::Location(location)) = answer {
            answers.insert(node, (Instant::now(), location));
        }
    }
    answers.insert(core.node, (Instant::now(), core.options.location.clone()));
    answers.retain(|node, _| topology.nodes.contains_key(node));
    drop(answers);
    core.locations.all()
}
