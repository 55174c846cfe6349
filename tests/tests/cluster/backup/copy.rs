//! Recovers one table by restoring its namespace under another name.

use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Orama, Socket, guests, raw};
use reqwest::Method;
use serde_json::json;

use super::operator;

/// Calls the public function of `copy` anonymously, once per way to address a namespace, and returns the statuses.
async fn anonymous_statuses(node: &Node) -> Vec<u16> {
    let mut statuses = Vec::new();
    for (line, host) in [
        ("GET /", "ns-copy.example.com"),
        ("POST /v1/functions/site/invoke", "ns-copy.example.com"),
        (
            "POST /v1/functions/site/invoke?namespace=c%6Fpy",
            "example.com",
        ),
        ("POST /v1/invoke/c%6Fpy/site", "example.com"),
    ] {
        let request = format!(
            "{line} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        );
        statuses.push(
            raw::exchange(node.addr(), request.as_bytes())
                .await
                .unwrap()
                .status,
        );
    }
    let socket = Socket::at(&node.url(), "/v1/functions/site/ws?namespace=copy").await;
    statuses.push(socket.err().unwrap_or(101));
    statuses
}

#[tokio::test(flavor = "multi_thread")]
async fn one_table_is_recovered_from_an_offline_copy_of_the_namespace() {
    let node = Node::builder()
        .args(vec!["--base-domain".into(), "example.com".into()])
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let site = Deploy::new("site", &guests::constant("hello")).public();
    shop.deploy(site.metadata("site", json!(true))).await;
    let database = Database::for_tenant(&shop);
    for sql in [
        "CREATE TABLE users(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT)",
        "CREATE TABLE orders(user REFERENCES users ON DELETE CASCADE)",
        "CREATE INDEX by_name ON users(name)",
        "CREATE INDEX by_user ON orders(user)",
        "CREATE VIEW names AS SELECT name FROM users",
        "CREATE TRIGGER welcome AFTER INSERT ON users BEGIN INSERT INTO orders VALUES(new.id); END",
        "INSERT INTO users(name) VALUES('Ada'), ('Bob')",
    ] {
        database.exec(sql, Vec::new()).await.done();
    }
    let schema = "SELECT group_concat(sql) FROM (SELECT sql FROM sqlite_schema ORDER BY name)";
    let expected = database.value(schema, Vec::new()).await;
    let orama = operator(&node);
    orama.ok(&["backup", "backup"]).await;
    for sql in [
        "UPDATE users SET name = NULL",
        "INSERT INTO orders VALUES(1)",
    ] {
        database.exec(sql, Vec::new()).await.done();
    }

    let restored = orama
        .json(&["restore", "backup", "-n", "shop", "--as", "copy"])
        .await;
    let challenge = json!({"namespace": "copy", "wallet": format!("0x{:040}", 1)});
    let challenge = node.anonymous(Method::POST, "/v1/auth/challenge", challenge.to_string());
    assert!(challenge.await.expect(403).text().contains("offline"));
    let mut copy = shop.with_credential(restored["api_keys"]["copy"].as_str().unwrap());
    copy.namespace = "copy".into();
    assert_eq!(anonymous_statuses(&node).await, [403; 5]);
    let user = node.user(&copy, "ada", json!({})).await;
    user.invoke("site", "").await.expect(403);
    shop.call(Method::POST, "/v1/invoke/copy/site", "")
        .await
        .expect(403);
    copy.invoke("site", "").await.expect(200);
    node.anonymous(Method::POST, "/v1/invoke/shop/site", "")
        .await
        .expect(200);
    let metrics = node.metrics_text().await;
    for function in ["\"copy/site\"", "\"shop/site\""] {
        assert!(metrics.contains(function), "{function} is not metered");
    }

    let file = node.scratch().join("before.db").display().to_string();
    Orama::for_tenant(&copy).ok(&["db", "export", &file]).await;
    let live = Orama::for_tenant(&shop);
    let rejected = live.run(&["db", "import", &file]).await.expect_code(1);
    assert!(rejected.stderr.contains("--table NAME"), "{rejected:?}");
    let rejected = live
        .run(&["db", "import", &file, "--table", "names", "--replace"])
        .await;
    assert!(
        rejected
            .expect_code(1)
            .stderr
            .contains("no table \"names\"")
    );
    let import = ["db", "import", &file, "--table", "Users"];
    live.run(&import).await.expect_code(1);
    for flags in [&["--replace"][..], &["--replace", "--chunked"]] {
        live.ok(&[&import[..], flags].concat()).await;
        let rows = "SELECT group_concat(name) || (SELECT count(*) FROM orders) FROM names";
        assert_eq!(database.value(rows, Vec::new()).await, "Ada,Bob3");
        assert_eq!(database.value(schema, Vec::new()).await, expected);
        let erase_names = database.exec("UPDATE users SET name = NULL", Vec::new());
        erase_names.await.done();
    }

    orama.ok(&["namespace", "resume", "copy"]).await;
    assert_eq!(anonymous_statuses(&node).await, [200, 200, 200, 200, 101]);
    user.invoke("site", "").await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_is_replaced_completely_or_not_at_all() {
    let node = Node::builder()
        .arg("--database-max-bytes=8MiB")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let database = Database::for_tenant(&shop);
    let orama = Orama::for_tenant(&shop);
    let exec = async |sql: &str| database.exec(sql, Vec::new()).await.done();
    let value = async |sql: &str| database.value(sql, Vec::new()).await;
    let path = node.scratch().join("old.db");
    let file = rusqlite::Connection::open(&path).unwrap();
    // The rows need several transactions and have gaps in their rowids. One value is sent in chunks.
    file.execute_batch(
        r#"CREATE TABLE "a)""b"("(x" UNIQUE, twice AS ("(x" * 2), data);
        CREATE INDEX taken ON "a)""b"(twice);
        WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 250)
            INSERT INTO "a)""b"(rowid, "(x", data) SELECT 3 * i, i, '007' FROM n;
        UPDATE "a)""b" SET data = zeroblob(400000) WHERE rowid = 6;
        CREATE TABLE counted(id INTEGER PRIMARY KEY AUTOINCREMENT);
        INSERT INTO counted VALUES(41);
        DELETE FROM counted;
        CREATE TABLE large AS SELECT zeroblob(900000) FROM json_each('[0,1,2,3,4,5,6,7,8,9]');"#,
    )
    .unwrap();
    let path = path.display().to_string();
    let replace = async |table: &str| {
        let import = ["db", "import", &path, "--table", table, "--replace"];
        orama.run(&import).await
    };
    for sql in [
        r#"CREATE TABLE "a)""b" AS SELECT 'live' AS data"#,
        "CREATE TABLE large AS SELECT 'live' AS data",
        "CREATE INDEX taken ON large(data)",
    ] {
        exec(sql).await;
    }
    let state = r#"SELECT group_concat(sql) || (SELECT a.data || large.data FROM "a)""b" a, large)
        FROM sqlite_schema"#;
    let before = value(state).await;

    // The first import fails in its last transaction, and the second while its rows are loaded.
    for (table, reason) in [("a)\"b", "taken already exists"), ("large", "--chunked")] {
        let output = replace(table).await.stderr;
        assert!(
            output.contains(reason) && output.contains("unchanged"),
            "{output}"
        );
        assert_eq!(value(state).await, before);
    }

    exec("DROP INDEX taken").await;
    replace("a)\"b").await.expect_code(0);
    let rows = r#"SELECT concat_ws(' ', sum(rowid), sum(twice), sum(data = '007'), max(length(data))) FROM "a)""b""#;
    let expected: String = file.query_row(rows, [], |row| row.get(0)).unwrap();
    assert_eq!(value(rows).await, expected);
    replace("counted").await.expect_code(0);
    exec("INSERT INTO counted DEFAULT VALUES").await;
    assert_eq!(value("SELECT id FROM counted").await, 42);
    let staged = "SELECT count(*) FROM sqlite_schema WHERE name GLOB 'orama_import*'";
    assert_eq!(value(staged).await, 0);
}
