//! Everything that is deleted by age, beside a cluster whose clock has settled and that therefore does delete it.

use std::collections::BTreeSet;

use orama_tests::size;
use reqwest::multipart::{Form, Part};

use super::*;

const APP: &str = "export default { fetch: () => new Response('done'), async workflow() {} };";

/// A namespace with one item of each kind, and the path that reads each.
struct Stored {
    shop: Tenant,
    paths: Vec<(&'static str, String)>,
    /// A time in the history.
    time: Timestamp,
}

impl Stored {
    async fn create(node: &Node) -> Self {
        let shop = node.tenant("shop").await;
        shop.deploy(Deploy::new("app", &guests::script(APP))).await;
        let database = Database::for_tenant(&shop);
        database.exec("CREATE TABLE t (n)", vec![]).await.done();
        let time = Timestamp::now();
        database.exec("DROP TABLE t", vec![]).await.done();
        shop.call(Method::PUT, &kv_path(HOUR), "session")
            .await
            .expect(200);
        let form = Form::new()
            .part("file", Part::bytes(&b"draft"[..]))
            .text("pin", "false");
        let upload = shop
            .request(Method::POST, "/v1/storage/upload")
            .multipart(form);
        let file: Value = upload.send().await.unwrap().json().await.unwrap();
        shop.json(Method::POST, "/v1/functions/app/runs?id=run", &json!({}))
            .await
            .expect(202);
        let invocation = invoke_once(&shop).await;
        let invocation = format!("/v1/invocations/{invocation}");
        until("the run and the invocation end", async || {
            !shop.get("/v1/runs/run").await.json()["run"]["ended_at"].is_null()
                && shop.get(&invocation).await.json()["status"] == "success"
        })
        .await;
        let paths = vec![
            ("KV", KV_KEY.to_owned()),
            (
                "file",
                format!("/v1/storage/status/{}", file["cid"].as_str().unwrap()),
            ),
            ("run", "/v1/runs/run".to_owned()),
            ("result", invocation),
        ];
        Self { shop, paths, time }
    }

    /// The kinds that still exist. The clock must be right, because reads skip what has expired.
    async fn kinds(&self, node: &Node) -> BTreeSet<&'static str> {
        let shop = node.client_for(&self.shop);
        let mut kinds = BTreeSet::new();
        for (kind, path) in &self.paths {
            let reply = shop.get(path).await;
            if reply.status != 404 {
                reply.expect(200);
                kinds.insert(*kind);
            }
        }
        let query = json!({"at": self.time, "sql": "SELECT count(*) FROM t"});
        let past = shop
            .json(Method::POST, "/v1/rqlite/history/query", &query)
            .await;
        kinds.extend((past.status == 200).then_some("history"));
        kinds.extend((shop.logs("app").await.count > 0).then_some("logs"));
        let audit = shop.get("/v1/audit?action=function").await.expect(200);
        kinds.extend(audit.text().contains("function.deploy").then_some("audit"));
        kinds
    }
}

/// Returns the invocation that has this idempotency id.
async fn invoke_once(shop: &Tenant) -> String {
    let request = shop.request(Method::POST, "/v1/functions/app/invoke?async=1");
    let response = request
        .header("Orama-Invocation-Id", "once")
        .body("{}")
        .send();
    let accepted: Value = response.await.unwrap().json().await.unwrap();
    accepted["invocation_id"].as_str().unwrap().to_owned()
}

/// Every kind of deletion runs soon after a start.
async fn restart(cluster: &mut Cluster) {
    // The jump makes sweeps due, which the stop may interrupt.
    cluster.allow_error("it was shut down");
    for i in 0..cluster.len() {
        cluster.stop(i).await;
    }
    cluster.start_all().await;
}

async fn a_jump_deletes_only_once_it_has_settled(members: usize) {
    let clock = Clock::default();
    let settled_clock = Clock::default();
    let mut cluster = start(members, &clock, "10m").await;
    let mut settled = start(1, &settled_clock, "1s").await;
    let stored = Stored::create(cluster.node(0)).await;
    let expiring = Stored::create(settled.node(0)).await;
    let invocation = invoke_once(&stored.shop).await;
    let entry = json!({"dmap": "default", "key": "k", "value": 1, "ttl": "1h"});
    stored
        .shop
        .json(Method::POST, "/v1/cache/put", &entry)
        .await
        .expect(200);
    let all = stored.kinds(cluster.node(0)).await;
    assert_eq!(all.len(), 7, "{all:?}");

    // First the clock jumps while the nodes run.
    clock.set_ahead(500 * DAY);
    await_log(cluster.node(0), "the clock has jumped forward").await;
    let other = json!({"dmap": "default", "key": "other", "value": 1});
    stored
        .shop
        .json(Method::POST, "/v1/cache/put", &other)
        .await
        .expect(200);
    assert_eq!(invoke_once(&stored.shop).await, invocation);
    clock.set_ahead(0);
    let key = json!({"dmap": "default", "key": "k"});
    stored
        .shop
        .json(Method::POST, "/v1/cache/get", &key)
        .await
        .expect(200);

    // Then they start with it, which looks like an outage.
    clock.set_ahead(500 * DAY);
    restart(&mut cluster).await;
    settled_clock.skip_ahead(settled.node(0), 500 * DAY).await;
    restart(&mut settled).await;
    // The audit log is pruned only a minute after a start.
    let remaining = size(1, 0);
    until("the settled cluster deletes", async || {
        expiring.kinds(settled.node(0)).await.len() <= remaining
    })
    .await;

    clock.set_ahead(0);
    assert_eq!(stored.kinds(cluster.node(0)).await, all);
    let shop = cluster.node(0).client_for(&stored.shop);
    assert_eq!(invoke_once(&shop).await, invocation);
}

#[tokio::test(flavor = "multi_thread")]
async fn on_one_node_a_jump_deletes_only_once_it_has_settled() {
    a_jump_deletes_only_once_it_has_settled(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_three_nodes_a_jump_deletes_only_once_it_has_settled() {
    a_jump_deletes_only_once_it_has_settled(3).await;
}
