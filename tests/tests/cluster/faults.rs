//! Chaos test: clients use every node during kills, pauses, partitions, address changes and full disks. The history
//! must be linearizable, and no acknowledged write may be lost.
//!
//! CI injects each fault once, which takes about a minute. `tests/chaos` runs for ten minutes or more, with several
//! seeds. `ORAMA_CHAOS_SECS` sets the length of one run, and `ORAMA_TEST_SEED` replays it.

mod disks;
mod durable_objects;
mod rooms;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::api::DeployResponse;
use orama_proto::function::FunctionInfo;
use orama_proto::limits::VERSIONS_KEPT;
use orama_tests::cluster::{
    Chaos, Cluster, Convergence, Net, Options, Registers, final_reads, in_private_network,
};
use orama_tests::history::versions::{self, Change, VersionEvent};
use orama_tests::history::{self, Outcome, Recorder};
use orama_tests::{Deploy, Rng, Tenant, guests, seed, setting, size};
use parking_lot::Mutex;
use reqwest::Method;
use tokio::sync::watch;

const NODES: usize = 3;
const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
/// The number of register clients.
const CLIENTS: usize = 6;
/// The number of functions that are deployed repeatedly.
const FUNCTIONS: usize = 2;
/// A workload that deploys functions and reads their versions, and records the history.
#[derive(Clone, Default)]
struct Deploys {
    history: Arc<Mutex<BTreeMap<String, Vec<VersionEvent>>>>,
    /// The expected output of each acknowledged version.
    acknowledged: Arc<Mutex<BTreeMap<(String, u64), String>>>,
}

impl Deploys {
    async fn client(
        self,
        name: String,
        tenants: Vec<Tenant>,
        clock: Recorder,
        mut rng: Rng,
        stop: watch::Receiver<bool>,
    ) {
        let mut round = 0;
        while !*stop.borrow() {
            round += 1;
            let function = format!("f{}", rng.below(FUNCTIONS as u64));
            let tenant = &tenants[rng.below(tenants.len() as u64) as usize];
            let start = clock.now();
            let change = if rng.below(3) == 0 {
                let text = format!("\"{name}-{round}\"");
                let deploy = Deploy::new(&function, &guests::constant(&text));
                let response =
                    tokio::time::timeout(Duration::from_secs(10), tenant.deploy_if_alive(deploy));
                match response.await.ok().flatten() {
                    Some(reply) if reply.status == 201 => {
                        let version = reply.parse::<DeployResponse>().function.version;
                        let key = (function.clone(), version);
                        self.acknowledged.lock().insert(key, text);
                        Some(Change::Incremented(version))
                    }
                    // The deploy was rejected before it could take effect.
                    Some(reply) if reply.status < 500 => None,
                    _ => Some(Change::Unknown),
                }
            } else {
                let path = format!("/v1/functions/{function}");
                let request = tenant.request(Method::GET, &path);
                match request.timeout(Duration::from_secs(5)).send().await {
                    Ok(response) if response.status() == 200 => {
                        let info = response.json::<FunctionInfo>().await;
                        info.ok().map(|info| Change::Read(info.version))
                    }
                    Ok(response) if response.status() == 404 => Some(Change::Read(0)),
                    _ => None,
                }
            };
            let end = clock.now();
            if let Some(change) = change {
                let client = name.clone();
                let event = VersionEvent {
                    client,
                    change,
                    start,
                    end,
                };
                self.history.lock().entry(function).or_default().push(event);
            }
            tokio::time::sleep(Duration::from_millis(100 + rng.below(200))).await;
        }
    }

    /// Asserts that every node has all acknowledged versions, and runs a sample of them.
    async fn verify(&self, tenants: &[Tenant]) {
        for (function, history) in self.history.lock().clone() {
            let violations = versions::check(&history);
            assert!(
                violations.is_empty(),
                "{function}: {}",
                violations.join("\n")
            );
            println!("{function}: {} operations", history.len());
        }
        let acknowledged = self.acknowledged.lock().clone();
        for tenant in tenants {
            let mut stored = BTreeMap::new();
            for i in 0..FUNCTIONS {
                let name = format!("f{i}");
                let found = tenant.versions(&name).await;
                stored.insert(
                    name,
                    found.into_iter().map(|v| v.version).collect::<Vec<_>>(),
                );
            }
            for (function, version) in acknowledged.keys() {
                let stored = &stored[function];
                // Old versions are pruned.
                let newest = stored.iter().max().copied().unwrap_or(0);
                assert!(
                    stored.contains(version) || version + VERSIONS_KEPT as u64 <= newest,
                    "{function}@{version} was acknowledged but is missing"
                );
            }
        }
        for ((function, version), text) in acknowledged.iter().rev().take(20) {
            for tenant in tenants {
                let reply = tenant.invoke(&format!("{function}@{version}"), "").await;
                assert_eq!(reply.output(), text.as_bytes(), "{function}@{version}");
            }
        }
        println!("{} acknowledged deploys, all there", acknowledged.len());
    }
}

