//! Disks that hang, fill up or disappear while their nodes stay connected, under a load of SQL, objects, queues and
//! uploads. The quick run has each fault and each kind of victim once, and the full run crosses them.

use std::fs;
use std::time::Duration;

use orama_tests::cluster::{Cluster, SmallDisk};
use orama_tests::disk_faults::DiskFaults;
use orama_tests::durable_objects::{Workload, WorkloadOptions, deploy};
use orama_tests::history::{self, Recorder};
use orama_tests::sql::Database;
use orama_tests::sql::rows::{self, Rows};
use orama_tests::{Rng, Tenant, eventually, seed, size};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{NODES, THREE_NODES};

const TIMEOUT: Duration = Duration::from_secs(8);
/// A node rejects all writes below 32 MiB.
const FULL_DISK_FREE_MIB: u64 = 24;

#[derive(Debug, Clone, Copy)]
enum Fault {
    Hung,
    Full,
    Missing,
}

#[derive(Debug, Clone, Copy)]
enum Victim {
    Leader,
    Follower,
    All,
}

impl Fault {
    fn cause(self) -> &'static str {
        match self {
            Self::Hung => "disk_hung",
            Self::Full => "disk_full",
            Self::Missing => "directory_missing",
        }
    }

    fn begin(self, cluster: &Cluster, faults: &DiskFaults, i: usize) {
        let dir = cluster.node(i).data_dir();
        match self {
            Self::Hung => faults.hang(cluster.node(i)),
            Self::Full => cluster.disk(i).fill(FULL_DISK_FREE_MIB),
            Self::Missing => fs::rename(dir, dir.with_extension("away")).unwrap(),
        }
    }

    fn end(self, cluster: &Cluster, faults: &DiskFaults, i: usize) {
        let dir = cluster.node(i).data_dir();
        match self {
            Self::Hung => faults.heal_all(),
            Self::Full => cluster.disk(i).free(),
            Self::Missing => fs::rename(dir.with_extension("away"), dir).unwrap(),
        }
    }
}

/// Returns the content id, if the upload was acknowledged.
async fn upload(tenant: &Tenant, number: u64) -> Option<String> {
    let request = tenant
        .request(Method::POST, "/v1/storage/upload")
        .json(&json!({"data": format!("{number:020}")}));
    let response = request.timeout(TIMEOUT).send().await.ok()?;
    let stored: Value = response.json().await.ok()?;
    stored["cid"].as_str().map(str::to_owned)
}

async fn keep_uploading(tenant: Tenant, mut rng: Rng, stop: watch::Receiver<bool>) -> Vec<String> {
    let mut stored = Vec::new();
    while !*stop.borrow() {
        stored.extend(upload(&tenant, rng.draw()).await);
        tokio::time::sleep(Duration::from_millis(size(800, 200))).await;
    }
    stored
}

