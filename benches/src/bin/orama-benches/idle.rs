//! Idle connections of one namespace on a node with 2 GiB and default settings, beside workerd.
//!
//! `IDLE_ROWS` selects the rows whose name contains it.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error, ensure};
use futures::future::try_join_all;
use orama_benches::runtimes::Runtime;
use orama_benches::statistics::{format_duration, median};
use orama_tests::idle::{self, EventSource, EventStream, open_many};
use orama_tests::{Node, Orama, Socket, Tenant, http_client, wrangler};
use reqwest::{Client, Method, RequestBuilder};
use serde_json::json;

use crate::websockets::resident_kib;

/// Objects hibernate, and the heaps are trimmed.
const SETTLE: Duration = Duration::from_secs(16);
const HEARTBEAT_MS: u32 = 25_000;
/// So many of the oldest connections get a message one at a time.
const SAMPLES: usize = 50;
const WORKERD_SETTINGS: &str = r#"modules = [(name = "worker", esModule = embed "worker.js")],
    compatibilityDate = "2026-04-01", compatibilityFlags = ["nodejs_compat"], globalOutbound = "loopback",
    durableObjectNamespaces = [(className = "Room", uniqueKey = "room", enableSql = true)],
    durableObjectStorage = (localDisk = "disk"), bindings = [(name = "ROOM", durableObjectNamespace = "Room")]"#;
const LOOPBACK: &str = r#"(name = "loopback", network = (allow = ["127.0.0.1/32"])),"#;

