//! Indexing, sorting, importing and exporting tables with hundreds of thousands of rows.

use std::fmt::Write as _;

use orama_tests::{Node, Orama};
use reqwest::Method;
use serde_json::json;

const ROWS: usize = 400_000;

/// Creates a table `t(id, n)` with [`ROWS`] rows.
async fn fill(orama: &Orama) {
    orama
        .ok(&["db", "exec", "CREATE TABLE t(id INTEGER PRIMARY KEY, n)"])
        .await;
    // On a busy machine, one statement for all rows would exceed the timeout of a write.
    const STEP: usize = 50_000;
    for first in (1..=ROWS).step_by(STEP) {
        let rows = format!(
            "WITH RECURSIVE c(x) AS (SELECT {first} UNION ALL SELECT x + 1 FROM c LIMIT {STEP}) \
             INSERT INTO t SELECT x, x * 7919 % 100003 FROM c"
        );
        orama.ok(&["db", "exec", &rows]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_tables_get_indexes_and_are_sorted() {
    let node = Node::start().await;
    let tenant = node.tenant("large").await;
    let orama = Orama::for_tenant(&tenant);
    fill(&orama).await;
    // With this many terms, building the index exceeds the step limit of ordinary transactions.
    let terms: Vec<String> = (0..30).map(|k| format!("n + {k}")).collect();
    let index = format!("CREATE INDEX of_n ON t({})", terms.join(", "));
    // On a single node, reads do not wait for the index.
    let exec = json!({"sql": index});
    let building = tenant.json(Method::POST, "/v1/rqlite/exec", &exec);
    tokio::pin!(building);
    let mut reads = 0;
    let built = loop {
        let count = json!({"sql": "SELECT count(*) FROM t WHERE id < 10"});
        tokio::select! {
            built = &mut building => break built,
            response = tenant.json(Method::POST, "/v1/rqlite/query", &count) => {
                assert_eq!(response.status, 200, "{response:?}");
                reads += 1;
            }
        }
    };
    assert_eq!(built.status, 200, "{built:?}");
    assert!(reads > 1, "{reads} reads were served meanwhile");
    // Sort more than 64 MiB. The rows are few and wide, so that a busy machine stays within the query timeout.
    let ranked = "SELECT max(place) AS last, count(DISTINCT length(wide)) AS lengths FROM (\
        SELECT row_number() OVER (ORDER BY wide) AS place, wide FROM (\
        SELECT hex(zeroblob(2400)) || printf('%06d', n) AS wide FROM t WHERE id <= 20000))";
    let rows = orama.json(&["db", "query", ranked]).await;
    assert_eq!(rows["items"], json!([{"last": 20_000, "lengths": 1}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn any_number_of_rows_is_written_as_csv() {
    let node = Node::start().await;
    let tenant = node.tenant("csv").await;
    let orama = Orama::for_tenant(&tenant);
    fill(&orama).await;
    let query = "SELECT id, n, 'a,b' AS s FROM t WHERE id <= ? ORDER BY id DESC";
    let few = orama.ok(&["db", "query", query, "5", "--csv"]).await;
    let all = orama.ok(&["db", "query", query, "300000", "--csv"]).await;
    assert_eq!(all.lines().count(), 300_001);
    let tail: Vec<&str> = all.lines().skip(300_001 - 5).collect();
    assert_eq!(tail, few.lines().skip(1).collect::<Vec<_>>());
    assert_eq!(all.lines().next(), few.lines().next());
}

#[tokio::test(flavor = "multi_thread")]
async fn chunked_csv_import_resumes_after_an_error() {
    let node = Node::start().await;
    let tenant = node.tenant("parts").await;
    let orama = Orama::for_tenant(&tenant);
    for sql in [
        "CREATE TABLE people(id INTEGER PRIMARY KEY, name TEXT NOT NULL, born REAL)",
        "CREATE INDEX of_name ON people(name)",
    ] {
        orama.ok(&["db", "exec", sql]).await;
    }
    let mut text = "id;name;born\n".to_owned();
    for id in 2..12_000 {
        writeln!(text, "{id};N{id};{id},5").unwrap();
    }
    let file = orama.home().join("people.csv");
    let wrong = text.replace("\n9000;N9000;", "\n9000;;");
    std::fs::write(&file, wrong).unwrap();
    let import = [
        "db",
        "import",
        "people.csv",
        "--table",
        "people",
        "--chunked",
    ];
    let rejected = orama.run(&import).await.expect_code(1);
    assert!(
        rejected.stderr.contains("line 9000: NOT NULL"),
        "{rejected:?}"
    );
    let (_, from) = rejected.stderr.split_once("--from ").unwrap();
    let from: usize = from
        .split(|c: char| !c.is_ascii_digit())
        .next()
        .unwrap()
        .parse()
        .unwrap();
    let count = "SELECT count(*) AS n, max(born) AS last FROM people";
    let rows = orama.json(&["db", "query", count]).await;
    assert_eq!(rows["items"][0]["n"], from - 2, "{rejected:?}");
    std::fs::write(&file, text).unwrap();
    let from = from.to_string();
    let rest = [&import[..], &["--from", &from]].concat();
    orama.ok(&rest).await;
    let rows = orama.json(&["db", "query", count]).await;
    assert_eq!(rows["items"], json!([{"n": 11_998, "last": 11_999.5}]));
}
