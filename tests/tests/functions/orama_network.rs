//! Compatibility with Orama Network: `invocable_by`, `function_invoke_last_error`, and its routes for versions.

use std::collections::BTreeMap;

use orama_proto::{ErrorCode, asset_archive};
use orama_tests::cluster::Cluster;
use orama_tests::{Deploy, Node, Reply, Socket, Tenant, gate, guests};
use reqwest::Method;
use serde_json::{Value, json};

/// Invokes the function `call`, and returns its output or the error code. Without `call` it returns its caller.
const RELAY: &str = r#"import { caller, invoke, invokeAsync } from "orama";
export default async ({ call, input, later }) => {
  if (!call) return caller().subject ?? "no user";
  const result = later ? invokeAsync(call, input).then(() => "queued") : invoke(call, input);
  return result.catch((error) => error.code);
};"#;

/// Invokes `nobody` and then `inner`, and writes the output or the last error. It traps if it gets both or neither.
const CALLS_INNER: &str = r#"(module
    (import "env" "function_invoke" (func $invoke (param i32 i32 i32 i32) (result i64)))
    (import "env" "function_invoke_last_error" (func $last_error (result i64)))
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1) (data (i32.const 64) "nobodyinner")
    (func (export "malloc") (param i32) (result i32) (i32.const 1024))
    (func (export "_start") (local $result i64) (local $error i64)
        (if (i64.ne (call $last_error) (i64.const 0)) (then unreachable))
        (drop (call $invoke (i32.const 64) (i32.const 6) (i32.const 0) (i32.const 0)))
        (local.set $result (call $invoke (i32.const 70) (i32.const 5) (i32.const 0) (i32.const 0)))
        (local.set $error (call $last_error))
        (if (i32.eq (i64.eqz (local.get $result)) (i64.eqz (local.get $error))) (then unreachable))
        (i32.store (i32.const 0) (i32.const 1024))
        (i32.store (i32.const 4) (i32.wrap_i64 (i64.or (local.get $result) (local.get $error))))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

fn behind_router(deploy: Deploy) -> Deploy {
    deploy.public().metadata("invocable_by", json!(["router"]))
}

#[track_caller]
fn expect_not_invocable(reply: Reply) {
    reply.expect_error(ErrorCode::FunctionNotDirectlyInvocable, &["invocable_by"]);
}

async fn relay(tenant: &Tenant, function: &str, input: Value) -> Value {
    let reply = tenant.invoke(function, input.to_string()).await;
    reply.expect(200).json()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_listed_functions_invoke_a_function_and_errors_have_codes() {
    let node = Node::builder()
        .arg("--base-domain")
        .arg("example.com")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let ada = node.user(&shop, "ada", json!({})).await;
    let module = guests::script(RELAY);
    for name in ["router", "other", "inner"] {
        shop.deploy(Deploy::new(name, &module).public()).await;
    }
    let echo = guests::script("export default { frame: (_, data) => data }");
    let room = || Deploy::new("room", &echo).metadata("ws_persistent", json!(true));
    shop.deploy(room()).await;
    let mut per_frame = Socket::open(&ada, "inner").await;
    let mut persistent = Socket::open(&ada, "room@1").await;
    assert_eq!(persistent.exchange("hi").await, "hi");

    let assets = BTreeMap::from([("a.txt".to_owned(), b"asset".to_vec())]);
    let assets = String::from_utf8(asset_archive::pack(&assets).unwrap()).unwrap();
    let inner = Deploy::new("inner", &module)
        .field("pages", assets)
        .metadata("site", json!(true));
    shop.deploy(behind_router(inner)).await;
    shop.deploy(behind_router(room())).await;

    // Clients are rejected on every path, also at a version from before the restriction.
    let keys = "/v1/admin/namespaces/shop/keys";
    let key = node.admin(Method::POST, keys, Some(json!({"scopes": ["invoke"]})));
    let key = shop.with_credential(key.await.json()["api_key"].as_str().unwrap());
    let foreign = node.tenant("foreign").await;
    for (method, path) in [
        (Method::POST, "/v1/invoke/shop/inner"),
        (Method::POST, "/v1/invoke/shop/inner@1"),
        (Method::POST, "/v1/invoke/shop/inner?async=1"),
        (Method::GET, "/v1/invoke/shop/inner/a.txt"),
    ] {
        for client in [&ada, &key, &foreign] {
            expect_not_invocable(client.call(method.clone(), path, "").await);
        }
        expect_not_invocable(node.anonymous(method, path, "").await);
    }
    expect_not_invocable(ada.invoke("inner", "").await);
    for path in ["/", "/a.txt"] {
        let request = ada.request(Method::GET, path);
        let response = request.header("host", "ns-shop.example.com").send();
        let body: Value = response.await.unwrap().json().await.unwrap();
        assert_eq!(body["error"]["code"], "FUNCTION_NOT_DIRECTLY_INVOCABLE");
    }
    for function in ["inner", "room"] {
        let path = format!("/v1/functions/{function}/ws?api_key={}", ada.credential);
        assert_eq!(Socket::at(&node.url(), &path).await.err(), Some(403));
    }
    per_frame.send("{}").await;
    let frame = per_frame.json().await;
    assert_eq!(frame["code"], "FUNCTION_NOT_DIRECTLY_INVOCABLE");
    persistent.send("hi").await;
    assert_eq!(persistent.next().await, Err(Some(1008)));

    // The developer's API key is exempt. A call through `router` keeps the original caller's identity.
    assert_eq!(relay(&shop, "inner", json!({})).await, "no user");
    let trap = r#"(module (memory (export "memory") 1) (func (export "_start") unreachable))"#;
    shop.deploy(Deploy::new("broken", &guests::wat(trap))).await;
    let slow = Deploy::new("slow", &guests::sleeper(60_000)).timeout(1);
    shop.deploy(slow).await;
    let inner = json!({"call": "inner"});
    let later = json!({"call": "inner", "later": true});
    let via = |function: &str| json!({"call": function, "input": inner});
    for (function, input, expected) in [
        ("router", inner.clone(), "ada"),
        ("router", later.clone(), "queued"),
        ("other", inner.clone(), "AUTH_FORBIDDEN"),
        ("other", later, "AUTH_FORBIDDEN"),
        // Only the direct parent counts, and a function may invoke itself.
        ("router", via("other"), "AUTH_FORBIDDEN"),
        ("other", via("router"), "ada"),
        ("router", via("inner"), "ada"),
        ("router", json!({"call": "nobody"}), "NOT_FOUND"),
        ("router", json!({"call": "nobody", "later": 1}), "NOT_FOUND"),
        ("router", json!({"call": "a b"}), "INVALID_ARGUMENT"),
        ("router", json!({"call": "broken"}), "INTERNAL"),
        ("router", json!({"call": "slow"}), "DEADLINE_EXCEEDED"),
    ] {
        let result = relay(&ada, function, input.clone()).await;
        assert_eq!(result, expected, "{function} {input}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invocable_by_applies_to_forwarded_invocations() {
    let cluster = Cluster::with_one_slot_each().await;
    let shop = cluster.node(0).tenant("shop").await;
    let inner = Deploy::new("inner", &guests::constant("7"));
    shop.deploy(behind_router(inner)).await;
    let module = guests::wat(CALLS_INNER);
    for name in ["router", "other"] {
        shop.deploy(Deploy::new(name, &module).public()).await;
    }
    let invoke = async |node: usize, name: &str| {
        let path = format!("/v1/invoke/shop/{name}");
        cluster.node(node).anonymous(Method::POST, &path, "").await
    };
    // A peer accepts only functions that it has loaded.
    for node in [1, 2] {
        invoke(node, "router").await.expect(200);
    }
    // A streaming function is never forwarded, so it takes the first node's only slot.
    let held = gate::function("held", "").metadata("stream", true.into());
    shop.deploy(held).await;
    let forwarded = async {
        gate::await_guests(&shop, 1).await;
        expect_not_invocable(invoke(0, "inner").await);
        let replies = (invoke(0, "router").await, invoke(0, "other").await);
        gate::release(&shop).await;
        replies
    };
    let (_, (router, other)) = tokio::join!(shop.invoke("held", ""), forwarded);
    assert_eq!(router.text(), "7");
    let message = "function \"inner\" may be invoked only by the functions in its `invocable_by`";
    let expected = json!({"code": "AUTH_FORBIDDEN", "error": message});
    assert_eq!(other.json(), expected);
    for reply in [router, other] {
        assert_ne!(reply.header("x-orama-node"), cluster.name(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_are_rolled_back_listed_and_purged() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    for output in ["1", "2"] {
        tenant
            .deploy(Deploy::new("greet", &guests::constant(output)))
            .await;
    }
    let call = async |method, path: &str, body| {
        tenant
            .json(method, &format!("/v1/functions{path}"), &body)
            .await
    };
    call(Method::POST, "/greet@1/rollback", json!({"version": 2}))
        .await
        .expect(400);
    call(Method::POST, "/greet@1/rollback", json!({}))
        .await
        .expect(200);
    assert_eq!(tenant.invoke("greet", "").await.output(), b"1");
    for (query, count) in [("", 1), ("?all=true", 3)] {
        assert_eq!(
            call(Method::GET, query, json!({})).await.json()["count"],
            count
        );
    }
    call(Method::DELETE, "/greet?purge=true", json!({}))
        .await
        .expect(200);
    assert_eq!(
        call(Method::GET, "?all=true", json!({})).await.json()["count"],
        0
    );
}
