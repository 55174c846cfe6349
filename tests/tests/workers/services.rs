//! Service bindings between functions of one namespace. Clients are anonymous, so no privilege hides a missing check.

use std::fs;
use std::path::Path;

use orama_proto::invocation::{InvocationStatus, Trigger};
use orama_proto::limits::CALL_DEPTH_MAX;
use orama_tests::sql::Database;
use orama_tests::{
    Deploy, Node, Orama, Reply, Socket, Tenant, await_record, eventually, guests, http_client,
};
use reqwest::Method;
use serde_json::{Value, json};

const GUESTS: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/guests/workers/service-bindings"
);
const FRONT: &str = "/v1/invoke/shop/front";

struct App {
    node: Node,
    shop: Tenant,
    database: Database,
}

impl App {
    async fn start() -> Self {
        let node = Node::start().await;
        let shop = node.tenant("shop").await;
        let database = Database::for_tenant(&shop);
        let create = "CREATE TABLE marks(text)";
        database.exec(create, Vec::new()).await.done();
        shop.deploy(Deploy::new("go", &guests::go("echo"))).await;
        let guarded = Deploy::new("guarded", &guests::constant("inside"));
        shop.deploy(guarded.metadata("invocable_by", json!(["back"])))
            .await;
        let orama = Orama::for_tenant(&shop);
        for worker in ["back", "front"] {
            let copy = orama.home().join(worker);
            fs::create_dir(&copy).unwrap();
            for file in ["function.yaml", "wrangler.toml", "index.js"] {
                fs::copy(Path::new(GUESTS).join(worker).join(file), copy.join(file)).unwrap();
            }
            orama.ok_in(copy, &["function", "deploy"]).await;
        }
        Self {
            node,
            shop,
            database,
        }
    }

    fn request(&self, method: Method, path: &str) -> reqwest::RequestBuilder {
        http_client().request(method, format!("{}{FRONT}/{path}", self.node.url()))
    }

    async fn get(&self, path: &str) -> Reply {
        let path = format!("{FRONT}/{path}");
        self.node.anonymous(Method::GET, &path, "").await
    }

    async fn post(&self, path: &str, body: impl Into<Vec<u8>>) -> Reply {
        let path = format!("{FRONT}/{path}");
        self.node.anonymous(Method::POST, &path, body).await
    }

    /// Calls `BINDING/METHOD` with an array of arguments.
    async fn call(&self, method: &str, args: Value) -> Reply {
        self.post(&format!("call/{method}"), args.to_string()).await
    }

    async fn mark(&self, text: &str) {
        let insert = "INSERT INTO marks VALUES (?)";
        self.database.exec(insert, vec![json!(text)]).await.done();
    }

    async fn await_mark(&self, text: &str) {
        eventually(async || {
            let count = "SELECT count(*) FROM marks WHERE text = ?";
            let is_there = self.database.value(count, vec![json!(text)]).await == 1;
            is_there.then_some(()).ok_or(format!("no mark {text:?}"))
        })
        .await;
    }
}

