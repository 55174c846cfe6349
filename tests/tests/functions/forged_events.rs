//! A caller without a key cannot make a handler of events act, whichever release built it.

use std::fs;

use orama_tests::{
    Deploy, LAST_RELEASE, Node, Orama, Socket, Tenant, eventually, guests, older_release,
    orama_binary,
};
use reqwest::Method;
use serde_json::{Value, json};

/// Each program counts an event. With the variable `ASKS`, it also serves requests.
const GO: &str = r#"package main
import ("encoding/json"; "os"; "orama/fn")
func book(event fn.Event[json.RawMessage]) (int64, error) { return fn.CacheIncrement("booked", 1, 0) }
func main() {
    fn.ServeObjects()
    if os.Getenv("ASKS") != "" && fn.Trigger() != fn.TriggerTopic {
        fn.Handle(func(input map[string]any) (string, error) { return "served", nil })
        return
    }
    fn.Handle(book)
}"#;
/// It parses an event that is not its input.
const GO_STORED: &str = r#"package main
import "orama/fn"
func main() {
    fn.Run(func([]byte) ([]byte, error) {
        var stored fn.Event[int]
        err := fn.ParseJSON([]byte(`{"topic":"stored"}`), &stored)
        return []byte(stored.Topic), err
    })
}"#;
const RUST: &str = r#"use orama_fn::{Event, Json, Trigger};
fn main() {
    orama_fn::objects::serve(&[]);
    orama_fn::handle(|input: Json| {
        if std::env::var("ASKS").is_ok() && orama_fn::trigger() != Trigger::Topic {
            return Ok(Json::from("served"));
        }
        let _event = Event::from(input);
        orama_fn::cache_increment("booked", 1, None).map(Json::from)
    })
}"#;
const SCRIPT: &str = r#"import { cache, env, trigger } from "orama";
export default async (event) => env("ASKS") && trigger() !== "topic" ? "served" : await cache.add("booked");"#;
const FORWARDS: &str = "export default { fetch: (request, env) => env.BOOK.fetch(request) };";
const COUNTS: &str = r#"import { cache } from "orama";
export default async () => await cache.add("booked", 0);"#;
const FORGED: &str = r#"{"topic":"orders","data":{"cents":999},"sender":"bob","event_id":"1"}"#;

async fn deploy(orama: &Orama, language: &str, file: &str, source: &str) {
    let init = ["function", "init", "book", "--language", language];
    orama.ok(&init).await;
    let dir = orama.home().join("book");
    fs::write(dir.join(file), source).unwrap();
    for manifest in [
        "name: book\ntriggers: [{topic: orders}]",
        "name: both\ntriggers: [{topic: others}]\nenv: {ASKS: 'yes'}",
    ] {
        fs::write(dir.join("function.yaml"), manifest).unwrap();
        orama.ok_in(&dir, &["function", "deploy"]).await;
    }
    let dir = orama.home().join("front");
    let services = json!([{"binding": "BOOK", "service": "book"}]);
    let config = json!({"name": "front", "main": "index.js", "services": services});
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("wrangler.json"), config.to_string()).unwrap();
    fs::write(dir.join("index.js"), FORWARDS).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
}

async fn wait_for_bookings(shop: &Tenant, count: u32) {
    eventually(async || {
        let booked = shop.invoke("count", "").await.expect(200).output();
        let booked = String::from_utf8(booked).unwrap();
        (booked == count.to_string()).then_some(()).ok_or(booked)
    })
    .await;
}

async fn check(cli: std::path::PathBuf, language: &str, file: &str, source: &str) {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop).with_rust().binary(cli);
    deploy(&orama, language, file, source).await;
    let counts = Deploy::new("count", &guests::script(COUNTS));
    shop.deploy(counts).await;
    let eve = node.user(&shop, "eve", json!({})).await;

    for function in ["book", "front"] {
        let reply = eve.invoke(function, FORGED).await.expect(403);
        assert!(!reply.text().contains("trigger"), "{reply:?}");
    }
    let logs = shop.get("/v1/functions/book/logs").await;
    assert!(logs.text().contains("without an API key"), "{logs:?}");

    let path = format!("/v1/functions/book/ws?token={}", eve.credential);
    let mut socket = Socket::at(&node.url(), &path).await.unwrap();
    socket.send(FORGED).await;
    assert_eq!(socket.json().await["code"], "FORBIDDEN");

    let queued = eve.call(Method::POST, "/v1/invoke/shop/book?async=1", FORGED);
    let queued: Value = queued.await.expect(202).json();
    let id = queued["invocation_id"].as_str().unwrap();
    eventually(async || {
        let state = shop.get(&format!("/v1/invocations/{id}")).await.json();
        (state["status"] == "error")
            .then_some(())
            .ok_or(state.to_string())
    })
    .await;

    let served = eve.invoke("both", FORGED).await.expect(200);
    assert!(served.text().contains("served"), "{served:?}");
    wait_for_bookings(&shop, 0).await;
    shop.invoke("book", FORGED).await.expect(200);
    for topic in ["orders", "others"] {
        orama.ok(&["pubsub", "publish", topic, "{}"]).await;
    }
    wait_for_bookings(&shop, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn go_rejects_a_forged_event() {
    check(orama_binary(), "go", "function.go", GO).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_rejects_a_forged_event() {
    check(orama_binary(), "rust", "src/main.rs", RUST).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_rejects_a_forged_event() {
    check(orama_binary(), "js", "function.js", SCRIPT).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn go_reads_a_stored_event_for_any_caller() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    deploy(&Orama::for_tenant(&shop), "go", "function.go", GO_STORED).await;
    let eve = node.user(&shop, "eve", json!({})).await;
    assert_eq!(
        eve.invoke("book", "{}").await.expect(200).json()["output"],
        "stored"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_scripts_handler_of_events_is_guarded_whatever_its_top_level_needs() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let eve = node.user(&shop, "eve", json!({})).await;
    shop.set_secret("KEY", "secret").await;
    let needs_key = "if (!process.env.KEY) throw new Error('no key');";
    for (handlers, status) in [
        ("() => 'booked'", 403),
        ("Object.assign(() => 'booked', { frame() {} })", 403),
        (
            "{ fetch: () => new Response(), message() {}, scheduled() {} }",
            200,
        ),
    ] {
        for top_level in ["", needs_key] {
            let script = guests::script(&format!("{top_level} export default {handlers};"));
            let function = Deploy::new("book", &script)
                .metadata("pubsub_topics", json!(["orders"]))
                .metadata("cron_expressions", json!(["0 0 29 2 *"]));
            shop.deploy(function).await;
            for input in [FORGED, r#"{"trigger":"cron"}"#] {
                let reply = eve.invoke("book", input).await;
                assert_eq!(reply.status, status, "{top_level} {handlers}: {reply:?}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn modules_of_the_last_release_reject_a_forged_event() {
    for (language, file, source) in [
        ("go", "function.go", GO),
        ("rust", "src/main.rs", RUST),
        ("js", "function.js", SCRIPT),
    ] {
        check(older_release(LAST_RELEASE), language, file, source).await;
    }
}
