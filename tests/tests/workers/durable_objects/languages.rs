//! Objects in Go and Rust, and their calls to and from JavaScript.

use orama_tests::sql::Database;
use orama_tests::{Node, Orama, Socket, Tenant, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use crate::projects::write;

/// Each function has the name of its language, and a class `Counter`.
const ALL: [&str; 3] = ["go", "rust", "js"];
const COMPILED: [&str; 2] = ["go", "rust"];
const LIVE_OBJECTS: &str = "orama_durable_objects_live";
const GO: &str = include_str!("../../../guests/packages/objects.go");
const RUST: &str = include_str!("../../../guests/packages/objects.rs");
const JS: &str = include_str!("../../../guests/scripts/languages.js");

/// One test, because a node takes long to compile a module in Go.
#[tokio::test(flavor = "multi_thread")]
async fn objects_work_in_every_language() {
    let mut node = Node::start().await;
    let shop = node.tenant("shop").await;
    deploy(&shop).await;
    let database = Database::for_tenant(&shop);
    let table = "CREATE TABLE seats (name TEXT PRIMARY KEY)";
    database.exec(table, vec![]).await.done();

    every_language_calls_every_other(&shop).await;
    for language in COMPILED {
        invalid_calls_say_why(&shop, language).await;
        only_a_reset_or_a_transaction_undoes_writes(&shop, language).await;
        alarm_runs(&shop, language).await;
        statement_commits_with_the_object(&shop, language).await;
        call_into_its_own_chain_fails(&shop, language).await;
    }
    tokio::join!(deadlock_times_out(&shop), wait_times_out(&shop));
    let rooms = [open_chat(&shop, "go").await, open_chat(&shop, "rust").await];
    node.await_metric(LIVE_OBJECTS, 0.0).await;
    for room in rooms {
        chat_continues_after_hibernation(room).await;
    }

    node.crash_and_restart().await;
    for language in COMPILED {
        let entries = call(language, "shared", "entries", json!([""]));
        assert_eq!(value(&shop, "js", entries).await, json!({"n": 6}));
    }
}

async fn deploy(shop: &Tenant) {
    let orama = Orama::for_tenant(shop).with_rust();
    orama.ok(&["function", "init", "in-go"]).await;
    orama
        .ok(&["function", "init", "in-rust", "--language", "rust"])
        .await;
    for (name, file, source, settings) in [
        ("go", "function.go", GO, "timeout: 60"),
        ("rust", "src/main.rs", RUST, "timeout: 5"),
        (
            "js",
            "function.js",
            JS,
            "timeout: 60\ncompatibility: workers",
        ),
    ] {
        let dir = orama.home().join(format!("in-{name}"));
        let yaml = format!("name: {name}\npublic: true\ndurable_objects: [Counter]\n{settings}\n");
        write(&dir, &[("function.yaml", &yaml), (file, source)]);
        orama.ok_in(&dir, &["function", "deploy"]).await;
    }
}

/// Describes a call of an object, for the guests to make.
fn call(function: &str, name: &str, method: &str, args: Value) -> Value {
    let mut call = json!({"function": function, "name": name, "method": method});
    call["args"] = args;
    call
}

/// Lets the function `caller` make a call. The outcome has `value`, or `error` with its flags.
async fn perform(shop: &Tenant, caller: &str, call: Value) -> Value {
    let reply = shop.invoke(caller, call.to_string()).await;
    reply.expect(200).json()
}

async fn value(shop: &Tenant, caller: &str, call: Value) -> Value {
    let outcome = perform(shop, caller, call).await;
    let value = outcome.get("value");
    value.unwrap_or_else(|| panic!("{outcome}")).clone()
}

#[track_caller]
fn assert_mentions(outcome: &Value, words: &str) {
    assert!(outcome.to_string().contains(words), "{outcome}");
}

async fn every_language_calls_every_other(shop: &Tenant) {
    for (earlier, caller) in ALL.into_iter().enumerate() {
        for owner in ALL {
            let add = call(owner, "shared", "add", json!(["n", 2]));
            assert_eq!(value(shop, caller, add).await, 2 * (earlier + 1));

            let add = call(owner, &format!("from-{caller}"), "add", json!(["é\n", 1]));
            let relay = call(caller, "relay", "relay", json!([add]));
            assert_eq!(value(shop, "js", relay).await, json!({"value": 1}));

            let thrown = perform(shop, caller, call(owner, "a", "end", json!(["error"]))).await;
            let expected = json!({"error": "on purpose", "remote": true, "reset": false});
            assert_eq!(thrown, expected, "{caller} calls {owner}");

            // JavaScript streams the larger body.
            for size in [5, 600_000] {
                let fetch = call(owner, "a", "fetch", json!([size]));
                let response = value(shop, caller, fetch).await;
                assert_eq!(response, json!([201, "PUT /a c d", size]));
            }

            let path = format!("/v1/invoke/shop/{caller}/a?to={owner}&b=c");
            let forwarded = shop.call(Method::POST, &path, "hello").await.expect(201);
            assert_eq!(forwarded.text(), "hello");
            assert!(forwarded.header("x-out").starts_with("POST /a c"));
        }
    }
    for caller in COMPILED {
        let epoch = value(shop, caller, call("js", "a", "epoch", json!([]))).await;
        assert_eq!(epoch, "1970-01-01T00:00:00.000Z");
        let counts = value(shop, "js", call(caller, "a", "addDate", json!([]))).await;
        assert_eq!(counts, json!([1, 3]));
        let mut socket = join(shop, caller, "js", "ada").await;
        assert_eq!(socket.exchange("hi").await, "hi");
    }
}

async fn invalid_calls_say_why(shop: &Tenant, language: &str) {
    for (method, args, words) in [
        ("add", json!(["n", "1"]), "argument 2 has the wrong type"),
        ("missing", json!([]), "the class Counter has no method"),
    ] {
        let outcome = perform(shop, "js", call(language, "a", method, args)).await;
        assert_mentions(&outcome, words);
    }
    let path = format!("/v1/invoke/shop/{language}/?to={language}&user=ada");
    shop.get(&path).await.expect(426);
}

async fn only_a_reset_or_a_transaction_undoes_writes(shop: &Tenant, language: &str) {
    let end = |how: &str| call(language, "endings", "end", json!([how]));
    for (how, is_reset) in [
        ("error", false),
        ("rollback", false),
        ("panic", true),
        ("split", true),
        ("abort", true),
    ] {
        let outcome = perform(shop, language, end(how)).await;
        assert_mentions(&outcome, "on purpose");
        assert_eq!(outcome["reset"], is_reset, "{outcome}");
    }
    let entries = async |prefix: &str| {
        let list = call(language, "endings", "entries", json!([prefix]));
        value(shop, language, list).await
    };
    // `split` wrote its key before a call of another object, and `after` between that call and a panic.
    assert_eq!(entries("").await, json!({"error": 1, "split": 1}));
    assert_eq!(entries("s").await, json!({"split": 1}));
    assert_eq!(value(shop, language, end("clear")).await, true);
    assert_eq!(entries("").await, json!({}));
}

async fn alarm_runs(shop: &Tenant, language: &str) {
    value(shop, language, call(language, "clock", "wake", json!([]))).await;
    eventually(async || {
        let list = call(language, "clock", "entries", json!([""]));
        let entries = value(shop, language, list).await;
        let has_run = entries == json!({"alarms": 1});
        has_run.then_some(()).ok_or(entries.to_string())
    })
    .await;
}

async fn statement_commits_with_the_object(shop: &Tenant, language: &str) {
    let book = |name: &str| call(language, name, "book", json!([language]));
    value(shop, language, book("first")).await;
    let count = "SELECT count(*) FROM seats WHERE name = ?";
    let database = Database::for_tenant(shop);
    assert_eq!(database.value(count, vec![json!(language)]).await, 1);

    let taken = perform(shop, language, book("second")).await;
    assert_eq!(taken["reset"], true, "{taken}");
    let entries = call(language, "second", "entries", json!([""]));
    assert_eq!(value(shop, language, entries).await, json!({}));
}

async fn call_into_its_own_chain_fails(shop: &Tenant, language: &str) {
    let back = call(language, "cycle", "add", json!(["n", 1]));
    let mut routes = vec![back.clone()];
    for other in ALL {
        let mut through_function = back.clone();
        through_function["via"] = other.into();
        routes.push(through_function);
        routes.push(call(other, "between", "relay", json!([back])));
    }
    for route in routes {
        let outcome = value(shop, "js", call(language, "cycle", "relay", json!([route]))).await;
        assert_mentions(&outcome, "is itself waiting for this call");
    }
    assert_eq!(value(shop, "js", back).await, 1);
}

/// An object that takes one event at a time would otherwise block all its callers.
async fn wait_times_out(shop: &Tenant) {
    let outcome = perform(shop, "js", call("rust", "stuck", "end", json!(["hang"]))).await;
    assert_mentions(&outcome, "execution timeout");
    assert_eq!(
        value(shop, "js", call("rust", "stuck", "add", json!(["n", 1]))).await,
        1
    );
}

/// Two objects call each other in separate chains. The one in Rust has the shorter timeout.
async fn deadlock_times_out(shop: &Tenant) {
    let meet = |own: &str, other: &str| {
        let add = call(other, "deadlock", "add", json!(["n", 1]));
        call(own, "deadlock", "meet", json!([add]))
    };
    let (go, rust) = tokio::join!(
        value(shop, "js", meet("go", "rust")),
        value(shop, "js", meet("rust", "go")),
    );
    assert_mentions(&rust, "possibly because of a deadlock");
    assert_eq!(go, json!({"value": 1}));
    // The abandoned call never starts.
    let entries = call("go", "deadlock", "entries", json!([""]));
    assert_eq!(value(shop, "js", entries).await, json!({}));
}

/// Opens a socket to the room of `owner`, through the function `front`.
async fn join(shop: &Tenant, front: &str, owner: &str, user: &str) -> Socket {
    let path = format!("/v1/invoke/shop/{front}/?to={owner}&user={user}");
    Socket::at(&shop.url(), &path).await.unwrap()
}

async fn open_chat(shop: &Tenant, language: &str) -> [Socket; 3] {
    let mut ada = join(shop, "go", language, "ada").await;
    let mut bob = join(shop, "rust", language, "bob").await;
    let mut cy = join(shop, "js", language, "cy").await;
    assert_eq!(ada.exchange("hello").await, "ada: hello");
    for socket in [&mut bob, &mut cy] {
        assert_eq!(socket.next().await.unwrap(), "ada: hello");
    }
    let echo = bob.exchange_binary(b"\xff\0").await;
    assert!(echo.is_binary());
    assert_eq!(echo.into_data(), b"\xff\0".to_vec());
    [ada, bob, cy]
}

async fn chat_continues_after_hibernation([mut ada, mut bob, cy]: [Socket; 3]) {
    assert_eq!(ada.exchange("ping").await, "pong");
    cy.close().await;
    for socket in [&mut ada, &mut bob] {
        assert_eq!(socket.next().await.unwrap(), "cy: left");
    }
    bob.send("close").await;
    assert_eq!(bob.next().await, Err(Some(4000)));
    // The client's Close frame may still cause "bob: left".
    ada.send("panic").await;
    let closed = loop {
        if let Err(code) = ada.next().await {
            break code;
        }
    };
    assert_eq!(closed, Some(1012));
}
