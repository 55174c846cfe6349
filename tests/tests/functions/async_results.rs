//! Results of asynchronous invocations have quotas, expire, and can be deleted.

use std::time::Duration;

use orama_proto::ErrorCode;
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, NodeBuilder, Orama, Tenant, guests};
use reqwest::Method;
use serde_json::{Value, json};

const ANONYMOUS: &str = "/v1/invoke/shop/page?async=1";

async fn await_result(tenant: &Tenant, accepted: &Value) -> Value {
    let id = accepted["invocation_id"].as_str().unwrap();
    loop {
        let state = tenant
            .get(&format!("/v1/invocations/{id}"))
            .await
            .expect(200)
            .json();
        if state["status"] != "pending" {
            return state;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn anonymous_callers_cannot_fill_the_database() {
    // Anonymous callers get 256 KiB.
    let node = NodeBuilder::default()
        .arg("--database-max-bytes=8MiB")
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    let page = guests::script("export default () => 'x'.repeat(200_000)");
    tenant.deploy(Deploy::new("page", &page).public()).await;

    let burst = (0..60).map(|_| node.anonymous(Method::POST, ANONYMOUS, "{}"));
    let burst = futures::future::join_all(burst).await;
    let mut stored_ids = Vec::new();
    for reply in burst.iter().filter(|reply| reply.status != 429) {
        let state = await_result(&tenant, &reply.json()).await;
        match state["error"].as_str() {
            Some(error) => assert!(error.contains("quota"), "{error}"),
            None => stored_ids.push(state["invocation_id"].as_str().unwrap().to_owned()),
        }
    }
    assert_eq!(stored_ids.len(), 2, "outputs within twice the quota");
    let rejected = node.anonymous(Method::POST, ANONYMOUS, "{}").await;
    rejected.expect_error(ErrorCode::RateLimited, &["anonymous", "quota"]);
    let other_tenant = node.tenant("other").await;
    let rejected = other_tenant.call(Method::POST, ANONYMOUS, "{}").await;
    rejected.expect_error(ErrorCode::RateLimited, &["anonymous"]);
    assert!(node.metric("orama_async_over_quota_total").await >= 1.0);

    // The tenant can still fill its database, and callers with an API key have a separate quota.
    let fill = "CREATE TABLE filled AS SELECT zeroblob(900000) FROM json_each('[1,2,3,4,5,6,7]')";
    Database::for_tenant(&tenant)
        .exec(fill, Vec::new())
        .await
        .done();
    let with_api_key = tenant.call(Method::POST, "/v1/functions/page/invoke?async=1", "{}");
    let with_api_key = await_result(&tenant, &with_api_key.await.expect(202).json()).await;
    assert!(with_api_key["output"].as_str().unwrap().len() >= 200_000);

    let orama = Orama::for_tenant(&tenant);
    orama
        .ok(&["function", "result", &stored_ids[0], "--delete"])
        .await;
    let path = format!("/v1/invocations/{}", stored_ids[0]);
    tenant.get(&path).await.expect(404);
    tenant.call(Method::DELETE, &path, "").await.expect(404);
    let accepted = burst.iter().filter(|reply| reply.status == 202).count();
    let deleted = orama.json(&["function", "delete-results", "page"]).await;
    assert_eq!(deleted["count"], accepted);
    node.anonymous(Method::POST, ANONYMOUS, "{}")
        .await
        .expect(202);
}

#[tokio::test]
async fn dead_letters_of_anonymous_callers_count_until_they_are_discarded() {
    let node = NodeBuilder::default()
        .arg("--database-max-bytes=8MiB")
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    let failing = guests::wat(
        r#"(module (memory (export "memory") 1) (func (export "_start") unreachable))"#,
    );
    tenant.deploy(Deploy::new("page", &failing).public()).await;
    let call = async || {
        node.anonymous(Method::POST, ANONYMOUS, "x".repeat(300_000))
            .await
    };

    let failed = await_result(&tenant, &call().await.expect(202).json()).await;
    assert_eq!(failed["status"], "error");
    let delete = async |collection: &str| {
        let path = format!("/v1/functions/page/{collection}");
        let deleted = tenant.call(Method::DELETE, &path, "").await;
        assert_eq!(deleted.expect(200).json()["count"], 1);
    };
    delete("results").await;
    call().await.expect(429);
    delete("dead-letters").await;
    call().await.expect(202);
}

#[tokio::test]
async fn trigger_event_names_the_end_user_who_published() {
    let node = NodeBuilder::default().start().await;
    let tenant = node.tenant("shop").await;
    let database = Database::for_tenant(&tenant);
    database
        .exec("CREATE TABLE seen (sender)", Vec::new())
        .await
        .done();
    let source = "import { db } from 'orama';
        export default { async message(event) { await db.exec('INSERT INTO seen VALUES (?)', event.sender ?? '-'); } }";
    let note = Deploy::new("note", &guests::script(source));
    tenant
        .deploy(note.metadata("pubsub_topics", json!(["chat"])))
        .await;
    Orama::for_tenant(&tenant)
        .ok(&["pubsub", "allow", "chat", "--publish"])
        .await;

    let ada = node.user(&tenant, "ada \"l\"", json!({})).await;
    for publisher in [&ada, &tenant] {
        let message = json!({"topic": "chat", "data_base64": "aGk="});
        publisher
            .json(Method::POST, "/v1/pubsub/publish", &message)
            .await
            .expect(200);
    }
    while database
        .value("SELECT count(*) FROM seen", Vec::new())
        .await
        != 2
    {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let senders = database.query("SELECT sender FROM seen ORDER BY 1", Vec::new());
    assert_eq!(
        senders.await.done(),
        [json!({"sender": "-"}), json!({"sender": "ada \"l\""})]
    );
}

#[tokio::test]
async fn result_quota_follows_the_namespace_database_limit() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let limits = Some(json!({"limits": {"database_bytes": "8MiB"}}));
    let limited = node.admin(Method::PATCH, "/v1/admin/namespaces/shop/limits", limits);
    limited.await.expect(200);
    let page = guests::script("export default () => 'x'.repeat(200_000)");
    tenant.deploy(Deploy::new("page", &page)).await;
    let invoke = async || {
        let path = "/v1/functions/page/invoke?async=1";
        tenant.call(Method::POST, path, "{}").await
    };
    // The sixth result exceeds 1 MiB.
    for _ in 0..6 {
        await_result(&tenant, &invoke().await.expect(202).json()).await;
    }
    invoke()
        .await
        .expect_error(ErrorCode::RateLimited, &["quota"]);
    let fill = "CREATE TABLE filled AS SELECT zeroblob(900000) FROM json_each('[1,2,3,4,5,6,7]')";
    Database::for_tenant(&tenant)
        .exec(fill, Vec::new())
        .await
        .done();
}
