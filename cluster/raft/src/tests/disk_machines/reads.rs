//! Tests of weak reads and replica staleness.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn weak_reads_use_the_leader_lease_and_replicas_report_staleness() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = three_voters(&net, NEVER).await;
    let committed = nodes[1].set("a", "1").await.unwrap();
    for node in &nodes {
        assert!(node.group.weak_index(deadline_in(5)).await.unwrap() >= committed.index);
        assert_eq!(node.file_machine.get("a").as_deref(), Some("1"));
        assert_eq!(node.group.behind(), 0);
        assert!(
            node.group
                .wait_applied(committed.index, deadline_in(1))
                .await
        );
    }
    assert!(
        !nodes[0]
            .group
            .wait_applied(committed.index + 99, Instant::now())
            .await
    );
    assert_eq!(nodes[0].group.since_leader_contact(), Some(Duration::ZERO));
    assert!(nodes[1].group.since_leader_contact().unwrap() < Duration::from_secs(2));

    // An isolated leader serves weak reads only until its lease expires, and reports its staleness.
    net.isolate(NodeId(1));
    until("the others have a leader", || {
        nodes[1..].iter().any(|n| {
            let leader = n.group.view().leader;
            leader.is_some() && leader != Some(NodeId(1))
        })
    })
    .await;
    let isolated_read = nodes[0]
        .group
        .weak_index(Instant::now() + Duration::from_millis(300))
        .await;
    assert!(
        matches!(isolated_read, Err(ReadFault::NoLeader)),
        "{isolated_read:?}"
    );
    let leader_contact = nodes[0].group.since_leader_contact();
    assert!(
        leader_contact.is_none_or(|t| t > Duration::from_millis(700)),
        "{leader_contact:?}"
    );
    for node in &nodes[1..] {
        node.group.weak_index(deadline_in(5)).await.unwrap();
        assert!(node.group.since_leader_contact().unwrap() < Duration::from_secs(2));
    }
    net.heal();
    nodes[0].set("b", "1").await.unwrap();
    assert!(nodes[0].group.since_leader_contact().unwrap() < Duration::from_secs(2));

    // Concurrent weak reads share one request.
    let requests = Arc::new(std::sync::atomic::AtomicU64::new(0));
    let counter = Arc::clone(&requests);
    net.rule(move |packet| {
        counter.fetch_add(
            u64::from(packet.service == Service::Group),
            Ordering::AcqRel,
        );
        CallOutcome::Arrives
    });
    let follower = nodes
        .iter()
        .find(|n| n.group.view().leader != Some(n.id))
        .unwrap();
    let reads = (0..200).map(|_| follower.group.weak_index(deadline_in(10)));
    for read in futures::future::join_all(reads).await {
        read.unwrap();
    }
    let requests = requests.load(Ordering::Acquire);
    assert!((1..20).contains(&requests), "{requests} requests");
}
