//! Recovery on one node: the commands, what a restore changes and what it keeps, and rejected requests.

use orama_proto::ErrorCode;
use orama_tests::sql::replicas::dump;
use orama_tests::{Deploy, Node, Orama, guests};

use super::*;

const ORDERS: &str = "SELECT count(*) FROM orders";
const SHOP: [&str; 4] = [
    "CREATE TABLE customers(id INTEGER PRIMARY KEY, name TEXT)",
    "CREATE TABLE orders(id INTEGER PRIMARY KEY AUTOINCREMENT, \
     customer INTEGER REFERENCES customers ON DELETE CASCADE, token BLOB, placed TEXT)",
    "INSERT INTO customers VALUES(1, 'Ada'), (2, 'Grace')",
    "INSERT INTO orders(customer, token, placed) \
     WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200) \
     SELECT 1 + i % 2, randomblob(8), datetime('now', 'subsec') FROM n",
];

async fn contents(tenant: &Tenant) -> String {
    dump(&Database::for_tenant(tenant), "linearizable").await
}

#[tokio::test]
async fn a_mistaken_delete_is_undone_with_two_commands() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let empty = orama.ok(&["db", "history"]).await;
    assert!(empty.starts_with("No large changes"), "{empty}");
    write(&shop, &SHOP).await;
    let before = contents(&shop).await;
    let mistake = r#"DELETE FROM orders WHERE placed NOT IN ('private', "private")"#;
    write(&shop, &[mistake]).await;
    write(&shop, &["INSERT INTO customers VALUES(3, 'Edsger')"]).await;
    let after = contents(&shop).await;

    let listed = orama.ok(&["db", "history"]).await;
    assert!(listed.contains("History reaches back to 2"), "{listed}");
    assert!(listed.contains("CREATE TABLE orders"), "{listed}");
    assert!(!listed.contains("private"), "{listed}");
    let line = listed.lines().find(|line| line.contains("DELETE FROM"));
    let words: Vec<&str> = line.expect(&listed).split_whitespace().collect();
    assert_eq!(words[1..3], ["rows", "200"]);
    let at = words[0];

    let query = "SELECT count(*) AS n FROM orders WHERE customer = ?";
    let csv = ["db", "query", query, "1", "--csv", "--at", at];
    assert_eq!(orama.ok(&csv).await.lines().last(), Some("100"));
    // The result is too large for one response, so the CLI queries a downloaded copy.
    let many = "SELECT a.id FROM orders a, orders b, customers c, customers d";
    let csv = orama.ok(&["db", "query", many, "--csv", "--at", at]).await;
    assert_eq!(csv.lines().count(), 1 + 200 * 200 * 2 * 2);
    orama.ok(&["db", "export", "past.db", "--at", at]).await;
    let file = rusqlite::Connection::open(orama.home().join("past.db")).unwrap();
    let count = file.query_row(ORDERS, [], |row| row.get::<_, i64>(0));
    assert_eq!(count, Ok(200));
    orama.ok(&["db", "export", "past.sql", "--at", at]).await;
    let sql = std::fs::read_to_string(orama.home().join("past.sql")).unwrap();
    assert!(sql.contains("Grace") && !sql.contains("Edsger"), "{sql}");

    let unconfirmed = orama
        .run(&["db", "restore", "--at", at])
        .await
        .expect_code(2)
        .stderr;
    assert!(unconfirmed.contains("Passwords and sessions") && unconfirmed.contains("add --yes"));
    assert_eq!(contents(&shop).await, after);
    let output = orama.ok(&["db", "restore", "--at", at, "--yes"]).await;
    assert_eq!(contents(&shop).await, before);
    let (_, undo) = output.split_once("To undo this: orama ").expect(&output);
    let undo: Vec<&str> = undo.split_whitespace().chain(["--yes"]).collect();
    assert!(orama.ok(&["db", "history"]).await.contains(undo[3]));
    orama.ok(&undo).await;
    assert_eq!(contents(&shop).await, after);

    let audit = shop.get("/v1/audit?action=database").await.json();
    for action in ["database.restore", "database.export", "database.read_past"] {
        let at = Timestamp::parse(at).unwrap().to_string();
        let names_time = |record: &Value| record["metadata"].to_string().contains(&at);
        let mut records = audit["events"].as_array().unwrap().iter();
        let is_recorded = records.any(|record| record["action"] == action && names_time(record));
        assert!(is_recorded, "{action}: {audit}");
    }
}

