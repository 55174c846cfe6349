//! Starts the bank of `benches/transfers` on Orama, and on Node.js with SQLite or PostgreSQL.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use orama_benches::postgres::Postgres;
use orama_benches::runtimes::Runtime;
use orama_benches::{compiled, nodes};
use orama_tests::cluster::Cluster;
use orama_tests::{Deploy, http_client};
use serde_json::{Value, json};

use super::CLIENTS;
use crate::sql;

const FUNCTION: &str = "bank";
const CONFLICTS_SAMPLE: &str = r#"orama_sql_interactive_total{result="conflict"}"#;

/// One way to run the bank. Its processes are stopped on drop.
pub(super) struct Server {
    pub(super) name: String,
    pub(super) addrs: Vec<SocketAddr>,
    /// The path of the bank's root.
    pub(super) prefix: String,
    processes: Processes,
}

enum Processes {
    Orama(Box<Cluster>),
    Baseline {
        // Declared first, so that it stops before its database.
        _node: Runtime,
        _postgres: Option<Postgres>,
    },
}

pub(super) fn function() -> anyhow::Result<Deploy> {
    let module = compiled::go(&std::fs::read_to_string(file("function.go"))?, "go")?;
    Ok(Deploy::new(FUNCTION, &module)
        .public()
        .metadata("reuse", json!(true)))
}

impl Server {
    /// Starts a cluster, and waits until every node has compiled the function.
    pub(super) async fn orama(name: &str, size: usize, function: &Deploy) -> anyhow::Result<Self> {
        let cluster = nodes::start_cluster(size, &[]).await;
        let tenant = cluster.node(0).tenant("transfers").await;
        for statement in std::fs::read_to_string(file("schema.sql"))?.split_terminator(";\n") {
            sql::run(&tenant, statement).await?;
        }
        tenant.deploy(function.clone()).await;
        let prefix = format!("/v1/invoke/transfers/{FUNCTION}");
        let balances = format!("{prefix}/balances");
        try_join_all((0..size).map(async |index| {
            let tenant = cluster.node(index).client_for(&tenant);
            compiled::wait_for_snapshot(&tenant, FUNCTION, async || tenant.get(&balances).await)
                .await
        }))
        .await?;
        Ok(Self {
            name: name.to_owned(),
            addrs: (0..size).map(|index| cluster.node(index).addr()).collect(),
            prefix,
            processes: Processes::Orama(Box::new(cluster)),
        })
    }

    pub(super) async fn sqlite() -> anyhow::Result<Self> {
        let script = format!("require({:?});", file("sqlite.js"));
        let server = Self::baseline(&script, None).await;
        server.context("better-sqlite3 needs Node.js 22 or newer; use benches/run")
    }

    pub(super) async fn postgres() -> anyhow::Result<Self> {
        let postgres = Postgres::start("bank").await?;
        let script = format!(
            "require({:?}).start({:?}, {CLIENTS});",
            file("postgres.js"),
            postgres.socket_dir()
        );
        Self::baseline(&script, Some(postgres)).await
    }

    async fn baseline(script: &str, postgres: Option<Postgres>) -> anyhow::Result<Self> {
        // `benches/run` installs the dependencies of `package.json` there.
        let packages =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../.build/transfers/node_modules");
        let node = Runtime::node(script, &packages).await?;
        let version = get(node.addr, "/version").await?;
        let version = version.as_str().context("no version")?;
        Ok(Self {
            name: format!("{version}, Node.js {}", node.version),
            addrs: vec![node.addr],
            prefix: String::new(),
            processes: Processes::Baseline {
                _node: node,
                _postgres: postgres,
            },
        })
    }

    /// All balances, ordered by account.
    pub(super) async fn balances(&self) -> anyhow::Result<Vec<i64>> {
        let path = format!("{}/balances", self.prefix);
        Ok(serde_json::from_value(get(self.addrs[0], &path).await?)?)
    }

    /// The number of transactions that lost to another. Orama's function fails then, and PostgreSQL's server retries.
    pub(super) async fn conflicts(&self) -> anyhow::Result<f64> {
        let Processes::Orama(cluster) = &self.processes else {
            let count = get(self.addrs[0], "/conflicts").await?;
            return count.as_f64().context("no count of conflicts");
        };
        let mut count = 0.0;
        for index in 0..cluster.len() {
            count += cluster.node(index).metric(CONFLICTS_SAMPLE).await;
        }
        Ok(count)
    }
}

async fn get(addr: SocketAddr, path: &str) -> anyhow::Result<Value> {
    let url = format!("http://{addr}{path}");
    let response = http_client().get(url).send().await?;
    let status = response.status();
    let body = response.text().await?;
    ensure!(status == 200, "{path} returned {status}: {body}");
    Ok(serde_json::from_str(&body)?)
}

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("transfers")
        .join(name)
}
