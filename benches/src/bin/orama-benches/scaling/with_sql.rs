//! How much workers add to a function whose SQL and cache calls cost the members CPU time.

use std::fmt::Write as _;
use std::ops::Range;
use std::time::{Duration, Instant};

use orama_benches::compiled;
use orama_benches::load::Request;
use orama_benches::statistics::format_duration;
use orama_tests::{Deploy, setting};
use serde_json::json;

use super::duration;
use super::limited_cluster::LimitedCluster;
use super::throughput::closed_loop_in;
use crate::cluster::idle::cpu_seconds;
use crate::sql;

const FUNCTION: &str = include_str!("../../../../with-sql/function.go");
const MEMBERS: usize = 3;
const WORKERS_MAX: usize = 6;
const CONNECTIONS_PER_NODE: usize = 24;
/// Long enough for connections to move.
const WARM_UP: Duration = Duration::from_secs(10);

struct Measured {
    per_second: f64,
    p99: Duration,
    /// The CPU seconds of all members for one request.
    members_cpu: f64,
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let cores = std::thread::available_parallelism()?.get() as u64;
    // Nine nodes leave a quarter of the machine for the load generator.
    let percent = setting("SCALING_PERCENT", (cores * 17 / 2).min(100));
    let mut cluster =
        LimitedCluster::of_members(MEMBERS, &[percent; MEMBERS + WORKERS_MAX], &[]).await?;
    deploy(&cluster).await?;

    let mut text = format!(
        "## Scaling with SQL\n\n\
         Three members and their workers each have a cgroup quota of {percent} % of a core. A Go function reads a \
         secret, a cache entry, and three of 10,000 rows in sequence, with a Zipf distribution. A call that writes also \
         inserts a row and publishes a message. There are {CONNECTIONS_PER_NODE} connections for each node of the \
         cluster, and a closed one reconnects to any node. The ratios, of the requests and of the members' CPU time \
         for one request, are relative to the members alone.\n\n\
         | Workers | Connections go to | Linear | One call in ten writes, requests/s | Ratio | p99 | Members' CPU | \
         Every call writes, requests/s | Ratio | p99 | Members' CPU |\n|---|---|---|---|---|---|---|---|---|---|---|\n"
    );
    let mut baselines = [None; 2];
    for (workers, first_entry) in [(0, 0), (3, 0), (WORKERS_MAX, 0), (WORKERS_MAX, MEMBERS)] {
        let nodes = MEMBERS + workers;
        while cluster.nodes.len() < nodes {
            cluster.nodes.add_worker().await;
        }
        let entries = if first_entry == 0 {
            "all nodes"
        } else {
            "workers"
        };
        let mut row = format!("| {workers} | {entries} | {} |", nodes / MEMBERS);
        for (write_one_in, baseline) in [10, 1].into_iter().zip(&mut baselines) {
            let measured = measure(&cluster, first_entry..nodes, write_one_in).await?;
            let (per_second, members_cpu) =
                *baseline.get_or_insert((measured.per_second, measured.members_cpu));
            write!(
                row,
                " {:.0} | **{:.2}** | {} | {:.2} |",
                measured.per_second,
                measured.per_second / per_second,
                format_duration(measured.p99),
                measured.members_cpu / members_cpu,
            )?;
        }
        eprintln!("{row}");
        writeln!(text, "{row}")?;
    }
    text.push_str(
        "\nRelease 0.3.15 reached 1.49 for both functions, with six workers, connections to all nodes and an earlier \
         version of this benchmark.\n",
    );
    Ok(text)
}

async fn deploy(cluster: &LimitedCluster) -> anyhow::Result<()> {
    let tenant = &cluster.tenant;
    tenant.set_secret("KEY", "secret").await;
    for statement in [
        "CREATE TABLE products (id INTEGER PRIMARY KEY, name TEXT)",
        "WITH RECURSIVE ids (id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM ids WHERE id < 9999) \
         INSERT INTO products SELECT id, 'product ' || id FROM ids",
        "CREATE TABLE orders (id INTEGER PRIMARY KEY)",
    ] {
        sql::run(tenant, statement).await?;
    }
    let deploy = Deploy::new("order", &compiled::go(FUNCTION, "go")?);
    let deployed = async { drop(tenant.deploy(deploy).await) };
    Ok(cluster.with_fast_member(deployed).await?)
}

/// `entries` are the nodes that get the connections.
async fn measure(
    cluster: &LimitedCluster,
    entries: Range<usize>,
    write_one_in: u32,
) -> anyhow::Result<Measured> {
    let body = json!({ "write_one_in": write_one_in }).to_string();
    let credential = &cluster.tenant.credential;
    let request = Request::post("/v1/functions/order/invoke", credential, body.as_bytes());
    let connections = cluster.nodes.len() * CONNECTIONS_PER_NODE;
    let from = Instant::now() + WARM_UP;
    let until = from + 3 * duration();
    let members_cpu_at = async |at: Instant| {
        tokio::time::sleep_until(at.into()).await;
        let members = (0..MEMBERS).map(|member| cpu_seconds(cluster.nodes.node(member).pid()));
        members.sum::<anyhow::Result<f64>>()
    };
    let addresses = cluster.addresses();
    let (served, before, after) = tokio::try_join!(
        closed_loop_in(from..until, &addresses[entries], &request, connections),
        members_cpu_at(from),
        members_cpu_at(until),
    )?;
    Ok(Measured {
        per_second: served.per_second,
        p99: served.latencies.percentile(0.99),
        members_cpu: (after - before) / served.latencies.len() as f64,
    })
}
