//! The web console, in Chromium against real nodes.

mod cancel;
mod database;
mod dead_ends;
mod durable_objects;
mod files_and_topics;
mod functions;
mod long_names;
mod operator;
mod queues_and_security;
mod session;
mod stale;
mod stores;
mod targets;
mod workers;
mod workflows;

use orama_tests::Tenant;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::console::Console;
use orama_tests::sql::Database;

/// Three nodes with the namespace `shop`, and the first node's console, signed in with its key.
async fn on_three_nodes() -> (Cluster, Tenant, Console) {
    let options = Options {
        env: vec![("ORAMA_CONSOLE_ADDR".into(), "127.0.0.1:0".into())],
        ..Options::default()
    };
    let cluster = Cluster::start(3, options).await;
    let shop = cluster.node(0).tenant("shop").await;
    let mut page = Console::start(cluster.node(0)).await;
    page.sign_in(&shop.credential).await;
    (cluster, shop, page)
}

async fn execute(shop: &Tenant, statements: &[&str]) -> Database {
    let db = Database::for_tenant(shop);
    for sql in statements {
        db.exec(sql, vec![]).await.done();
    }
    db
}
