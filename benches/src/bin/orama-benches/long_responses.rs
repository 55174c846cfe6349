//! A response that streams for ten minutes from a function with a timeout of 5 s, beside one whose client stops reading.
//!
//! `LONG_RESPONSE_SECONDS` (600) is the length of the stream.

use std::time::{Duration, Instant};

use anyhow::ensure;
use orama_tests::{Deploy, Node, PATIENCE, Tenant, guests, raw, setting};
use reqwest::Method;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

const TIMEOUT_SECONDS: u32 = 5;

/// Sends one byte a second, as many as its input says.
const TICKS: &str = "export default {
  async fetch(request) {
    let left = Number(await request.text());
    return new Response(new ReadableStream({
      async pull(controller) {
        await new Promise((resolve) => setTimeout(resolve, 1000));
        controller.enqueue(new Uint8Array(1));
        if (--left === 0) controller.close();
      },
    }));
  },
};";
const ENDLESS: &str = "export default {
  fetch: () => new Response(new ReadableStream({ pull: (controller) => controller.enqueue(new Uint8Array(65536)) })),
};";

/// Reads the whole stream, and returns how long it lasted.
async fn read_ticks(tenant: &Tenant, ticks: u64) -> anyhow::Result<Duration> {
    let started_at = Instant::now();
    let request = tenant.request(Method::POST, "/v1/functions/ticks/invoke");
    let request = request.timeout(Duration::from_secs(ticks) + PATIENCE);
    let response = request.body(ticks.to_string()).send().await?;
    let received = response.error_for_status()?.bytes().await?.len();
    ensure!(received as u64 == ticks, "{received} of {ticks} bytes");
    Ok(started_at.elapsed())
}

/// Reads nothing, and returns when the invocation has ended.
async fn stall(node: &Node, tenant: &Tenant) -> anyhow::Result<Duration> {
    let started_at = Instant::now();
    let path = "/v1/functions/endless/invoke";
    let head = raw::head("POST", path, &tenant.credential, "text/plain", 0);
    let mut client = TcpStream::connect(node.addr()).await?;
    client.write_all(&head).await?;
    while tenant.logs("endless").await.invocations.is_empty() {
        ensure!(
            started_at.elapsed() < PATIENCE,
            "the stalled response runs on"
        );
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Ok(started_at.elapsed())
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let node = Node::start().await;
    let tenant = node.tenant("streams").await;
    for (name, source) in [("ticks", TICKS), ("endless", ENDLESS)] {
        let function = Deploy::new(name, &guests::script(source))
            .timeout(TIMEOUT_SECONDS)
            .metadata("compatibility", json!("workers"))
            .metadata("long_requests", json!(true));
        tenant.deploy(function).await;
    }
    let ticks = setting("LONG_RESPONSE_SECONDS", 600);
    let (streamed, stalled) = tokio::try_join!(read_ticks(&tenant, ticks), stall(&node, &tenant))?;
    // The last invocation ends just after its response.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let slots = node.metric("orama_invocations_running").await;
    ensure!(slots == 0.0, "{slots} concurrency slots are still held");
    Ok(format!(
        "## Long responses\n\n\
         Both functions have `long_requests` and a timeout of {TIMEOUT_SECONDS} s.\n\n\
         | Client | Result |\n|---|---|\n\
         | Reads a byte a second | A complete response after {} s |\n\
         | Stops reading | The invocation ends, and frees its slot, after {} s |\n",
        streamed.as_secs(),
        stalled.as_secs()
    ))
}
