//! When a leader is killed, writes resume and invocations on the other nodes keep working. The benchmarks measure the
//! failover time.

use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Convergence, Invocations, Options};
use orama_tests::{Deploy, guests};
use reqwest::Method;
use serde_json::json;

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};

/// Writes through `node` until a write is acknowledged, and returns the time elapsed from `since`.
async fn first_write(cluster: &Cluster, node: usize, group: u32, since: Instant) -> Duration {
    let mut tries = 0;
    loop {
        tries += 1;
        let (method, path, body) = match group {
            0 => (
                Method::POST,
                "/v1/admin/namespaces".to_owned(),
                json!({ "name": format!("w{node}-{tries}-{}", since.elapsed().as_micros()) }),
            ),
            group => (
                Method::PUT,
                format!("/v1/admin/cluster/groups/{group}/registers/resumed"),
                json!({ "value": format!("{tries}") }),
            ),
        };
        let request = cluster.node(node).admin_request(method, &path).json(&body);
        // The timeout is short, so that one hanging request does not hide that writes have resumed.
        let response = request.timeout(Duration::from_millis(1_500)).send().await;
        if response.is_ok_and(|a| a.status().is_success()) {
            return since.elapsed();
        }
        assert!(
            since.elapsed() < orama_tests::PATIENCE,
            "writes do not resume"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_resumes_writes_and_does_not_fail_invocations() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.converged(THREE_NODES).await;
    let tenant = cluster.node(0).tenant("leader").await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    let data_group = *cluster.data_groups(0).await.first().expect("a data group");
    for round in 0..orama_tests::size(2, 4) {
        let group = if round % 2 == 0 { 0 } else { data_group };
        let leader = cluster.leader(0, group).await.expect("a leader");
        let others: Vec<usize> = (0..3).filter(|i| *i != leader).collect();
        let load = Invocations::start("echo", 4, Duration::from_millis(2));
        for i in &others {
            load.add(&cluster.name(*i), cluster.node(*i).client_for(&tenant));
        }
        cluster.kill(leader);
        let killed = Instant::now();
        let (a, b) = tokio::join!(
            first_write(&cluster, others[0], group, killed),
            first_write(&cluster, others[1], group, killed),
        );
        let took = a.max(b);
        println!(
            "group {group}: n{} killed, writes resumed after {took:?}",
            leader + 1
        );
        let mut outcomes = load.finish(200).await;
        // Ignore failed invocations that a busy node had forwarded to the killed node. They cannot be retried safely.
        let was_forwarded = |reply: &str| {
            reply.contains("stopped responding while it ran")
                && reply.contains(&cluster.name(leader))
        };
        outcomes
            .failed
            .retain(|(_, reply, _)| !was_forwarded(reply));
        assert!(outcomes.failed.is_empty(), "{:?}", outcomes.failed);
        cluster.start_node(leader).await;
        cluster.converged(THREE_NODES).await;
    }
}
