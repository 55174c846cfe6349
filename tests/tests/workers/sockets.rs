//! Outbound TCP sockets, Hyperdrive and the egress proxy.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Node, Orama, PATIENCE, Tenant, seed};
use serde_json::{Value, json};

fn guests(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("guests/workers/services")
        .join(path)
}

/// Deploys a file of `guests/workers/services/` as the Worker `app`.
pub async fn deploy(tenant: &Tenant, name: &str) {
    let orama = Orama::for_tenant(tenant);
    let dir = orama.home();
    let main = format!("{name}.js");
    let mut config = json!({"name": "app", "main": main});
    if name == "postgres" {
        config["hyperdrive"] = json!([{"binding": "HYPERDRIVE", "id": "main"}]);
        config["compatibility_flags"] = json!(["nodejs_compat"]);
    }
    fs::write(dir.join("wrangler.json"), config.to_string()).unwrap();
    let manifest = format!("name: app\nwrangler: true\ntimeout: {}", PATIENCE.as_secs());
    fs::write(dir.join("function.yaml"), manifest).unwrap();
    for file in [main.as_str(), "cases.js"] {
        fs::copy(guests(file), dir.join(file)).unwrap();
    }
    let packages = guests("../../../../.build/npm/node_modules");
    std::os::unix::fs::symlink(packages, dir.join("node_modules")).unwrap();
    orama.ok_in(dir, &["function", "deploy"]).await;
}

/// Runs a case of the Worker, or a group of cases, and returns its result.
pub async fn run(tenant: &Tenant, name: &str, input: &Value) -> Value {
    let reply = tenant
        .invoke("app", json!([name, input, seed() % (1 << 31)]).to_string())
        .await;
    assert_eq!(reply.status, 200, "{name}: {}", reply.text());
    reply.json()
}

/// The servers of `servers.mjs`, which stop when its input closes.
struct Servers(Child);

impl Drop for Servers {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}

/// Starts the servers and a node that may reach them, and deploys the Worker. Also returns the servers' ports.
async fn start(name: &str) -> (Servers, Node, Tenant, Value) {
    let mut command = Command::new("node");
    command.arg(guests("servers.mjs")).arg(name);
    let mut servers = Servers(
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap(),
    );
    let line = BufReader::new(servers.0.stdout.take().unwrap())
        .lines()
        .next();
    let started: Value = serde_json::from_str(&line.expect("no server started").unwrap()).unwrap();
    let mut builder = Node::builder();
    for (name, value) in started["env"].as_object().unwrap() {
        builder = builder.env(name, value.as_str().unwrap());
    }
    let node = builder.start().await;
    let tenant = node.tenant("shop").await;
    for (name, value) in started["secrets"].as_object().unwrap() {
        tenant.set_secret(name, value.as_str().unwrap()).await;
    }
    deploy(&tenant, name).await;
    (servers, node, tenant, started["ports"].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn sockets_carry_tcp_and_tls_and_end_with_the_invocation() {
    let (_servers, node, tenant, ports) = start("sockets").await;
    run(&tenant, "protocol", &ports).await;
    for _ in 0..5 {
        run(&tenant, "leaveOpen", &ports).await;
    }
    let deadline = Instant::now() + PATIENCE;
    while run(&tenant, "isReused", &ports).await == false {
        assert!(Instant::now() < deadline, "closed sockets prevent reuse");
    }
    while node.metric("orama_egress_running").await > 0.0 {
        assert!(Instant::now() < deadline, "a socket has kept its slot");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_go_through_the_egress_proxy() {
    let (_servers, _node, tenant, ports) = start("proxy").await;
    run(&tenant, "all", &ports).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_internal_ports_of_another_node_stay_closed_if_the_operator_lists_them() {
    let mut cluster = Cluster::founder(Options::default()).await;
    let tenant = cluster.node(0).tenant("shop").await;
    deploy(&tenant, "sockets").await;
    let http = cluster.node(0).addr();
    let metrics = reqwest::Url::parse(cluster.node(0).metrics_url())
        .unwrap()
        .port()
        .unwrap();
    let mesh = cluster.mesh_socket(0).port();
    let open = async |tenant: &Tenant, port: u16| {
        let address = json!({"hostname": http.ip().to_string(), "port": port});
        run(tenant, "open", &address).await.to_string()
    };
    assert!(
        open(&tenant, http.port())
            .await
            .contains("--egress-tcp-ports")
    );

    let second = cluster.add_later();
    cluster.node_mut(second).reconfigure(|node| {
        node.env("ORAMA_EGRESS_ALLOW", http.ip().to_string()).env(
            "ORAMA_EGRESS_TCP_PORTS",
            format!("{metrics},{mesh},{}", http.port()),
        )
    });
    cluster.spawn(second);
    cluster.await_ready(second).await;
    let tenant = cluster.node(second).client_for(&tenant);
    let deadline = Instant::now() + PATIENCE;
    for (port, words) in [
        (http.port(), "remoteAddress"),
        (metrics, "a node's"),
        (mesh, "a node's"),
    ] {
        // The first node, which allows no port, may take over an invocation.
        loop {
            let outcome = open(&tenant, port).await;
            if outcome.contains(words) {
                break;
            }
            assert!(
                outcome.contains("is closed") && Instant::now() < deadline,
                "{outcome}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn pg_and_postgres_query_a_real_server() {
    let (_servers, _node, tenant, ports) = start("postgres").await;
    run(&tenant, "drivers", &ports).await;
    for _ in 0..3 {
        run(&tenant, "globalPools", &ports).await;
    }
}
