//! A restore must not cause ids to be reused, and its preview names the affected tables.

use orama_tests::{Node, Orama};

use super::*;

const USERS: &str = "CREATE TABLE users(id INTEGER PRIMARY KEY AUTOINCREMENT)";
const SIGN_UP: &str = "INSERT INTO users DEFAULT VALUES";
const LAST_ID: &str = "SELECT max(id) FROM users";

#[tokio::test]
async fn preview_names_dropped_and_cascaded_tables() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let schema = [
        USERS,
        "CREATE TABLE Orders(id INTEGER PRIMARY KEY, user REFERENCES users ON DELETE CASCADE)",
        "CREATE TABLE items(parent REFERENCES orders ON DELETE SET NULL)",
        "CREATE TABLE reviews(user REFERENCES users)",
        "CREATE TABLE notes(text)",
    ];
    let at = write(&shop, &schema).await.to_string();
    let later = [
        "ALTER TABLE notes RENAME TO memos",
        "CREATE VIRTUAL TABLE search USING fts5(text)",
    ];
    write(&shop, &later).await;
    let preview = post(&shop, "/v1/rqlite/history/preview", &json!({"at": at})).await;
    let expected =
        json!({"dropped": ["memos", "search"], "cascaded": [], "related": [], "missing": []});
    assert_eq!(preview.expect(200).json(), expected);

    let restore = async |table, flags: &[&str]| {
        let args = ["db", "restore", "--at", &at, "--table", table, "--yes"];
        orama.run(&[&args, flags].concat()).await
    };
    let output = restore("users", &[]).await.expect_code(1).all();
    assert!(
        output.contains("add --table items --table orders"),
        "{output}"
    );
    let children = ["--table", "items", "--table", "orders"];
    restore("users", &children).await.expect_code(0);
    restore("users", &["--ignore-cascades"])
        .await
        .expect_code(0);
    let output = restore("memos", &[]).await.expect_code(0).all();
    for words in [
        "this drops table memos",
        "then: table notes",
        "Dropped table memos",
    ] {
        assert!(output.contains(words), "{output}");
    }
    assert!(!output.contains("Restored"), "{output}");
}

#[tokio::test]
async fn preview_offers_the_index_that_a_views_trigger_fills() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let schema = [
        "CREATE TABLE posts(body)",
        "CREATE VIRTUAL TABLE search USING fts5(body)",
        "CREATE VIEW entry AS SELECT body FROM posts",
        "CREATE TRIGGER added INSTEAD OF INSERT ON entry BEGIN \
         INSERT INTO posts VALUES (new.body); INSERT INTO search VALUES (new.body); END",
    ];
    let at = write(&shop, &schema).await;
    let request = json!({"at": at.to_string(), "tables": ["posts"]});
    let preview = post(&shop, "/v1/rqlite/history/preview", &request).await;
    assert_eq!(preview.expect(200).json()["related"], json!(["search"]));
    restore(&shop, at, &["posts", "search"]).await;
}

#[tokio::test]
async fn counters_of_dropped_tables_survive_a_scrub_and_stay_out_of_exports() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let at = write(&shop, &["CREATE TABLE notes(text)"]).await;
    write(&shop, &[USERS, SIGN_UP, SIGN_UP]).await;
    restore(&shop, at, &[]).await;
    orama.ok(&["db", "scrub", "--yes"]).await;
    orama.ok(&["db", "export", "all.sql"]).await;
    let exported = std::fs::read_to_string(orama.home().join("all.sql")).unwrap();
    assert!(!exported.contains("_orama_"), "{exported}");
    write(&shop, &[USERS, SIGN_UP]).await;
    assert_eq!(value(&shop, LAST_ID).await, 3);
}
