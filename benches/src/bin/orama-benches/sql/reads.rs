//! Point reads on each node, at the consistency levels `linearizable` and `none`.

use std::fmt::Write as _;

use anyhow::Context as _;
use orama_benches::baseline::sqlite_reads;
use orama_benches::load::{Request, measure};
use orama_benches::nodes::start_cluster;
use orama_tests::Tenant;
use serde_json::json;

use super::{VALUE_BYTES, run, tenant_with_table};

const ROWS: usize = 10_000;
/// Clients of one node.
const CLIENTS: [usize; 2] = [1, 32];

fn point_read(tenant: &Tenant, level: &str) -> Request {
    let body = json!({
        "sql": "SELECT v FROM t WHERE id = ?",
        "args": [ROWS / 2],
        "level": level,
    })
    .to_string();
    Request::post("/v1/rqlite/query", &tenant.credential, body.as_bytes())
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let duration = super::duration() / 2;
    let mut text = format!(
        "## SQL reads\n\n\
         Point reads of {VALUE_BYTES} bytes from {ROWS} rows, over HTTP to one of three nodes, which reads its own \
         replica. Each consistency level is measured for {} s.\n\n\
         | Node | Clients | `none`, reads/s | p50 | p99 | `linearizable`, reads/s | p50 | p99 | Ratio |\n\
         |---|---|---|---|---|---|---|---|---|\n",
        duration.as_secs_f64()
    );
    let cluster = start_cluster(3, &[]).await;
    let tenant = tenant_with_table(&cluster, "reads").await?;
    // Insert in batches that fit into one transaction.
    for from in (0..ROWS).step_by(1_000) {
        let sql = format!(
            "INSERT INTO t(id, v) WITH RECURSIVE n(i) AS (SELECT {} UNION ALL SELECT i + 1 FROM n WHERE i < {}) \
         SELECT i, hex(randomblob({})) FROM n",
            from + 1,
            from + 1_000,
            VALUE_BYTES / 2
        );
        run(&tenant, &sql).await?;
    }
    let group = cluster.group_of(0, "reads").await;
    let leader = cluster.leader(0, group).await.context("no leader")?;
    for node in 0..cluster.len() {
        let to = cluster.node(node).addr();
        let role = if node == leader { ", leader" } else { "" };
        for clients in CLIENTS {
            let none = point_read(&tenant, "none");
            let linearizable = point_read(&tenant, "linearizable");
            measure(to, &linearizable, clients, duration / 4).await?;
            let none = measure(to, &none, clients, duration).await?;
            let linearizable = measure(to, &linearizable, clients, duration).await?;
            let ratio = linearizable.per_second / none.per_second;
            writeln!(
                text,
                "| n{}{role} | {clients} | {} | {} | **{ratio:.2}** |",
                node + 1,
                none.columns(),
                linearizable.columns(),
            )?;
        }
    }
    let plain_sqlite =
        tokio::task::spawn_blocking(move || sqlite_reads(ROWS, VALUE_BYTES, duration)).await??;
    writeln!(
        text,
        "\nPlain SQLite on one thread, without HTTP, does {:.0} reads/s.",
        plain_sqlite.per_second
    )?;
    Ok(text)
}
