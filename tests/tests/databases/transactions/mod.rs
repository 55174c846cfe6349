//! Interactive transactions from functions: their interfaces, their lock and their limits.

mod go;
mod history;
mod javascript;
mod lock;

use orama_tests::sql::Database;
use orama_tests::{Deploy, Tenant, gate, guests};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

const SCHEMA: [&str; 4] = [
    "CREATE TABLE counter AS SELECT 0 AS n",
    "CREATE TABLE notes(text)",
    "CREATE TABLE parent(id INTEGER PRIMARY KEY)",
    "CREATE TABLE child(id NOT NULL REFERENCES parent DEFERRABLE INITIALLY DEFERRED)",
];

async fn create_tables(tenant: &Tenant) -> Database {
    let database = Database::for_tenant(tenant);
    for sql in SCHEMA {
        database.exec(sql, Vec::new()).await.done();
    }
    database
}

async fn counter(database: &Database) -> Value {
    database.value("SELECT n FROM counter", Vec::new()).await
}

async fn deploy_script(tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/transactions.js"));
    // With `stream`, an invocation stays on the node that the test has chosen.
    let deploy = Deploy::new("script", &module).metadata("stream", json!(true));
    let deploy = deploy.metadata("reuse", json!(true)).timeout(120);
    tenant.deploy(deploy).await;
}

async fn run_with(tenant: &Tenant, name: &str, argument: Value) -> Value {
    let input = json!({"name": name, "argument": argument}).to_string();
    tenant.invoke("script", input).await.expect(200).json()
}

async fn run(tenant: &Tenant, name: &str) -> Value {
    run_with(tenant, name, Value::Null).await
}

/// Starts a case, and returns when its transaction is open.
async fn open(tenant: &Tenant, case: &'static str) -> JoinHandle<Value> {
    let already = gate::waiting(tenant).await;
    let caller = tenant.clone();
    let running = tokio::spawn(async move { run(&caller, case).await });
    gate::await_guests(tenant, already + 1).await;
    running
}

async fn finish(tenant: &Tenant, running: JoinHandle<Value>) -> Value {
    gate::release(tenant).await;
    running.await.unwrap()
}

#[track_caller]
fn expect_failure(result: &str, code: &str, words: &str) {
    assert!(
        result.starts_with(code) && result.contains(words),
        "{result}"
    );
}