/// Waits until the status names the fault on exactly the victims, and only a lone victim fails readiness.
async fn await_verdict(cluster: &Cluster, via: usize, victims: &[usize], cause: &str) {
    let is_alone = victims.len() == 1;
    eventually(async || {
        if cause == Fault::Full.cause() {
            // A node frees space when its disk fills up, for example by discarding database history.
            for victim in victims {
                cluster.disk(*victim).fill(FULL_DISK_FREE_MIB);
            }
        }
        let status = cluster.status(via).await;
        for (i, node) in status.nodes.iter().enumerate() {
            let found = node
                .fault
                .as_ref()
                .map(|it| (it.cause.as_str(), it.impaired));
            let is_victim = victims.contains(&i);
            if found != is_victim.then_some((cause, is_alone))
                || cluster.node(i).is_ready().await == (is_victim && is_alone)
            {
                return Err(format!("{node:?}"));
            }
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn one_bad_disk_harms_nobody_and_a_shared_fault_sheds_nobody() {
    use Fault::*;
    use Victim::*;
    if !SmallDisk::is_permitted() {
        return;
    }
    let mut rng = Rng::new(seed());
    let faults = DiskFaults::default();
    let mut options = faults.options(1);
    options.small_disks = (0..NODES).map(|i| (i, 400)).collect();
    options.allowed.extend(
        [
            "is full",
            "No space left",
            "its file is missing",
            "No such file",
            "unable to open",
            "journal: no space left",
        ]
        .map(String::from),
    );
    let cluster = Cluster::start(NODES, options).await;
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(0).tenant("shop").await;
    deploy(&shop, 1).await;
    let tenants = Vec::from_iter((0..NODES).map(|i| cluster.node(i).client_for(&shop)));
    let databases = Vec::from_iter(tenants.iter().map(Database::for_tenant));
    for table in [rows::TABLE, "CREATE TABLE probes(n)"] {
        databases[0].exec(table, Vec::new()).await.done();
    }

    let pause = Duration::from_millis(size(200, 50));
    let options = WorkloadOptions {
        clients_per_node: 1,
        pause,
        timeout: TIMEOUT,
        aborts: false,
        bookings: true,
    };
    let mut objects = Workload::start(tenants.clone(), options, &mut rng);
    let recorder = Recorder::default();
    let rows = Rows::new(&databases, 3, &recorder);
    let (stop, stopped) = watch::channel(false);
    let mut clients = JoinSet::new();
    let mut uploads = JoinSet::new();
    for (i, tenant) in tenants.iter().enumerate() {
        clients.spawn(
            rows.clone()
                .client(format!("r{i}"), rng.fork(), pause, stopped.clone()),
        );
        uploads.spawn(keep_uploading(tenant.clone(), rng.fork(), stopped.clone()));
    }

    let quick = vec![(Hung, Leader), (Missing, Follower), (Full, All)];
    let crossed =
        [Leader, Follower, All].map(|victim| [Hung, Full, Missing].map(|fault| (fault, victim)));
    for (fault, victim) in size(quick, crossed.concat()) {
        objects.await_counters(0).await;
        let leader =
            eventually(async || cluster.leader(0, 1).await.ok_or("no leader".into())).await;
        let victims = match victim {
            Leader => vec![leader],
            Follower => vec![(leader + 1) % NODES],
            All => Vec::from_iter(0..NODES),
        };
        let via = (victims[0] + 1) % NODES;
        println!("{fault:?} on {victim:?} {victims:?}");
        victims
            .iter()
            .for_each(|i| fault.begin(&cluster, &faults, *i));
        await_verdict(&cluster, via, &victims, fault.cause()).await;
        let gauge = format!(r#"orama_cluster_node_fault{{cause="{}"}}"#, fault.cause());
        cluster.node(victims[0]).await_metric(&gauge, 1.0).await;
        if victims.len() == 1 {
            objects.await_counters(via).await;
            eventually(async || {
                let written = databases[via].exec("INSERT INTO probes VALUES (1)", Vec::new());
                written.await.ok().ok_or("the write failed")?;
                upload(&tenants[via], rng.draw())
                    .await
                    .ok_or("the upload failed".into())
            })
            .await;
        } else if matches!(fault, Full) {
            // A member that missed the last change of the metadata signs nothing.
            eventually(async || {
                for tenant in &tenants {
                    if tenant
                        .call(reqwest::Method::POST, "/v1/auth/token", "")
                        .await
                        .status
                        == 200
                    {
                        return Ok(());
                    }
                }
                Err("no member signs tokens".into())
            })
            .await;
        }
        victims
            .iter()
            .for_each(|i| fault.end(&cluster, &faults, *i));
        await_verdict(&cluster, via, &[], "").await;
        cluster.converged(THREE_NODES).await;
        objects.await_progress(10).await;
    }

    stop.send_replace(true);
    clients.join_all().await;
    for cid in uploads.join_all().await.concat() {
        shop.get(&format!("/v1/storage/get/{cid}"))
            .await
            .expect(200);
    }
    objects.finish().await;
    rows.final_reads().await;
    if let Some(violation) = history::check(&recorder.events()).first() {
        panic!("{violation}");
    }
    cluster.replicas_equal(0, "shop", NODES, true).await;
}
