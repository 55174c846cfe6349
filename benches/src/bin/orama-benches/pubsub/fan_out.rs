//! Deliveries per second by number of subscribers, compared with `nats-server`.

use std::fmt::Write as _;
use std::time::Instant;

use anyhow::ensure;
use orama_benches::nats::Nats;
use orama_benches::report::Comparison;
use orama_benches::statistics::median;
use orama_tests::Node;

use super::client::{MESSAGE_BYTES, Server};

const FAN_OUTS: [usize; 2] = [1, 1_000];
const ROUNDS: usize = 7;
const COMPARISON: Comparison = Comparison {
    measure: "deliveries/s",
    baseline: "NATS",
    method: "[One node, one publisher](#pubsub-fan-out)",
};

pub(crate) async fn section() -> anyhow::Result<String> {
    let node = Node::builder().env("ORAMA_LOG", "warn").start().await;
    let tenant = node.tenant("bench").await;
    let orama = Server::Orama(node.addr(), tenant.credential.clone());
    let nats = Nats::start().await?;
    let baseline = nats.as_ref().map(|nats| Server::Nats(nats.addr));
    let mut text = format!(
        "## Pub/sub fan-out\n\n\
         One publisher sends messages of {MESSAGE_BYTES} bytes through one node, and no message is dropped. Medians of \
         {ROUNDS} rounds. "
    );
    match &nats {
        Some(nats) => writeln!(text, "The baseline is {}.\n", nats.version)?,
        None => writeln!(text, "nats-server is not installed.\n")?,
    }
    text.push_str("| Subscribers | Deliveries/s | NATS | Ratio |\n|---|---|---|---|\n");
    let mut headlines = String::new();
    for fan_out in FAN_OUTS {
        let mut orama_rate = Vec::new();
        let mut nats_rate = Vec::new();
        for _ in 0..ROUNDS {
            orama_rate.push(rate(&orama, fan_out).await?);
            if let Some(baseline) = &baseline {
                nats_rate.push(rate(baseline, fan_out).await?);
            }
        }
        let orama_rate = median(orama_rate);
        if baseline.is_none() {
            writeln!(text, "| {fan_out} | {orama_rate:.0} | | |")?;
            continue;
        }
        let nats_rate = median(nats_rate);
        let ratio = orama_rate / nats_rate;
        writeln!(
            text,
            "| {fan_out} | {orama_rate:.0} | {nats_rate:.0} | **{ratio:.2}** |"
        )?;
        headlines += &COMPARISON.headline(&format!("Pub/sub, subscribers: {fan_out}"), ratio);
    }
    let dropped = node.metric("orama_pubsub_dropped_total").await;
    ensure!(dropped == 0.0, "{dropped} messages were dropped");
    Ok(format!("{text}\n{headlines}"))
}

/// Measures deliveries per second to `fan_out` subscribers.
async fn rate(server: &Server, fan_out: usize) -> anyhow::Result<f64> {
    let mut subscribers = server.subscribers(fan_out).await?;
    let mut sent = 0;
    // Warm up first.
    let mut started_at = Instant::now();
    while started_at.elapsed() < super::duration() / 4 {
        subscribers.publish(&mut sent).await?;
    }
    let before = subscribers.deliveries();
    started_at = Instant::now();
    while started_at.elapsed() < super::duration() {
        subscribers.publish(&mut sent).await?;
    }
    let deliveries = subscribers.deliveries() - before;
    Ok(deliveries as f64 / started_at.elapsed().as_secs_f64())
}
