//! WebSocket functions compared with a plain actix-ws echo, and the memory of idle connections.

use std::io::BufRead;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use actix_web::{App, HttpRequest, HttpServer, web};
use actix_ws::AggregatedMessage;
use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use orama_benches::fixed_load::{Exchange, echo};
use orama_benches::nodes;
use orama_benches::statistics::{format_duration, median};
use orama_tests::cluster::Cluster;
use orama_tests::{Deploy, guests};
use serde_json::json;

const ROUND_DURATION: Duration = Duration::from_secs(1);
const ROUNDS: usize = 3;
const FRAME_BYTES: u8 = 64;
const STATELESS_SOCKETS: usize = 10_000;
const PERSISTENT_SOCKETS: usize = 1_000;

/// A persistent function that echoes each frame.
const ECHO: &str = r#"(module
    (import "env" "ws_send" (func $send (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (func (export "orama_alloc") (param i32) (result i32) (i32.const 1024))
    (func (export "ws_open") (param i32 i32) (result i32) (i32.const 0))
    (func (export "ws_frame") (param i32 i32) (result i32)
        (i32.eqz (call $send (i32.const 0) (i32.const 0) (local.get 0) (local.get 1))))
    (func (export "ws_close") (param i32 i32)))"#;

pub(crate) async fn section() -> anyhow::Result<String> {
    let bare = BaselineServer::start()?;
    let node = EchoNode::start().await;
    let text = frames(&node.persistent, &bare).await.context("frames")?;
    // Each measurement gets a fresh node, because earlier connections would leave reusable memory behind.
    let node = EchoNode::start().await;
    let (plain, open) = memory_per_socket(node.pid(), &node.plain, STATELESS_SOCKETS).await?;
    node.ensure_open("orama_websockets_open", STATELESS_SOCKETS)
        .await?;
    drop(open);
    let node = EchoNode::start().await;
    let (persistent, open) =
        memory_per_socket(node.pid(), &node.persistent, PERSISTENT_SOCKETS).await?;
    node.ensure_open("orama_websocket_instances", PERSISTENT_SOCKETS)
        .await?;
    drop(open);
    let bare = BaselineServer::start()?;
    let (baseline_kib, open) =
        memory_per_socket(bare.process.id(), &bare.echo, STATELESS_SOCKETS).await?;
    drop(open);
    Ok(format!(
        "{text}\n## Idle WebSockets\n\n\
         The growth of the server's resident memory, divided by the number of connections.\n\n\
         | Server | Connections | Memory per connection |\n|---|---|---|\n\
         | Function | {STATELESS_SOCKETS} | **{plain:.1} KiB** |\n\
         | `ws_persistent` function | {PERSISTENT_SOCKETS} | **{persistent:.1} KiB** |\n\
         | actix-ws | {STATELESS_SOCKETS} | {baseline_kib:.1} KiB |\n"
    ))
}

/// A node with a stateless and a persistent WebSocket function.
struct EchoNode {
    cluster: Cluster,
    plain: Exchange,
    persistent: Exchange,
}

impl EchoNode {
    async fn start() -> Self {
        // These limits let one namespace open all the connections.
        let flags = ["--max-connections", "16000", "--max-running", "4096"];
        let cluster = nodes::start_cluster(1, &flags).await;
        let tenant = cluster.node(0).tenant("sockets").await;
        let persistent = Deploy::new("persistent", &guests::wat(ECHO));
        tenant
            .deploy(persistent.metadata("ws_persistent", json!(true)))
            .await;
        tenant.deploy(Deploy::new("plain", &guests::echo())).await;
        let exchange_for = |function: &str| {
            let path = format!("/v1/functions/{function}/ws?api_key={}", tenant.credential);
            echo(cluster.node(0).addr(), &path, FRAME_BYTES)
        };
        let plain = exchange_for("plain");
        let persistent = exchange_for("persistent");
        Self {
            cluster,
            plain,
            persistent,
        }
    }

    fn pid(&self) -> u32 {
        self.cluster.node(0).pid()
    }

    async fn ensure_open(&self, metric: &str, count: usize) -> anyhow::Result<()> {
        let open = self.cluster.node(0).metric(metric).await;
        ensure!(open >= count as f64, "{open} of {count} sockets are open");
        Ok(())
    }
}

/// The plain actix-ws server, in its own process.
struct BaselineServer {
    process: Child,
    echo: Exchange,
}

impl BaselineServer {
    fn start() -> anyhow::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        let mut process = command
            .arg("--websocket-server")
            .stdout(Stdio::piped())
            .spawn()?;
        let mut address = String::new();
        let output = process.stdout.take().context("no output")?;
        std::io::BufReader::new(output).read_line(&mut address)?;
        let echo = echo(address.trim().parse()?, "/", FRAME_BYTES);
        Ok(Self { process, echo })
    }
}

impl Drop for BaselineServer {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs the baseline, a plain WebSocket echo server.
pub(crate) fn bare() -> anyhow::Result<()> {
    actix_web::rt::System::new().block_on(async move {
        let serve = |request: HttpRequest, body: web::Payload| async move {
            let (response, mut session, frames) = actix_ws::handle(&request, body)?;
            let mut frames = frames.aggregate_continuations();
            actix_web::rt::spawn(async move {
                while let Some(Ok(AggregatedMessage::Text(text))) = frames.recv().await {
                    if session.text(text).await.is_err() {
                        return;
                    }
                }
            });
            actix_web::Result::<_>::Ok(response)
        };
        let server = HttpServer::new(move || App::new().default_service(web::to(serve)))
            .workers(2)
            .bind(("127.0.0.1", 0))?;
        let address: SocketAddr = server.addrs()[0];
        println!("{address}");
        Ok(server.run().await?)
    })
}

async fn frames(function: &Exchange, bare: &BaselineServer) -> anyhow::Result<String> {
    let mut text = format!(
        "## WebSocket echo\n\n\
         A `ws_persistent` function echoes frames of {FRAME_BYTES} bytes with `ws_send`. The baseline is a plain \
         actix-ws echo. Medians of {ROUNDS} rounds of {ROUND_DURATION:?}.\n\n\
         | Connections | Frames/s | p50 | actix-ws | p50 | Ratio |\n|---|---|---|---|---|---|\n"
    );
    for connections in [1, 32] {
        let mut rates = [const { Vec::new() }; 2];
        let mut medians = [const { Vec::new() }; 2];
        for _ in 0..ROUNDS {
            for (index, exchange) in [function, &bare.echo].into_iter().enumerate() {
                let measured = exchange.measure(connections, ROUND_DURATION).await?;
                rates[index].push(measured.per_second);
                medians[index].push(measured.latencies.percentile(0.5).as_secs_f64());
            }
        }
        let [function, bare] = rates.map(median);
        let [p50, bare_p50] =
            medians.map(|all| format_duration(Duration::from_secs_f64(median(all))));
        text.push_str(&format!(
            "| {connections} | {function:.0} | {p50} | {bare:.0} | {bare_p50} | **{:.2}** |\n",
            function / bare
        ));
    }
    Ok(text)
}

/// Returns the resident memory of a process, in KiB.
pub(crate) fn resident_kib(process: u32) -> anyhow::Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next());
    Ok(kib.context("VmRSS")?.parse()?)
}

/// Opens `count` sockets. Returns the server's memory growth per socket in KiB, and the sockets.
async fn memory_per_socket(
    process: u32,
    exchange: &Exchange,
    count: usize,
) -> anyhow::Result<(f64, Vec<impl Sized>)> {
    let before = resident_kib(process)?;
    let mut open = Vec::new();
    while open.len() < count {
        let batch = (0..100).map(|_| exchange.open());
        open.extend(try_join_all(batch).await?);
    }
    Ok(((resident_kib(process)? - before) / count as f64, open))
}
