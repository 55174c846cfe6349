//! Generated databases near their size limit come back exactly, although clients call during the restore and a leader
//! is killed.

use std::time::Duration;

use orama_tests::cluster::{Cluster, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Rng, Tenant, eventually, guests, seed, size};
use reqwest::Method;
use serde_json::{Value, json};

use super::{chunk_files, operator};

const LIMIT: (&str, &str) = ("ORAMA_DATABASE_MAX_BYTES", "2MiB");
const TABLES: u64 = 3;
const FILES: usize = 24;
const QUEUED: usize = 20;
const QUEUE: &str = "/v1/functions/echo/invoke?async=1";

/// Some of these statements fail, as they would for a tenant.
fn statement(rng: &mut Rng, step: usize) -> String {
    let table = format!("t{}", rng.below(TABLES));
    let number = rng.between(2, 9);
    match rng.below(12) {
        0 => format!(
            "ALTER TABLE {table} ADD COLUMN c{step} DEFAULT '{}'",
            "x".repeat(40)
        ),
        1 => format!("ALTER TABLE {table} ADD COLUMN c{step} AS (n * {number})"),
        2 => format!("CREATE INDEX i{step} ON {table}(n DESC, text)"),
        3 => format!("CREATE INDEX i{step} ON {table}(text) WHERE n % {number} = 0"),
        4 => format!(
            "CREATE TRIGGER r{step} AFTER {} ON {table} BEGIN UPDATE counts SET n = n + 1; END",
            rng.pick(&["INSERT", "DELETE"])
        ),
        5 => format!("DELETE FROM {table} WHERE n % {number} = 0"),
        6 => format!("UPDATE {table} SET text = text || n WHERE n % {number} = 1"),
        7 => format!("ANALYZE {table}"),
        _ => insert(&table, rng),
    }
}

fn insert(table: &str, rng: &mut Rng) -> String {
    let first = rng.below(1 << 30);
    format!(
        "WITH RECURSIVE r(i) AS (SELECT {first} UNION ALL SELECT i + 1 FROM r LIMIT 200) \
         INSERT OR IGNORE INTO {table}(id, n, text) SELECT i, i * 7919 % 1009, printf('%0*d', i % 300, i) FROM r"
    )
}

async fn generate(tenant: &Tenant, rng: &mut Rng) {
    let database = Database::for_tenant(tenant);
    for sql in [
        "CREATE TABLE counts AS SELECT 0 AS n",
        "CREATE TABLE t0(id INTEGER PRIMARY KEY AUTOINCREMENT, n, text)",
        "CREATE TABLE t1(id PRIMARY KEY, n, text) WITHOUT ROWID",
        "CREATE TABLE t2(id, n, text)",
        // Neither of these rows could be inserted again.
        "CREATE TABLE offers(ends CHECK (ends >= CURRENT_TIMESTAMP))",
        "INSERT INTO offers VALUES (CURRENT_TIMESTAMP)",
        "CREATE TABLE documents AS SELECT 'not JSON' AS data",
        "ALTER TABLE documents ADD COLUMN title AS (data ->> 'title')",
        "ANALYZE",
    ] {
        database.exec(sql, Vec::new()).await.done();
    }
    for step in 0..size(40, 200) {
        database.exec(&statement(rng, step), Vec::new()).await;
    }
    while database
        .exec(&insert("t0", rng), Vec::new())
        .await
        .is_done()
    {}
    let make_room = "DELETE FROM t0 WHERE id IN (SELECT id FROM t0 LIMIT 400)";
    database.exec(make_room, Vec::new()).await.done();
}

/// The schema, rows, statistics, query plans and files.
async fn contents(tenant: &Tenant) -> Vec<Value> {
    let mut queries = Vec::from(
        [
            "SELECT * FROM sqlite_schema WHERE name NOT LIKE '%orama%'",
            "SELECT * FROM sqlite_stat1",
            "SELECT * FROM sqlite_sequence",
            "SELECT n, ends, data FROM counts, offers, documents",
            "SELECT rowid FROM t2",
        ]
        .map(String::from),
    );
    for table in 0..TABLES {
        queries.push(format!("SELECT * FROM t{table}"));
        queries.push(format!(
            "EXPLAIN QUERY PLAN SELECT id FROM t{table} WHERE n > 5 AND text < 'a'"
        ));
    }
    let database = Database::for_tenant(tenant);
    let mut contents = Vec::new();
    for query in queries {
        contents.push(database.query(&query, Vec::new()).await.done().into());
    }
    let files = tenant.get("/v1/storage/files").await.expect(200).json();
    assert_eq!(files["count"], FILES);
    for file in files["files"].as_array().unwrap() {
        let path = format!("/v1/storage/get/{}", file["cid"].as_str().unwrap());
        let body = tenant.get(&path).await.expect(200).body;
        contents.push(json!([
            file["name"],
            file["created_at"],
            file["expires_at"],
            body
        ]));
    }
    contents
}

