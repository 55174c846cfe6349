//! The largest table that one migration can rebuild, and what that costs the other tenants of its data group.
//!
//! `MIGRATION_STEP_ROWS` (1000000) is the number of rows that are added before each rebuild.

use std::fmt::Write as _;
use std::fs;
use std::time::{Duration, Instant};

use orama_benches::nodes::start_cluster;
use orama_tests::{Orama, Tenant, setting};
use tokio::time::sleep;

use super::{run, tenant_with_table};

const COLUMNS: &str = "(id INTEGER PRIMARY KEY, email TEXT NOT NULL, name TEXT, created INTEGER)";
const INDEX: &str = "CREATE INDEX by_email ON users(email)";
const ROWS_PER_INSERT: u64 = 50_000;
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) async fn section() -> anyhow::Result<String> {
    let mut text = String::from(
        "## Migrations\n\n\
         A migration copies a table with four columns, drops it, renames the copy and builds one index, on one node. \
         Another namespace of the same data group inserts a row every 20 ms.\n\n\
         | Rows | Time | Other namespace's median write, of that when idle | Its slowest write |\n|--:|--:|--:|--:|\n",
    );
    let cluster = start_cluster(1, &["--data-groups", "1"]).await;
    let neighbour = tenant_with_table(&cluster, "neighbour").await?;
    let tenant = cluster.node(0).tenant("shop").await;
    run(&tenant, &format!("CREATE TABLE users{COLUMNS}")).await?;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("migrations");
    fs::create_dir(&dir)?;
    let (_, idle) = write_during(&neighbour, sleep(Duration::from_secs(2))).await?;
    let inserts = setting("MIGRATION_STEP_ROWS", 1_000_000).div_ceil(ROWS_PER_INSERT);
    let mut rows = 0;
    loop {
        run(&tenant, "DROP INDEX IF EXISTS by_email").await?;
        for _ in 0..inserts {
            let insert = format!(
                "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {ROWS_PER_INSERT}) \
                 INSERT INTO users SELECT NULL, hex(randomblob(6)) || '@example.com', 'User ' || i, unixepoch() FROM n"
            );
            run(&tenant, &insert).await?;
            rows += ROWS_PER_INSERT;
        }
        let rebuild = format!(
            "PRAGMA foreign_keys=OFF; CREATE TABLE new{COLUMNS};
             INSERT INTO new(id, email, name, created) SELECT id, email, name, created FROM users;
             DROP TABLE users; ALTER TABLE new RENAME TO users; {INDEX};"
        );
        fs::write(dir.join(format!("{rows}.sql")), rebuild)?;
        let started = Instant::now();
        let (output, writes) = write_during(
            &neighbour,
            orama.run(&["db", "migrate", "--allow-data-loss"]),
        )
        .await?;
        if output.code != 0 {
            writeln!(
                text,
                "\nWith {rows} rows it fails: {}",
                output.stderr.trim()
            )?;
            return Ok(text);
        }
        writeln!(
            text,
            "| {rows} | {:.1} s | {:.1} | {} ms |",
            started.elapsed().as_secs_f64(),
            median(&writes).div_duration_f64(median(&idle)),
            writes.last().unwrap_or(&Duration::ZERO).as_millis()
        )?;
    }
}

/// Writes until `work` ends. Returns its result, and the sorted times of the writes.
async fn write_during<T>(
    tenant: &Tenant,
    work: impl Future<Output = T>,
) -> anyhow::Result<(T, Vec<Duration>)> {
    let mut times = Vec::new();
    let writing = async {
        loop {
            let started = Instant::now();
            if let Err(error) = run(tenant, "INSERT INTO t(v) VALUES ('row')").await {
                return error;
            }
            times.push(started.elapsed());
            sleep(PAUSE).await;
        }
    };
    let result = tokio::select! {
        result = work => result,
        error = writing => return Err(error),
    };
    times.sort();
    Ok((result, times))
}

fn median(sorted: &[Duration]) -> Duration {
    sorted.get(sorted.len() / 2).copied().unwrap_or_default()
}
