//! The function for sign-up and login that `orama function init --template accounts` makes.

use orama_tests::{Deploy, Node, Orama, Tenant, guests};
use reqwest::{Client, Method};
use serde_json::{Value, json};

/// Answers the subject of its caller's token.
const CALLER: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (import "env" "get_caller_jwt_subject" (func $caller (result i64)))
    (memory (export "memory") 1)
    (func (export "orama_alloc") (param i32) (result i32) (i32.const 1024))
    (func (export "_start") (local $found i64)
        (local.set $found (call $caller))
        (i32.store (i32.const 0) (i32.wrap_i64 (i64.shr_u (local.get $found) (i64.const 32))))
        (i32.store (i32.const 4) (i32.wrap_i64 (local.get $found)))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

/// What somebody with a token, or without one, gets.
async fn ask(
    tenant: &Tenant,
    method: Method,
    path: &str,
    token: &str,
    body: Value,
) -> (u16, Value) {
    let url = format!("{}/v1/invoke/club/accounts{path}", tenant.url());
    let mut request = Client::new().request(method, url).json(&body);
    if !token.is_empty() {
        request = request.bearer_auth(token);
    }
    let answer = request.send().await.unwrap();
    (answer.status().as_u16(), answer.json().await.unwrap())
}

/// The code in the newest letter, which is in the log.
async fn code(orama: &Orama, purpose: &str) -> String {
    let logs = orama.ok(&["logs", "--function", "accounts"]).await;
    let mut lines = logs.lines();
    let letter = lines.rfind(|line| line.contains("a letter for") && line.contains(purpose));
    let letter = letter.unwrap();
    letter.split_whitespace().last().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn people_sign_up_log_in_and_are_known() {
    guests::prepare_go_for_http();
    let node = Node::start().await;
    let tenant = node.tenant("club").await;
    let orama = Orama::of(&tenant);
    let init = ["function", "init", "accounts", "--template", "accounts"];
    orama.ok(&init).await;
    let dir = orama.home().join("accounts");
    orama.ok_in(&dir, &["db", "migrate"]).await;
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let post = async |path: &str, body: Value| ask(&tenant, Method::POST, path, "", body).await;
    let text = |answer: &Value, field: &str| answer[field].as_str().unwrap().to_owned();

    let ada = json!({"email": "Ada@example.com", "password": "correct horse"});
    let (status, signed_up) = post("/signup", ada.clone()).await;
    assert_eq!(status, 200, "{signed_up}");
    assert_eq!(post("/signup", ada.clone()).await.0, 409);
    let me = async |token: &str| ask(&tenant, Method::GET, "/me", token, json!({})).await;
    assert_eq!(me("").await.0, 401);
    let token = text(&signed_up, "token");
    let unconfirmed = json!({"email": "ada@example.com", "confirmed": false});
    assert_eq!(me(&token).await, (200, unconfirmed));
    let confirm = json!({"code": code(&orama, "confirm").await});
    assert_eq!(post("/confirm", confirm.clone()).await.0, 200);
    assert_eq!(post("/confirm", confirm).await.0, 400);
    assert_eq!(me(&token).await.1["confirmed"], true);

    // Other functions know her by the token, too.
    tenant
        .deploy(Deploy::new("who", &guests::wat(CALLER)))
        .await;
    let known = tenant.with_credential(&token).invoke("who", "").await;
    assert_eq!(known.expect(200).json()["output"], "user_1");

    // A session that two have used ends for both.
    let session = json!({"session": text(&signed_up, "session")});
    let (status, renewed) = post("/renew", session.clone()).await;
    assert_eq!(status, 200, "{renewed}");
    assert_eq!(post("/renew", session).await.0, 401);
    let after = json!({"session": text(&renewed, "session")});
    assert_eq!(post("/renew", after).await.0, 401);

    let (status, logged_in) = post("/login", ada.clone()).await;
    assert_eq!(status, 200, "{logged_in}");
    let session = json!({"session": text(&logged_in, "session")});
    assert_eq!(post("/logout", session.clone()).await.0, 200);
    assert_eq!(post("/renew", session).await.0, 401);

    // Guessing ends soon, and the owner comes back by a letter.
    let guess = json!({"email": "ada@example.com", "password": "password"});
    let mut statuses = Vec::new();
    for _ in 0..21 {
        statuses.push(post("/login", guess.clone()).await.0);
    }
    assert_eq!((statuses[0], statuses[19], statuses[20]), (401, 401, 429));
    assert_eq!(
        post("/forgot", json!({"email": "ada@example.com"})).await.0,
        200
    );
    assert_eq!(
        post("/forgot", json!({"email": "eve@example.com"})).await.0,
        200
    );
    let code = code(&orama, "reset").await;
    let reset = json!({"code": code, "password": "battery staple"});
    assert_eq!(post("/reset", reset).await.0, 200);
    let stored = ["db", "query", "SELECT password FROM people"];
    assert!(orama.ok(&stored).await.contains("$argon2id$"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_api_key_signs_tokens_for_users() {
    let node = Node::start().await;
    let tenant = node.tenant("club").await;
    let orama = Orama::of(&tenant);
    let token = orama
        .ok(&["auth", "token", "ada", "--claim", "role=editor"])
        .await;
    let ada = tenant.with_credential(token.trim());
    let who = ada.get("/v1/auth/whoami").await.expect(200).json();
    assert_eq!(
        (&who["subject"], &who["namespace"]),
        (&json!("ada"), &json!("club"))
    );
    // She is a user, and no owner.
    assert_eq!(ada.get("/v1/functions").await.status, 403);
    let refused = orama.run(&["auth", "token", "club"]).await;
    assert!(
        refused.code != 0 && refused.stderr.contains("name of the namespace"),
        "{refused:?}"
    );
}
