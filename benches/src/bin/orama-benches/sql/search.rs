//! Full-text search compared with plain SQLite, and exact scans of vectors.
//!
//! `SQL_DOCUMENTS` (100000) is the number of documents, and `SQL_VECTORS` (50000) that of vectors in the longest scan.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::ensure;
use orama_benches::baseline::sqlite;
use orama_benches::load::{Connection, Request, measure};
use orama_benches::nodes::start_cluster;
use orama_benches::statistics::{Latencies, format_duration};
use orama_tests::sql::Database;
use orama_tests::{Tenant, setting};
use serde_json::{Value, json};

use super::{exec, query, run};

const WORDS_PER_DOCUMENT: usize = 40;
const VOCABULARY: f64 = 50_000.0;
/// Rows in one transaction.
const BATCH: usize = 500;
const CREATE: &str = "CREATE VIRTUAL TABLE documents USING fts5(body)";
const SEARCH: &str = "SELECT rowid AS id, snippet(documents, 0, '[', ']', '…', 8) AS snippet \
    FROM documents WHERE documents MATCH ? ORDER BY rank LIMIT 10";
const COUNT: &str = "SELECT count(*) FROM documents WHERE documents MATCH ?";
const QUERIES: [(&str, &str); 5] = [
    ("A rare word", "w5000"),
    ("A common word", "w20"),
    ("Two words", "w20 w30"),
    ("A phrase", "\"w20 w3\""),
    ("A prefix", "w500*"),
];

/// Numbers from 0 to 1 that are the same in every run.
fn fractions() -> impl Iterator<Item = f64> {
    let states = std::iter::successors(Some(20_261_227_u64), |state| {
        Some(state * 48_271 % 2_147_483_647)
    });
    states.map(|state| state as f64 / 2_147_483_647.0)
}

/// Documents whose word `wN` has a frequency proportional to 1/N, as in natural language.
fn documents(count: usize) -> Vec<String> {
    let mut words = fractions().map(|fraction| format!("w{}", VOCABULARY.powf(fraction) as u32));
    let document = |_| {
        let words: Vec<String> = words.by_ref().take(WORDS_PER_DOCUMENT).collect();
        words.join(" ")
    };
    (0..count).map(document).collect()
}

async fn median_time(to: SocketAddr, request: &Request) -> anyhow::Result<Duration> {
    Connection::open(to).await?.exchange(request).await?;
    let measured = measure(to, request, 1, super::duration() / 4).await?;
    Ok(measured.latencies.percentile(0.5))
}

