//! The cost of point-in-time recovery for inserts.
//!
//! `SQL_HISTORY_ROUNDS` (9) is the number of rounds.

use std::fmt::Write as _;

use anyhow::ensure;
use orama_benches::load::Measurement;
use orama_benches::nodes::start_cluster;
use orama_benches::statistics::{Latencies, median};
use orama_tests::setting;

use super::writes::inserts;
use super::{VALUE_BYTES, tenant_with_table};

const CLIENTS: usize = 64;
/// The name of each cluster, and the arguments of its nodes.
const CLUSTERS: [(&str, &[&str]); 2] =
    [("Off", &["--database-history-max-bytes", "0"]), ("On", &[])];

pub(crate) async fn section() -> anyhow::Result<String> {
    let duration = super::duration() / 2;
    let rounds = setting("SQL_HISTORY_ROUNDS", 9).max(1) as usize;
    let mut sides = Vec::new();
    for (_, args) in CLUSTERS {
        let cluster = start_cluster(3, args).await;
        let tenants = [tenant_with_table(&cluster, "history").await?];
        inserts(&cluster, &tenants, 0..CLIENTS, duration).await?;
        sides.push((cluster, tenants, Vec::new(), Vec::new()));
    }
    for round in 0..rounds {
        for turn in [round, round + 1] {
            let (cluster, tenants, rates, nanos) = &mut sides[turn % 2];
            let measured = inserts(cluster, tenants.as_slice(), 0..CLIENTS, duration).await?;
            rates.push(measured.per_second);
            nanos.extend(measured.latencies.into_nanos());
        }
    }
    let pairs = sides[0].2.iter().zip(&sides[1].2);
    let mut costs: Vec<f64> = pairs.map(|(off, on)| 100.0 * (1.0 - on / off)).collect();
    costs.sort_by(f64::total_cmp);

    let mut text = format!(
        "## Cost of the database history\n\n\
         {CLIENTS} clients insert single rows of {VALUE_BYTES} bytes into one namespace. Two clusters of three \
         nodes take turns, for {rounds} rounds of {} s each.\n\n\
         | History | Inserts/s, median | p50 | p99 | Size of the history |\n|---|---|---|---|---|\n",
        duration.as_secs_f64()
    );
    for ((name, args), (_cluster, [tenant], rates, nanos)) in CLUSTERS.into_iter().zip(sides) {
        let history = tenant.get("/v1/rqlite/history").await;
        let bytes = history.json()["bytes"].as_f64().unwrap_or_default();
        ensure!((bytes > 0.0) == args.is_empty(), "{name}: {history:?}");
        let measured = Measurement {
            per_second: median(rates),
            latencies: Latencies::new(nanos),
        };
        let columns = measured.columns();
        let mebibytes = bytes / 1_048_576.0;
        writeln!(text, "| {name} | {columns} | {mebibytes:.1} MiB |")?;
    }
    let min_cost = costs[0];
    let max_cost = costs[rounds - 1];
    let cost = median(costs);
    writeln!(
        text,
        "\nThe history costs **{cost:.1} %** of the inserts, as the median of the rounds. Single rounds range from \
         {min_cost:.1} % to {max_cost:.1} %."
    )?;
    Ok(text)
}
