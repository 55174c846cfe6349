//! Compatibility between releases: old data opens, and nodes of 0.2.14 and later form a cluster.

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, LAST_RELEASE, Node, Tenant, guests, older_release, orama_binary};
use reqwest::Method;
use serde_json::{Value, json};

/// The releases that `scripts/build-older-release` lists, oldest first.
const RELEASES: [&str; 8] = [
    "0.1.0", "0.2.3", "0.2.9", "0.2.14", "0.2.18", "0.3.3", "0.3.12", "0.3.15",
];
const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};

/// Stores a function, a secret and a table, which every release supports.
async fn fill(tenant: &Tenant) {
    let reader = guests::secret_reader(&["malloc"]);
    tenant.deploy(Deploy::new("reader", &reader)).await;
    tenant.set_secret("TOKEN", "hidden").await;
    let create = "CREATE TABLE notes(id INTEGER PRIMARY KEY, luck DEFAULT (random()))";
    Database::for_tenant(tenant)
        .exec(create, vec![])
        .await
        .done();
}

/// Verifies the stored data, and inserts another row.
async fn verify_and_insert(tenant: &Tenant, rows: &mut u64) {
    let secret = tenant.invoke("reader", "TOKEN").await.expect(200);
    assert!(secret.text().contains("hidden"), "{secret:?}");
    let database = Database::for_tenant(tenant);
    let count = database.value("SELECT count(*) FROM notes", vec![]).await;
    assert_eq!(count, *rows);
    let insert = "INSERT INTO notes DEFAULT VALUES";
    database.exec(insert, vec![]).await.done();
    *rows += 1;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs all older releases; `./check --full` runs it"]
async fn the_data_of_each_release_opens_after_a_stop_and_after_a_crash() {
    for (release, crash) in RELEASES.into_iter().flat_map(|r| [(r, false), (r, true)]) {
        println!("release {release}, crash: {crash}");
        let mut node = Node::builder().binary(older_release(release)).start().await;
        let tenant = node.tenant("shop").await;
        let mut rows = 0;
        fill(&tenant).await;
        verify_and_insert(&tenant, &mut rows).await;
        if crash {
            node.kill();
        } else {
            node.stop().await;
        }
        node.reconfigure(|builder| builder.binary(orama_binary()));
        for _ in 0..2 {
            node.start_again().await;
            verify_and_insert(&tenant, &mut rows).await;
            node.stop().await;
        }
    }
}

async fn post(tenant: &Tenant, path: &str, body: Value) -> Value {
    let reply = tenant.json(Method::POST, path, &body).await;
    reply.expect(200).json()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.2.14; `./check --full` runs it"]
async fn each_node_serves_during_a_rolling_upgrade_from_0_2_14() {
    rolling_upgrade("0.2.14").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.2.18; `./check --full` runs it"]
async fn each_node_serves_during_a_rolling_upgrade_from_0_2_18() {
    rolling_upgrade("0.2.18").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.3.3; `./check --full` runs it"]
async fn each_node_serves_during_a_rolling_upgrade_from_0_3_3() {
    rolling_upgrade("0.3.3").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.3.12; `./check --full` runs it"]
async fn each_node_serves_during_a_rolling_upgrade_from_0_3_12() {
    rolling_upgrade("0.3.12").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn each_node_serves_during_a_rolling_upgrade_from_the_last_release() {
    rolling_upgrade(LAST_RELEASE).await;
}

async fn rolling_upgrade(release: &str) {
    let options = Options {
        program: Some(older_release(release)),
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options.several_data_groups()).await;
    let shop = cluster.node(0).tenant("shop").await;
    let mut rows = 0;
    fill(&shop).await;
    for upgraded in 0..3 {
        cluster.stop(upgraded).await;
        let node = cluster.node_mut(upgraded);
        node.reconfigure(|builder| builder.binary(orama_binary()));
        cluster.start_node(upgraded).await;
        cluster.converged(THREE_NODES).await;
        for writer in 0..3 {
            let [writer, reader] =
                [writer, (writer + 1) % 3].map(|i| cluster.node(i).client_for(&shop));
            verify_and_insert(&writer, &mut rows).await;

            let source = format!("export default () => {rows}");
            if upgraded == 1 && release == LAST_RELEASE {
                let newer = Deploy::new("script", &guests::script(&source));
                let upgraded_node = cluster.node(upgraded).client_for(&shop);
                let refusal = upgraded_node.try_deploy(newer).await.expect(503);
                let older = format!("Older nodes: {} ({release})", cluster.name(2));
                assert!(refusal.text().contains(&older), "{refusal:?}");
            }
            let script = match upgraded {
                2 => guests::script(&source),
                _ => guests::older_script(release, &source),
            };
            writer.deploy(Deploy::new("script", &script)).await;
            let output = reader.invoke("script", "").await.output();
            assert_eq!(output, rows.to_string().as_bytes());

            let counter = json!({"dmap": "default", "key": "rows"});
            let counted = post(&writer, "/v1/cache/incr", counter).await;
            assert_eq!(counted["value"], rows);

            let file = json!({"data": format!("{rows:04}")});
            let file = post(&writer, "/v1/storage/upload", file).await;
            let path = format!("/v1/storage/get/{}", file["cid"].as_str().unwrap());
            assert_eq!(reader.get(&path).await.expect(200).body.len(), 3);
        }
        cluster.replicas_equal(upgraded, "shop", 3, false).await;
    }
}
