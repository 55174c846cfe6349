//! No accepted message is lost or handled too often, whatever happens to its consumer.

use orama_tests::{Node, Orama, Subscriber, SubscriberEvent, guests};
use reqwest::Method;
use serde_json::{Value, json};

use super::{Shop, await_value, jobs, planned, write_project};

impl Shop {
    /// Limits the queued events of each function to 128 KiB, and its dead letters too.
    async fn with_small_queues(node: &Node) -> Self {
        let shop = Self::on(node).await;
        let limit = json!({"limits": {"database_bytes": "1MiB"}});
        let request = node.admin_request(Method::PATCH, "/v1/admin/namespaces/shop/limits");
        let response = request.json(&limit).send().await.unwrap();
        assert!(response.status().is_success());
        shop
    }

    /// Sends messages of 10 kB until one is rejected with `error`. Returns how many were accepted.
    async fn fill(&self, plan: &[&str], error: &str) -> u64 {
        for n in 0..20 {
            let body = json!({"n": n, "plan": plan, "padding": "x".repeat(10_000)});
            let batch = json!([{ "body": body }]).to_string();
            let reply = self.0.invoke("producer", batch).await;
            if reply.status != 200 {
                assert!(reply.text().contains(error), "{reply:?}");
                return n;
            }
        }
        panic!("no message was rejected");
    }

    /// Waits until a function has this many dead letters, and checks that none was deleted.
    async fn await_dead_letters(&self, function: &str, count: u64) {
        let path = format!("/v1/functions/{function}/dead-letters");
        await_value(json!([count, 0]), async || {
            let list = self.0.get(&path).await.expect(200).json();
            json!([list["total"], list["dropped"]])
        })
        .await;
    }
}

