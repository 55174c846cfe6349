//! Every alert that pages fires in a real Prometheus, from a real fault.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Convergence, Net, Options, SmallDisk, in_private_network};
use orama_tests::prometheus::Prometheus;
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, guests};
use tokio::task::JoinSet;

use crate::network::until;
use crate::restored_machines::diverged_cluster;

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};

async fn firing_paging_alerts(prometheus: &Prometheus) -> BTreeSet<String> {
    let firing = prometheus
        .query(r#"ALERTS{alertstate="firing",severity="page"}"#)
        .await;
    firing
        .iter()
        .map(|it| it["metric"]["alertname"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
#[ignore = "waits for the alerts' delays; `./check --full` runs it"]
fn each_paging_alert_fires() {
    in_private_network(async |net| {
        if net == Net::Loopback || !SmallDisk::is_permitted() {
            return;
        }
        let allowed = ["fenced", "differs", "diverge"].map(String::from).into();
        let options = Options {
            net,
            allowed,
            small_disks: vec![(0, 1_400)],
            ..Options::default()
        };
        let mut cluster = Cluster::start(3, options).await;
        cluster.converged(THREE_NODES).await;
        let shop = cluster.node(0).tenant("shop").await;
        cluster.node(0).tenant("half-there").await;
        let database = Database::for_tenant(&shop);
        database
            .exec("CREATE TABLE t AS SELECT 1 AS n", vec![])
            .await
            .done();
        cluster.converged(THREE_NODES).await;
        let overloaded = Node::builder()
            .env("ORAMA_MAX_RUNNING", "1")
            .env("ORAMA_MAX_QUEUE_WAIT", "1s")
            .start()
            .await;
        let prometheus = Prometheus::start(&[
            cluster.node(0),
            cluster.node(1),
            cluster.node(2),
            &overloaded,
        ])
        .await;
        let mut fired = BTreeSet::new();
        let mut await_alert = async |name: &str| {
            until(name, async || {
                firing_paging_alerts(&prometheus).await.contains(name)
            })
            .await;
            fired.insert(name.to_owned());
        };
        let all_are_scraped = async || prometheus.query("orama_cluster_epoch").await.len() == 4;
        until("all nodes are scraped", all_are_scraped).await;
        assert_eq!(firing_paging_alerts(&prometheus).await, BTreeSet::new());
        // One namespace takes the only slot, so the other gets 503. Its own invocations would get 429.
        let tenants = [
            overloaded.tenant("first").await,
            overloaded.tenant("second").await,
        ];
        for tenant in &tenants {
            tenant
                .deploy(Deploy::new("sleeps", &guests::sleeper(250_000)).timeout(300))
                .await;
        }
        let mut load: JoinSet<()> = JoinSet::new();
        for tenant in tenants {
            load.spawn(async move {
                loop {
                    tenant.invoke_if_alive("sleeps", "").await;
                }
            });
        }
        until("the node rejects an invocation", async || {
            let failures = overloaded.metric("orama_http_platform_failures_total");
            failures.await > 0.0
        })
        .await;
        cluster.disk(0).fill(900);
        let filled_at = Instant::now();

        cluster.isolate(0);
        cluster.isolate(1);
        await_alert("OramaGroupWithoutLeader").await;
        cluster.heal();
        cluster.converged(THREE_NODES).await;
        let is_resolved = async || {
            !firing_paging_alerts(&prometheus)
                .await
                .contains("OramaGroupWithoutLeader")
        };
        until("the alert is resolved", is_resolved).await;

        cluster.stop(2).await;
        await_alert("OramaNodeDown").await;
        let dir = cluster.node(2).data_dir().to_owned();
        assert!(orama_raft::testing::lose_pairs(&dir.join("state"), b"half-there").unwrap() > 0);
        let group = cluster.group_of(0, "shop").await;
        let files = std::fs::read_dir(dir.join(format!("databases/{group:08x}/live")))
            .unwrap()
            .map(|file| file.unwrap().path())
            .filter(|it| it.extension() == Some("db".as_ref()));
        let modify_row = |file| {
            rusqlite::Connection::open(file)
                .unwrap()
                .execute("UPDATE t SET n = 7", [])
                .ok()
        };
        assert_eq!(files.filter_map(modify_row).sum::<usize>(), 1);
        cluster.start_node(2).await;
        prometheus.scrape(&[
            cluster.node(0),
            cluster.node(1),
            cluster.node(2),
            &overloaded,
        ]);
        until("all nodes are scraped", all_are_scraped).await;
        database.exec("UPDATE t SET n = n + 1", vec![]).await.done();
        await_alert("OramaDatabaseDiffers").await;
        await_alert("OramaMetadataDiffer").await;

        tokio::time::sleep_until((filled_at + Duration::from_secs(300)).into()).await;
        await_alert("OramaDiskFilling").await;
        // This is a fault, but writes still succeed.
        cluster.disk(0).free();
        cluster.disk(0).fill(35);
        await_alert("OramaNodeFault").await;
        await_alert("OramaRequestsFailing").await;
        load.abort_all();
        cluster.kill_all();
        await_alert("OramaDown").await;
        let diverged = diverged_cluster().await;
        prometheus.scrape(&[diverged.node(0), diverged.node(1)]);
        await_alert("OramaMemberDiverged").await;
        let rules = include_str!("../../../charts/orama/files/rules.yaml");
        assert_eq!(fired.len(), rules.matches("severity: page").count());
    });
}
