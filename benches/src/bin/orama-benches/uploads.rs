//! A large upload through a Worker, compared with the same upload sent directly to its destination.
//!
//! `UPLOAD_MIB` (1024) sets the size.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use actix_web::{App, HttpResponse, HttpServer, web};
use anyhow::ensure;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use orama_tests::{Node, Orama, Tenant, setting};
use reqwest::header::CONTENT_LENGTH;
use reqwest::multipart::{Form, Part};
use reqwest::{Body, Method, RequestBuilder};

const MIB: u64 = 1 << 20;
/// Above the size up to which a node buffers a body, so that the warm-up takes the measured path.
const WARM_UP_MIB: u64 = 2;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);

const CONFIGURATION: &str = r#"name = "uploads"
main = "index.js"
r2_buckets = [{ binding = "BUCKET", bucket_name = "bucket" }]
"#;

/// Responds with the number of bytes that the destination has received.
const WORKER: &str = r#"import { storage } from "orama";

export default {
  async fetch(request, env) {
    const query = new URL(request.url).searchParams;
    const to = query.get("to");
    if (to === "fetch") return fetch(query.get("sink"), { method: "PUT", body: request.body });
    if (to === "r2") return Response.json((await env.BUCKET.put("worker", request.body)).size);
    return Response.json(await storage.size(await storage.put("worker", request.body)));
  },
};
"#;

#[derive(Clone, Copy)]
enum Destination {
    R2,
    Files,
    Fetch,
}

/// Starts a server that discards a body, and responds with its length.
fn start_sink() -> anyhow::Result<SocketAddr> {
    let (send, address) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        actix_web::rt::System::new().block_on(async move {
            let count = |mut body: web::Payload| async move {
                let mut bytes = 0;
                while let Some(chunk) = body.next().await {
                    bytes += chunk?.len();
                }
                actix_web::Result::<_>::Ok(HttpResponse::Ok().body(bytes.to_string()))
            };
            let server = HttpServer::new(move || App::new().route("/", web::put().to(count)));
            let server = server.workers(1).bind(("127.0.0.1", 0))?;
            // The receiver is dropped only when the benchmark has ended.
            let _ = send.send(server.addrs()[0]);
            server.run().await
        })
    });
    Ok(address.recv()?)
}

fn content(mib: u64) -> Body {
    let chunk = Bytes::from(vec![7; MIB as usize]);
    let chunks = (0..mib).map(move |_| std::io::Result::Ok(chunk.clone()));
    Body::wrap_stream(stream::iter(chunks))
}

fn with_content(request: RequestBuilder, mib: u64) -> RequestBuilder {
    request.header(CONTENT_LENGTH, mib * MIB).body(content(mib))
}

fn through_worker(tenant: &Tenant, sink: &str, to: Destination, mib: u64) -> RequestBuilder {
    let to = match to {
        Destination::R2 => "r2",
        Destination::Files => "files",
        Destination::Fetch => "fetch",
    };
    let request = tenant.request(Method::POST, "/v1/invoke/shop/uploads");
    with_content(request.query(&[("to", to), ("sink", sink)]), mib)
}

fn directly(tenant: &Tenant, sink: &str, to: Destination, mib: u64) -> RequestBuilder {
    match to {
        Destination::R2 => {
            let path = "/v1/objects/value?store=r2:bucket&key=direct";
            with_content(tenant.request(Method::PUT, path), mib)
        }
        Destination::Files => {
            let file = Part::stream_with_length(content(mib), mib * MIB).file_name("direct");
            let request = tenant.request(Method::POST, "/v1/storage/upload");
            request.multipart(Form::new().part("file", file))
        }
        Destination::Fetch => with_content(orama_tests::http_client().put(sink), mib),
    }
}

struct Measured {
    seconds: f64,
    /// The peak growth of the node's resident memory, in bytes.
    growth: u64,
    response: String,
}

async fn measure(node: &Node, request: RequestBuilder) -> anyhow::Result<Measured> {
    let before = node.resident_bytes();
    let mut peak = before;
    let started_at = Instant::now();
    let mut upload = std::pin::pin!(request.timeout(UPLOAD_TIMEOUT).send());
    let response = loop {
        tokio::select! {
            response = &mut upload => break response?,
            () = tokio::time::sleep(SAMPLE_INTERVAL) => peak = peak.max(node.resident_bytes()),
        }
    };
    let seconds = started_at.elapsed().as_secs_f64();
    let status = response.status();
    let response = response.text().await?;
    ensure!(status.is_success(), "{status}: {response}");
    Ok(Measured {
        seconds,
        growth: peak - before,
        response,
    })
}

async fn deploy(tenant: &Tenant) -> anyhow::Result<()> {
    let orama = Orama::for_tenant(tenant);
    let project = orama.home().join("worker");
    std::fs::create_dir(&project)?;
    std::fs::write(project.join("wrangler.toml"), CONFIGURATION)?;
    std::fs::write(project.join("index.js"), WORKER)?;
    orama.ok(&["function", "deploy", "worker"]).await;
    Ok(())
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let mib: u64 = setting("UPLOAD_MIB", 1024);
    let sink = format!("http://{}/", start_sink()?);
    let mut text = format!(
        "## Large uploads\n\n\
         One upload of {mib} MiB through a Worker with 128 MB, on a new node. The baseline sends it to the same \
         destination directly: the node's HTTP API, or a server that discards it. The growth is the peak of the \
         node's resident memory during the upload, less its value before.\n\n\
         | Into | MB/s | Baseline | Ratio | Growth of memory, MiB |\n|---|---|---|---|---|\n"
    );
    let destinations = [
        ("R2", Destination::R2),
        ("File storage", Destination::Files),
        ("`fetch`", Destination::Fetch),
    ];
    for (name, to) in destinations {
        // A new node has no freed memory that could hide the growth.
        let node = Node::builder()
            .env("ORAMA_LOG", "warn")
            .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
            .env("ORAMA_BODY_MAX_BYTES", "1GiB");
        let node = node.start().await;
        let tenant = node.tenant("shop").await;
        deploy(&tenant).await?;
        measure(&node, through_worker(&tenant, &sink, to, WARM_UP_MIB)).await?;
        let worker = measure(&node, through_worker(&tenant, &sink, to, mib)).await?;
        let received = &worker.response;
        ensure!(
            *received == (mib * MIB).to_string(),
            "{name} received {received}"
        );
        let direct = measure(&node, directly(&tenant, &sink, to, mib)).await?;
        let megabytes = (mib * MIB) as f64 / 1e6;
        text += &format!(
            "| {name} | {:.0} | {:.0} | **{:.2}** | **{}** |\n",
            megabytes / worker.seconds,
            megabytes / direct.seconds,
            direct.seconds / worker.seconds,
            worker.growth.div_ceil(MIB),
        );
    }
    Ok(text)
}
