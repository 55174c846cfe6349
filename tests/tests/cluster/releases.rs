//! The rolling upgrade from the last release.

use std::time::Duration;

use orama_tests::cluster::{Cluster, Convergence, Invocations, Options};
use orama_tests::sql::Database;
use orama_tests::{
    Acknowledged, Deploy, LAST_RELEASE, Tenant, eventually, guests, older_release, orama_binary,
};
use serde_json::json;

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
/// Writes a row, reads a secret, counts in the cache, publishes, and returns its input.
const RECORD: &str = r#"import { cache, db, publish, secret } from "orama";
export default async (input) => {
  await db.exec`INSERT INTO calls DEFAULT VALUES`;
  if (secret("TOKEN") !== "hidden") throw new Error("wrong secret");
  await cache.add("calls");
  await publish("calls", "called");
  return input;
};"#;

/// Waits until the load has passed through every node several times.
async fn keep_serving(load: &Invocations) {
    let expected = load.outcomes().done + 30;
    eventually(async || {
        let outcomes = load.outcomes();
        assert_eq!(outcomes.failed, []);
        let has_served = outcomes.done >= expected;
        has_served.then_some(()).ok_or(format!("{outcomes:?}"))
    })
    .await;
}

/// Reads what every node contributes to: invocation records, and when functions and secrets were last used.
async fn read_reports(shop: &Tenant) {
    let logs = shop.get("/v1/functions/record/logs").await.expect(200);
    assert_ne!(logs.json()["count"], 0, "{logs:?}");
    for path in ["/v1/functions?calls=1", "/v1/functions/secrets?used=1"] {
        shop.get(path).await.expect(200);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn no_request_fails_during_a_rolling_upgrade_with_workers() {
    let options = Options {
        program: Some(older_release(LAST_RELEASE)),
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options.several_data_groups()).await;
    cluster.converged(THREE_NODES).await;
    let mut stored = Acknowledged::create(cluster.node(0), "shop").await;
    let shop = stored.client.clone();
    shop.set_secret("TOKEN", "hidden").await;
    let database = Database::for_tenant(&shop);
    let create = "CREATE TABLE calls(id INTEGER PRIMARY KEY, luck DEFAULT (random()))";
    database.exec(create, vec![]).await.done();
    let record = guests::last_release_script(RECORD);
    shop.deploy(Deploy::new("record", &record)).await;
    for _ in 0..2 {
        cluster.add_worker().await;
    }
    let nodes = cluster.len();
    let load = Invocations::start("record", 3, Duration::from_millis(20));
    for i in 0..nodes {
        load.add(&cluster.name(i), cluster.node(i).client_for(&shop));
    }
    keep_serving(&load).await;

    let newer = guests::script("export default () => 1");
    for upgraded in 0..nodes {
        let name = cluster.name(upgraded);
        if upgraded > 0 {
            let via = cluster.node(0).client_for(&shop);
            let refusal = via.try_deploy(Deploy::new("newer", &newer)).await;
            let older = format!("{name} ({LAST_RELEASE})");
            assert!(refusal.expect(503).text().contains(&older), "{older}");
        }
        load.remove(&name);
        cluster.stop(upgraded).await;
        let node = cluster.node_mut(upgraded);
        node.reconfigure(|builder| builder.binary(orama_binary()));
        cluster.start_node(upgraded).await;
        load.add(&name, cluster.node(upgraded).client_for(&shop));
        cluster.converged(THREE_NODES).await;

        let next = (upgraded + 1) % nodes;
        for (writer, reader) in [(upgraded, next), (next, upgraded)] {
            stored.connect(cluster.node(writer));
            stored.write().await;
            stored.deploy("site").await;
            stored.upload().await;
            stored.connect(cluster.node(reader));
            stored.verify().await;
            read_reports(&stored.client).await;
        }
        keep_serving(&load).await;
    }
    let outcomes = load.finish(30).await;
    assert_eq!(outcomes.failed, []);
    assert_eq!(outcomes.stopped, 0);

    let shop = cluster.node(0).client_for(&shop);
    let count = "SELECT count(*) FROM calls";
    let calls = Database::for_tenant(&shop).value(count, vec![]).await;
    // Each client may have had one call in flight at the end.
    let expected = outcomes.done..=outcomes.done + 3;
    assert!(expected.contains(&calls.as_u64().unwrap()), "{calls}");
    cluster.replicas_equal(0, "shop", 3, false).await;
    shop.deploy(Deploy::new("newer", &newer)).await;
    assert_eq!(shop.invoke("newer", "").await.json(), json!(1));
}
