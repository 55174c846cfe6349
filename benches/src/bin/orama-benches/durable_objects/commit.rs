//! The CPU time of a Durable Object's commit, compared with an INSERT into the namespace's database.
//!
//! `DURABLE_OBJECTS_COMMIT_MILLIS` (1500) is the length of a round.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::ensure;
use orama_benches::load::{self, Request};
use orama_benches::statistics::median;
use orama_tests::{Node, setting};

use super::{Objects, rounds, send, start, without_object};
use crate::cluster::idle::cpu_seconds;

/// The same request with and without an INSERT, and the node's CPU time for each in µs, by round.
struct Pair {
    name: &'static str,
    ping: Request,
    insert: Request,
    ping_micros: Vec<f64>,
    insert_micros: Vec<f64>,
    inserted: usize,
}

impl Pair {
    fn new(name: &'static str, request: impl Fn(&str) -> Request) -> Self {
        Self {
            name,
            ping: request("ping"),
            insert: request("insert"),
            ping_micros: Vec::new(),
            insert_micros: Vec::new(),
            inserted: 0,
        }
    }

    fn difference(&self) -> f64 {
        let pairs = self.insert_micros.iter().zip(&self.ping_micros);
        median(pairs.map(|(insert, ping)| insert - ping).collect())
    }
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let duration = Duration::from_millis(setting("DURABLE_OBJECTS_COMMIT_MILLIS", 1_500));
    let cluster = start(1).await?;
    let node = cluster.node(0);
    send(node.addr(), &without_object("create", "create")).await?;
    let target = Objects::one("commit", 0);
    let mut object = Pair::new("A Durable Object", |method| target.call(method, method));
    let mut plain = Pair::new("The namespace's database", |name| {
        without_object(name, name)
    });
    for round in 0..=rounds() {
        for pair in [&mut object, &mut plain] {
            let (ping_micros, _) = cpu_per_request(node, &pair.ping, duration).await?;
            let (insert_micros, count) = cpu_per_request(node, &pair.insert, duration).await?;
            pair.inserted += count;
            if round > 0 {
                pair.ping_micros.push(ping_micros);
                pair.insert_micros.push(insert_micros);
            }
        }
    }
    send(node.addr(), &target.sum("rows", object.inserted)).await?;
    let rows = without_object("rows", &plain.inserted.to_string());
    send(node.addr(), &rows).await?;

    let mut text = format!(
        "## The commit of a Durable Object\n\n\
         One client sends one request at a time to one node, so that commits do not merge. The \
         [Worker](durable-objects/worker.js) inserts a row into a table with an index, in an object or through D1. \
         The cost of the write is the node's CPU time per request, minus that of the same request without the \
         write. Medians of {} interleaved rounds of {duration:?}, after one round to warm up.\n\n\
         | CPU time per request | With the INSERT | Without | The write |\n|---|---|---|---|\n",
        rounds()
    );
    for pair in [&object, &plain] {
        writeln!(
            text,
            "| {} | {:.0} µs | {:.0} µs | {:.0} µs |",
            pair.name,
            median(pair.insert_micros.clone()),
            median(pair.ping_micros.clone()),
            pair.difference()
        )?;
    }
    ensure!(
        object.difference() > 0.0 && plain.difference() > 0.0,
        "the machine's noise exceeds the cost of a write:\n{text}"
    );
    let ratio = object.difference() / plain.difference();
    Ok(format!(
        "{text}\nA commit costs **{ratio:.2}** plain INSERTs.\n"
    ))
}

/// Repeats a request on one connection. Returns the node's CPU time for each in µs, and their number.
async fn cpu_per_request(
    node: &Node,
    request: &Request,
    duration: Duration,
) -> anyhow::Result<(f64, usize)> {
    let before = cpu_seconds(node.pid())?;
    let measured = load::measure(node.addr(), request, 1, duration).await?;
    let seconds = cpu_seconds(node.pid())? - before;
    let count = measured.latencies.len();
    Ok((seconds * 1e6 / count as f64, count))
}
