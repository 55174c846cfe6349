//! Replicating a blob to a quorum.

use super::*;

fn is_hold(request: &BlobRequest) -> bool {
    matches!(request, BlobRequest::Hold { .. })
}

#[tokio::test]
async fn a_single_voter_replicates_without_calls() {
    let cluster = Arc::<TestCluster>::default();
    let a = Node::new(&cluster, 1);
    cluster.set_voters(&[1]);
    let cid = a.put(b"x").await;
    a.net.replicate(cid, Instant::now()).await.unwrap();
    assert!(cluster.calls.lock().is_empty());
}

#[tokio::test]
async fn replication_returns_at_quorum_and_continues_in_the_background() {
    let cluster = Arc::<TestCluster>::default();
    let nodes = [1, 2, 3, 4, 5].map(|id| Node::new(&cluster, id));
    cluster.set_voters(&[1, 2, 3, 4, 5]);
    let cid = nodes[0].put(&content(3_000_000)).await;
    // Two of five voters are unreachable, and one of them returns later.
    [4, 5].into_iter().for_each(|id| cluster.cut(id));
    nodes[0].net.replicate(cid, soon()).await.unwrap();
    for node in &nodes[..3] {
        assert!(node.holds(cid).await);
    }
    cluster.reconnect(4);
    while !nodes[3].holds(cid).await {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(!nodes[4].holds(cid).await);
}

#[tokio::test]
async fn replication_without_a_quorum_fails_at_the_deadline() {
    let cluster = Arc::<TestCluster>::default();
    let nodes = [1, 2, 3, 4, 5].map(|id| Node::new(&cluster, id));
    cluster.set_voters(&[1, 2, 3, 4, 5]);
    [3, 4, 5].into_iter().for_each(|id| cluster.cut(id));
    let cid = nodes[0].put(b"x").await;
    let since = Instant::now();
    let deadline = since + Duration::from_secs(2);
    let too_few = nodes[0].net.replicate(cid, deadline).await.unwrap_err();
    assert_eq!((too_few.held, too_few.needed), (2, 3));
    assert!(since.elapsed() < Duration::from_secs(5));
}

#[tokio::test]
async fn a_learner_does_not_count_towards_the_quorum() {
    let cluster = Arc::<TestCluster>::default();
    let nodes = [1, 2, 3, 4].map(|id| Node::new(&cluster, id));
    cluster.set_voters(&[1, 2, 3]);
    cluster.cut(2);
    cluster.cut(3);
    let cid = nodes[3].put(b"x").await;
    let deadline = Instant::now() + Duration::from_secs(2);
    let too_few = nodes[3].net.replicate(cid, deadline).await.unwrap_err();
    assert_eq!((too_few.held, too_few.needed), (1, 2));
    cluster.reconnect(2);
    nodes[3].net.replicate(cid, soon()).await.unwrap();
}

#[tokio::test]
async fn a_paused_voter_does_not_hold_up_the_others() {
    let cluster = Arc::<TestCluster>::default();
    let nodes = [1, 2, 3].map(|id| Node::new(&cluster, id));
    cluster.set_voters(&[1, 2, 3]);
    cluster.rule(|to, _| match to {
        NodeId(3) => CallOutcome::Silent,
        _ => CallOutcome::Arrives,
    });
    let cid = nodes[0].put(b"x").await;
    let since = Instant::now();
    let deadline = since + Duration::from_secs(10);
    nodes[0].net.replicate(cid, deadline).await.unwrap();
    assert!(since.elapsed() < Duration::from_secs(5));
    assert!(nodes[1].holds(cid).await);
}

#[tokio::test]
async fn a_voter_is_retried_after_transient_failures() {
    let cluster = Arc::<TestCluster>::default();
    let nodes = [1, 2].map(|id| Node::new(&cluster, id));
    cluster.set_voters(&[1, 2]);
    let mut faults = vec![CallOutcome::Lost, CallOutcome::Busy];
    cluster.rule(move |_, request| match request {
        BlobRequest::Hold { .. } => faults.pop().unwrap_or(CallOutcome::Arrives),
        _ => CallOutcome::Arrives,
    });
    let cid = nodes[0].put(b"x").await;
    nodes[0].net.replicate(cid, soon()).await.unwrap();
    assert_eq!(cluster.count(is_hold), 3);
}

#[tokio::test]
async fn an_existing_copy_is_verified_and_its_age_is_reset() {
    let cluster = Arc::<TestCluster>::default();
    let nodes = [1, 2].map(|id| Node::new(&cluster, id));
    cluster.set_voters(&[1, 2]);
    let good = content(50_000);
    let cid = nodes[0].put(&good).await;
    nodes[1].put(&good).await;
    let file = std::fs::File::options()
        .write(true)
        .open(nodes[1].file(cid))
        .unwrap();
    let old = std::time::SystemTime::now() - Duration::from_secs(7_200);
    file.set_modified(old).unwrap();
    nodes[0].net.replicate(cid, soon()).await.unwrap();
    assert!(cluster.reads().is_empty());
    // A node that does not know of the deploy yet must not sweep the blob.
    let hour = Duration::from_secs(3_600);
    let swept = nodes[1].net.store().sweep(Default::default(), hour).await;
    assert_eq!(swept.unwrap(), 0);
    // A corrupt copy does not count until it is repaired.
    std::fs::write(nodes[1].file(cid), b"rot").unwrap();
    nodes[0].net.replicate(cid, soon()).await.unwrap();
    assert_eq!(std::fs::read(nodes[1].file(cid)).unwrap(), good);
}

#[tokio::test]
async fn only_a_held_response_counts_towards_the_quorum() {
    let cluster = Arc::<TestCluster>::default();
    let a = Node::new(&cluster, 1);
    cluster.set_voters(&[1, 2, 3]);
    add_scripted_peer(&cluster, 2, |_| BlobResponse::Absent);
    add_scripted_peer(&cluster, 3, |_| BlobResponse::Present { bytes: 1 });
    let cid = a.put(b"x").await;
    let deadline = Instant::now() + Duration::from_millis(300);
    let too_few = a.net.replicate(cid, deadline).await.unwrap_err();
    assert_eq!((too_few.held, too_few.needed), (1, 2));
}