#[tokio::test]
async fn a_restore_brings_back_the_schema_and_keeps_foreign_keys() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    write(&shop, &SHOP).await;
    let dependents = [
        "CREATE INDEX by_customer ON orders(customer)",
        "CREATE TABLE log(what TEXT)",
        "CREATE TRIGGER logged AFTER INSERT ON orders BEGIN INSERT INTO log VALUES('order'); END",
        "CREATE VIEW recent AS SELECT id FROM orders",
        "CREATE TABLE notes(text)",
        "INSERT INTO notes(rowid, text) VALUES(5, 'keeps its rowid')",
        "PRAGMA user_version = 1",
    ];
    let at = write(&shop, &dependents).await;
    let before = contents(&shop).await;
    let migration = [
        "DROP VIEW recent",
        "DROP TABLE orders",
        "ALTER TABLE customers ADD email TEXT",
        // Without any AUTOINCREMENT, a restore drops the empty `sqlite_sequence`, as VACUUM does.
        "CREATE TABLE newer(n INTEGER PRIMARY KEY AUTOINCREMENT)",
        "PRAGMA user_version = 2",
    ];
    write(&shop, &migration).await;
    let migrated = contents(&shop).await;
    let undo_at = restore(&shop, at, &[]).await;
    assert_eq!(contents(&shop).await, before);
    restore(&shop, undo_at, &[]).await;
    // The dropped table keeps its counter.
    let undone = contents(&shop).await;
    let is_not_counter = |line: &&str| !line.starts_with("sqlite_sequence");
    assert!(
        undone
            .lines()
            .filter(is_not_counter)
            .eq(migrated.lines().filter(is_not_counter)),
        "{undone}"
    );
    let counter = "SELECT seq FROM sqlite_sequence WHERE name = 'orders'";
    assert_eq!(value(&shop, counter).await, 200);

    // Restoring one table also restores its index and trigger, without firing the trigger. Other tables are unchanged.
    restore(&shop, at, &["orders"]).await;
    let state = "SELECT (SELECT count(*) FROM orders) || ' ' || (SELECT count(*) FROM log) || ' ' || \
        (SELECT count(*) FROM sqlite_master WHERE name IN ('by_customer', 'newer')) || ' ' || \
        (SELECT count(email) FROM customers)";
    assert_eq!(value(&shop, state).await, "200 0 2 0");
    write(&shop, &["INSERT INTO orders(customer) VALUES(1)"]).await;
    assert_eq!(value(&shop, state).await, "201 1 2 0");
    // Replacing the parent table must not cascade.
    restore(&shop, at, &["customers"]).await;
    assert_eq!(value(&shop, ORDERS).await, 201);

    write(&shop, &["DELETE FROM customers WHERE id = 1"]).await;
    let cascaded = contents(&shop).await;
    let orphans = try_restore(&shop, at, &["orders"]).await;
    orphans.expect_error(ErrorCode::ValidationFailed, &["foreign key", "customers"]);
    assert_eq!(contents(&shop).await, cascaded);
    let undo_at = restore(&shop, at, &["orders", "customers"]).await;
    assert_eq!(value(&shop, ORDERS).await, 200);
    let last = history(&shop).await.changes.remove(0);
    assert_eq!(last.statement, "RESTORE orders, customers");
    assert_eq!(last.at, undo_at);
}

