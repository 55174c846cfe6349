//! Backs up a large database, and restores it into three nodes. `RESTORE_MIB` (1024) sets its size.

use std::fmt::Write as _;
use std::io::Write as _;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use orama_benches::nodes::start_cluster;
use orama_tests::cluster::Cluster;
use orama_tests::sql::Database;
use orama_tests::{Orama, eventually, setting};

use crate::cluster::idle::cpu_seconds;

const LIMIT: &[&str] = &["--database-max-bytes", "64GiB"];
const MIB: u64 = 1 << 20;
const INSERT: &str = "WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r LIMIT 20000) \
    INSERT INTO orders(created, note) SELECT unixepoch(), hex(randomblob(100)) FROM r";

pub(crate) async fn section() -> anyhow::Result<String> {
    let mib: u64 = setting("RESTORE_MIB", 1024);
    let source = start_cluster(1, LIMIT).await;
    let shop = source.node(0).tenant("shop").await;
    let rows = fill(&Database::for_tenant(&shop), mib).await;
    let mut run = Run {
        key: "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=".into(),
        dir: tempfile::tempdir()?,
        plain_write_secs: plain_write_secs(mib)?,
        text: String::new(),
    };
    run.measure("First backup", &source, &["backup"]).await?;
    run.measure("Backup, unchanged", &source, &["backup"])
        .await?;
    run.measure("Verify", &source, &["backup", "verify"])
        .await?;
    drop(source);

    let cluster = start_cluster(3, LIMIT).await;
    run.measure("Restore into three nodes", &cluster, &["restore"])
        .await?;
    let restored = Database::for_tenant(&cluster.node(2).client_for(&shop));
    ensure!(
        restored
            .value("SELECT max(id) FROM orders", Vec::new())
            .await
            == rows
    );
    Ok(format!(
        "## Backup and restore\n\nA database of {mib} MiB, with {rows} rows and an index. Each step ends when all \
         replicas have the database. The baseline writes and syncs a file of that size, in {:.1} s.\n\n\
         | Step | Seconds | Times the baseline | CPU seconds of the nodes | CPU seconds of the CLI |\n|---|--:|--:|--:|--:|\n{}",
        run.plain_write_secs, run.text
    ))
}

/// Returns the number of rows.
async fn fill(database: &Database, mib: u64) -> serde_json::Value {
    for sql in [
        "CREATE TABLE orders(id INTEGER PRIMARY KEY, created, note)",
        "CREATE INDEX by_time ON orders(created)",
    ] {
        database.exec(sql, Vec::new()).await.done();
    }
    while database
        .value("PRAGMA page_count", Vec::new())
        .await
        .as_u64()
        < Some(mib * MIB / 4096)
    {
        eventually(async || {
            database
                .exec(INSERT, Vec::new())
                .await
                .ok()
                .ok_or("the insert failed".into())
        })
        .await;
    }
    database
        .value("SELECT max(id) FROM orders", Vec::new())
        .await
}

fn plain_write_secs(mib: u64) -> anyhow::Result<f64> {
    let block = vec![1; MIB as usize];
    let began = Instant::now();
    let mut file = tempfile::tempfile()?;
    for _ in 0..mib {
        file.write_all(&block)?;
    }
    file.sync_all()?;
    Ok(began.elapsed().as_secs_f64())
}

/// The CPU time of this process's children that have exited.
fn cpu_seconds_of_children() -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let (_, fields) = stat.rsplit_once(')').context("no command name")?;
    let user_and_system = fields.split_whitespace().skip(13).take(2);
    let ticks: Result<f64, _> = user_and_system.map(str::parse::<f64>).sum();
    Ok(ticks? / 100.0)
}

struct Run {
    key: String,
    dir: tempfile::TempDir,
    plain_write_secs: f64,
    text: String,
}

impl Run {
    async fn measure(
        &mut self,
        step: &str,
        cluster: &Cluster,
        args: &[&str],
    ) -> anyhow::Result<()> {
        let of_nodes = || -> anyhow::Result<f64> {
            (0..cluster.len())
                .map(|i| cpu_seconds(cluster.node(i).pid()))
                .sum()
        };
        let orama = Orama::new()
            .env("ORAMA_API_URL", cluster.node(0).url())
            .env("ORAMA_ADMIN_TOKEN", cluster.node(0).admin_token())
            .env("ORAMA_BACKUP_KEY", &self.key);
        let mut command = orama.command(orama.home(), args);
        let nodes_before = of_nodes()?;
        let cli_before = cpu_seconds_of_children()?;
        let began = Instant::now();
        let output = command.arg(self.dir.path()).output().await?;
        ensure!(output.status.success(), "{output:?}");
        cluster
            .replicas_equal(0, "shop", cluster.len(), false)
            .await;
        let seconds = began.elapsed().as_secs_f64();
        let ratio = seconds / self.plain_write_secs;
        let nodes = of_nodes()? - nodes_before;
        let cli = cpu_seconds_of_children()? - cli_before;
        Ok(writeln!(
            self.text,
            "| {step} | {seconds:.1} | {ratio:.1} | {nodes:.1} | {cli:.1} |"
        )?)
    }
}
