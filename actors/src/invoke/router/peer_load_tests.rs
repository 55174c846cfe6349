//! Load reports that arrive, get old and are updated by sent invocations.

use super::*;

const ID: NodeId = NodeId(7);

fn peer_loads(active: bool) -> PeerLoadTable {
    let peer_loads = PeerLoadTable::default();
    peer_loads.set_linked(vec![ConnectedPeer {
        id: ID,
        name: "b".into(),
        active,
        is_worker: false,
    }]);
    peer_loads
}

fn message(report: LoadReport) -> LoadMessage {
    LoadMessage {
        report,
        ..LoadMessage::default()
    }
}

fn report(running: u32) -> LoadReport {
    LoadReport {
        running,
        capacity: 4,
        latency_us: 9,
        ..LoadReport::default()
    }
}

fn busy(peer_loads: &PeerLoadTable, now: Instant) -> Option<u32> {
    peer_loads.members()[0]
        .eligible(None, now)
        .map(|load| load.busy)
}

#[test]
fn load_report_expires() {
    let peer_loads = peer_loads(true);
    let now = Instant::now();
    assert_eq!(busy(&peer_loads, now), None, "nothing is known yet");
    assert_eq!(peer_loads.members()[0].age(now), None);
    peer_loads.report(ID, message(report(1)), now);
    assert_eq!(busy(&peer_loads, now + REPORT_MAX_AGE), Some(1));
    let late = now + REPORT_MAX_AGE + Duration::from_millis(1);
    assert_eq!(
        (busy(&peer_loads, late), peer_loads.fresh(late)),
        (None, vec![])
    );
    assert_eq!(peer_loads.fresh(now), [(ID, report(1))]);
    peer_loads.report(ID, message(report(2)), late);
    assert_eq!(busy(&peer_loads, late), Some(2));
    assert_eq!(peer_loads.members()[0].age(late), Some(Duration::ZERO));
}

#[test]
fn full_queued_closed_and_inactive_peers_are_ineligible() {
    let table = peer_loads(true);
    let now = Instant::now();
    let eligible = |report| {
        table.report(ID, message(report), now);
        busy(&table, now).is_some()
    };
    assert!(eligible(report(3)) && !eligible(report(4)));
    let queued = LoadReport {
        queued: 1,
        ..report(0)
    };
    let closed = LoadReport {
        closed: true,
        ..report(0)
    };
    assert!(!eligible(queued) && !eligible(closed) && eligible(report(0)));
    let inactive = peer_loads(false);
    inactive.report(ID, message(report(0)), now);
    assert_eq!(busy(&inactive, now), None);
}

#[test]
fn invocations_sent_since_the_report_count_as_load() {
    let peer_loads = peer_loads(true);
    let now = Instant::now();
    peer_loads.report(ID, message(report(2)), now);
    let peer = Arc::clone(&peer_loads.members()[0]);
    let first = peer.send(Duration::ZERO);
    assert_eq!(busy(&peer_loads, now), Some(3));
    let second = peer.send(Duration::ZERO);
    assert_eq!(busy(&peer_loads, now), None, "a burst fills it");
    drop(second);
    assert_eq!(busy(&peer_loads, now), Some(3));
    // The next report includes the first invocation, whose end then frees a slot at once.
    peer_loads.report(ID, message(report(3)), now);
    assert_eq!(busy(&peer_loads, now), Some(3));
    let third = peer.send(Duration::ZERO);
    assert_eq!(busy(&peer_loads, now), None);
    drop(first);
    assert_eq!(busy(&peer_loads, now), Some(3));
    drop(third);
    assert_eq!(busy(&peer_loads, now), Some(2));
}

#[test]
fn rejection_holds_until_the_next_report() {
    let peer_loads = peer_loads(true);
    let now = Instant::now();
    let a = ContentId::of(b"a");
    let b = ContentId::of(b"b");
    peer_loads.report(ID, message(report(0)), now);
    let peer = Arc::clone(&peer_loads.members()[0]);
    let free_namespace = ns("ours");
    let busy_namespace = ns("theirs");
    let eligible = |module, namespace| peer.eligible(Some((module, namespace)), now).is_some();
    peer.mark_module_missing(a);
    assert!(!eligible(&a, &free_namespace) && eligible(&b, &free_namespace));
    peer.mark_namespace_busy(&busy_namespace);
    assert!(!eligible(&b, &busy_namespace) && eligible(&b, &free_namespace));
    peer.mark_busy();
    assert!(!eligible(&b, &free_namespace));
    peer_loads.report(ID, message(report(0)), now);
    assert!(eligible(&a, &busy_namespace));
    for i in 0..100_u8 {
        peer.mark_module_missing(ContentId::of(&[i]));
        peer.mark_namespace_busy(&ns(&format!("n{i}")));
    }
    let state = peer.state.lock();
    assert_eq!(state.missing_modules.len(), REJECTIONS_MAX);
    assert_eq!(state.busy_namespaces.len(), REJECTIONS_MAX);
}

fn ns(text: &str) -> Namespace {
    Namespace::parse(text).unwrap()
}

#[test]
fn only_connected_members_are_tracked() {
    let peer_loads = peer_loads(true);
    let now = Instant::now();
    peer_loads.report(NodeId(99), message(report(0)), now);
    assert!(peer_loads.fresh(now).is_empty());
    peer_loads.report(ID, message(report(0)), now);
    let connected_peer = || ConnectedPeer {
        id: ID,
        name: "b".into(),
        active: true,
        is_worker: false,
    };
    peer_loads.set_linked(vec![connected_peer()]);
    assert_eq!(peer_loads.fresh(now).len(), 1, "an entry survives a round");
    peer_loads.set_linked(vec![]);
    peer_loads.set_linked(vec![connected_peer()]);
    assert!(
        peer_loads.fresh(now).is_empty(),
        "a reconnect discards the old report"
    );
}

#[test]
fn only_one_report_per_peer_is_in_flight() {
    let peer_loads = peer_loads(true);
    let peer = &peer_loads.members()[0];
    let first = peer.begin_report();
    assert!(first.is_some() && peer.begin_report().is_none());
    drop(first);
    assert!(peer.begin_report().is_some());
}

#[test]
fn waiting_calls_of_a_silent_worker_stop_counting() {
    let peer_loads = peer_loads(true);
    let now = Instant::now();
    let busy = LoadMessage {
        waiting_calls: 9,
        ..message(report(9))
    };
    peer_loads.report(ID, busy, now);
    assert_eq!(peer_loads.waiting_calls(now + REPORT_MAX_AGE), 9);
    assert_eq!(peer_loads.waiting_calls(now + 2 * REPORT_MAX_AGE), 0);
}
