//! The API rejects a field or parameter that it does not know, and accepts those that Orama's clients send.

use orama_proto::ErrorCode::{Forbidden, ValidationFailed};
use orama_tests::{Deploy, Node, guests};
use reqwest::Method;
use serde_json::json;

/// Their query belongs to a function, or to whoever shares the link.
const ANY_QUERY: [&str; 12] = [
    "/health",
    "/v1/health",
    "/v1/cache/health",
    "/v1/status",
    "/v1/version",
    "/v1/auth/jwks",
    "/.well-known/jwks.json",
    "/v1/files/",
    "/v1/invoke/",
    "/v1/functions/{function}/invoke",
    "/v1/functions/{function}/ws",
    "/{path}",
];
/// Their body is the input of a workflow.
const ANY_BODY: [&str; 2] = [
    "/v1/functions/{function}/runs",
    "/v1/runs/{run}/signals/{signal}",
];
/// They fail for another reason before they read the body.
const FAIL_FIRST: [&str; 2] = ["/v1/functions/{function}/canary", "/v1/host-calls"];

fn example_path(pattern: &str) -> String {
    let segments = pattern.split('/').map(|segment| match segment {
        "{namespace}" => "shop",
        "{group}" => "data-1",
        capture if capture.starts_with('{') => "f",
        literal => literal,
    });
    Vec::from_iter(segments).join("/")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_rejects_a_name_that_it_does_not_know() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let function = || Deploy::new("f", &guests::constant("1"));
    shop.deploy(function()).await;
    let scopes = json!({"scopes": ["admin", "keys"]});
    let operator = node.client("shop", node.admin_token());
    let key = operator.json(Method::POST, "/v1/admin/namespaces/shop/keys", &scopes);
    let owner = shop.with_credential(key.await.json()["api_key"].as_str().unwrap());
    let user = node.user(&shop, "ann", json!({})).await;
    let document = shop.get("/v1/openapi.json").await.json();
    let mut checked = 0;
    for (pattern, operations) in document["paths"].as_object().unwrap() {
        if ANY_QUERY.iter().any(|it| pattern.starts_with(it)) {
            continue;
        }
        let caller = match pattern {
            _ if pattern.starts_with("/v1/admin/") => &operator,
            _ if pattern.starts_with("/v1/push/devices") => &user,
            _ => &owner,
        };
        let path = example_path(pattern);
        for (method, operation) in operations.as_object().unwrap() {
            let Ok(method) = method.to_uppercase().parse::<Method>() else {
                continue;
            };
            if !operation.is_object() {
                continue;
            }
            let with_query = format!("{path}?misspelt=1");
            let reply = caller.call(method.clone(), &with_query, "").await;
            let is_named = reply.status == 400 && reply.text().contains("misspelt");
            assert!(is_named, "{method} {with_query}: {reply:?}");

            let content = &operation["requestBody"]["content"];
            let is_json = content["application/json"].is_object();
            let is_exempt = ANY_BODY.iter().chain(&FAIL_FIRST).any(|it| it == pattern);
            if is_json && !is_exempt || content.is_null() {
                let body = json!({"misspelt": 1});
                let reply = caller.json(method.clone(), &path, &body).await;
                assert_eq!(reply.status, 400, "{method} {path}: {reply:?}");
                checked += 1;
            }
        }
    }
    assert!(checked > 150, "{checked}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_typo_gets_the_nearest_name_and_changes_nothing() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let operator = node.client("shop", node.admin_token());
    let keys = "/v1/admin/namespaces/shop/keys";
    for (caller, path, body, hint) in [
        (
            &operator,
            keys,
            json!({"scope": ["read"]}),
            "mean \"scopes\"",
        ),
        (
            &operator,
            keys,
            json!({"scopes": ["raed"]}),
            "mean \"read\"",
        ),
        (
            &shop,
            "/v1/auth/tokens",
            json!({"subject": "a", "ttl": 60}),
            "expires_in",
        ),
        (
            &shop,
            "/v1/auth/token",
            json!({"expires_in": 60}),
            "no request body",
        ),
        (
            &shop,
            "/v1/push/send",
            json!({"user_id": "a", "titel": "b"}),
            "mean \"title\"",
        ),
        (
            &shop,
            "/v1/rqlite/query",
            json!({"sql": "SELECT ?", "arg": [1]}),
            "mean \"args\"",
        ),
    ] {
        let reply = caller.json(Method::POST, path, &body).await;
        reply.expect_error(ValidationFailed, &[hint]);
    }
    let listed = operator.get(keys).await.json();
    assert_eq!(listed["keys"].as_array().unwrap().len(), 1);

    let secret = json!({"name": "KEY", "value": "for staging"});
    let path = "/v1/functions/secrets?namespace=staging";
    let reply = shop.json(Method::PUT, path, &secret).await;
    reply.expect_error(Forbidden, &["namespace"]);
    assert!(shop.secrets().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_names_of_orama_clients_and_the_queries_of_links_are_accepted() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let function = Deploy::new("f", &guests::constant("1"));
    shop.deploy(function.metadata("db_triggers", json!([])))
        .await;
    for path in [
        "/health?t=1",
        "/v1/auth/jwks?t=1",
        "/v1/invoke/shop/f?page=1&page=2",
        "/v1/functions?namespace=shop&level=none",
    ] {
        shop.get(path).await.expect(200);
    }
    let wallet = format!("0x{}", "ab".repeat(20));
    let signed = json!({
        "wallet": wallet, "nonce": "n", "signature": "s", "namespace": "shop", "chain_type": "ETH", "plan": "free",
    });
    for (route, body) in [
        (
            "challenge",
            json!({"wallet": wallet, "namespace": "shop", "purpose": "a", "chain_type": "ETH"}),
        ),
        ("verify", signed.clone()),
        ("api-key", signed),
        (
            "refresh",
            json!({"refresh_token": "r", "namespace": "shop"}),
        ),
        (
            "logout",
            json!({"refresh_token": "r", "namespace": "shop", "all": false}),
        ),
    ] {
        let path = format!("/v1/auth/{route}");
        let reply = shop.json(Method::POST, &path, &body).await;
        assert!([401, 403].contains(&reply.status), "{route}: {reply:?}");
    }
}
