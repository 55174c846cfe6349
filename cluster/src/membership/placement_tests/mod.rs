//! Tests of the placement planner, with examples and random histories.

mod histories;
mod world;

use std::collections::BTreeSet;

use orama_proto::topology::NodeState;
use orama_proto::{GroupId, NodeId};
use proptest::prelude::*;

use self::world::World;
use super::placement::Action;

#[test]
fn groups_are_placed_when_the_cluster_is_complete() {
    let mut world = World::new(3, 4);
    world.complete = false;
    assert!(world.plan().is_empty());
    world.complete = true;
    world.settle();
    assert_eq!(world.counts(), [4, 4, 4]);
    let founders: BTreeSet<_> = world.topology.groups.values().map(|p| p.founder).collect();
    assert_eq!(founders.len(), 3, "founders are spread");
}

#[test]
fn replicas_are_rebalanced_as_the_cluster_grows() {
    let mut world = World::new(1, 4);
    world.settle();
    assert_eq!(world.counts(), [4]);
    world.join(2);
    world.join(3);
    world.settle();
    assert_eq!(world.counts(), [4, 4, 4]);
    world.join(4);
    world.join(5);
    world.settle();
    let counts = world.counts();
    assert_eq!(counts.iter().sum::<usize>(), 12);
    assert!(counts.iter().all(|n| (2..=3).contains(n)), "{counts:?}");
    let leads = world.leads();
    assert!(leads.values().all(|n| *n <= 2), "{leads:?}");
}

#[test]
fn zone_spread_beats_balance_and_is_restored_after_an_outage() {
    let mut world = World::new(5, 4);
    world.locate(&[(1, 1), (1, 2), (2, 1), (2, 2), (3, 1)]);
    world.settle();
    assert_eq!(
        (world.spread(), world.counts()),
        ((3, 3), vec![2, 2, 2, 2, 4])
    );
    world.kill(5);
    world.settle();
    assert_eq!((world.spread(), world.counts()), ((2, 3), vec![3, 3, 3, 3]));
    world.gone.clear();
    world.linked.insert(NodeId(5));
    world.settle();
    assert_eq!(
        (world.spread(), world.counts()),
        ((3, 3), vec![2, 2, 2, 2, 4])
    );

    // A new leader may lack a member's location. It must not move replicas to or from that member.
    for silent in [5, 1] {
        let location = world.locations.remove(&NodeId(silent)).unwrap();
        assert_eq!(world.plan(), []);
        world.locations.insert(NodeId(silent), location);
    }
}

#[test]
fn lost_contact_alone_changes_nothing() {
    let mut world = World::new(5, 4);
    world.settle();
    world.linked.remove(&NodeId(2));
    world.follow();
    let placement_changes = world
        .plan()
        .into_iter()
        .filter(|a| !matches!(a, Action::Lead { .. }));
    assert_eq!(placement_changes.count(), 0);
}

#[test]
fn a_dead_node_is_replaced_once_a_spare_exists() {
    let mut world = World::new(3, 4);
    world.settle();
    world.kill(3);
    let before = world.topology.groups.clone();
    world.settle();
    assert_eq!(world.topology.groups, before, "no node can take over");
    world.join(4);
    world.settle();
    assert_eq!(world.counts(), [4, 4, 4]);
    // The node returns, and gets an equal share of the replicas.
    world.gone.clear();
    world.linked.insert(NodeId(3));
    world.settle();
    assert_eq!(world.counts(), [3, 3, 3, 3]);
}

#[test]
fn a_replica_that_stays_stopped_is_replaced_and_its_node_is_the_last_resort() {
    let mut world = World::new(4, 1);
    world.settle();
    let replicas = |world: &World| world.topology.groups[&GroupId(1)].replicas.clone();
    let stopped = replicas(&world)[1];
    world.failed.insert((GroupId(1), stopped));
    world.settle();
    assert_eq!(replicas(&world).len(), 3);
    assert!(!replicas(&world).contains(&stopped));
    world.state(replicas(&world)[0].0, NodeState::Leaving);
    world.settle();
    assert_eq!(replicas(&world).len(), 3);
}

#[test]
fn the_last_usable_replica_stays_in_the_placement() {
    let mut world = World::new(2, 1);
    world.settle();
    world.state(1, NodeState::Leaving);
    world.unusable.insert((GroupId(1), NodeId(2)));
    assert_eq!(world.plan(), []);
    world.unusable.clear();
    world.settle();
    assert_eq!(world.topology.groups[&GroupId(1)].replicas, [NodeId(2)]);
}

#[test]
fn a_group_without_a_leader_is_left_alone() {
    let mut world = World::new(4, 1);
    world.settle();
    let replicas = world.topology.groups[&GroupId(1)].replicas.clone();
    world.kill(replicas[0].0);
    world.kill(replicas[1].0);
    world.groups.clear();
    assert!(world.plan().is_empty());
}

