//! Each task can be finished, with every kind of key that may do it.

use orama_tests::console::{self, Console};
use orama_tests::{Deploy, guests};
use reqwest::Method;
use serde_json::json;

use super::{execute, on_three_nodes};

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_row_is_found_and_returns_with_its_children_and_its_index() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let (_cluster, shop, mut page) = on_three_nodes().await;
    let schema = [
        "CREATE TABLE authors(id INTEGER PRIMARY KEY, name TEXT)",
        "CREATE TABLE posts(id INTEGER PRIMARY KEY, author REFERENCES authors ON DELETE CASCADE, body TEXT)",
        "CREATE TABLE awards(author REFERENCES authors)",
        "CREATE VIRTUAL TABLE search USING fts5(body, content='posts', content_rowid='id')",
        "CREATE TRIGGER added AFTER INSERT ON posts BEGIN INSERT INTO search(rowid, body) VALUES (new.id, new.body); END",
        "CREATE TRIGGER removed AFTER DELETE ON posts BEGIN \
         INSERT INTO search(search, rowid, body) VALUES ('delete', old.id, old.body); END",
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 70) \
         INSERT INTO authors SELECT i, 'author ' || i FROM n",
        "INSERT INTO posts VALUES (1, 61, 'lighthouse')",
    ];
    let db = execute(&shop, &schema).await;
    page.visit("database?table=authors&row=61").await;
    page.press("Delete row").await;
    page.press("Delete row").await;
    page.sees("69 rows").await;
    assert_eq!(page.value("document.activeElement.tagName").await, "H1");
    page.lacks("search_idx").await;
    execute(
        &shop,
        &[
            "INSERT INTO authors VALUES (99, 'later')",
            "INSERT INTO awards VALUES (99)",
        ],
    )
    .await;

    page.visit("database?tab=history&q=DELETE+FROM").await;
    page.press("Preview before").await;
    page.sees("70 rows").await;
    let file = page.download("Download SQLite file of that time").await;
    assert!(file.windows(10).any(|it| it == b"lighthouse"));
    page.press("Next").await;
    page.sees("author 61").await;
    page.press("Filter").await;
    page.enter("value", "61").await;
    page.press("Apply").await;
    page.sees("1 row").await;
    page.press("View row 1").await;
    page.sees("As it was at").await;
    page.lacks("Delete row").await;
    page.press("authors").await;

    page.press("Restore table").await;
    let checked = "[...document.querySelectorAll('dialog :checked')].map(box => box.name)";
    page.until(checked, json!(["table:posts", "table:search"]))
        .await;
    page.check().await;
    page.expect_error("400");
    page.press("Restore table").await;
    page.sees("restore table \"awards\" too").await;
    page.press("awards").await;
    page.press("Restore table").await;
    page.sees("authors, posts, search, awards were restored")
        .await;
    let found = "SELECT count(*) FROM search('lighthouse') JOIN posts ON posts.id = search.rowid";
    assert_eq!(db.value(found, vec![]).await, 1);
    page.press("Undo restore").await;
    page.sees("The tables return").await;
    let before = page.value("location.search").await;
    page.press("Undo restore").await;
    page.until(&format!("location.search != {before}"), json!(true))
        .await;
    assert_eq!(db.value("SELECT count(*) FROM awards", vec![]).await, 1);
    page.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_scope_can_do_what_it_allows() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(Deploy::new("echo", &guests::echo())).await;
    execute(&shop, &["CREATE TABLE notes(text)"]).await;
    let mut page = Console::start(&node).await;
    for scopes in [
        &["invoke"][..],
        &["deploy"],
        &["publish"],
        &["keys"],
        &["admin", "keys"],
    ] {
        let request = Some(json!({ "scopes": scopes }));
        let key = node
            .admin(Method::POST, "/v1/admin/namespaces/shop/keys", request)
            .await;
        page.sign_in(key.expect(201).json()["api_key"].as_str().unwrap())
            .await;
        page.lacks("You do not have access").await;
        let paths = "[...document.querySelectorAll('.sidebar [role=group] a')].map(a => a.pathname.slice(9))";
        for path in page.value(paths).await.as_array().unwrap() {
            page.visit(path.as_str().unwrap()).await;
            page.lacks("could not be loaded").await;
        }
        match scopes {
            ["invoke"] => {
                page.enter("name", " echo ").await;
                page.press("Open function").await;
                page.press("Invoke").await;
                page.sees("Status 200").await;
            }
            ["deploy"] => {
                page.press("Insert row").await;
                page.sees("New row").await;
                page.press("Insert row").await;
                page.sees("Row inserted").await;
                page.visit("function?name=echo").await;
                page.sees("First version").await;
            }
            ["admin", "keys"] => {
                page.visit("access").await;
                page.press("Create key").await;
                page.sees("write the database").await;
                page.enter("label", "child").await;
                page.press("Create key").await;
                page.sees("It is not shown again").await;
                page.press("Close").await;
                page.press("Revoke child").await;
                page.press("Revoke key").await;
                page.sees("API key revoked").await;
            }
            ["keys"] => {
                let buttons = "document.querySelectorAll('td.actions button').length";
                page.until(buttons, json!(1)).await;
            }
            _ => {}
        }
        page.check().await;
    }
}
