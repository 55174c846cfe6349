//! Chaos test: the register, list and bank workloads use three members and a worker during kills, pauses,
//! partitions, leadership transfers, address changes and full disks. The history must be linearizable, the bank's
//! total constant, and no acknowledged write lost. Interactive transactions run beside them, and must be strictly
//! serializable.
//!
//! CI injects each fault once, which takes about a minute. `tests/chaos` runs longer. `ORAMA_CHAOS_SECS` sets the
//! length of one run, and `ORAMA_TEST_SEED` replays it.

use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_tests::cluster::{Chaos, Cluster, Convergence, Net, in_private_network};
use orama_tests::history::{self, Outcome, Recorder};
use orama_tests::sql::bank::Bank;
use orama_tests::sql::interactive::{self, Isolation, Kind};
use orama_tests::sql::lists::{self, Lists};
use orama_tests::sql::rows::{self, Rows};
use orama_tests::sql::{Database, replicas};
use orama_tests::{Rng, Tenant, eventually, seed, setting, size};
use tokio::sync::watch;
use tokio::task::JoinSet;

const NODES: usize = 3;
/// The index of the worker.
const WORKER: usize = NODES;
const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
/// Their names put them into three different data groups.
const NAMESPACES: [&str; 3] = ["fault-a", "fault-c", "fault-d"];
/// The interactive workloads of each namespace.
const INTERACTIVE: [&[Kind]; 3] = [
    &[Kind::Lists],
    &[Kind::Bank],
    &[Kind::SkewByKey, Kind::SkewByPredicate],
];
/// Low enough for several snapshots in a run. Data groups take a snapshot after twenty times as many entries.
const SNAPSHOT_EVERY: &str = "10";

/// The workloads of one namespace.
struct Workloads {
    tenant: Tenant,
    rows: Rows,
    lists: Lists,
    bank: Bank,
}

async fn workloads(cluster: &Cluster, namespace: &str, recorder: &Recorder) -> Workloads {
    let tenant = cluster.node(0).tenant(namespace).await;
    // Half of the operations go through the worker.
    let nodes: Vec<Database> = (0..NODES)
        .chain([WORKER; NODES])
        .map(|i| Database::for_tenant(&cluster.node(i).client_for(&tenant).with_own_connections()))
        .collect();
    for table in [rows::TABLE, lists::TABLE] {
        nodes[0].exec(table, vec![]).await.done();
    }
    Workloads {
        tenant,
        rows: Rows::new(&nodes, 3, recorder),
        lists: Lists::new(&nodes, recorder),
        bank: Bank::open(&nodes).await,
    }
}

async fn interactive_workloads(
    cluster: &Cluster,
    all_workloads: &[Workloads],
) -> Vec<interactive::Workload> {
    let mut opened = Vec::new();
    for (Workloads { tenant, .. }, kinds) in all_workloads.iter().zip(INTERACTIVE) {
        interactive::deploy(tenant).await;
        let nodes: Vec<Tenant> = (0..=WORKER)
            .map(|i| cluster.node(i).client_for(tenant).with_own_connections())
            .collect();
        for kind in kinds {
            opened.push(interactive::Workload::open(*kind, &nodes, Isolation::HalfLocked).await);
        }
    }
    opened
}

/// Call it when the faults have ended. Conflicts are a matter of chance, so it waits for them.
async fn await_enough_transactions(workloads: &[interactive::Workload]) {
    for workload in workloads {
        let counts = workload.counts();
        println!("{:?} during the faults: {counts:?}", workload.kind);
        assert!(counts.commits >= 5, "too few transactions committed");
    }
    for workload in workloads {
        eventually(async || {
            let counts = workload.counts();
            let is_enough = counts.commits >= 30 && counts.conflicts >= 3;
            let complaint = format!("{:?} has only {counts:?}", workload.kind);
            is_enough.then_some(()).ok_or(complaint)
        })
        .await;
    }
}

/// Sends several reads at once, so that the workloads' calls are held in bursts.
async fn keep_busy(worker: Database, pause: Duration, stopped: watch::Receiver<bool>) {
    let worker = worker.timeout(Duration::from_secs(5));
    while !*stopped.borrow() {
        join_all((0..4).map(|_| worker.query("SELECT 1", vec![]))).await;
        tokio::time::sleep(pause).await;
    }
}