#[tokio::test]
async fn newer_uploads_and_queued_events_survive_a_restore() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let call = async |path: &str, body: Value| shop.json(Method::POST, path, &body).await;
    shop.deploy(Deploy::new("mail", &guests::echo())).await;
    let trigger = call("/v1/functions/mail/triggers", json!({"topic": "news"}));
    trigger.await.expect(201);
    let disable = async || {
        let reply = shop.call(Method::POST, "/v1/functions/mail/disable", "");
        reply.await.expect(200).json()["waiting"].clone()
    };
    let publish = async || {
        let message = json!({"topic": "news", "data_base64": "e30="});
        call("/v1/pubsub/publish", message).await.expect(200);
    };
    disable().await;
    publish().await;
    let at = write(&shop, &SHOP).await;
    publish().await;
    let uploaded = call("/v1/storage/upload", json!({"data": "bmV3ZXI="})).await;
    let cid = uploaded.expect(200).json()["cid"].clone();
    write(&shop, &["DELETE FROM orders"]).await;

    restore(&shop, at, &[]).await;
    assert_eq!(value(&shop, ORDERS).await, 200);
    let file = format!("/v1/storage/get/{}", cid.as_str().unwrap());
    assert_eq!(shop.get(&file).await.expect(200).text(), "newer");
    assert_eq!(disable().await, 2);
    let enable = shop.call(Method::POST, "/v1/functions/mail/enable", "");
    enable.await.expect(200);
    until("both events ran", async || {
        shop.logs("mail").await.count == 2
    })
    .await;

    // The platform's tables are hidden in past states too.
    let internal_tables =
        "SELECT name FROM sqlite_master WHERE type = 'table' AND name GLOB '_orama_*'";
    let export = shop.get(&format!("{HISTORY}/export?at={at}")).await;
    let path = node.scratch().join("past.db");
    std::fs::write(&path, export.expect(200).body).unwrap();
    let file = rusqlite::Connection::open(path).unwrap();
    assert!(!file.prepare(internal_tables).unwrap().exists([]).unwrap());
    let read = json!({"at": at, "sql": "SELECT * FROM _orama_events"});
    post(&shop, QUERY, &read).await.expect(400);
}

#[tokio::test]
async fn history_routes_reject_invalid_times_tables_and_credentials() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let early = Timestamp(Timestamp::now().0 - 3_600_000_000);
    let at = write(&shop, &SHOP).await;
    write(&shop, &["DELETE FROM orders"]).await;
    let all_routes = async |tenant: &Tenant, at: &str| {
        [
            post(tenant, QUERY, &json!({"at": at, "sql": ORDERS})).await,
            tenant.get(&format!("{HISTORY}/export?at={at}")).await,
            post(tenant, RESTORE, &json!({"at": at})).await,
        ]
    };
    let since = history(&shop).await.since.unwrap().to_string();
    for (time, word) in [
        ("2999-01-01T00:00:00Z", "future"),
        (&early.to_string(), &since),
        ("2026-01-31T18:00:00", "time zone"),
        ("", "at: "),
    ] {
        for reply in all_routes(&shop, time).await {
            reply.expect_error(ErrorCode::ValidationFailed, &[word]);
        }
    }
    for (body, word) in [
        (json!({"at": at, "tables": []}), "tables: is empty"),
        (json!({"at": at, "tables": [""]}), "tables[0]"),
        (json!({"at": at, "tables": ["orders", "odrers"]}), "odrers"),
        (json!({"at": at, "tables": ["_orama_events"]}), "_orama_"),
        (json!({"at": at, "table": "orders"}), "unknown field"),
    ] {
        let reply = post(&shop, RESTORE, &body).await;
        reply.expect_error(ErrorCode::ValidationFailed, &[word]);
    }
    let writes = json!({"at": at, "sql": "DELETE FROM customers"});
    post(&shop, QUERY, &writes).await.expect(400);

    let scopes = json!({"scopes": ["read", "deploy"]});
    let key = node
        .admin(Method::POST, "/v1/admin/namespaces/shop/keys", Some(scopes))
        .await
        .expect(201)
        .json();
    let reader = shop.with_credential(key["api_key"].as_str().unwrap());
    let assert_forbidden = async |tenant: &Tenant, word: &str| {
        let list = tenant.get(HISTORY).await;
        for reply in all_routes(tenant, &at.to_string())
            .await
            .iter()
            .chain([&list])
        {
            reply.expect_error(ErrorCode::Forbidden, &[word]);
        }
    };
    assert_forbidden(&reader, "admin").await;
    let path = |action| format!("/v1/admin/namespaces/shop/{action}");
    let operate = async |action| node.admin(Method::POST, &path(action), None).await;
    operate("suspend").await.expect(200);
    assert_forbidden(&shop, "suspended").await;
    operate("unsuspend").await.expect(200);
    assert_eq!(value(&shop, ORDERS).await, 0);

    // A new namespace does not inherit the history of a deleted namespace of the same name.
    let deleted = node.admin(Method::DELETE, "/v1/admin/namespaces/shop", None);
    deleted.await.expect(200);
    for reply in all_routes(&node.tenant("shop").await, &at.to_string()).await {
        reply.expect_error(ErrorCode::ValidationFailed, &["before"]);
    }
}
