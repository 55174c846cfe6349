//! The latency of a Durable Object's broadcast to WebSockets on three nodes, compared with pub/sub.
//!
//! `DURABLE_OBJECTS_CLIENTS` (1000) is the size of a room, `DURABLE_OBJECTS_MESSAGES` (40) the length of a round, and
//! `DURABLE_OBJECTS_MESSAGE_RATE` (10) the messages per second.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Context as _;
use orama_benches::load::Request;
use orama_benches::statistics::{Latencies, format_duration, median};
use orama_tests::setting;
use tokio::time::interval;

use super::rooms::{Backend, Chat, MESSAGE_BYTES, NODES, Room, message};
use super::{PATH, rounds, send};

/// A room, and its percentiles in seconds, by round.
struct Series {
    name: &'static str,
    room: Room,
    p50: Vec<f64>,
    p99: Vec<f64>,
}

impl Series {
    fn new(name: &'static str, room: Room) -> Self {
        Self {
            name,
            room,
            p50: Vec::new(),
            p99: Vec::new(),
        }
    }

    fn p99_ratio(&self, baseline: &Self) -> f64 {
        let pairs = self.p99.iter().zip(&baseline.p99);
        median(pairs.map(|(own, baseline)| own / baseline).collect())
    }

    fn cells(&self) -> String {
        let [p50, p99] = [&self.p50, &self.p99]
            .map(|seconds| format_duration(Duration::from_secs_f64(median(seconds.clone()))));
        format!("{p50} | {p99}")
    }
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let clients = setting("DURABLE_OBJECTS_CLIENTS", 1_000).max(1) as usize;
    let messages = setting("DURABLE_OBJECTS_MESSAGES", 40).max(1);
    let rate = setting("DURABLE_OBJECTS_MESSAGE_RATE", 10).max(1);
    let period = Duration::from_secs(1).div_f64(rate as f64);
    let chat = Chat::start().await?;
    let open = async |backend, name| chat.open(backend, name, clients, 0).await;
    let mut topic = Series::new("pub/sub", open(Backend::Topic, "topic").await?);
    let mut plain = Series::new("no write", open(Backend::Object, "plain").await?);
    let storing = open(Backend::StoringObject, "storing").await?;
    let mut storing = Series::new("key-value write", storing);
    for round in 0..=rounds() {
        for series in [&mut topic, &mut plain, &mut storing] {
            let measured = measure(&mut series.room, round as usize, messages, period).await;
            let latencies = measured.context(series.name)?;
            if round > 0 {
                series.p50.push(latencies.percentile(0.5).as_secs_f64());
                series.p99.push(latencies.percentile(0.99).as_secs_f64());
            }
        }
    }
    let last = message(storing.room.sent() - 1);
    let is_stored = Request::get(&format!("{PATH}?room=storing")).expecting(last.as_bytes());
    let checked = send(chat.cluster.node(0).addr(), &is_stored).await;
    checked.context("reading the last stored message")?;

    let mut text = format!(
        "## Broadcasts of a Durable Object\n\n\
         A [room](durable-objects/rooms/worker.js) accepts {clients} WebSockets with the hibernation API, and its \
         `webSocketMessage` sends each message to all of them, without or after a storage write. The baseline is a \
         pub/sub topic with as many subscribers. The clients are spread evenly over {NODES} nodes. In a round, one \
         client sends a message that would wake the room, and then {messages} measured messages of {MESSAGE_BYTES} \
         bytes, {rate} per second, without waiting for their delivery. Each round has its sender on the next node. \
         The percentiles are over the times from sending a message to its arrival at each client. Every client must \
         receive every message, in order. Medians of {} interleaved rounds, after one round to warm up. Ratios are \
         computed per round.\n\n\
         | Broadcast | p50 | p99 | Ratio of p99 |\n|---|---|---|---|\n\
         | Pub/sub | {} | |\n",
        rounds(),
        topic.cells()
    );
    for series in [&plain, &storing] {
        let name = series.name;
        let ratio = series.p99_ratio(&topic);
        writeln!(
            text,
            "| Object, {name} | {} | **{ratio:.2}** |",
            series.cells()
        )?;
    }
    Ok(text)
}

/// Sends messages at a fixed rate, so that a slow delivery does not lower the load.
async fn measure(
    room: &mut Room,
    sender: usize,
    messages: u64,
    period: Duration,
) -> anyhow::Result<Latencies> {
    // The object may have hibernated during the rounds of the other rooms.
    room.exchange(sender).await?;
    let mut ticks = interval(period);
    ticks.tick().await;
    for _ in 0..messages {
        ticks.tick().await;
        room.send(sender);
    }
    Ok(Latencies::new(room.await_deliveries().await?))
}
