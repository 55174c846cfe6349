//! `read_consistency: session` saves round trips, restarts after other I/O, and never goes back.

mod kv;

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_tests::clock::Clock;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, PATIENCE, Rng, Socket, Tenant, Upstream, guests, seed, size};
use reqwest::Method;
use serde_json::json;

const MEMBERS: Convergence = Convergence {
    members: 3,
    voters: 3,
};
const WORKER: usize = 3;
const ALL: [usize; 4] = [0, 1, 2, WORKER];
/// Functions with sessions. The first gets new instances, and the second reuses them.
const MODES: [&str; 2] = ["fresh", "reused"];

#[tokio::test(flavor = "multi_thread")]
async fn sessions_save_round_trips_and_never_go_back() {
    let upstream = Upstream::start(|_| (200, String::new())).await;
    let clock = Clock::default();
    let options = Options {
        env: clock.env(),
        args: vec!["--egress-allow".into(), "127.0.0.1".into()],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    cluster.converged(MEMBERS).await;
    let tenant = cluster.node(0).tenant("shop").await;
    let create = "CREATE TABLE counter AS SELECT 0 AS n";
    Database::for_tenant(&tenant)
        .exec(create, Vec::new())
        .await
        .done();
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/guests/scripts/read-sessions.js"
    );
    let module = guests::script(&std::fs::read_to_string(path).unwrap());
    let with_session =
        |name: &str| Deploy::new(name, &module).metadata("read_consistency", json!("session"));
    tenant.deploy(Deploy::new("plain", &module)).await;
    tenant
        .deploy(with_session("socket").metadata("ws_persistent", json!(true)))
        .await;
    for mode in MODES {
        let deploy = with_session(mode);
        tenant
            .deploy(
                deploy
                    .metadata("reuse", json!(mode == "reused"))
                    .env("UPSTREAM", &upstream.url),
            )
            .await;
    }
    assert_eq!(cluster.add_worker().await, WORKER);
    let group = cluster.group_of(0, "shop").await;

    count_round_trips(&cluster, &tenant, group).await;
    other_io_restarts_the_session(&cluster, &tenant).await;
    generated_programs_under_failover(&mut cluster, &tenant, group).await;
    kv::local_reads(&mut cluster, &tenant, &clock).await;
}

/// Sums the samples of a metric that have this label.
async fn sum(cluster: &Cluster, nodes: &[usize], metric: &str, label: &str) -> u64 {
    let mut sum = 0;
    for node in nodes {
        for line in cluster.node(*node).metrics_text().await.lines() {
            if line.starts_with(metric) && line.contains(label) {
                sum += line.rsplit(' ').next().unwrap().parse::<u64>().unwrap();
            }
        }
    }
    sum
}

