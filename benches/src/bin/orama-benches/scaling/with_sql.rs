//! Where workers stop helping: a function whose SQL and cache calls cost the members CPU time.

use std::fmt::Write as _;

use orama_benches::compiled;
use orama_benches::load::Request;
use orama_tests::{Deploy, setting};
use serde_json::json;

use super::duration;
use super::limited_cluster::LimitedCluster;
use super::throughput::closed_loop;
use crate::sql;

const FUNCTION: &str = include_str!("../../../../with-sql/function.go");
const MEMBERS: usize = 3;
const WORKERS: [usize; 3] = [0, 3, 6];
const CONNECTIONS_PER_NODE: usize = 12;

pub(crate) async fn section() -> anyhow::Result<String> {
    let cores = std::thread::available_parallelism()?.get() as u64;
    // Nine nodes leave a quarter of the machine for the load generator.
    let percent = setting("SCALING_PERCENT", (cores * 17 / 2).min(100));
    let mut cluster =
        LimitedCluster::of_members(MEMBERS, &[percent; MEMBERS + WORKERS[2]], &[]).await?;
    let tenant = cluster.tenant.clone();
    tenant.set_secret("KEY", "secret").await;
    for statement in [
        "CREATE TABLE products (id INTEGER PRIMARY KEY, name TEXT)",
        "INSERT INTO products (name) VALUES ('tea'), ('milk'), ('sugar')",
        "CREATE TABLE orders (id INTEGER PRIMARY KEY)",
    ] {
        sql::run(&tenant, statement).await?;
    }
    let deploy = Deploy::new("order", &compiled::go(FUNCTION, "go")?);
    cluster
        .with_fast_member(async { drop(tenant.deploy(deploy).await) })
        .await?;

    let mut text = format!(
        "## Scaling with SQL\n\n\
         Three members and their workers each have a cgroup quota of {percent} % of a core. A Go function reads a \
         secret, three rows and a cache entry. A call that writes also inserts a row and publishes a message. Ratios \
         are relative to the members alone.\n\n\
         | Workers | Linear | One call in ten writes, requests/s | Ratio | Every call writes | Ratio |\n\
         |---|---|---|---|---|---|\n"
    );
    let mut baselines = [None; 2];
    for workers in WORKERS {
        let nodes = MEMBERS + workers;
        while cluster.nodes.len() < nodes {
            cluster.nodes.add_worker().await;
        }
        write!(text, "| {workers} | {} |", nodes / MEMBERS)?;
        for (write_one_in, baseline) in [10, 1].into_iter().zip(&mut baselines) {
            let body = json!({ "write_one_in": write_one_in }).to_string();
            let request = Request::post(
                "/v1/functions/order/invoke",
                &tenant.credential,
                body.as_bytes(),
            );
            let connections = nodes * CONNECTIONS_PER_NODE;
            let rate = closed_loop(&cluster.addresses(), &request, connections, 3 * duration())
                .await?
                .per_second;
            write!(
                text,
                " {rate:.1} | {:.2} |",
                rate / *baseline.get_or_insert(rate)
            )?;
        }
        text.push('\n');
    }
    Ok(text)
}
