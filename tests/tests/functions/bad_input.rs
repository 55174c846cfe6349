//! Bad input gets a clear error and changes nothing. After each case, the existing version must still work.

use orama_proto::error::ErrorCode;
use orama_tests::{Deploy, Node, Orama, Reply, Tenant, expect_success, guests, raw};
use reqwest::Method;
use serde_json::json;

const INVALID: ErrorCode = ErrorCode::ValidationFailed;

/// Creates a tenant with one function that the test must leave unchanged.
async fn seeded_tenant(node: &Node, namespace: &str) -> Tenant {
    let tenant = node.tenant(namespace).await;
    tenant
        .deploy(Deploy::new("steady", &guests::constant("{\"steady\":1}")))
        .await;
    tenant
}

/// Asserts that the function still has one version and the same output.
async fn assert_unchanged(tenant: &Tenant) {
    let (reply, record) = expect_success(tenant, "steady", "").await;
    assert_eq!(reply.text(), "{\"steady\":1}");
    assert_eq!(record.version, 1);
    let versions = tenant.versions("steady").await;
    assert_eq!(versions.len(), 1, "{versions:?}");
    assert_eq!(tenant.functions().await.len(), 1);
}

/// Sends a raw deploy form without its last `cut` bytes.
async fn send_form(
    node: &Node,
    tenant: &Tenant,
    parts: &[(&str, Option<&str>, &[u8])],
    cut: usize,
) -> Reply {
    let mut body = raw::multipart(parts);
    body.truncate(body.len() - cut);
    let content_type = format!("multipart/form-data; boundary={}", raw::BOUNDARY);
    let mut request = raw::head(
        "POST",
        "/v1/functions",
        &tenant.credential,
        &content_type,
        body.len(),
    );
    request.extend_from_slice(&body);
    raw::exchange(node.addr(), &request)
        .await
        .expect("a response")
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_deploy_forms_are_rejected() {
    let node = Node::start().await;
    let tenant = seeded_tenant(&node, "forms").await;
    let wasm = guests::constant("2");
    let file = ("wasm", Some("function.wasm"), wasm.as_slice());
    let name = ("name", None, b"steady".as_slice());

    // The form is truncated in the last boundary, in the module, and in the headers of the module's part.
    for cut in [4, 60, wasm.len() + 60, wasm.len() + 120] {
        send_form(&node, &tenant, &[name, file], cut)
            .await
            .expect_error(INVALID, &[]);
    }
    assert_unchanged(&tenant).await;

    // A client that disconnects mid-request changes nothing.
    let content_type = format!("multipart/form-data; boundary={}", raw::BOUNDARY);
    let mut request = raw::head(
        "POST",
        "/v1/functions",
        &tenant.credential,
        &content_type,
        100_000,
    );
    request.extend_from_slice(&raw::multipart(&[name, file])[..100]);
    raw::send_and_hang_up(node.addr(), &request).await;
    assert_unchanged(&tenant).await;

    send_form(&node, &tenant, &[name], 0)
        .await
        .expect_error(INVALID, &["WASM file required"]);
    send_form(&node, &tenant, &[file], 0)
        .await
        .expect_error(INVALID, &["Function name required"]);
    send_form(
        &node,
        &tenant,
        &[name, ("metadata", None, b"{broken"), file],
        0,
    )
    .await
    .expect_error(INVALID, &["metadata", "JSON"]);
    send_form(
        &node,
        &tenant,
        &[name, ("metadata", None, br#"{"memroy_limit_mb":3}"#), file],
        0,
    )
    .await
    .expect_error(INVALID, &["memroy_limit_mb"]);
    send_form(
        &node,
        &tenant,
        &[name, ("is_public", None, b"perhaps"), file],
        0,
    )
    .await
    .expect_error(INVALID, &["is_public"]);
    let no_boundary = tenant
        .request(Method::POST, "/v1/functions")
        .header("content-type", "multipart/form-data")
        .body("x");
    assert_eq!(no_boundary.send().await.unwrap().status(), 400);
    assert_unchanged(&tenant).await;

    // JSON instead of a form.
    let base64 = json!({"name": "steady", "wasm_base64": "AGFzbQEAAAA="});
    tenant
        .json(Method::POST, "/v1/functions", &base64)
        .await
        .expect_error(
            INVALID,
            &["Base64 WASM upload not supported, use multipart/form-data"],
        );
    tenant
        .json(Method::POST, "/v1/functions", &json!({"name": "steady"}))
        .await
        .expect_error(INVALID, &["WASM bytecode required"]);
    assert_unchanged(&tenant).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_modules_are_rejected() {
    let node = Node::start().await;
    let tenant = seeded_tenant(&node, "modules").await;
    let deploy = async |wasm: &[u8]| tenant.try_deploy(Deploy::new("steady", wasm)).await;

    for bytes in [
        &b""[..],
        b"\0asm",
        b"#!/bin/sh\necho hello\n",
        b"MZ\x90\0 not wasm at all",
    ] {
        deploy(bytes).await.expect_error(INVALID, &[]);
    }
    deploy(b"this is a text, not a module")
        .await
        .expect_error(INVALID, &["WebAssembly"]);
    // A component has the same magic number as a module, but a different layer field.
    deploy(b"\0asm\x0d\0\x01\0")
        .await
        .expect_error(INVALID, &["component"]);
    // A module that ends too early, and one whose code does not type-check.
    let valid_module = guests::constant("cut me");
    deploy(&valid_module[..valid_module.len() - 7])
        .await
        .expect_error(INVALID, &[]);
    let mistyped = guests::wat(
        r#"(module (memory (export "memory") 1) (func (export "_start") (drop (i32.add (i32.const 1) (i64.const 2)))))"#,
    );
    deploy(&mistyped).await.expect_error(INVALID, &["type"]);
    assert_unchanged(&tenant).await;

    // The module is 1 MiB over the limit. The client still receives the error, which names the limit.
    let mut huge = guests::constant("x");
    huge.resize(33 * 1024 * 1024, 0);
    let reply = deploy(&huge).await;
    reply.expect_error(ErrorCode::PayloadTooLarge, &["33554432"]);
    assert_unchanged(&tenant).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_names_and_limits_are_rejected() {
    let node = Node::start().await;
    let tenant = seeded_tenant(&node, "numbers").await;
    let wasm = guests::constant("2");
    for name in [
        "a/b",
        "🚀",
        &"x".repeat(65),
        "-f",
        "a b",
        "secrets",
        "steady@2",
        "../up",
    ] {
        tenant
            .try_deploy(Deploy::new(name, &wasm))
            .await
            .expect_error(INVALID, &["function name"]);
    }
    tenant
        .try_deploy(Deploy::new(&"x".repeat(65), &wasm))
        .await
        .expect_error(INVALID, &["65", "64"]);
    for (field, value, words) in [
        (
            "memory_limit_mb",
            "257",
            &["memory_limit_mb", "1", "256", "257"][..],
        ),
        ("memory_limit_mb", "0", &["memory_limit_mb", "1", "256"]),
        ("memory_limit_mb", "64MB", &["memory_limit_mb", "64MB"]),
        ("memory_limit_mb", "-1", &["memory_limit_mb"]),
        (
            "memory_limit_mb",
            "99999999999999999999",
            &["memory_limit_mb"],
        ),
        ("timeout_seconds", "301", &["timeout_seconds", "300", "301"]),
        ("timeout_seconds", "1.5", &["timeout_seconds"]),
        ("retry_count", "6", &["retry_count", "5"]),
        (
            "retry_delay_seconds",
            "301",
            &["retry_delay_seconds", "300"],
        ),
    ] {
        tenant
            .try_deploy(Deploy::new("steady", &wasm).field(field, value))
            .await
            .expect_error(INVALID, words);
    }
    for (key, value, word) in [
        ("memory_limit_mb", json!("64"), "memory_limit_mb"),
        ("memory_limit_mb", json!(257), "256"),
        ("env_vars", json!({"A": 1}), "env_vars"),
        ("env_vars", json!({"": "x"}), "env_vars"),
        ("frobnicate", json!(1), "frobnicate"),
    ] {
        let reply = tenant
            .try_deploy(Deploy::new("steady", &wasm).metadata(key, value))
            .await;
        reply.expect_error(INVALID, &["metadata"].map(|_| word));
    }
    assert_unchanged(&tenant).await;

    // For the timeout and the retry delay, zero means the default.
    let zero = Deploy::new("zero", &wasm)
        .timeout(0)
        .field("retry_delay_seconds", 0);
    let zero = tenant.deploy(zero).await;
    assert_eq!((zero.timeout_seconds, zero.retry_delay_seconds), (30, 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_manifests_are_rejected_with_the_reason() {
    let node = Node::start().await;
    let tenant = seeded_tenant(&node, "manifests").await;
    let orama = Orama::for_tenant(&tenant);
    let project = orama.home().join("project");
    std::fs::create_dir(&project).unwrap();
    std::fs::write(project.join("function.wasm"), guests::constant("2")).unwrap();
    for (yaml, words) in [
        (
            "name: steady\nmemory: 0\n",
            &["'memory'", "1 and 256 MB", "0"][..],
        ),
        ("name: steady\nmemory: 257\n", &["'memory'", "257"]),
        ("name: steady\nmemory: 64MB\n", &["'memory'", "64MB"]),
        (
            "name: steady\ntimeout: 301\n",
            &["'timeout'", "1 and 300 seconds", "301"],
        ),
        (
            "name: steady\nmemroy: 64\n",
            &["unknown key 'memroy'", "did you mean 'memory'"],
        ),
        ("name: a/b\n", &["'name'", "a/b"]),
        ("name: \"🚀\"\n", &["'name'"]),
        ("memory: 64\n", &["'name' is required"]),
        (
            "name: steady\nmemory: [\n",
            &["failed to parse function.yaml"],
        ),
    ] {
        std::fs::write(project.join("function.yaml"), yaml).unwrap();
        for command in [&["function", "deploy"][..], &["function", "build"]] {
            let output = orama.run_in(&project, command).await;
            assert!([1, 2].contains(&output.code), "{yaml}: {output:?}");
            for word in words {
                assert!(
                    output.stderr.contains(word),
                    "{yaml}: should contain {word:?}: {output:?}"
                );
            }
        }
    }
    let long = format!("name: {}\n", "x".repeat(65));
    std::fs::write(project.join("function.yaml"), long).unwrap();
    let output = orama.run_in(&project, &["function", "deploy"]).await;
    assert!(
        output.code != 0 && output.stderr.contains("65") && output.stderr.contains("64"),
        "{output:?}"
    );
    assert_unchanged(&tenant).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_versions_routes_and_body_sizes_are_rejected() {
    let node = Node::start().await;
    let tenant = seeded_tenant(&node, "requests").await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    for version in ["abc", "0", "-1", "1x", "", "1.0", "99999999999999999999999"] {
        tenant
            .invoke(&format!("steady@{version}"), "")
            .await
            .expect_error(INVALID, &["version"]);
        tenant
            .get(&format!("/v1/functions/steady@{version}"))
            .await
            .expect_error(INVALID, &["version"]);
    }
    tenant
        .invoke("steady@99", "")
        .await
        .expect_error(ErrorCode::NotFound, &["99"]);
    tenant
        .invoke("nobody", "")
        .await
        .expect_error(ErrorCode::NotFound, &["nobody"]);

    // A body over 10 MiB is rejected rather than truncated, with or without a Content-Length.
    let too_large = ErrorCode::PayloadTooLarge;
    tenant
        .invoke("echo", vec![b'x'; 10 * 1024 * 1024 + 1])
        .await
        .expect_error(too_large, &["10485760"]);
    let chunks: Vec<Result<Vec<u8>, std::io::Error>> =
        (0..321).map(|_| Ok(vec![b'x'; 32 * 1024])).collect();
    let chunked = tenant
        .request(Method::POST, "/v1/functions/echo/invoke")
        .body(reqwest::Body::wrap_stream(futures::stream::iter(chunks)))
        .send()
        .await
        .unwrap();
    assert_eq!(chunked.status(), 413);
    let (reply, _) = expect_success(&tenant, "echo", "7").await;
    assert_eq!(reply.text(), "7");

    // The router's own errors use the same envelope.
    for (method, path, code) in [
        (Method::GET, "/", ErrorCode::NotFound),
        (Method::GET, "/v1/nothing", ErrorCode::NotFound),
        (
            Method::POST,
            "/v1/functions/steady/explode",
            ErrorCode::NotFound,
        ),
        (
            Method::GET,
            "/v1/functions/steady/invoke",
            ErrorCode::MethodNotAllowed,
        ),
        (
            Method::PUT,
            "/v1/functions/steady/invoke",
            ErrorCode::MethodNotAllowed,
        ),
        (Method::PATCH, "/v1/functions", ErrorCode::MethodNotAllowed),
        (Method::DELETE, "/health", ErrorCode::MethodNotAllowed),
    ] {
        tenant.call(method, path, "").await.expect_error(code, &[]);
    }
    tenant
        .call(Method::DELETE, "/v1/functions/steady", "")
        .await
        .expect(200);
    tenant
        .call(Method::POST, "/v1/functions/steady/rollback", "{}")
        .await
        .expect_error(INVALID, &["version"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn key_cannot_access_functions_of_another_namespace() {
    let node = Node::start().await;
    let owner = seeded_tenant(&node, "ours").await;
    let other_tenant = node.tenant("theirs").await;
    let wasm = guests::constant("stolen");
    for by_metadata in [false, true] {
        let deploy = Deploy::new("steady", &wasm);
        let deploy = if by_metadata {
            deploy.metadata("namespace", json!("ours"))
        } else {
            deploy.field("namespace", "ours")
        };
        other_tenant
            .try_deploy(deploy)
            .await
            .expect_error(ErrorCode::Forbidden, &["namespace"]);
    }
    // Neither a header nor a query parameter can select another namespace.
    let reply = other_tenant
        .request(Method::DELETE, "/v1/functions/steady?namespace=ours")
        .header("X-Namespace", "ours")
        .header("X-Wallet", "ours")
        .send()
        .await
        .unwrap();
    assert!([403, 404].contains(&reply.status().as_u16()), "{reply:?}");
    for path in [
        "/v1/functions/steady",
        "/v1/functions/steady/logs",
        "/v1/functions/steady/versions",
    ] {
        other_tenant
            .get(path)
            .await
            .expect_error(ErrorCode::NotFound, &[]);
    }
    assert!(other_tenant.functions().await.is_empty());
    node.anonymous(Method::DELETE, "/v1/functions/steady", "")
        .await
        .expect_error(ErrorCode::Unauthorized, &[]);
    // A path that looks like a public route still requires authentication.
    node.anonymous(Method::DELETE, "/v1/functions/secrets/invoke", "")
        .await
        .expect_error(ErrorCode::Unauthorized, &[]);
    assert_unchanged(&owner).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_url_that_is_not_percent_encoded_gets_an_explanation() {
    let node = Node::start().await;
    let request = "GET /v1/version?city=München HTTP/1.1\r\nHost: x\r\n\r\n";
    let reply = raw::exchange(node.addr(), request.as_bytes()).await;
    let reply = reply.expect("a response").expect(400);
    assert!(reply.text().contains("Percent-encode"), "{reply:?}");
}