/// Repeats an action until it raises two counters as expected. Background work and elections can disturb an attempt.
async fn expect_increase(
    what: &str,
    expected: [u64; 2],
    counters: impl AsyncFn() -> [u64; 2],
    mut action: impl AsyncFnMut(),
) {
    let began = Instant::now();
    loop {
        let before = counters().await;
        action().await;
        let after = counters().await;
        let increase = [after[0] - before[0], after[1] - before[1]];
        println!("{what}: {increase:?}");
        if increase == expected {
            return;
        }
        assert!(
            began.elapsed() < PATIENCE,
            "{what}: {increase:?}, not {expected:?}"
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn count_round_trips(cluster: &Cluster, tenant: &Tenant, group: u32) {
    let group = format!("group=\"data-{group}\"");
    for (node, forwarded) in [(0, 0), (1, 0), (WORKER, 5)] {
        let via = cluster.node(node).client_for(tenant);
        let round_trips = async || {
            [
                sum(cluster, &ALL, "orama_raft_read_rounds_total", &group).await,
                sum(
                    cluster,
                    &[node],
                    "orama_mesh_calls_total",
                    "service=\"data\"",
                )
                .await,
            ]
        };
        for (function, confirmations) in [("plain", 5), ("fresh", 1), ("reused", 1)] {
            let five_reads = async || drop(via.invoke(function, "rdrdr").await);
            let what = format!("{function} on node {node}");
            expect_increase(&what, [confirmations, forwarded], &round_trips, five_reads).await;
        }
    }
}

async fn other_io_restarts_the_session(cluster: &Cluster, tenant: &Tenant) {
    let reads = async |level: &str| sum(cluster, &ALL, "orama_sql_reads_total", level).await;
    let by_level = async || [reads("linearizable").await, reads("session").await];
    for mode in MODES {
        for (program, expected) in [
            ("rrwrr", [1, 3]),
            ("wrr", [1, 1]),
            ("rrnrr", [2, 2]),
            ("rrfrr", [2, 2]),
            ("rrcrr", [2, 2]),
            ("rrtrr", [2, 2]),
        ] {
            let run = async || drop(tenant.invoke(mode, program).await);
            expect_increase(&format!("{mode} {program}"), expected, &by_level, run).await;
        }
    }
    let mut socket = Socket::open(tenant, "socket").await;
    let two_frames = async || {
        socket.exchange("rrr").await;
        socket.exchange("rrr").await;
    };
    expect_increase("frames", [2, 4], &by_level, two_frames).await;

    // The platform's own reads of a run are linearizable too, so that level is not counted.
    let in_session = async || [0, reads("session").await];
    let mut id = 0;
    let workflow = async || {
        id += 1;
        let path = format!("/v1/functions/reused/runs?id=run-{id}");
        if tenant.json(Method::POST, &path, &json!("rr")).await.status != 503 {
            let path = format!("/v1/runs/run-{id}");
            until(async || tenant.get(&path).await.json()["run"]["ended_at"].is_string()).await;
        }
    };
    expect_increase("workflow", [0, 3], in_session, workflow).await;
}

async fn until(condition: impl AsyncFn() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(began.elapsed() < PATIENCE, "no progress");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The counter only grows. A worker sends each read to another replica, so its sessions change replicas all the time.
async fn generated_programs_under_failover(cluster: &mut Cluster, tenant: &Tenant, group: u32) {
    let mut rng = Rng::new(seed());
    let highest = Cell::new(0);
    let checked = Cell::new(0);
    let is_done = Cell::new(false);
    let client = async |via: Tenant, mut rng: Rng| {
        while !is_done.get() {
            let program: Vec<u8> = (0..rng.between(2, 20))
                .map(|_| b"rrrrddddwn"[rng.below(10) as usize])
                .collect();
            let mut floor = highest.get();
            let reply = via
                .invoke_if_alive(MODES[rng.below(2) as usize], program.clone())
                .await;
            let Some(reply) = reply.filter(|reply| reply.status == 200) else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let seen: Vec<Option<u64>> = reply.parse();
            for value in seen.iter().flatten() {
                assert!(
                    *value >= floor,
                    "{}: {seen:?} goes below {floor}",
                    program.escape_ascii()
                );
                floor = *value;
            }
            highest.set(floor.max(highest.get()));
            checked.set(checked.get() + u64::from(!seen.contains(&None)));
        }
    };
    let clients = [0, 1, 2, WORKER, WORKER, WORKER]
        .map(|node| client(cluster.node(node).client_for(tenant), rng.fork()));
    let progress = async || {
        let goal = checked.get() + 30;
        until(async || checked.get() >= goal).await;
    };
    let faults = async {
        for _ in 0..size(2, 8) {
            progress().await;
            let leader = cluster.leader(0, group).await.unwrap_or(0);
            cluster.kill(leader);
            progress().await;
            cluster.start_node(leader).await;
        }
        progress().await;
        is_done.set(true);
    };
    tokio::join!(join_all(clients), faults);
    assert!(highest.get() > 30, "the programs did not write");
}
