//! A clock that jumps deletes nothing, and leaves nothing behind that later work depends on.

mod history;
mod retention;

use orama_proto::Timestamp;
use orama_proto::api::CreateKeyResponse;
use orama_tests::clock::Clock;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Tenant, guests};
use reqwest::Method;
use serde_json::{Value, json};

use crate::network::until;

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;

/// A cluster whose members all read this clock, so that none can tell that it is wrong.
async fn start(members: usize, clock: &Clock, settle_time: &str) -> Cluster {
    let mut env = clock.env();
    env.push(("ORAMA_CLOCK_SETTLE_TIME".into(), settle_time.into()));
    let options = Options {
        env,
        ..Options::default()
    };
    let cluster = Cluster::start(members, options).await;
    let voters = members;
    cluster.converged(Convergence { members, voters }).await;
    cluster
}

async fn await_log(node: &Node, text: &str) {
    until(text, async || node.log().contains(text)).await;
}

fn kv_path(expires_in: i64) -> String {
    let expires = (Timestamp::now().secs().cast_signed() + expires_in) * 1000;
    format!("{KV_KEY}&expires={expires}")
}

const KV_KEY: &str = "/v1/objects/value?store=kv:sessions&key=ada";

async fn new_log_records(node: &Node, namespace: &Tenant) -> usize {
    let namespace = node.client_for(namespace);
    namespace.invoke("echo", "[1]").await.expect(200);
    let records = namespace.logs("echo").await.invocations;
    let now = Timestamp::now();
    // The ids must be of the present too, or time filters and retention would miss the records.
    let last_id = orama_proto::invocation::first_id_at(now.0 / 1000 + 60_000);
    records.iter().filter(|record| record.id < last_id).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn namespaces_show_their_logs_after_a_clock_was_ahead() {
    for members in [1, 3] {
        let clock = Clock::default();
        let cluster = start(members, &clock, "10m").await;
        let node = cluster.node(0);
        let with_echo = async |name: &str| {
            let namespace = node.tenant(name).await;
            namespace.deploy(Deploy::new("echo", &guests::echo())).await;
            namespace
        };
        clock.set_ahead(2 * DAY);
        let during = with_echo("during").await;
        // Until a member has probed the others again, it may use their previous time.
        until("a record from the future is in the log", async || {
            during.invoke("echo", "[1]").await.expect(200);
            during.logs("echo").await.count > 0
        })
        .await;
        node.tenant("deleted").await;
        let deleted = node.admin(Method::DELETE, "/v1/admin/namespaces/deleted", None);
        deleted.await.expect(200);
        clock.set_ahead(0);

        let after = with_echo("after").await;
        assert_eq!(new_log_records(node, &after).await, 1);
        until("the namespace from the future shows new logs", async || {
            new_log_records(node, &during).await > 0
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_from_a_clock_that_was_ahead_is_not_delayed() {
    const FAILS_ONCE: &str = "import { cache } from 'orama';
        export default { async message() { if (await cache.incr('attempts') === 1) throw new Error('once'); } };";
    let clock = Clock::default();
    let cluster = start(1, &clock, "10m").await;
    let shop = cluster.node(0).tenant("shop").await;
    let deploy = Deploy::new("app", &guests::script(FAILS_ONCE));
    let deploy = deploy
        .field("retry_count", 1)
        .field("retry_delay_seconds", 300);
    shop.deploy(deploy).await;
    let trigger = json!({"topic": "orders"});
    shop.json(Method::POST, "/v1/functions/app/triggers", &trigger)
        .await
        .expect(201);
    // The event has a correct date, and only its retry is scheduled in the future.
    shop.json(Method::POST, "/v1/functions/app/disable", &json!({}))
        .await
        .expect(200);
    let message = json!({"topic": "orders", "data_base64": "eA=="});
    shop.json(Method::POST, "/v1/pubsub/publish", &message)
        .await
        .expect(200);
    clock.set_ahead(2 * HOUR);
    shop.json(Method::POST, "/v1/functions/app/enable", &json!({}))
        .await
        .expect(200);
    let attempts = async || shop.logs("app").await.count;
    until("the first attempt fails", async || attempts().await == 1).await;
    let retries = r#"orama_events_total{result="failed"}"#;
    cluster.node(0).await_metric(retries, 1.0).await;
    // The dispatcher reads the clock only a few times a second.
    until("the dispatcher sees the jump", async || {
        clock.set_ahead(2 * HOUR);
        tokio::time::sleep(std::time::Duration::from_millis(250)).await;
        clock.set_ahead(0);
        cluster.node(0).log().contains("the clock was set back")
    })
    .await;
    until("the event is retried", async || attempts().await == 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_wrong_clock_is_impaired_and_uses_the_time_of_the_members() {
    let mut cluster = start(3, &Clock::default(), "10m").await;
    let shop = cluster.node(0).tenant("shop").await;
    shop.call(Method::PUT, &kv_path(HOUR), "session")
        .await
        .expect(200);
    let user = cluster.node(0).user(&shop, "ada", json!({})).await;
    let keys = "/v1/admin/namespaces/shop/keys";
    let key = cluster
        .node(0)
        .admin(Method::POST, keys, Some(json!({"expires_in": 1})));
    let key: CreateKeyResponse = key.await.expect(201).parse();
    let expired = shop.with_credential(&key.api_key);
    until("the key expires", async || {
        expired.get(KV_KEY).await.status == 401
    })
    .await;

    let clock = Clock::default();
    cluster.stop(2).await;
    let worker = cluster.add_worker_later();
    for i in [2, worker] {
        cluster
            .node_mut(i)
            .reconfigure(|builder| clock.install(builder));
        cluster.start_node(i).await;
    }
    for error in [-2 * HOUR, 30 * DAY] {
        clock.set_ahead(error);
        for node in [cluster.node(2), cluster.node(worker)] {
            let fault = r#"orama_cluster_node_fault{cause="wrong_clock"}"#;
            node.await_metric(fault, 1.0).await;
            assert!(!node.is_ready().await);
            node.client_for(&shop).get(KV_KEY).await.expect(200);
            node.client("shop", &key.api_key)
                .get(KV_KEY)
                .await
                .expect(401);
            node.client_for(&user).whoami().await;
            let database = Database::for_tenant(&node.client_for(&shop));
            let now = database.value("SELECT unixepoch()", vec![]).await;
            assert!(now.as_u64().unwrap().abs_diff(Timestamp::now().secs()) < 60);
        }
        let status = cluster.operator(0).run(&["cluster", "status"]).await;
        let text = status.expect_code(1).all();
        assert!(
            text.contains("n4 is impaired and fails readiness: its clock"),
            "{text}"
        );
        assert!(cluster.node(0).is_ready().await && cluster.node(1).is_ready().await);
    }
    // It still votes, and keeps the members' time without their quorum.
    cluster.kill(0);
    let write = async || {
        let shop = cluster.node(1).client_for(&shop);
        shop.call(Method::PUT, &kv_path(HOUR), "new").await.status == 200
    };
    until("the two members write", write).await;
    cluster
        .node(2)
        .client_for(&shop)
        .get(KV_KEY)
        .await
        .expect(200);
    clock.set_ahead(0);
    until("it is ready again", async || {
        cluster.node(2).is_ready().await
    })
    .await;
}
