//! A real Prometheus scrapes a node, and evaluates the queries of the dashboards and the alerts.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Options};
use orama_tests::prometheus::Prometheus;
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Orama, PATIENCE, eventually, guests};
use serde_json::Value;

/// Dashboards in which every panel must show data under this test's load. Other dashboards need only valid queries.
const DASHBOARDS_WITH_DATA: [&str; 2] = ["tenants.json", "functions.json"];
const ALERTS: [&str; 4] = [
    "OramaFunctionErrors",
    "OramaFunction5xx",
    "OramaTenantNearLimit",
    "OramaTenantStorageNearLimit",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// A dashboard as Grafana opens it: each variable has its first value, or all of them.
struct Dashboard {
    panels: Vec<Value>,
    variables: Vec<(String, String)>,
}

impl Dashboard {
    async fn open(file: &Path, prometheus: &Prometheus) -> Self {
        let json: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        let built_in = [("$__rate_interval", "1m"), ("$__range", "1h")];
        let mut dashboard = Self {
            panels: json["panels"].as_array().unwrap().clone(),
            variables: built_in
                .map(|(name, value)| (name.into(), value.into()))
                .into(),
        };
        for variable in json["templating"]["list"].as_array().unwrap() {
            let Some(query) = variable["query"]["query"].as_str() else {
                continue;
            };
            let (query, label) = match query.strip_suffix(')').unwrap().split_once('(').unwrap() {
                ("label_values", arguments) => arguments.rsplit_once(", ").unwrap(),
                (_, query) => (
                    query,
                    variable["regex"].as_str().unwrap()[1..]
                        .split('=')
                        .next()
                        .unwrap(),
                ),
            };
            let series = prometheus.query(&dashboard.fill(query)).await;
            let values = Vec::from_iter(
                series
                    .iter()
                    .map(|it| it["metric"][label].as_str().unwrap()),
            );
            assert!(!values.is_empty(), "{query}");
            let value = match variable["allValue"].as_str() {
                Some(all) => all.to_owned(),
                None if variable["includeAll"] == true => format!("({})", values.join("|")),
                None => values[0].to_owned(),
            };
            dashboard
                .variables
                .push((format!("${}", variable["name"].as_str().unwrap()), value));
        }
        dashboard
    }

    fn fill(&self, query: &str) -> String {
        self.variables
            .iter()
            .fold(query.to_owned(), |it, (name, value)| {
                it.replace(name, value)
            })
    }

    fn queries(&self) -> Vec<String> {
        let targets = self
            .panels
            .iter()
            .filter_map(|panel| panel["targets"].as_array());
        targets
            .flatten()
            .map(|it| self.fill(it["expr"].as_str().unwrap()))
            .collect()
    }

    /// The first query of a panel.
    fn query(&self, title: &str) -> String {
        let panel = self
            .panels
            .iter()
            .find(|it| it["title"] == title)
            .expect(title);
        self.fill(panel["targets"][0]["expr"].as_str().unwrap())
    }
}

fn dashboard_files() -> impl Iterator<Item = PathBuf> {
    root()
        .join("deploy/grafana")
        .read_dir()
        .unwrap()
        .map(|file| file.unwrap().path())
}

async fn await_value(prometheus: &Prometheus, query: &str, expected: &str) {
    eventually(async || {
        let series = prometheus.query(query).await;
        let is_expected = series.first().is_some_and(|it| it["value"][1] == expected);
        is_expected
            .then_some(())
            .ok_or(format!("{query} gives {series:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dashboards_count_the_load_of_members_and_workers() {
    let mut cluster = Cluster::founder(Options::default()).await;
    let worker = cluster.add_worker().await;
    let prometheus = Prometheus::start(&[cluster.node(worker), cluster.node(0)]).await;
    let shop = cluster.node(0).tenant("shop").await;
    let via = cluster.node(worker).client_for(&shop);
    let unavailable = guests::wat(
        r#"(module (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
            (memory (export "memory") 1) (func (export "_start") (call $exit (i32.const 503))))"#,
    );
    shop.deploy(Deploy::new("unavailable", &unavailable)).await;
    for tenant in [&shop, &via, &via, &via, &via] {
        tenant.invoke("unavailable", "").await.expect(503);
    }
    await_value(&prometheus, "count(orama_node_info)", "2").await;
    for file in dashboard_files() {
        let dashboard = Dashboard::open(&file, &prometheus).await;
        let total = dashboard.fill(r#"sum(orama_invocations_total{instance=~"$instance"})"#);
        await_value(&prometheus, &total, "5").await;
    }
    // From now on, each node is scraped twice.
    prometheus.scrape(&[cluster.node(worker), cluster.node(0)].repeat(2));
    await_value(&prometheus, "sum(orama_invocations_total)", "10").await;
    let dashboard = Dashboard::open(&root().join("deploy/grafana/cluster.json"), &prometheus).await;
    for (title, expected) in [
        ("Request rate", "5"),
        ("Invocation rate", "5"),
        ("Errors", "0"),
        ("Workers", "1"),
        ("Members up", "1"),
    ] {
        // A count since the start is exact, unlike a rate.
        let query = dashboard.query(title).replace("rate(", "last_over_time(");
        await_value(&prometheus, &format!("max({query})"), expected).await;
    }
    // Prometheus knows the worker as its first instance.
    let legends = prometheus
        .query(&dashboard.query("Running and queued invocations"))
        .await;
    let of_worker = legends
        .iter()
        .find(|it| it["metric"]["instance"] == "n1")
        .unwrap();
    assert_eq!(of_worker["metric"]["name"], cluster.name(worker));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flooding_tenant_fills_the_panels_and_raises_the_alerts() {
    let node = Node::builder()
        .env("ORAMA_CLUSTER_SECRET", "cluster-secret-of-this-test-9a31")
        .env("ORAMA_MESH_LISTEN", "/ip4/127.0.0.1/tcp/0")
        .env("ORAMA_DATABASE_MAX_BYTES", "1MiB")
        .start()
        .await;
    let prometheus = Prometheus::start(&[&node]).await;
    let shop = node.tenant("shop").await;
    let blog = node.tenant("blog").await;
    node.tenant("suspended").await;
    let fails = guests::wat(
        r#"(module (memory (export "memory") 1) (func (export "_start") unreachable))"#,
    );
    blog.deploy(Deploy::new("fails", &fails)).await;
    shop.deploy(Deploy::new("echo", &guests::echo())).await;
    let full = node.tenant("full").await;
    Database::for_tenant(&full)
        // Near the node's limit, since the namespace has no size limit of its own.
        .exec("CREATE TABLE t AS SELECT zeroblob(970000)", vec![])
        .await
        .done();
    let operator = Orama::for_tenant(&shop).env("ORAMA_ADMIN_TOKEN", node.admin_token());
    for command in [
        "namespace limits shop --requests 2/s --file-bytes 1MiB --force",
        "namespace suspend suspended",
    ] {
        operator.ok(&command.split(' ').collect::<Vec<_>>()).await;
    }

    let load = async {
        loop {
            for _ in 0..4 {
                shop.invoke("echo", "1").await;
            }
            blog.invoke("fails", "").await.expect(500);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let check = async {
        await_value(&prometheus, "count(orama_node_info)", "1").await;
        let mut awaiting_data = ALERTS
            .map(|name| format!("ALERTS{{alertname=\"{name}\"}}"))
            .to_vec();
        for file in dashboard_files() {
            for query in Dashboard::open(&file, &prometheus).await.queries() {
                prometheus.query(&query).await;
                awaiting_data.extend(
                    DASHBOARDS_WITH_DATA
                        .iter()
                        .any(|it| file.ends_with(it))
                        .then_some(query),
                );
            }
        }
        assert!(awaiting_data.len() > 30, "{awaiting_data:#?}");
        let deadline = Instant::now() + PATIENCE;
        while let Some(query) = awaiting_data.last() {
            let series = prometheus.query(query).await;
            if series.iter().any(|it| it["value"][1] != "NaN") {
                awaiting_data.pop();
                continue;
            }
            assert!(Instant::now() < deadline, "no series for {query}");
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
        let first = &Dashboard::open(&root().join("deploy/grafana/tenants.json"), &prometheus)
            .await
            .queries()[0];
        let busiest = prometheus.query(first).await;
        assert_eq!(busiest[0]["metric"]["namespace"], "shop", "{busiest:?}");
        // Deleted rows leave the file as large as it was.
        let full = Database::for_tenant(&full);
        full.exec("DELETE FROM t", vec![]).await.done();
        let alerts = r#"count(ALERTS{alertname="OramaTenantStorageNearLimit"}) or vector(0)"#;
        await_value(&prometheus, alerts, "0").await;
    };
    tokio::select! {
        () = load => {}
        () = check => {}
    }
}
