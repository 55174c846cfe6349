//! With `kv_local_reads`, a KV read with `cacheTtl` needs no quorum, and is never older than that.

use std::time::{Duration, Instant};

use orama_tests::clock::Clock;
use orama_tests::cluster::{Cluster, Outage};
use orama_tests::{Orama, PATIENCE, Tenant, eventually};
use serde_json::json;

use super::{ALL, WORKER, expect_increase, sum};

const SOURCE: &str = include_str!("../../../guests/workers/local-reads/worker.js");
/// The `cacheTtl` of that Worker.
const TTL_SECS: i64 = 120;

async fn deploy(tenant: &Tenant, name: &str, overrides: &str) {
    let orama = Orama::for_tenant(tenant);
    let config = json!({
        "name": name,
        "main": "worker.js",
        "workers_dev": false,
        "kv_namespaces": [{"binding": "KV", "id": "data"}],
    });
    std::fs::write(orama.home().join("wrangler.json"), config.to_string()).unwrap();
    std::fs::write(orama.home().join("worker.js"), SOURCE).unwrap();
    std::fs::write(orama.home().join("function.yaml"), overrides).unwrap();
    orama.ok(&["function", "deploy"]).await;
}

/// The first result of a program that does not fail.
async fn run(via: &Tenant, function: &str, program: &str) -> Vec<Option<u64>> {
    let began = Instant::now();
    loop {
        let reply = via.invoke(function, program.to_owned()).await;
        if reply.status == 200 {
            return reply.parse();
        }
        assert!(began.elapsed() < PATIENCE, "{program}: {reply:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

pub(super) async fn local_reads(cluster: &mut Cluster, tenant: &Tenant, clock: &Clock) {
    deploy(tenant, "local", "wrangler: true\nkv_local_reads: true").await;
    deploy(tenant, "strong", "wrangler: true").await;
    only_reads_that_opt_in_skip_the_quorum(cluster, tenant).await;
    staleness_is_bounded(cluster, tenant, clock).await;
}

async fn only_reads_that_opt_in_skip_the_quorum(cluster: &Cluster, tenant: &Tenant) {
    let reads = async |level: &str| sum(cluster, &ALL, "orama_sql_reads_total", level).await;
    let by_level = async || [reads("linearizable").await, reads("session").await];
    let mut written = run(tenant, "strong", "w").await[0];
    for node in [1, WORKER] {
        let via = cluster.node(node).client_for(tenant);
        assert_eq!(run(&via, "local", "c").await, [written], "the first read");
        for (function, program, expected) in [
            ("local", "cmb", [0, 3]),
            ("local", "rlc", [2, 1]),
            ("strong", "cmb", [3, 0]),
            // The increment reads too, and the first read after a write is linearizable.
            ("local", "wcc", [2, 1]),
        ] {
            let action = async || drop(run(&via, function, program).await);
            let what = format!("{function} {program} on node {node}");
            expect_increase(&what, expected, &by_level, action).await;
        }
        let seen = run(&via, "local", "cdcwcwmwb").await;
        assert_eq!(json!(seen[1..]), json!([null, null, 1, 1, 2, 2, 3, 3]));
        written = run(&via, "local", "w").await[0];
        assert_eq!(run(&via, "local", "c").await, [written], "with reuse");
    }
}

async fn staleness_is_bounded(cluster: &mut Cluster, tenant: &Tenant, clock: &Clock) {
    let [reader, writer, worker] = [0, 1, WORKER].map(|i| cluster.node(i).client_for(tenant));
    let mut ahead = 0;
    let mut advance = |seconds: i64| {
        ahead += seconds;
        clock.set_ahead(ahead);
    };

    // Node 0 is cut off. Its own reads do not renew its confirmation.
    let written = run(&reader, "local", "wc").await[0];
    for peer in [1, 2] {
        cluster.begin_outage(peer, Outage::Pause);
    }
    // A jump impairs a node that still has the members' clocks, and it stays so while it is cut off. So none comes earlier.
    eventually(
        async || match cluster.node(0).metric("orama_mesh_links").await {
            ..=1.0 => Ok(()),
            links => Err(format!("{links} links")),
        },
    )
    .await;
    advance(TTL_SECS / 2);
    // A read with a shorter `cacheTtl` fails, and leaves the confirmation to the others.
    assert_eq!(run(&reader, "local", "sc").await, [None, written]);
    advance(TTL_SECS / 2);
    assert_eq!(run(&reader, "local", "q").await, [None]);
    for peer in [1, 2] {
        cluster.end_outage(peer, Outage::Pause).await;
    }

    for (outage, seconds) in [(Outage::Pause, TTL_SECS), (Outage::Kill, 0)] {
        run(&reader, "local", "c").await;
        // Otherwise the write below would wait for an election.
        let group = cluster.group_of(1, "shop").await;
        cluster.make_leader(1, group, 1).await;
        cluster.begin_outage(0, outage);
        let written = run(&writer, "strong", "w").await;
        advance(seconds);
        cluster.end_outage(0, outage).await;
        let reader = cluster.node(0).client_for(tenant);
        assert_eq!(run(&reader, "local", "c").await, written, "{outage:?}");
    }

    run(&worker, "local", "c").await;
    let written = run(&writer, "strong", "w").await;
    advance(TTL_SECS);
    assert_eq!(run(&worker, "local", "c").await, written, "on a worker");

    // Until the other members have reported a jump, the node may keep their earlier time.
    let reader = cluster.node(0).client_for(tenant);
    eventually(async || match run(&reader, "local", "ec").await[..] {
        [written, read] if written == read => Ok(()),
        _ => Err("the key has expired at once".to_owned()),
    })
    .await;
    advance(61);
    eventually(async || match run(&reader, "local", "c").await[..] {
        [None] => Ok(()),
        _ => Err("the key has not expired".to_owned()),
    })
    .await;
}
