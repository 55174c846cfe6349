//! Resizes a cluster from 1 to 3, 5 and 3 nodes under load. Only connections to a stopping node may fail.

use std::time::Duration;

use orama_tests::cluster::{Cluster, Convergence, Invocations, Options};
use orama_tests::{Deploy, guests};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn resizing_under_load_fails_no_invocation() {
    let mut cluster = Cluster::founder(Options::default().several_data_groups()).await;
    let tenant = cluster.node(0).tenant("resize").await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    let load = Invocations::start("echo", 4, Duration::from_millis(4));
    load.add("n1", tenant.clone());

    for (size, voters) in [(3, 3), (5, 5)] {
        while cluster.len() < size {
            let i = cluster.add().await;
            load.add(&cluster.name(i), cluster.node(i).client_for(&tenant));
        }
        let expected = Convergence {
            members: size,
            voters,
        };
        cluster.converged(expected).await;
        assert!(load.outcomes().failed.is_empty(), "{:?}", load.outcomes());
        println!("{size} nodes, {} invocations", load.outcomes().done);
    }
    // The founder leaves as well: nothing depends on it.
    for (leaver, remaining) in [(0, 4), (3, 3)] {
        let name = cluster.name(leaver);
        let via = if leaver == 0 { 1 } else { 2 };
        load.stopping(&name);
        cluster
            .operate(via, &format!("/nodes/{name}/leave"), json!({}))
            .await
            .expect(200);
        cluster
            .wait_until(via, |status| {
                let is_member = status.nodes.iter().any(|n| n.name == name);
                is_member.then(|| format!("{name} is still a member"))
            })
            .await;
        // A removed node exits by itself. Send SIGTERM in case it has not yet.
        stop_removed(&mut cluster, leaver).await;
        load.remove(&name);
        let expected = Convergence {
            members: remaining,
            // The number of voters is always odd.
            voters: 3,
        };
        cluster.converged(expected).await;
        println!("{remaining} nodes, {} invocations", load.outcomes().done);
    }
    let outcomes = load.finish(300).await;
    assert!(outcomes.failed.is_empty(), "{:?}", outcomes.failed);
    println!(
        "{} invocations, {} cut by a stop",
        outcomes.done, outcomes.stopped
    );
}

async fn stop_removed(cluster: &mut Cluster, i: usize) {
    let node = cluster.node_mut(i);
    node.terminate();
    let status = node.wait(Duration::from_secs(40)).await;
    assert!(
        status.success(),
        "a removed node must exit successfully: {status}\n{}",
        node.log_tail()
    );
}
