//! Input from a caller without the namespace's key never looks like an event.

use orama_proto::ErrorCode;
use orama_tests::{Deploy, Node, Socket, Tenant, eventually, guests};
use reqwest::Method;
use serde_json::{Value, json};

/// Returns its request head, or nothing.
const HEAD: &str = r#"(module
    (import "env" "get_http_request" (func $request (result i64)))
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (func (export "orama_alloc") (param i32) (result i32) (i32.const 1024))
    (func (export "_start")
        (i64.store (i32.const 0) (i64.rotl (call $request) (i64.const 32)))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;
const HOOK: &str = "export default { fetch: async (request) =>
    new Response(`${request.method} ${await request.text()}`, { status: Number(request.headers.get('x-status') ?? 200) }) };";

fn anonymous_post(node: &Node, path: &str) -> reqwest::RequestBuilder {
    orama_tests::http_client().post(format!("{}{path}", node.url()))
}

/// Queues a request with a cookie, and returns its final state.
async fn run_async(owner: &Tenant, request: reqwest::RequestBuilder) -> Value {
    let response = request
        .header("cookie", "session=private")
        .body("order")
        .send()
        .await
        .unwrap();
    assert_eq!(response.status(), 202);
    let accepted: Value = response.json().await.unwrap();
    let path = format!(
        "/v1/invocations/{}",
        accepted["invocation_id"].as_str().unwrap()
    );
    eventually(async || {
        let state = owner.get(&path).await.expect(200).json();
        if state["status"] == "pending" {
            Err(state.to_string())
        } else {
            Ok(state)
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outsiders_asynchronous_call_and_frame_have_their_request() {
    let node = Node::start().await;
    let owner = node.tenant("shop").await;
    owner
        .deploy(Deploy::new("head", &guests::wat(HEAD)).public())
        .await;
    let user = node.user(&owner, "ada", json!({})).await;
    let stranger = node.tenant("other").await;
    let path = "/v1/invoke/shop/head?async=1";
    for request in [
        anonymous_post(&node, path),
        user.request(Method::POST, path),
        stranger.request(Method::POST, path),
    ] {
        let head: Value = run_async(&owner, request).await["output"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap();
        assert_eq!(head["headers"]["Cookie"], json!(["session=private"]));
        assert_eq!(head["headers"]["Authorization"], Value::Null);
    }
    let own = run_async(&owner, owner.request(Method::POST, path)).await;
    assert_eq!(own["output"].as_str().unwrap_or_default(), "");
    for (method, path) in [
        (Method::DELETE, path),
        (Method::POST, "/v1/invoke/shop/head/7?async=1"),
    ] {
        node.anonymous(method, path, "")
            .await
            .expect_error(ErrorCode::ValidationFailed, &["POST"]);
    }

    for credential in [String::new(), format!("&token={}", user.credential)] {
        let path = format!("/v1/functions/head/ws?namespace=shop{credential}");
        let mut socket = Socket::at(&node.url(), &path).await.unwrap();
        socket.send("order").await;
        assert_eq!(socket.json().await["output"]["query"], "namespace=shop");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scripts_results_stay_as_they_were_and_its_dead_letter_shows_no_header() {
    let node = Node::start().await;
    let owner = node.tenant("shop").await;
    owner
        .deploy(Deploy::new("hook", &guests::script(HOOK)).public())
        .await;
    let request = || anonymous_post(&node, "/v1/invoke/shop/hook?async=1");
    assert_eq!(run_async(&owner, request()).await["output"], "POST order");
    assert_eq!(
        run_async(&owner, request().header("x-status", "401")).await["status"],
        "error"
    );
    let letters = owner
        .get("/v1/functions/hook/dead-letters?input=true")
        .await
        .expect(200);
    assert!(
        letters.text().contains(r#""input":"order""#) && !letters.text().contains("private"),
        "{letters:?}"
    );

    let mut socket = Socket::at(&node.url(), "/v1/functions/hook/ws?namespace=shop")
        .await
        .unwrap();
    socket.send("order").await;
    assert_eq!(socket.json().await["output"], "POST order");
}

/// Opens a socket with these headers, and returns the reply to a frame.
async fn reply(
    node: &Node,
    function: &str,
    headers: &[(&'static str, &str)],
    frame: &str,
) -> Value {
    let path = format!("/v1/functions/{function}/ws?namespace=shop");
    let (mut socket, _) = Socket::with_headers(&node.url(), &path, headers)
        .await
        .unwrap();
    socket.send(frame).await;
    socket.json().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_from_another_origin_has_no_cookie() {
    let node = Node::start().await;
    let owner = node.tenant("shop").await;
    let head = Deploy::new("head", &guests::wat(HEAD))
        .public()
        .metadata("own_auth", json!(true))
        .metadata("own_cors", json!(true));
    owner.deploy(head).await;
    // With a credential in the query, `Authorization` may be the function's own.
    let user = node.user(&owner, "eve", json!({})).await;
    let path = format!("/v1/functions/head/ws?token={}", user.credential);
    let own = node.url();
    for (origin, is_own) in [
        (None, true),
        (Some(own.as_str()), true),
        (Some("https://other.example"), false),
        (Some("http://127.0.0.1:1"), false),
        (Some("null"), false),
    ] {
        for (authorization, is_sent_by_browser) in [("basic YTpi", true), ("Bearer own", false)] {
            let mut headers = vec![("cookie", "session=ada"), ("authorization", authorization)];
            headers.extend(origin.map(|origin| ("origin", origin)));
            let (mut socket, _) = Socket::with_headers(&own, &path, &headers).await.unwrap();
            socket.send("order").await;
            let seen = &socket.json().await["output"]["headers"];
            assert_eq!(seen["Cookie"].is_array(), is_own, "{seen}");
            assert_eq!(
                seen["Authorization"].is_array(),
                is_own || !is_sent_by_browser,
                "{seen}"
            );
            assert_eq!(seen["Origin"][0].as_str(), origin);
        }
    }

    let script = "export default { open: (socket) => socket.send(socket.request.headers.get('cookie') ?? 'none'), frame() {} };";
    for mode in ["ws_events", "ws_persistent"] {
        let name = mode.replace('_', "-");
        let handler = Deploy::new(&name, &guests::script(script))
            .public()
            .metadata(mode, json!(true));
        owner.deploy(handler).await;
        let path = format!("/v1/functions/{name}/ws?namespace=shop");
        for (origin, cookie) in [
            (own.as_str(), "session=ada"),
            ("https://other.example", "none"),
        ] {
            let headers = [("cookie", "session=ada"), ("origin", origin)];
            let (mut socket, _) = Socket::with_headers(&own, &path, &headers).await.unwrap();
            assert_eq!(socket.next().await.unwrap(), cookie);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_header_makes_a_result_or_a_reply_encoded_or_partial() {
    let node = Node::start().await;
    let owner = node.tenant("shop").await;
    owner
        .deploy(Deploy::new("head", &guests::wat(HEAD)).public())
        .await;
    let withheld = [
        ("Accept-Charset", "iso-8859-1"),
        ("Accept-Encoding", "gzip, deflate, br"),
        ("If-Modified-Since", "Sat, 02 Jan 2027 08:00:00 GMT"),
        ("If-None-Match", "\"1\""),
        ("If-Range", "\"1\""),
        ("Range", "bytes=0-1"),
        ("Te", "gzip"),
    ];
    let shown = [
        ("Accept", "text/csv"),
        ("Accept-Language", "de"),
        ("If-Match", "\"1\""),
        ("If-None-Match", "*"),
    ];
    for (headers, is_shown) in [(&withheld[..], false), (&shown[..], true)] {
        let post = |path| {
            headers
                .iter()
                .fold(anonymous_post(&node, path), |request, (name, value)| {
                    request.header(*name, *value)
                })
        };
        let direct: Value = post("/v1/invoke/shop/head")
            .send()
            .await
            .unwrap()
            .json()
            .await
            .unwrap();
        let state = run_async(&owner, post("/v1/invoke/shop/head?async=1")).await;
        let queued: Value = state["output"].as_str().unwrap().parse().unwrap();
        let frame = &reply(&node, "head", headers, "order").await["output"];
        for (name, value) in headers {
            assert_eq!(direct["headers"][name][0], *value);
            for head in [&queued, frame] {
                assert_eq!(
                    head["headers"][name][0].as_str(),
                    is_shown.then_some(*value),
                    "{head}"
                );
            }
        }
    }
}

/// A function that imports the request, prints `before`, sets a response, and prints `after`. It traps if that fails.
fn responder(before: &str, status: u16, headers: &Value, body: &str, after: &str) -> Vec<u8> {
    let headers = headers.to_string();
    guests::wat(&format!(
        r#"(module
        (import "env" "get_http_request" (func $request (result i64)))
        (import "env" "set_http_response" (func $respond (param i32 i32 i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
        (memory (export "memory") 1)
        (data (i32.const 100) {before:?})
        (data (i32.const 200) {headers:?})
        (data (i32.const 300) {body:?})
        (data (i32.const 400) {after:?})
        (func (export "orama_alloc") (param i32) (result i32) (i32.const 1024))
        (func $print (param $at i32) (param $length i32)
            (i32.store (i32.const 0) (local.get $at))
            (i32.store (i32.const 4) (local.get $length))
            (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8))))
        (func (export "_start")
            (call $print (i32.const 100) (i32.const {}))
            (if (i32.eqz (call $respond (i32.const {status}) (i32.const 200) (i32.const {}) (i32.const 300) (i32.const {})))
                (then unreachable))
            (call $print (i32.const 400) (i32.const {}))))"#,
        before.len(),
        headers.len(),
        body.len(),
        after.len()
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frames_reply_is_the_output_or_else_the_body_of_the_response() {
    let node = Node::start().await;
    let owner = node.tenant("shop").await;
    for (is_raw, before, status, body, after, expected) in [
        (false, "", 201, "", "output", Ok("output")),
        (false, "output", 201, "", "", Ok("output")),
        (
            false,
            "a log line",
            404,
            "",
            "null",
            Err("the function returned status 404"),
        ),
        (false, "", 404, "body", "output", Ok("output")),
        (false, "", 201, "body", "", Ok("body")),
        (false, "", 201, "body", "null", Ok("body")),
        (false, "a log line", 200, "body", "", Ok("body")),
        (false, "", 404, "no such order", "", Err("no such order")),
        (true, "", 404, "body", "output", Ok("body")),
    ] {
        let function = Deploy::new("order", &responder(before, status, &json!({}), body, after))
            .public()
            .metadata("raw_http_response", json!(is_raw));
        owner.deploy(function).await;
        let frame = reply(&node, "order", &[], "7").await;
        match expected {
            Ok(output) => assert_eq!(frame["output"], output, "{frame}"),
            Err(message) => {
                assert_eq!(frame["code"], "NOT_FOUND", "{frame}");
                assert_eq!(frame["error"], message);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_shows_another_origin_only_the_pages_that_cors_would() {
    let node = Node::start().await;
    let owner = node.tenant("shop").await;
    let app = "https://app.example";
    for (settings, status, allowed, is_readable) in [
        (&[][..], 200, None, true),
        (&[], 200, Some("https://admin.example"), false),
        (&["site"], 200, None, false),
        (&["site", "raw_http_response"], 200, None, false),
        (&["site"], 200, Some("*"), true),
        (&["own_cors"], 200, None, false),
        (&["own_cors"], 404, None, false),
        (&["own_cors"], 200, Some(app), true),
    ] {
        let headers = allowed.map_or(
            json!({}),
            |origin| json!({"access-control-allow-origin": origin}),
        );
        let mut function =
            Deploy::new("home", &responder("", status, &headers, "welcome", "")).public();
        for setting in settings {
            function = function.metadata(setting, json!(true));
        }
        owner.deploy(function).await;
        let own = reply(&node, "home", &[("origin", &node.url())], "").await;
        assert!(own.to_string().contains("welcome"), "{own}");
        let foreign = reply(&node, "home", &[("origin", app)], "").await;
        assert_eq!(
            foreign.to_string().contains("welcome"),
            is_readable,
            "{settings:?}: {foreign}"
        );
        assert_eq!(foreign["code"] == "FORBIDDEN", !is_readable, "{foreign}");
    }

    let without_request = r#"(module
        (import "env" "set_http_response" (func $respond (param i32 i32 i32 i32 i32) (result i32)))
        (memory (export "memory") 1)
        (data (i32.const 0) "welcome")
        (func (export "_start") (drop (call $respond (i32.const 200) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 7)))))"#;
    let page = "fetch: () => new Response('welcome')";
    for (module, is_page) in [
        (guests::wat(without_request), true),
        (
            guests::script(&format!("export default {{ {page} }};")),
            true,
        ),
        (
            guests::script(&format!(
                "export default {{ {page}, frame: () => 'welcome' }};"
            )),
            false,
        ),
    ] {
        for is_site in [true, false] {
            let function = Deploy::new("home", &module)
                .public()
                .metadata("raw_http_response", json!(true))
                .metadata("site", json!(is_site));
            owner.deploy(function).await;
            let foreign = reply(&node, "home", &[("origin", app)], "").await;
            assert_eq!(
                foreign["output"] == "welcome",
                !(is_page && is_site),
                "{foreign}"
            );
        }
    }

    let status_only = Deploy::new("home", &responder("", 200, &json!({}), "", "output"))
        .public()
        .metadata("own_cors", json!(true));
    owner.deploy(status_only).await;
    assert_eq!(
        reply(&node, "home", &[("origin", app)], "").await["output"],
        "output"
    );
}
