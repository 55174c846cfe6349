//! `orama db scrub` erases deleted rows from all files of a node. After an erasure, the previous release can still read
//! the node's files.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use orama_proto::{ErrorCode, Timestamp};
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Orama, PATIENCE, Tenant};
use reqwest::Method;
use serde_json::json;

const MARKER: &str = "zqdeletedword";

async fn exec(tenant: &Tenant, sql: &str) {
    let body = json!({ "sql": sql });
    let reply = tenant.json(Method::POST, "/v1/rqlite/exec", &body).await;
    reply.expect(200);
}

/// Lists the files that contain the marker. Ignores grep's exit code, because the node may delete files meanwhile.
fn files_with_marker(dir: &Path) -> String {
    let mut grep = Command::new("grep");
    let found = grep.args(["-rlaF", MARKER]).arg(dir).output();
    String::from_utf8(found.unwrap().stdout).unwrap()
}

async fn await_erased(dir: &Path) {
    let began = Instant::now();
    loop {
        let files = files_with_marker(dir);
        if files.is_empty() {
            return;
        }
        assert!(began.elapsed() < PATIENCE, "{files}");
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_erases_deleted_rows_and_the_history() {
    let options = Options {
        env: vec![("ORAMA_ERASURE_DEADLINE".into(), "2s".into())],
        ..Options::default()
    };
    let cluster = Cluster::start(1, options).await;
    let node = cluster.node(0);
    let shop = node.tenant("shop").await;
    exec(&shop, "CREATE VIRTUAL TABLE notes USING fts5(text)").await;
    exec(
        &shop,
        &format!("INSERT INTO notes VALUES('kept'), ('{MARKER}')"),
    )
    .await;
    let before = Timestamp::now().to_string();
    exec(&shop, "DELETE FROM notes WHERE rowid = 2").await;

    let scopes = json!({"scopes": ["read", "deploy"]});
    let key = node
        .admin(Method::POST, "/v1/admin/namespaces/shop/keys", Some(scopes))
        .await
        .expect(201)
        .json();
    let reader = shop.with_credential(key["api_key"].as_str().unwrap());
    let forbidden = reader.call(Method::POST, "/v1/rqlite/scrub", "").await;
    forbidden.expect_error(ErrorCode::Forbidden, &["admin"]);
    let orama = Orama::for_tenant(&shop);
    let unconfirmed = orama.run(&["db", "scrub"]).await;
    assert!(unconfirmed.expect_code(2).stderr.contains("add --yes"));
    let past_query = ["db", "query", "SELECT text FROM notes", "--at", &before];
    assert!(orama.ok(&past_query).await.contains(MARKER));
    assert_ne!(files_with_marker(node.data_dir()), "");

    let output = orama.ok(&["db", "scrub", "--yes"]).await;
    assert!(output.starts_with("Scrubbed the database."), "{output}");
    let forgotten = orama.run(&past_query).await;
    assert!(forgotten.stderr.contains("history"), "{}", forgotten.stdout);
    await_erased(node.data_dir()).await;
    let search = ["db", "query", "SELECT text FROM notes('kept')"];
    assert!(orama.ok(&search).await.contains("kept"));
    let audit = shop
        .get("/v1/audit?action=database.scrub&result=success")
        .await
        .expect(200)
        .json();
    assert_eq!(audit["events"].as_array().unwrap().len(), 1, "{audit}");
}