/// Asserts that the calling Worker has caught an error with all `words`.
#[track_caller]
fn expect_caught(reply: &Reply, words: &[&str]) {
    let has_words = words.iter().all(|word| reply.text().contains(word));
    assert!(reply.status == 502 && has_words, "{words:?}: {reply:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_call_services() {
    let app = App::start().await;
    a_private_worker_serves_requests_and_calls(&app).await;
    clients_cannot_reach_a_named_entrypoint(&app).await;
    another_language_serves_only_requests(&app).await;
    invocable_by_counts_the_direct_caller(&app).await;
    calls_have_a_depth_limit(&app).await;
    a_callee_has_a_record_in_its_callers_trace(&app).await;
    bodies_are_streamed(&app).await;
    background_work_outlives_the_caller(&app).await;
    sockets_and_objects_use_bindings(&app).await;
    a_missing_service_is_an_error(&app).await;
}

async fn a_private_worker_serves_requests_and_calls(app: &App) {
    let direct = app.node.anonymous(Method::GET, "/v1/invoke/shop/back", "");
    direct.await.expect(401);

    let request = app
        .request(Method::PUT, "fetch/BACK/describe?size=2")
        .header("x-color", "red")
        .body("socks");
    let response = request.send().await.unwrap();
    assert_eq!(response.status(), 201);
    assert_eq!(response.headers()["x-from"], "back");
    let url = "https://inner.test/describe?size=2";
    let expected = json!({"method": "PUT", "url": url, "color": "red", "body": "socks"});
    assert_eq!(response.json::<Value>().await.unwrap(), expected);
    assert_eq!(app.get("fetch/STOCK/").await.text(), "stock");

    let greeting = app.call("BACK/greet", json!(["ann"])).await;
    assert_eq!(greeting.expect(200).json(), "hello, ann");
    let sum = app.call("STOCK/add", json!([2, 3])).await;
    assert_eq!(sum.expect(200).json(), 5);
    let failed = app.call("STOCK/fail", json!([])).await;
    expect_caught(&failed, &["RangeError: out of stock"]);
    // Each entrypoint has only its own methods.
    expect_caught(&app.call("BACK/add", json!([2, 3])).await, &["add"]);
}

async fn clients_cannot_reach_a_named_entrypoint(app: &App) {
    let own = app.call("INTERNAL/reveal", json!([])).await;
    assert_eq!(own.expect(200).json(), "the secret");
    assert_eq!(app.get("fetch/INTERNAL/").await.text(), "the secret");

    // The body has the format of a call, and the header that of a call's request head.
    let message = "{\"type\":\"call\",\"method\":\"reveal\",\"entrypoint\":\"Internal\"}\n\0[]";
    for path in ["", "Internal", "Internal/reveal", "?entrypoint=Internal"] {
        let request = app
            .request(Method::POST, path)
            .body(message)
            .header("service", r#"{"entrypoint":"Internal"}"#);
        let response = request.send().await.unwrap();
        assert_eq!(response.text().await.unwrap(), "front", "{path}");
    }
    assert_eq!(app.shop.invoke("front", message).await.text(), "front");
}

async fn another_language_serves_only_requests(app: &App) {
    let echo = app.post("fetch/GO/", "gopher").await;
    assert_eq!(echo.expect(200).text(), "gopher");
    let call = app.call("GO/greet", json!([])).await;
    expect_caught(&call, &["\"go\"", "no RPC methods", "has not run"]);
}

async fn invocable_by_counts_the_direct_caller(app: &App) {
    expect_caught(&app.get("fetch/GUARDED/").await, &["invocable_by"]);
    let through_back = app.get("fetch/BACK/guarded").await;
    assert_eq!(through_back.expect(200).text(), "inside");
}

async fn calls_have_a_depth_limit(app: &App) {
    let deepest = app
        .call("INTERNAL/descend", json!([1]))
        .await
        .expect(200)
        .json();
    assert_eq!(deepest["depth"], CALL_DEPTH_MAX, "{deepest}");
    let limit = format!("{CALL_DEPTH_MAX} deep");
    let error = deepest["error"].as_str().unwrap();
    assert!(error.contains(&limit), "{error}");
}

async fn a_callee_has_a_record_in_its_callers_trace(app: &App) {
    let id = app.get("fetch/BACK/guarded").await.expect(200).request_id();
    let orama = Orama::for_tenant(&app.shop);
    let tree = [
        "└─ front  success",
        "   └─ back  success",
        "      └─ guarded  success",
    ];
    eventually(async || {
        let trace = orama.ok(&["trace", &id]).await;
        let has_line = |start: &&str| trace.lines().any(|line| line.starts_with(*start));
        let is_complete = tree.iter().all(has_line);
        is_complete.then_some(()).ok_or(trace)
    })
    .await;

    let failed = eventually(async || {
        let mut records = app.shop.logs("back").await.invocations.into_iter();
        let failed = records.find(|it| it.http.as_ref().is_some_and(|it| &*it.method == "fail"));
        failed.ok_or("the call of `fail` has no record".to_owned())
    })
    .await;
    assert_eq!(failed.trigger_type, Trigger::Function);
    assert_eq!(failed.status, InvocationStatus::Error, "{failed:?}");
    let error = &failed.error_message;
    assert!(error.starts_with("RangeError: out of stock"), "{error}");
}

async fn bodies_are_streamed(app: &App) {
    let request = app.request(Method::GET, "fetch/BACK/stream");
    let mut response = request.send().await.unwrap();
    assert_eq!(response.chunk().await.unwrap().unwrap(), "a");
    app.mark("release stream").await;
    assert_eq!(response.text().await.unwrap(), "b");

    let steps = app.get("steps/BACK/3").await.expect(200).json();
    assert_eq!(steps, json!({"received": [0, 1, 2], "isDone": true}));

    let large = Vec::from_iter((0..3_000_000).map(|at| (at % 251) as u8));
    let echo = app.post("fetch/BACK/echo", large.clone()).await.expect(200);
    assert!(echo.body == large, "{} bytes", echo.body.len());
}

async fn background_work_outlives_the_caller(app: &App) {
    let replies = [
        ("fetch", app.get("fetch/BACK/later").await),
        ("rpc", app.call("STOCK/later", json!([])).await),
    ];
    for (name, reply) in replies {
        assert!(reply.text().contains("started"), "{reply:?}");
        // The caller has ended once it has its record.
        await_record(&app.shop, "front", &reply.request_id()).await;
        app.mark(&format!("release {name}")).await;
        app.await_mark(&format!("finished {name}")).await;
    }
}

async fn sockets_and_objects_use_bindings(app: &App) {
    let open = async |route: &str| {
        let path = format!("{FRONT}/fetch/BACK/{route}");
        Socket::at(&app.node.url(), &path).await.unwrap()
    };
    let mut plain = open("socket").await;
    assert_eq!(plain.exchange("hello").await, "back got hello");
    assert_eq!(plain.close_with(4001, "").await, Some(4001));

    // The object calls a service for each message.
    let mut clerk = open("clerk-socket").await;
    assert_eq!(clerk.exchange("2").await, "2");
    let called = app.get("fetch/BACK/clerk").await.expect(200).json();
    assert_eq!(called, json!({"total": 3, "guarded": "inside"}));
    assert_eq!(clerk.exchange("4").await, "7");
    let serving = "orama_invocations_with_websocket";
    app.node.await_metric(serving, 0.0).await;
}

async fn a_missing_service_is_an_error(app: &App) {
    let deleted = app.shop.call(Method::DELETE, "/v1/functions/go", "");
    deleted.await.expect(200);
    expect_caught(&app.get("fetch/GO/").await, &["service \"go\" failed"]);
}
