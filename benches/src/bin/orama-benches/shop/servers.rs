//! Builds the shop of `benches/shop`, and starts it on Orama, workerd and Node.js.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use orama_benches::compiled;
use orama_benches::runtimes::Runtime;
use orama_tests::cluster::Cluster;
use orama_tests::{Deploy, guests};
use serde_json::json;

use crate::sql;

/// One way to run the shop.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) name: &'static str,
    /// Whether its ratios are in the table at the top of the page.
    pub(super) has_headlines: bool,
    pub(super) addrs: Vec<SocketAddr>,
    /// The path of the shop's root.
    pub(super) prefix: String,
    pids: Vec<u32>,
}

impl Server {
    pub(super) fn baseline(name: &'static str, runtime: &Runtime) -> Self {
        Self {
            name,
            has_headlines: false,
            addrs: vec![runtime.addr],
            prefix: String::new(),
            pids: vec![runtime.pid()],
        }
    }

    /// The peak resident memory of its largest process.
    pub(super) fn peak_mib(&self) -> anyhow::Result<u64> {
        let mut peak = 0;
        for pid in &self.pids {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
            let mut words = status.split_whitespace().skip_while(|w| *w != "VmHWM:");
            peak = peak.max(words.nth(1).context("no VmHWM")?.parse::<u64>()? / 1024);
        }
        Ok(peak)
    }
}

/// The shop as a function.
pub(super) struct Function {
    name: &'static str,
    reuse: bool,
    deploy: Deploy,
    id: &'static str,
}

pub(super) fn functions() -> anyhow::Result<[Function; 3]> {
    let script = guests::script(&bundle("app.js", &["--format=esm"])?);
    let go = compiled::go(&std::fs::read_to_string(file("function.go"))?, "go")?;
    let function = |name, id, module: &[u8], reuse: bool| Function {
        name,
        reuse,
        id,
        deploy: Deploy::new(id, module)
            .public()
            .metadata("reuse", json!(reuse)),
    };
    Ok([
        function("JavaScript", "js", &script, true),
        function("JavaScript without `reuse`", "isolated", &script, false),
        function("Go", "go", &go, true),
    ])
}

/// Deploys the functions to a new namespace, and waits until every node has compiled them.
pub(super) async fn deploy(
    cluster: &Cluster,
    functions: &[Function],
) -> anyhow::Result<Vec<Server>> {
    let nodes: Vec<_> = (0..cluster.len()).map(|i| cluster.node(i)).collect();
    let tenant = cluster.node(0).tenant("shop").await;
    for statement in std::fs::read_to_string(file("schema.sql"))?.split_terminator(";\n") {
        sql::run(&tenant, statement).await?;
    }
    let mut servers = Vec::new();
    for function in functions {
        tenant.deploy(function.deploy.clone()).await;
        let prefix = format!("/v1/invoke/shop/{}", function.id);
        let status = format!("{prefix}/status");
        try_join_all(nodes.iter().map(async |node| {
            let tenant = node.client_for(&tenant);
            compiled::wait_for_snapshot(&tenant, function.id, async || tenant.get(&status).await)
                .await
        }))
        .await?;
        servers.push(Server {
            name: function.name,
            has_headlines: function.reuse,
            addrs: nodes.iter().map(|node| node.addr()).collect(),
            prefix,
            pids: nodes.iter().map(|node| node.pid()).collect(),
        });
    }
    Ok(servers)
}

pub(super) async fn workerd() -> anyhow::Result<Runtime> {
    let module = bundle("workerd.js", &["--format=esm", "--external:cloudflare:*"])?;
    Runtime::workerd_with_database(&module).await
}

pub(super) async fn node() -> anyhow::Result<Runtime> {
    let script = bundle("node.js", &["--platform=node", "--external:better-sqlite3"])?;
    let node = Runtime::node(&script, &packages()).await;
    node.context("better-sqlite3 needs Node.js 22 or newer")
}

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("shop")
        .join(name)
}

/// Where `benches/run` installs the dependencies of `package.json`.
fn packages() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../.build/shop/node_modules")
}

fn bundle(entry: &str, options: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(packages().join(".bin/esbuild"))
        .arg(file(entry))
        .args(["--bundle", "--loader:.sql=text"])
        .args(options)
        .env("NODE_PATH", packages())
        .output()
        .context("the shop's npm packages are missing; use benches/run")?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}