async fn chaos(net: Net, length: Duration) {
    let seed = seed();
    let mut rng = Rng::new(seed);
    let chaos = Chaos::new(net, NODES);
    let mut options = chaos.options();
    let snapshot_setting = ("ORAMA_SNAPSHOT_EVERY".into(), SNAPSHOT_EVERY.into());
    options.env.push(snapshot_setting);
    let mut cluster = Cluster::start(NODES, options).await;
    cluster.converged(THREE_NODES).await;
    cluster.add_worker().await;

    let recorder = Recorder::default();
    let mut all_workloads = Vec::new();
    for namespace in NAMESPACES {
        all_workloads.push(workloads(&cluster, namespace, &recorder).await);
    }
    let transactions = interactive_workloads(&cluster, &all_workloads).await;
    // The pause between two operations of a client.
    let pause = Duration::from_millis(size(75, 25));
    let (stop, stopped) = watch::channel(false);
    let mut clients = JoinSet::new();
    for (index, workloads) in all_workloads.iter().enumerate() {
        for i in 0..2 {
            let name = format!("r{index}{i}");
            let rows = workloads.rows.clone();
            clients.spawn(rows.client(name, rng.fork(), pause, stopped.clone()));
            let name = format!("l{index}{i}");
            let lists = workloads.lists.clone();
            clients.spawn(lists.client(name, rng.fork(), pause * 2, stopped.clone()));
            let bank = workloads.bank.clone();
            clients.spawn(bank.client(rng.fork(), pause * 2, stopped.clone()));
        }
    }

    for workload in &transactions {
        for _ in 0..3 {
            let workload = workload.clone();
            clients.spawn(workload.client(rng.fork(), pause * 3, stopped.clone()));
        }
    }
    for workloads in &all_workloads {
        let worker = cluster.node(WORKER).client_for(&workloads.tenant);
        clients.spawn(keep_busy(
            Database::for_tenant(&worker),
            pause,
            stopped.clone(),
        ));
    }

    let began = Instant::now();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let mut rounds = 0;
    while rounds == 0 || began.elapsed() < length {
        for fault in chaos.shuffled_faults(&mut rng) {
            chaos.inject(&mut cluster, fault, &mut rng).await;
            // A client ends early only by a panic.
            if let Some(ended) = clients.try_join_next() {
                ended.expect("a client");
                panic!("a client ended");
            }
        }
        rounds += 1;
        cluster.converged(THREE_NODES).await;
        println!(
            "{rounds} rounds of faults, {} operations on rows, {:?}",
            recorder.len(),
            began.elapsed()
        );
    }
    await_enough_transactions(&transactions).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    stop.send_replace(true);
    while let Some(done) = clients.join_next().await {
        done.expect("a client");
    }
    cluster.converged(THREE_NODES).await;

    assert!(
        cluster
            .node(WORKER)
            .metric("orama_worker_burst_calls_count")
            .await
            > 0.0
    );
    for workload in &transactions {
        let violations = workload.violations().await;
        assert!(
            violations.is_empty(),
            "{:?} is not serializable (ORAMA_TEST_SEED={seed}):\n{}",
            workload.kind,
            violations.join("\n")
        );
    }
    for workloads in &all_workloads {
        workloads.rows.final_reads().await;
        workloads.lists.final_reads().await;
        workloads.bank.verify().await;
        for i in 0..NODES {
            replicas::caught_up(&Database::for_tenant(
                &cluster.node(i).client_for(&workloads.tenant),
            ))
            .await;
        }
        let namespace = &workloads.tenant.namespace;
        let equal = cluster.replicas_equal(0, namespace, NODES, false);
        let found = equal.await;
        cluster.dumps_equal(&[0, 1, 2], &workloads.tenant).await;
        println!(
            "{namespace}: equal at {} with {}",
            found[0].applied, found[0].hash
        );
    }
    let events = recorder.events();
    let count =
        |condition: fn(&Outcome) -> bool| events.iter().filter(|e| condition(&e.outcome)).count();
    println!(
        "rows: {} operations; {} done, {} reads, {} differed, {} rejected, {} unknown",
        events.len(),
        count(|o| *o == Outcome::Done),
        count(|o| matches!(o, Outcome::Value(_))),
        count(|o| *o == Outcome::Mismatch),
        count(|o| *o == Outcome::Failed),
        count(|o| *o == Outcome::Unknown),
    );
    let violations = history::check(&events);
    if let Some(first) = violations.first() {
        panic!(
            "{} rows are wrong (ORAMA_TEST_SEED={seed}); {first}",
            violations.len()
        );
    }
    for workloads in &all_workloads {
        let history = workloads.lists.history();
        let violations = history::lists::check(&history);
        assert!(
            violations.is_empty(),
            "lists are wrong (ORAMA_TEST_SEED={seed}):\n{}",
            violations[..violations.len().min(5)].join("\n")
        );
        println!("lists: {} operations", history.len());
        assert!(history.len() > 50, "too few operations succeeded");
    }
    assert!(
        count(|o| *o == Outcome::Done) > 100,
        "too few operations succeeded"
    );
}

#[test]
fn rows_are_linearizable_and_no_money_is_lost() {
    let length = Duration::from_secs(setting("ORAMA_CHAOS_SECS", 0));
    in_private_network(|net| chaos(net, length));
}