/// Invokes `echo` until stopped. A call may fail, but must never return the wrong output.
async fn invoke(tenants: Vec<Tenant>, mut rng: Rng, stop: watch::Receiver<bool>) -> (u64, u64) {
    let mut done = 0;
    let mut failed = 0;
    while !*stop.borrow() {
        let tenant = &tenants[rng.below(tenants.len() as u64) as usize];
        let body = format!("[{}]", rng.draw());
        let request = tenant
            .request(Method::POST, "/v1/functions/echo/invoke")
            .body(body.clone())
            .timeout(Duration::from_secs(5));
        match request.send().await {
            Ok(response) if response.status() == 200 => match response.text().await {
                Ok(text) => {
                    assert_eq!(text, body, "the response belongs to another request");
                    done += 1;
                }
                Err(_) => failed += 1,
            },
            _ => failed += 1,
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    (done, failed)
}

async fn chaos(net: Net, length: Duration) {
    let seed = seed();
    let mut rng = Rng::new(seed);
    let chaos = Chaos::new(net, NODES);
    let mut cluster = Cluster::start(NODES, chaos.options()).await;
    cluster.converged(THREE_NODES).await;
    let groups = cluster.data_groups(0).await;
    let tenant = cluster.node(0).tenant("chaos").await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    let tenants: Vec<Tenant> = (0..NODES)
        .map(|i| cluster.node(i).client_for(&tenant).with_own_connections())
        .collect();

    let gateways = (0..NODES).map(|i| cluster.node(i).gateway()).collect();
    let registers = Registers::new(gateways, &groups, 3);
    let deploys = Deploys::default();
    // The pause between two operations of a client.
    let pause = Duration::from_millis(size(75, 25));
    let (stop, stopped) = watch::channel(false);
    let mut clients = tokio::task::JoinSet::new();
    for i in 0..CLIENTS {
        let name = format!("c{i}");
        let rng = rng.fork();
        clients.spawn(registers.clone().client(name, rng, pause, stopped.clone()));
    }
    for i in 0..2 {
        let tenants = tenants.clone();
        let clock = registers.recorder().clone();
        clients.spawn(deploys.clone().client(
            format!("d{i}"),
            tenants,
            clock,
            rng.fork(),
            stopped.clone(),
        ));
    }
    let invoker = tokio::spawn(invoke(tenants.clone(), rng.fork(), stopped.clone()));

    let began = Instant::now();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let mut rounds = 0;
    while rounds == 0 || began.elapsed() < length {
        for fault in chaos.shuffled_faults(&mut rng) {
            chaos.inject(&mut cluster, fault, &mut rng).await;
            assert!(!invoker.is_finished(), "a client failed: see above");
        }
        rounds += 1;
        cluster.converged(THREE_NODES).await;
        println!(
            "{rounds} rounds of faults, {} register operations, {:?}",
            registers.recorder().len(),
            began.elapsed()
        );
    }
    // Let the load run briefly without faults.
    tokio::time::sleep(Duration::from_secs(2)).await;
    stop.send_replace(true);
    while let Some(done) = clients.join_next().await {
        done.expect("a client");
    }
    let (done, failed) = invoker.await.expect("the invoking client");
    cluster.converged(THREE_NODES).await;
    final_reads(&registers, &[0, 1, 2]).await;

    let events = registers.recorder().events();
    let count =
        |condition: fn(&Outcome) -> bool| events.iter().filter(|e| condition(&e.outcome)).count();
    println!(
        "registers: {} operations on {} keys; {} done, {} reads, {} differed, {} rejected, {} unknown; invocations: {done} done, {failed} failed",
        events.len(),
        registers.keys().len(),
        count(|o| *o == Outcome::Done),
        count(|o| matches!(o, Outcome::Value(_))),
        count(|o| *o == Outcome::Mismatch),
        count(|o| *o == Outcome::Failed),
        count(|o| *o == Outcome::Unknown),
    );
    let check_began = Instant::now();
    let violations = history::check(&events);
    println!("checked in {:?}", check_began.elapsed());
    if let Some(first) = violations.first() {
        panic!(
            "{} registers are wrong (ORAMA_TEST_SEED={seed}); {first}",
            violations.len()
        );
    }
    deploys.verify(&tenants).await;
    assert!(
        done > 100 && count(|o| *o == Outcome::Done) > 100,
        "too few operations succeeded"
    );
}

/// Checks the fault injection itself: a partitioned node is unreachable for its peers, but not for clients.
async fn check_partitions(net: Net) {
    if net == Net::Loopback {
        return;
    }
    let options = Options {
        net,
        ..Options::default()
    };
    let mut cluster = Cluster::start(NODES, options).await;
    cluster.converged(THREE_NODES).await;
    cluster.isolate(2);
    for (via, silent) in [(0, vec!["n3"]), (2, vec!["n1", "n2"])] {
        let silent_mismatch = |status: &orama_proto::api::ClusterStatus| {
            (status.silent != silent).then(|| format!("silent: {:?}", status.silent))
        };
        cluster.wait_until(via, silent_mismatch).await;
    }
    cluster.heal();
    cluster.converged(THREE_NODES).await;
    // A one-way cut also makes a node unreachable, because its responses are lost. Both of its links are cut, or the
    // third node would relay them.
    cluster.cut_one_way(1, 0);
    cluster.cut_one_way(1, 2);
    let silent_mismatch = |status: &orama_proto::api::ClusterStatus| {
        (status.silent != ["n2"]).then(|| format!("silent: {:?}", status.silent))
    };
    cluster.wait_until(0, silent_mismatch).await;
    cluster.heal();
    cluster.converged(THREE_NODES).await;
}

#[test]
fn cut_links_make_nodes_unreachable() {
    in_private_network(check_partitions);
}

#[test]
fn nothing_acknowledged_is_lost_and_nothing_stale_is_read() {
    let length = Duration::from_secs(setting("ORAMA_CHAOS_SECS", 0));
    in_private_network(|net| chaos(net, length));
}
