//! The memory of live Durable Objects, the cost of evicted ones, and the time to wake one.
//!
//! `DURABLE_OBJECTS_LIVE` (1000) and `DURABLE_OBJECTS_STORED` (100000) are the numbers of objects, and
//! `DURABLE_OBJECTS_IDLE_SECONDS` (4) is the time for which the CPU of the idle node is measured.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use orama_benches::load::{self, Connection, Request};
use orama_benches::statistics::{format_duration, median};
use orama_proto::limits::DURABLE_IDLE_SECONDS;
use orama_tests::{Node, setting};
use tokio::time::sleep;

use super::{CONNECTIONS, Objects, start};
use crate::cluster::idle::cpu_seconds;

const LIVE_METRIC: &str = "orama_durable_objects_live";
pub(super) const STARTS_METRIC: &str = "orama_durable_object_starts_total";
/// The number of objects of each kind that are woken.
const WAKES: u64 = 200;

/// Objects that each store one value in the same way.
struct Kind {
    name: &'static str,
    /// The method that stores the value. It also names the group.
    write: &'static str,
    /// The method that then returns 1.
    read: &'static str,
    count: u64,
}

impl Kind {
    fn write_request(&self, number: u64) -> Request {
        Objects::one(self.write, number).call(self.write, self.write)
    }

    fn read_request(&self, number: u64) -> Request {
        Objects::one(self.write, number).call(self.read, "1")
    }
}

/// What an idle node uses.
struct IdleCost {
    mib: f64,
    millicores: f64,
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let live = setting("DURABLE_OBJECTS_LIVE", 1_000).max(1);
    let stored = setting("DURABLE_OBJECTS_STORED", 100_000).max(live + 1);
    let with_table = Kind {
        name: "a table",
        write: "insert",
        read: "rows",
        count: live,
    };
    let with_key = Kind {
        name: "a key",
        write: "increment",
        read: "counter",
        count: stored - live,
    };
    let cluster = start(1).await?;
    let node = cluster.node(0);

    // Warm the caches that grow under any traffic, such as those of the Raft log and the function logs.
    let warm_up = Objects::one("warm-up", 0).call("insert", "insert");
    load::measure(node.addr(), &warm_up, CONNECTIONS, Duration::from_secs(3)).await?;
    await_eviction(node).await?;
    let before = idle_cost(node).await?;

    call_each(node, live, |number| with_table.write_request(number)).await?;
    // Creating them may take so long that the first ones are evicted.
    call_each(node, live, |number| with_table.read_request(number)).await?;
    let live_mib = resident_mib(node)?;
    let running = node.metric(LIVE_METRIC).await;
    ensure!(
        running >= live as f64,
        "{running} of {live} objects are live"
    );

    let started_at = Instant::now();
    call_each(node, with_key.count, |number| {
        with_key.write_request(number)
    })
    .await?;
    let created_per_second = with_key.count as f64 / started_at.elapsed().as_secs_f64();
    await_eviction(node).await?;
    let after = idle_cost(node).await?;

    let memory_ratio = after.mib / before.mib;
    let mut text = format!(
        "## Memory of Durable Objects\n\n\
         One node first serves writes to a single object, to warm its caches. Then it creates {live} objects with \
         one row in an indexed table. It then creates {} objects with one key, {created_per_second:.0} per \
         second, and evicts all of them. The times are medians of whole HTTP requests that read the stored \
         value. Memory is the proportional set size, which counts shared pages once.\n\n\
         | Measurement | Result | Baseline | Ratio |\n|---|---|---|---|\n\
         | Resident memory, {live} live objects | {live_mib:.0} MiB (**{:+.0} MiB**) | {:.0} MiB before | {:.2} |\n\
         | Resident memory, {stored} evicted objects | {:.0} MiB | {:.0} MiB before | **{memory_ratio:.2}** |\n\
         | Idle CPU, {stored} evicted objects | {:.1} millicores | {:.1} before | {:.2} |\n",
        with_key.count,
        live_mib - before.mib,
        before.mib,
        live_mib / before.mib,
        after.mib,
        before.mib,
        after.millicores,
        before.millicores,
        after.millicores / before.millicores
    );
    for kind in [&with_key, &with_table] {
        let [cold, warm] = wake(node, kind).await?;
        writeln!(
            text,
            "| Waking an object with {} | **{}** | {} when live | {:.2} |",
            kind.name,
            format_duration(cold),
            format_duration(warm),
            cold.div_duration_f64(warm)
        )?;
    }
    Ok(text)
}

/// Sends one request for each number below `count`.
async fn call_each(
    node: &Node,
    count: u64,
    request: impl Fn(u64) -> Request,
) -> anyhow::Result<()> {
    let request = &request;
    let clients = (0..CONNECTIONS as u64).map(|first| async move {
        let mut connection = Connection::open(node.addr()).await?;
        for number in (first..count).step_by(CONNECTIONS) {
            connection.exchange(&request(number)).await?;
        }
        anyhow::Ok(())
    });
    try_join_all(clients).await?;
    Ok(())
}

/// The proportional set size. `VmRSS` would count the pages of the shared snapshot once for each instance.
pub(super) fn resident_mib(node: &Node) -> anyhow::Result<f64> {
    let rollup = std::fs::read_to_string(format!("/proc/{}/smaps_rollup", node.pid()))?;
    let line = rollup.lines().find_map(|line| line.strip_prefix("Pss:"));
    let kib = line.and_then(|line| line.split_whitespace().next());
    Ok(kib.context("the kernel reports no Pss")?.parse::<f64>()? / 1_024.0)
}

pub(super) async fn await_eviction(node: &Node) -> anyhow::Result<()> {
    let deadline = Instant::now() + Duration::from_secs(6 * DURABLE_IDLE_SECONDS);
    loop {
        let live = node.metric(LIVE_METRIC).await;
        if live == 0.0 {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "{live} objects were not evicted");
        sleep(Duration::from_millis(250)).await;
    }
}

async fn idle_cost(node: &Node) -> anyhow::Result<IdleCost> {
    let duration = Duration::from_secs(setting("DURABLE_OBJECTS_IDLE_SECONDS", 4).max(1));
    let before = cpu_seconds(node.pid())?;
    sleep(duration).await;
    // The kernel counts in ticks of 10 ms. Assume at least one, so that a ratio exists.
    let seconds = (cpu_seconds(node.pid())? - before).max(0.01);
    Ok(IdleCost {
        mib: resident_mib(node)?,
        millicores: 1_000.0 * seconds / duration.as_secs_f64(),
    })
}

/// Calls evicted objects twice each. Returns the median times of the first and of the second call.
async fn wake(node: &Node, kind: &Kind) -> anyhow::Result<[Duration; 2]> {
    let count = WAKES.min(kind.count);
    let starts_before = node.metric(STARTS_METRIC).await;
    let mut connection = Connection::open(node.addr()).await?;
    let mut seconds = [Vec::new(), Vec::new()];
    for sample in 0..count {
        let request = kind.read_request(sample * kind.count / count);
        for samples in &mut seconds {
            let sent_at = Instant::now();
            connection.exchange(&request).await?;
            samples.push(sent_at.elapsed().as_secs_f64());
        }
    }
    let starts = node.metric(STARTS_METRIC).await - starts_before;
    ensure!(
        starts == count as f64,
        "waking {count} objects started {starts} instances"
    );
    Ok(seconds.map(median).map(Duration::from_secs_f64))
}
