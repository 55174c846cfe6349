//! Properties of the ownership decisions, over generated views.

use std::collections::BTreeSet;
use std::time::Duration;

use orama_proto::NodeId;
use orama_proto::durable_objects::{SHARDS, Shard};
use proptest::prelude::*;

use super::holdings::HandoverReason;
use super::policy::{
    ClaimReason, Decision, Destination, GONE_AFTER, Link, Readiness, Replica, STABLE_AFTER, View,
};

const ME: NodeId = NodeId(0);
const HOUR: Duration = Duration::from_secs(3600);

fn view_of(me: NodeId, seed: u64, states: &[(Readiness, Link)]) -> View {
    let nodes = (0..).map(NodeId);
    let replicas = nodes.zip(states).map(|(node, &(readiness, link))| Replica {
        node,
        readiness,
        link: if node == me { Link::OWN } else { link },
        warm_for: Duration::MAX,
    });
    View {
        me,
        seed,
        replicas: replicas.collect(),
    }
}

fn times() -> impl Strategy<Value = Duration> {
    prop_oneof![0..6_000u64, 0..100_000u64].prop_map(Duration::from_millis)
}

fn states() -> impl Strategy<Value = Vec<(Readiness, Link)>> {
    let readiness = prop_oneof![
        5 => Just(Readiness::Active),
        1 => Just(Readiness::Draining),
        1 => Just(Readiness::Stopping),
        1 => Just(Readiness::Unable),
    ];
    let link = prop_oneof![3 => times().prop_map(Link::Up), 1 => times().prop_map(Link::Down)];
    prop::collection::vec((readiness, link), 1..=5)
}

fn views() -> impl Strategy<Value = View> {
    (any::<u64>(), states()).prop_map(|(seed, states)| view_of(ME, seed, &states))
}

fn shards() -> impl Strategy<Value = Shard> {
    (0..SHARDS).prop_map(Shard)
}

fn is_able(replica: &Replica) -> bool {
    replica.readiness != Readiness::Unable && matches!(replica.link, Link::Up(_))
}

proptest! {
    #[test]
    fn a_shard_is_taken_from_a_replica_only_after_silence_that_a_quorum_outlasted(view in views()) {
        let up_long = |it: &&Replica| matches!(it.link, Link::Up(time) if time >= GONE_AFTER);
        let has_quorum = 2 * view.replicas.iter().filter(up_long).count() > view.replicas.len();
        for owner in &view.replicas[1..] {
            if let Decision::Claim(reason) = view.decide(Some(owner.node)) {
                let is_gone = matches!(owner.link, Link::Down(time) if time >= GONE_AFTER);
                prop_assert_eq!(reason, ClaimReason::Failover);
                prop_assert!(is_gone && has_quorum);
            }
        }
    }

    #[test]
    fn a_node_claims_only_if_no_responsive_replica_is_more_ready(view in views()) {
        let own = view.replicas[0];
        let is_better = |other: &Replica| is_able(other) && other.readiness < own.readiness;
        let should_claim = is_able(&own) && !view.replicas.iter().any(is_better);
        prop_assert_eq!(view.decide(None) == Decision::Claim(ClaimReason::Free), should_claim);
        prop_assert_eq!(view.decide(Some(ME)) == Decision::Release, !should_claim);
    }

    #[test]
    fn the_node_that_a_worker_chooses_claims_and_keeps_the_shard(
        seed: u64,
        states in states(),
        shard in shards(),
        age in times(),
    ) {
        let worker = view_of(NodeId(99), seed, &states);
        if let Destination::Node(chosen) = worker.destination(shard, None, |_| None) {
            let view = view_of(chosen, seed, &states);
            prop_assert_eq!(view.preferred(shard), Some(chosen));
            prop_assert_eq!(view.decide(None), Decision::Claim(ClaimReason::Free));
            prop_assert_eq!(view.handover(shard, age), None);
        } else {
            prop_assert!(!worker.replicas.iter().any(is_able));
        }
    }

    #[test]
    fn calls_try_every_able_replica_before_one_that_has_declined(view in views(), shard in shards()) {
        let able: BTreeSet<NodeId> = view.replicas.iter().filter(|it| is_able(it)).map(|it| it.node).collect();
        let mut declined = BTreeSet::new();
        for _ in &able {
            let declined_ago = |node| declined.contains(&node).then_some(Duration::ZERO);
            if let Destination::Node(node) = view.destination(shard, None, declined_ago) {
                declined.insert(node);
            }
        }
        prop_assert_eq!(declined, able);
    }

    #[test]
    fn a_failure_moves_only_the_shards_of_the_failed_node(seed: u64, count in 2..=5usize) {
        let mut states = vec![(Readiness::Active, Link::Up(HOUR)); count];
        let before = view_of(ME, seed, &states);
        states[1].1 = Link::Down(HOUR);
        let after = view_of(ME, seed, &states);
        for shard in Shard::all() {
            let has_moved = before.preferred(shard) != after.preferred(shard);
            prop_assert_eq!(has_moved, before.preferred(shard) == Some(NodeId(1)));
        }
    }

    #[test]
    fn a_shard_returns_only_to_a_stable_and_warm_node_that_came_after_the_claim(
        seed: u64,
        shard in shards(),
        up_for in times(),
        warm_for in times(),
        age in times(),
    ) {
        let mut view = view_of(ME, seed, &[(Readiness::Active, Link::Up(up_for)); 3]);
        for other in &mut view.replicas[1..] {
            other.warm_for = warm_for;
        }
        let ready_for = up_for.min(warm_for);
        let is_due = view.preferred(shard) != Some(ME) && ready_for >= STABLE_AFTER && age > ready_for;
        prop_assert_eq!(view.handover(shard, age), is_due.then_some(HandoverReason::Rebalance));
    }

    #[test]
    fn an_election_moves_nothing(mut view in views(), shard in shards(), age in times()) {
        view.replicas[0].readiness = Readiness::Unable;
        prop_assert_eq!(view.handover(shard, age), None);
    }
}

#[test]
fn a_stopping_node_keeps_its_shards_only_if_it_is_the_last_replica() {
    let stopping = (Readiness::Stopping, Link::OWN);
    let handover = |states: &[(Readiness, Link)]| view_of(ME, 1, states).handover(Shard(0), HOUR);
    let drain = Some(HandoverReason::Drain);
    assert_eq!(handover(&[stopping]), None);
    assert_eq!(
        handover(&[stopping, (Readiness::Active, Link::Down(HOUR))]),
        None
    );
    assert_eq!(
        handover(&[stopping, (Readiness::Draining, Link::Up(HOUR))]),
        drain
    );
    assert_eq!(handover(&[]), Some(HandoverReason::Moved));
}

#[test]
fn shards_spread_evenly() {
    let states = [(Readiness::Active, Link::Up(HOUR)); 3];
    let views = (0..30).map(|seed| view_of(ME, seed, &states));
    let count = |view: View| {
        Shard::all()
            .filter(|it| view.preferred(*it) == Some(ME))
            .count()
    };
    let mine: usize = views.map(count).sum();
    assert!((540..740).contains(&mine), "{mine} of 1920");
}