#[test]
fn a_leaving_member_is_removed_after_its_replicas_and_vote() {
    let mut world = World::new(4, 4);
    world.settle();
    world.state(1, NodeState::Leaving);
    world.meta.voters = BTreeSet::from([NodeId(1)]);
    world.settle();
    assert!(
        world.topology.nodes.contains_key(&NodeId(1)),
        "it still votes"
    );
    world.meta.voters.clear();
    world.settle();
    assert!(!world.topology.nodes.contains_key(&NodeId(1)));
    assert_eq!(world.counts(), [4, 4, 4]);
    world.state(2, NodeState::Leaving);
    world.settle();
    assert_eq!(world.counts(), [4, 4], "fewer replicas than wanted");
}

#[test]
fn a_draining_node_gets_no_new_replicas() {
    let mut world = World::new(3, 3);
    world.state(3, NodeState::Draining);
    world.settle();
    assert!(
        world
            .topology
            .groups
            .values()
            .all(|p| !p.replicas.contains(&NodeId(3)))
    );
}

#[test]
fn leader_balancing_skips_unfit_nodes_and_recently_moved_groups() {
    let mut world = World::new(3, 4);
    world.settle();
    for view in world.groups.values_mut() {
        view.leader = Some(NodeId(1));
    }
    let first = world.plan();
    let [Action::Lead { group, from, .. }] = first[..] else {
        panic!("{first:?}")
    };
    assert_eq!(from, NodeId(1));
    world.unfit = [NodeId(2), NodeId(3)].into();
    assert!(world.plan().is_empty());
    world.unfit.clear();
    world.recently_moved.insert(group);
    let next = world.plan();
    assert!(matches!(next[..], [Action::Lead { group: other, .. }] if other != group));
    world.recently_moved = world.groups.keys().copied().collect();
    assert!(world.plan().is_empty());
}

#[derive(Debug, Clone)]
enum Event {
    Join,
    Die(u64),
    Return(u64),
    Drain(u64),
    Leave(u64),
    Step,
}

fn events() -> impl Strategy<Value = Event> {
    let node = || 1u64..8;
    prop_oneof![
        2 => Just(Event::Join),
        1 => node().prop_map(Event::Die),
        2 => node().prop_map(Event::Return),
        1 => node().prop_map(Event::Drain),
        1 => node().prop_map(Event::Leave),
        8 => Just(Event::Step),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]
    /// The result must not depend on where the replicas were before the members had locations.
    #[test]
    fn replicas_spread_over_all_available_zones_and_machines(
        locations in prop::collection::vec((0u8..4, 0u8..2), 3..9),
    ) {
        let mut world = World::new(locations.len() as u64, 4);
        world.settle();
        world.locate(&locations);
        world.settle();
        let zones: BTreeSet<_> = locations.iter().map(|(zone, _)| zone).collect();
        let machines: BTreeSet<_> = locations.iter().collect();
        prop_assert_eq!(world.spread(), (zones.len().min(3), machines.len().min(3)));
    }

    /// `World::act` checks every decision, so this test only generates events.
    #[test]
    fn no_history_leads_to_a_dangerous_plan(events in prop::collection::vec(events(), 1..60)) {
        let mut world = World::new(3, 4);
        let mut next = 4;
        for event in events {
            let is_member = |w: &World, n: u64| w.topology.nodes.contains_key(&NodeId(n));
            match event {
                Event::Join if next < 8 => { world.join(next); next += 1; }
                Event::Join => {}
                Event::Die(n) if is_member(&world, n) && world.linked.len() > 1 => world.kill(n),
                Event::Return(n) if is_member(&world, n) => {
                    world.linked.insert(NodeId(n));
                    world.gone.remove(&NodeId(n));
                }
                Event::Drain(n) if is_member(&world, n) => world.state(n, NodeState::Draining),
                Event::Leave(n) if is_member(&world, n) => {
                    let staying = world.topology.nodes.values()
                        .filter(|m| m.id != NodeId(n) && m.state != NodeState::Leaving).count();
                    if staying > 0 { world.state(n, NodeState::Leaving); }
                }
                Event::Step => {
                    for action in world.plan().into_iter().take(1) { world.act(action); }
                    world.follow();
                }
                _ => {}
            }
        }
        // Once all nodes are back, the planner converges and the leaving members are removed.
        let all: Vec<_> = world.topology.nodes.keys().copied().collect();
        world.linked.extend(all);
        world.gone.clear();
        world.settle();
        let any = |state| world.topology.nodes.values().any(|m| m.state == state);
        // If no active node remains, no replica can move, so leaving members stay.
        prop_assert!(any(NodeState::Active) || any(NodeState::Draining));
        if any(NodeState::Active) {
            prop_assert!(!any(NodeState::Leaving));
        }
    }
}

#[test]
fn a_large_cluster_gets_a_group_for_each_member() {
    let mut world = World::new(3, 4);
    world.settle();
    for n in 4..=12 {
        world.join(n);
        world.settle();
        assert_eq!(
            world.topology.open_groups(),
            if n < 7 { 4 } else { n as u32 }
        );
        assert!(
            n < 7 || world.counts().iter().all(|count| *count == 3),
            "{:?}",
            world.counts()
        );
    }
    assert_eq!(world.topology.hashed_groups(), 4);
}