async fn full_text(to: SocketAddr, tenant: &Tenant) -> anyhow::Result<String> {
    let batches = (setting("SQL_DOCUMENTS", 100_000) as usize).div_ceil(BATCH);
    let documents = documents(batches * BATCH);
    let insert = format!("INSERT INTO documents VALUES {}", ["(?)"; BATCH].join(","));
    let dir = tempfile::tempdir()?;
    let plain = sqlite(dir.path())?;
    plain.execute_batch(CREATE)?;
    run(tenant, CREATE).await?;
    let mut text = format!(
        "## Search\n\n\
         An FTS5 table has {} documents of {WORDS_PER_DOCUMENT} words, inserted {BATCH} at a time. Each search \
         returns the ten best matches with snippets. One client calls one node over HTTP, and plain SQLite runs in \
         the client's process. Times of queries are medians.\n\n\
         | Operation | Matches | Orama | Plain SQLite | Ratio |\n|---|---|---|---|---|\n",
        documents.len()
    );
    let mut row = |name: &str, matches: &str, orama_time: Duration, baseline: Duration| {
        let ratio = orama_time.as_secs_f64() / baseline.as_secs_f64();
        let orama_time = format_duration(orama_time);
        let baseline = format_duration(baseline);
        writeln!(
            text,
            "| {name} | {matches} | {orama_time} | {baseline} | **{ratio:.2}** |"
        )
    };

    let started_at = Instant::now();
    let mut connection = Connection::open(to).await?;
    for batch in documents.chunks(BATCH) {
        let request = exec(tenant, &insert, json!(batch));
        connection.exchange(&request).await?;
    }
    let orama_time = started_at.elapsed();
    let started_at = Instant::now();
    for batch in documents.chunks(BATCH) {
        let mut statement = plain.prepare_cached(&insert)?;
        statement.execute(rusqlite::params_from_iter(batch))?;
    }
    row(
        "Inserting all documents",
        "",
        orama_time,
        started_at.elapsed(),
    )?;

    let mut search = plain.prepare(SEARCH)?;
    for (name, terms) in QUERIES {
        let actual = Database::for_tenant(tenant)
            .query(SEARCH, vec![json!(terms)])
            .await
            .done();
        let started_at = Instant::now();
        let mut nanos = Vec::new();
        while started_at.elapsed() < super::duration() / 4 {
            let sent_at = Instant::now();
            let rows: Vec<(i64, String)> = search
                .query_map([terms], |row| Ok((row.get(0)?, row.get(1)?)))?
                .collect::<Result<_, _>>()?;
            nanos.push(u64::try_from(sent_at.elapsed().as_nanos())?);
            let as_json = |(id, snippet): &(i64, String)| json!({ "id": id, "snippet": snippet });
            let expected: Vec<Value> = rows.iter().map(as_json).collect();
            ensure!(actual == expected, "{terms}: {actual:?}, not {expected:?}");
        }
        let baseline = Latencies::new(nanos).percentile(0.5);
        let orama_time = median_time(to, &query(tenant, SEARCH, json!([terms]))).await?;
        let matches: i64 = plain.query_row(COUNT, [terms], |row| row.get(0))?;
        row(name, &matches.to_string(), orama_time, baseline)?;
    }
    Ok(text)
}

async fn vectors(to: SocketAddr, tenant: &Tenant) -> anyhow::Result<String> {
    let max_rows = setting("SQL_VECTORS", 50_000) as usize;
    let mut text = String::from(
        "\nA vector search scans all rows for the ten smallest values of `vec_distance_cosine`. The baseline reads \
         the same BLOBs without computing a distance.\n\n\
         | Dimensions | Rows | Search | Reading only | Rows/s |\n|---|---|---|---|---|\n",
    );
    let mut connection = Connection::open(to).await?;
    let mut numbers = fractions();
    for (dimensions, rows) in [(384, max_rows), (1536, max_rows / 5)] {
        let mut vector =
            || json!(numbers.by_ref().take(dimensions).collect::<Vec<_>>()).to_string();
        let table = format!("vectors_{dimensions}");
        run(tenant, &format!("CREATE TABLE {table}(v BLOB)")).await?;
        // The time of a scan does not depend on the values, so the rows of a batch are equal.
        let fill = format!(
            "INSERT INTO {table} WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {BATCH}) \
             SELECT vec_f32(?) FROM n"
        );
        let rows = rows.max(1).next_multiple_of(BATCH);
        for _ in 0..rows / BATCH {
            let request = exec(tenant, &fill, json!([vector()]));
            connection.exchange(&request).await?;
        }
        let args = json!([vector()]);
        let scan = |order: &str| {
            let sql = format!("SELECT rowid FROM {table} ORDER BY {order} LIMIT 10");
            query(tenant, &sql, args.clone())
        };
        let search = median_time(to, &scan("vec_distance_cosine(v, vec_f32(?))")).await?;
        let reading = median_time(to, &scan("v = vec_f32(?)")).await?;
        writeln!(
            text,
            "| {dimensions} | {rows} | **{}** | {} | {:.0} |",
            format_duration(search),
            format_duration(reading),
            rows as f64 / search.as_secs_f64()
        )?;
    }
    Ok(text)
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let cluster = start_cluster(1, &[]).await;
    let to = cluster.node(0).addr();
    let tenant = cluster.node(0).tenant("search").await;
    Ok(full_text(to, &tenant).await? + &vectors(to, &tenant).await?)
}