/// Calls as a back end does, until the namespace serves it. By then everything must be there.
async fn first_invocation(tenant: &Tenant) -> Value {
    eventually(async || {
        let reply = tenant.call(Method::POST, QUEUE, "1").await;
        match reply.status {
            202 => Ok(reply.json()),
            401 | 503 => Err(format!("{reply:?}")),
            _ => panic!("{reply:?}"),
        }
    })
    .await
}

async fn restore_under_faults(rng: &mut Rng) {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let source = Node::builder().env(LIMIT.0, LIMIT.1).start().await;
    let shop = source.tenant("shop").await;
    shop.deploy(Deploy::new("echo", &guests::echo())).await;
    operator(&source).ok(&["namespace", "pause", "shop"]).await;
    let mut invocations = Vec::new();
    for _ in 0..QUEUED {
        invocations.push(first_invocation(&shop).await);
    }
    for n in 0..FILES {
        let file =
            json!({"name": format!("dir/\"{n}\""), "data": format!("{n:04}"), "pin": n % 2 == 0});
        shop.json(Method::POST, "/v1/storage/upload", &file)
            .await
            .expect(200);
    }
    generate(&shop, rng).await;
    let expected = contents(&shop).await;
    operator(&source).ok(&["backup", dir]).await;
    operator(&source).ok(&["backup", "verify", dir]).await;
    drop(source);

    let options = Options {
        env: vec![(LIMIT.0.into(), LIMIT.1.into())],
        // The killed replica may miss the file, and then copies the database from another one.
        allowed: vec!["the past copy for entry".into()],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    for group in [0].into_iter().chain(cluster.data_groups(0).await) {
        cluster.make_leader(0, group, 2).await;
    }
    let orama = operator(cluster.node(0));
    let client = cluster.node(1).client_for(&shop);
    let restore = ["restore", dir];
    let back_end = async {
        let invocation = first_invocation(&client).await;
        (invocation, client.get("/v1/storage/files").await)
    };
    let kill = async {
        eventually(async || {
            let listed = cluster
                .node(0)
                .admin(Method::GET, "/v1/admin/namespaces", None)
                .await;
            listed
                .text()
                .contains("shop")
                .then_some(())
                .ok_or(format!("{listed:?}"))
        })
        .await;
        tokio::time::sleep(Duration::from_millis(rng.below(200))).await;
        cluster.kill(2);
    };
    let (restored, (invocation, files), ()) = tokio::join!(orama.json(&restore), back_end, kill);
    assert_eq!(restored["paused_in_backup"], json!(["shop"]));
    assert!(!files.text().contains(r#""peers":[]"#), "{files:?}");
    invocations.push(invocation);
    cluster.start_node(2).await;
    cluster.replicas_equal(0, "shop", 3, true).await;
    for i in 0..3 {
        assert!(contents(&cluster.node(i).client_for(&shop)).await == expected);
    }

    assert!(
        orama
            .ok(&["namespace", "list"])
            .await
            .contains("paused in the backup")
    );
    orama.ok(&["namespace", "resume", "shop"]).await;
    assert!(!orama.ok(&["namespace", "list"]).await.contains("paused"));
    for invocation in invocations {
        let path = format!(
            "/v1/invocations/{}",
            invocation["invocation_id"].as_str().unwrap()
        );
        eventually(async || {
            let result = client.get(&path).await.json();
            (result["status"] == "success")
                .then_some(())
                .ok_or(result.to_string())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_comes_back_while_clients_call_and_a_leader_dies() {
    let mut rng = Rng::new(seed());
    for _ in 0..size(1, 6) {
        restore_under_faults(&mut rng).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_is_copied_only_when_needed_and_extracted_without_a_cluster() {
    let node = Node::builder().env(LIMIT.0, LIMIT.1).start().await;
    let shop = node.tenant("shop").await;
    generate(&shop, &mut Rng::new(seed())).await;
    let orama = operator(&node);
    let copies_database =
        async || orama.json(&["backup", "backup"]).await["bytes_read"].as_u64() > Some(1 << 20);
    assert!(copies_database().await);
    assert!(!copies_database().await);
    assert!(!copies_database().await);
    let chunks = chunk_files(&orama.home().join("backup")).into_iter();
    std::fs::remove_file(
        chunks
            .max_by_key(|file| file.metadata().unwrap().len())
            .unwrap(),
    )
    .unwrap();
    assert!(copies_database().await);
    let database = Database::for_tenant(&shop);
    database
        .exec("UPDATE counts SET n = -1", Vec::new())
        .await
        .done();
    assert!(copies_database().await);
    let exported = database.export().await.expect(200).body;
    drop(node);

    let extract = ["backup", "extract", "backup", "shop.db", "-n", "shop"];
    orama.ok(&extract).await;
    assert!(std::fs::read(orama.home().join("shop.db")).unwrap() == exported);
    orama.run(&extract).await.expect_code(2);
}
