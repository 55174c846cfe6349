//! Calls to Durable Objects on one node, on three nodes and on workerd.
//!
//! `DURABLE_OBJECTS_CALLS_MILLIS` (2000) is the length of a round.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use orama_benches::load;
use orama_benches::report::Comparison;
use orama_benches::runtimes::Runtime;
use orama_benches::statistics::median;
use orama_tests::setting;

use super::{CONNECTIONS, Objects, WORKER, rounds, send, start};

const COMPARISON: Comparison = Comparison {
    measure: "requests/s",
    baseline: "workerd",
    method: "[100 objects against one process](#calls-to-durable-objects)",
};

const OBJECTS: u64 = 100;

struct Call {
    name: &'static str,
    /// The object's method, which returns its own name.
    method: &'static str,
    /// The method that returns how many of these calls an object has stored.
    stored: Option<&'static str>,
}

const CALLS: [Call; 3] = [
    Call {
        name: "no write",
        method: "ping",
        stored: None,
    },
    Call {
        name: "key-value write",
        method: "increment",
        stored: Some("counter"),
    },
    Call {
        name: "indexed INSERT",
        method: "insert",
        stored: Some("rows"),
    },
];

struct Server {
    name: &'static str,
    addrs: Vec<SocketAddr>,
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let duration = Duration::from_millis(setting("DURABLE_OBJECTS_CALLS_MILLIS", 2_000));
    let workerd = Runtime::workerd_with_database(WORKER).await?;
    let single = start(1).await?;
    let cluster = start(3).await?;
    let servers = [
        Server {
            name: "one node",
            addrs: vec![single.node(0).addr()],
        },
        Server {
            name: "three nodes",
            addrs: (0..cluster.len()).map(|i| cluster.node(i).addr()).collect(),
        },
        Server {
            name: "workerd",
            addrs: vec![workerd.addr],
        },
    ];
    let mut text = format!(
        "## Calls to Durable Objects\n\n\
         Each request to the [same Worker](durable-objects/worker.js) makes one RPC call to one of {OBJECTS} objects. The baseline \
         is one process of {}, with its objects on disk and without replication. On three nodes, the \
         {CONNECTIONS} keep-alive connections are spread over all of them. Every response body is checked, and the \
         objects must afterwards hold exactly the acknowledged writes. Medians of {} interleaved rounds of \
         {duration:?}, after one round to warm up. Ratios are computed per round.\n\n\
         | Requests/s (of workerd) | One node | Three nodes | workerd |\n|---|---|---|---|\n",
        workerd.version,
        rounds()
    );
    let mut headlines = String::new();
    for call in &CALLS {
        let name = call.name;
        let [one, three, baseline] = measure(call, &servers, duration).await.context(name)?;
        let one_ratio = ratio(&one, &baseline);
        let three_ratio = ratio(&three, &baseline);
        writeln!(
            text,
            "| With {name} | {:.0} (**{one_ratio:.2}**) | {:.0} ({three_ratio:.2}) | {:.0} |",
            median(one),
            median(three),
            median(baseline)
        )?;
        headlines += &COMPARISON.headline(&format!("Durable Objects: {name}"), one_ratio);
        headlines +=
            &COMPARISON.headline(&format!("Replicated Durable Objects: {name}"), three_ratio);
    }
    Ok(format!("{text}\n{headlines}"))
}

/// Returns each server's requests per second in each round.
async fn measure(
    call: &Call,
    servers: &[Server; 3],
    duration: Duration,
) -> anyhow::Result<[Vec<f64>; 3]> {
    let objects = Objects {
        group: call.method,
        first: 0,
        count: OBJECTS,
    };
    // Start every object first, since the round that warms up may not reach all of them.
    let is_empty = objects.sum(call.stored.unwrap_or("counter"), 0);
    for server in servers {
        send(server.addrs[0], &is_empty)
            .await
            .context(server.name)?;
    }
    let request = objects.call(call.method, call.method);
    let mut rates = [Vec::new(), Vec::new(), Vec::new()];
    let mut responses = [0; 3];
    for round in 0..=rounds() {
        for (i, server) in servers.iter().enumerate() {
            let measured = load::spread(&server.addrs, &request, CONNECTIONS, duration)
                .await
                .context(server.name)?;
            responses[i] += measured.latencies.len();
            if round > 0 {
                rates[i].push(measured.per_second);
            }
        }
    }
    if let Some(stored) = call.stored {
        for (server, total) in servers.iter().zip(responses) {
            let checked = send(server.addrs[0], &objects.sum(stored, total)).await;
            checked.with_context(|| format!("{} acknowledged {total} writes", server.name))?;
        }
    }
    Ok(rates)
}

fn ratio(rates: &[f64], baseline: &[f64]) -> f64 {
    median(rates.iter().zip(baseline).map(|(a, b)| a / b).collect())
}