#[derive(Clone, Copy)]
enum Kind {
    /// A language, and the number of frames before the connection is idle.
    Persistent(&'static str, usize),
    Stream(&'static str),
    Mcp,
}

const ROWS: [(&str, Kind, usize); 7] = [
    ("`ws_persistent`, Go", Kind::Persistent("go", 1), 2_000),
    (
        "`ws_persistent`, JavaScript",
        Kind::Persistent("js", 1),
        2_000,
    ),
    (
        "Go after 5,000 frames each",
        Kind::Persistent("go", 5_000),
        800,
    ),
    ("Event stream from a Worker", Kind::Stream("timer"), 2_000),
    (
        "Event stream relayed from `fetch`",
        Kind::Stream("fetch"),
        2_000,
    ),
    (
        "Event stream from one object",
        Kind::Stream("object"),
        2_000,
    ),
    ("Client of an `McpAgent`", Kind::Mcp, 1_000),
];

pub(crate) async fn section() -> anyhow::Result<String> {
    let mut text = format!(
        "## Idle connections\n\n\
         One namespace on a node with `--memory-limit 2GiB`. Memory is the resident size of the process after {SETTLE:?}. \
         The first message is the median round trip to {SAMPLES} packed instances. Then every connection gets its own \
         message: all at once, except for heartbeats and MCP calls. workerd runs one isolate for all.\n\n\
         | Connection | Held | Memory | workerd | First message | Message to all |\n|---|--:|--:|--:|--:|--:|\n"
    );
    let wanted = std::env::var("IDLE_ROWS").unwrap_or_default();
    for (name, kind, count) in ROWS.into_iter().filter(|row| row.0.contains(&wanted)) {
        let row = format!(
            "| {name} | {count} | {} |\n",
            row(kind, count).await.context(name)?
        );
        eprint!("{row}");
        text.push_str(&row);
    }
    Ok(text)
}

struct Measured {
    mib: f64,
    first: Option<Duration>,
    all: Option<Duration>,
}

async fn row(kind: Kind, count: usize) -> anyhow::Result<String> {
    let node = Node::builder()
        .default_concurrency()
        .env("ORAMA_MEMORY_LIMIT", "2GiB")
        .env("ORAMA_LOG", "warn")
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .env("ORAMA_BASE_DOMAIN", "localhost")
        .start()
        .await;
    let tenant = node.tenant("bench").await;
    let server = Server::new(node.url(), node.pid());
    let bundle = tempfile::tempdir()?;
    let measure = async |server| match kind {
        Kind::Persistent(language, frames) => {
            persistent(&server, &tenant, language, frames, count).await
        }
        Kind::Stream(kind) => streams(&server, kind, count).await,
        Kind::Mcp => mcp(&server, count).await,
    };
    match kind {
        Kind::Persistent(language, _) => deploy_persistent(&tenant, language).await?,
        Kind::Stream(_) => {
            idle::deploy_worker(&tenant).await;
            fs::write(bundle.path().join("worker.js"), idle::WORKER)?;
        }
        Kind::Mcp => deploy_mcp(&tenant, bundle.path()).await?,
    }
    let ours = measure(server).await?;
    drop(node);
    let mut baseline = String::new();
    if !matches!(kind, Kind::Persistent(..)) {
        let workerd = Runtime::workerd_in(bundle, WORKERD_SETTINGS, LOOPBACK).await?;
        let server = Server::new(format!("http://{}", workerd.addr), workerd.pid());
        baseline = format!("{:.0} MiB", measure(server).await.context("workerd")?.mib);
    }
    let [first, all] = [ours.first, ours.all].map(|it| it.map(format_duration).unwrap_or_default());
    Ok(format!(
        "{:.0} MiB | {baseline} | {first} | {all}",
        ours.mib
    ))
}

struct Server {
    url: String,
    pid: u32,
    client: Client,
}

impl Server {
    fn new(url: String, pid: u32) -> Self {
        Self {
            url,
            pid,
            client: http_client(),
        }
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.client
            .request(method, format!("{}{path}", self.url))
            .header("host", "ns-bench.localhost")
    }

    /// Returns the stream with its first event.
    async fn listen(&self, path: String) -> anyhow::Result<(EventStream, String)> {
        let request = self
            .request(Method::GET, &path)
            .header("accept", "text/event-stream");
        let mut stream = EventStream::open(request).await.map_err(Error::msg)?;
        let first = stream.next().await.context("the stream has ended")?;
        Ok((stream, first))
    }

    async fn settled_mib(&self) -> anyhow::Result<f64> {
        tokio::time::sleep(SETTLE).await;
        Ok(resident_kib(self.pid)? / 1024.0)
    }
}

async fn deploy_persistent(tenant: &Tenant, language: &str) -> anyhow::Result<()> {
    let orama = Orama::for_tenant(tenant);
    orama
        .ok(&["function", "init", language, "--language", language])
        .await;
    let dir = orama.home().join(language);
    let code = if language == "go" {
        idle::GO
    } else {
        idle::JAVASCRIPT
    };
    fs::write(dir.join(format!("function.{language}")), code)?;
    fs::write(
        dir.join("function.yaml"),
        format!("name: {language}\nws_persistent: true"),
    )?;
    orama.ok_in(&dir, &["function", "deploy"]).await;
    Ok(())
}

async fn deploy_mcp(tenant: &Tenant, bundle: &Path) -> anyhow::Result<()> {
    let orama = Orama::for_tenant(tenant);
    let benches = Path::new(env!("CARGO_MANIFEST_DIR"));
    for file in ["worker.js", "wrangler.json"] {
        fs::copy(benches.join("mcp").join(file), orama.home().join(file))?;
    }
    std::os::unix::fs::symlink(
        benches.join("../.build/mcp/node_modules"),
        orama.home().join("node_modules"),
    )?;
    orama.ok(&["function", "deploy"]).await;
    wrangler::run(
        orama.home(),
        &["deploy", "--dry-run", "--outdir", &bundle.to_string_lossy()],
    )
    .await;
    // workerd alone lacks this module, and the Worker never uses it.
    let code = fs::read_to_string(bundle.join("worker.js"))?;
    let lines = Vec::from_iter(
        code.lines()
            .filter(|it| !it.ends_with(r#""cloudflare:email";"#)),
    );
    fs::write(bundle.join("worker.js"), lines.join("\n"))?;
    Ok(())
}

async fn persistent(
    server: &Server,
    tenant: &Tenant,
    name: &str,
    frames: usize,
    count: usize,
) -> anyhow::Result<Measured> {
    let exchange = async |socket: &mut Socket, number: usize, text: String| {
        let started = Instant::now();
        ensure!(socket.exchange(&text).await == format!("{number}: {text}"));
        Ok(started.elapsed().as_secs_f64())
    };
    let open = async |id: usize| {
        let mut socket = Socket::open(tenant, name).await;
        for number in 1..=frames {
            let text = format!("message {number} of client {id}. ").repeat(8);
            exchange(&mut socket, number, text).await?;
        }
        anyhow::Ok(socket)
    };
    let mut sockets = Vec::new();
    while sockets.len() < count {
        let first = sockets.len();
        sockets.extend(try_join_all((first..first + 40).map(open)).await?);
        for socket in &mut sockets {
            socket.answer_pings();
        }
    }
    let mib = server.settled_mib().await?;
    let mut times = Vec::new();
    for socket in &mut sockets[..SAMPLES] {
        times.push(exchange(socket, frames + 1, "first".into()).await?);
    }
    let started = Instant::now();
    let all = sockets.iter_mut().enumerate();
    try_join_all(all.map(|(id, socket)| {
        exchange(
            socket,
            frames + 1 + usize::from(id < SAMPLES),
            format!("to {id}"),
        )
    }))
    .await?;
    Ok(Measured {
        mib,
        first: Some(Duration::from_secs_f64(median(times))),
        all: Some(started.elapsed()),
    })
}

async fn streams(server: &Server, kind: &str, count: usize) -> anyhow::Result<Measured> {
    let source = EventSource::start().await;
    let open = |id| {
        server.listen(format!(
            "/?kind={kind}&id={id}&every={HEARTBEAT_MS}&upstream=http://{}",
            source.address
        ))
    };
    let mut streams = anyhow::Result::<Vec<_>>::from_iter(open_many(count, open).await)?;
    let mib = server.settled_mib().await?;
    let started = Instant::now();
    source.say();
    server
        .request(Method::GET, "/?kind=say")
        .send()
        .await?
        .error_for_status()?;
    for (id, (stream, _)) in streams.iter_mut().enumerate() {
        ensure!(
            stream.next().await == Some(format!("{id} hello")),
            "stream {id} has no message"
        );
    }
    Ok(Measured {
        mib,
        first: None,
        all: (kind != "timer").then(|| started.elapsed()),
    })
}

async fn mcp(server: &Server, count: usize) -> anyhow::Result<Measured> {
    let mut clients = anyhow::Result::<Vec<_>>::from_iter(
        open_many(count, |_| server.listen("/sse".into())).await,
    )?;
    let mib = server.settled_mib().await?;
    let mut times = Vec::new();
    for (id, (stream, endpoint)) in clients.iter_mut().enumerate() {
        let started = Instant::now();
        let call = json!({"jsonrpc": "2.0", "id": id, "method": "tools/call", "params": {"name": "hello"}});
        let request = server
            .request(Method::POST, endpoint)
            .header("content-type", "application/json");
        request
            .body(call.to_string())
            .send()
            .await?
            .error_for_status()?;
        let reply: serde_json::Value =
            serde_json::from_str(&stream.next().await.context("no reply")?)?;
        ensure!(reply["id"] == id && reply["result"].is_object(), "{reply}");
        times.push(started.elapsed().as_secs_f64());
    }
    times.truncate(SAMPLES);
    Ok(Measured {
        mib,
        first: Some(Duration::from_secs_f64(median(times))),
        all: None,
    })
}