fn first_attempts(function: &str, count: u64) -> String {
    let deliveries: Vec<_> = (0..count).map(|n| format!("{function}:{n}#1")).collect();
    deliveries.join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn full_queue_rejects_senders_and_keeps_its_messages() {
    let node = Node::start().await;
    let shop = Shop::with_small_queues(&node).await;
    shop.deploy("a", jobs()).await.expect_code(0);
    shop.post("/v1/functions/a/triggers", json!({"topic": "news"}))
        .await;
    shop.post("/v1/functions/a/disable", json!({})).await;
    assert_eq!(shop.fill(&[], "too many events wait for").await, 13);

    let news = json!({"topic": "news", "data_base64": "e30="});
    let published = shop.0.json(Method::POST, "/v1/pubsub/publish", &news);
    published.await.expect(429);
    shop.post("/v1/functions/a/enable", json!({})).await;
    assert_eq!(shop.deliveries().await, first_attempts("a", 13));

    // The same holds while the circuit breaker is open.
    let failing = json!([{"queue": "jobs", "max_batch_size": 1, "max_batch_timeout": 0, "retry_delay": 3600}]);
    shop.deploy("a", failing).await.expect_code(0);
    shop.send((0..5).map(|n| planned(n, &["throw"]))).await;
    shop.await_query("SELECT count(*) FROM seen", 5).await;
    assert_eq!(shop.fill(&["throw"], "too many events wait for").await, 13);
    shop.await_query("SELECT count(*) > 5 FROM seen", 1).await;
    assert_eq!(shop.dead_letters("a").await, json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_outlive_their_consumer() {
    let node = Node::start().await;
    let shop = Shop::with_small_queues(&node).await;
    // Twelve messages fit among the dead letters, and the last one stays queued.
    assert_eq!(shop.fill(&[], "no enabled consumer").await, 13);
    shop.await_dead_letters("producer", 12).await;
    let list = shop.0.get("/v1/queues").await.json();
    assert_eq!(list["queues"][0]["waiting"], 1);

    shop.deploy("a", jobs()).await.expect_code(0);
    shop.post("/v1/functions/a/disable", json!({})).await;
    shop.send([planned(100, &[]), planned(101, &[])]).await;
    let deleted = shop.0.call(Method::DELETE, "/v1/functions/a", "").await;
    deleted.expect(200);
    await_value(json!(true), async || {
        let letters = shop.dead_letters("a").await;
        json!(letters.as_array().unwrap().len() >= 2)
    })
    .await;
    let list = shop.0.get("/v1/queues").await.json();
    let mut queues = list["queues"].as_array().unwrap().iter();
    assert!(queues.any(|it| it["function"] == "a"), "{list}");
    shop.deploy("b", jobs()).await.expect_code(0);
    shop.post("/v1/functions/a/dead-letters/retry", json!({}))
        .await;
    let sql = "SELECT count(*) FROM seen WHERE label = 'b' AND n >= 100 AND attempts = 1";
    shop.await_query(sql, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_messages_get_their_attempts_and_are_announced() {
    let node = Node::start().await;
    let shop = Shop::on(&node).await;
    let mut subscriber = Subscriber::open(&shop.0, "failures").await;
    let deploy = async |size: u32| {
        let dir = tempfile::tempdir().unwrap();
        let consumer = json!({"queue": "jobs", "max_batch_size": size, "max_batch_timeout": 0, "max_retries": 0});
        write_project(dir.path(), "a", json!([consumer]));
        let manifest = "wrangler: true\ndlq_topic: failures\n";
        std::fs::write(dir.path().join("function.yaml"), manifest).unwrap();
        let orama = Orama::for_tenant(&shop.0);
        orama.ok_in(dir.path(), &["function", "deploy"]).await;
    };
    // Seven single messages open the circuit breaker while some still run. Then one batch fails as a whole.
    for (size, count) in [(1, 7), (10, 3)] {
        deploy(size).await;
        shop.send((0..count).map(|n| planned(n, &["throw"]))).await;
        assert_eq!(shop.deliveries().await, first_attempts("a", count));
        for _ in 0..count {
            let SubscriberEvent::Message(notice) = subscriber.next().await else {
                panic!("the subscription has ended");
            };
            let notice: Value = serde_json::from_slice(&notice).unwrap();
            assert_eq!(notice["trigger_type"], "queue");
            assert_eq!(notice["attempts"], 1);
        }
    }
    shop.await_dead_letters("a", 10).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_is_rejected_if_a_queue_would_have_no_working_consumer_or_two() {
    let node = Node::start().await;
    let shop = Shop::on(&node).await;
    let orama = Orama::for_tenant(&shop.0);
    let dir = tempfile::tempdir().unwrap();
    let rejected = async |project: &str, args: &[&str], error: &str| {
        let output = orama.run_in(&dir.path().join(project), args).await;
        let text = output.all();
        assert!(output.code != 0 && text.contains(error), "{text}");
    };

    write_project(&dir.path().join("canary"), "producer", jobs());
    let canary = ["function", "deploy", "--canary", "10"];
    rejected("canary", &canary, "a canary cannot add the consumer").await;

    // The CLI finds this conflict by itself, so the test uses the HTTP API.
    let upload = shop.0.request(Method::POST, "/v1/modules");
    let stored: Value = upload
        .body(guests::constant("1"))
        .send()
        .await
        .unwrap()
        .json()
        .await
        .unwrap();
    let functions = ["a", "b"].map(|name| {
        let metadata = json!({"name": name, "queue_consumers": jobs()});
        json!({"metadata": metadata, "wasm_cid": stored["wasm_cid"], "proof": stored["proof"]})
    });
    let both = json!({ "functions": functions });
    let reply = shop.0.json(Method::POST, "/v1/deployments", &both).await;
    assert!(reply.expect(409).text().contains("both consume queue"));
    shop.0.get("/v1/functions/a").await.expect(404);

    write_project(&dir.path().join("idle"), "a", jobs());
    let script = "export default { fetch: () => new Response() };";
    std::fs::write(dir.path().join("idle/index.js"), script).unwrap();
    rejected(
        "idle",
        &["function", "deploy"],
        "exports no handler `queue`",
    )
    .await;

    shop.deploy("a", jobs()).await.expect_code(0);
    shop.deploy("a", json!([])).await.expect_code(0);
    shop.deploy("b", jobs()).await.expect_code(0);
    let rollback = ["function", "rollback", "a"];
    rejected("idle", &rollback, "already has the consumer b").await;

    // A canary may change a consumer that exists.
    let project = dir.path().join("change");
    write_project(&project, "b", json!([{"queue": "jobs"}]));
    orama.ok_in(&project, &canary).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn canary_is_rejected_over_a_consumer_that_discards() {
    let node = Node::start().await;
    let shop = Shop::on(&node).await;
    shop.deploy("a", jobs()).await.expect_code(0);
    shop.post("/v1/functions/a/disable?discard=1", json!({}))
        .await;

    let dir = tempfile::tempdir().unwrap();
    write_project(dir.path(), "producer", jobs());
    let canary = ["function", "deploy", "--canary", "10"];
    let output = Orama::for_tenant(&shop.0).run_in(dir.path(), &canary).await;
    let text = output.all();
    let error = "a canary cannot add the consumer";
    assert!(output.code != 0 && text.contains(error), "{text}");
}
