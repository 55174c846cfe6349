//! A service that hangs fails an event with retries, instead of making it time out.

use std::collections::HashSet;

use orama_tests::{Deploy, Node, Tenant, eventually, guests};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// Requests the URL in its input, or lets the function `helper` do that.
const WEBHOOK: &str = r#"
import { invoke } from "orama";

export default {
  async fetch(request) {
    const { url, via } = await request.json();
    // A client library waits before its own retry.
    const backoff = () => new Promise((resolve) => setTimeout(resolve, 60_000));
    if (url.endsWith("/backoff")) await fetch(url).catch(backoff);
    if (url.endsWith("/own-timeout")) await fetch(url, { signal: AbortSignal.timeout(4_000) }).catch(backoff);
    if (via) return Response.json(await invoke(via, { url }));
    return Response.json({ text: await (await fetch(url)).text() });
  },
};
"#;

/// The first request of each path hangs, for `/body` after the head of its response.
async fn start_service() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 4\r\n\r\n";
        let mut seen = HashSet::new();
        let mut connections = Vec::new();
        loop {
            let mut connection = BufReader::new(listener.accept().await.unwrap().0);
            let mut line = String::new();
            connection.read_line(&mut line).await.unwrap();
            let response = if !seen.insert(line.clone()) {
                format!("{head}sent")
            } else if line.contains("/body") {
                head.to_owned()
            } else {
                String::new()
            };
            connection.write_all(response.as_bytes()).await.unwrap();
            connections.push(connection);
        }
    });
    url
}

/// Invokes a function asynchronously, and returns the path of its result.
async fn enqueue(tenant: &Tenant, function: &str, input: String) -> String {
    let path = format!("/v1/functions/{function}/invoke?async=1");
    let accepted = tenant.call(reqwest::Method::POST, &path, input).await;
    let accepted = accepted.expect(202).json();
    format!(
        "/v1/invocations/{}",
        accepted["invocation_id"].as_str().unwrap()
    )
}

async fn result(tenant: &Tenant, path: &str) -> Value {
    eventually(async || {
        let result = tenant.get(path).await.expect(200).json();
        match result["status"].as_str() {
            Some("pending") => Err(result.to_string()),
            _ => Ok(result),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_is_retried_after_its_service_has_hung() {
    let service = start_service().await;
    let allow_loopback = vec!["--egress-allow".into(), "127.0.0.1".into()];
    let node = Node::builder().args(allow_loopback).start().await;
    let tenant = node.tenant("hooks").await;
    let script = guests::script(WEBHOOK);
    let retried = |deploy: Deploy| {
        let deploy = deploy.timeout(10).field("retry_count", 3);
        deploy.field("retry_delay_seconds", 1)
    };
    tenant
        .deploy(retried(Deploy::new("webhook", &script)))
        .await;
    tenant
        .deploy(retried(Deploy::new("blocking", &guests::go("proxy"))))
        .await;
    tenant.deploy(Deploy::new("helper", &script)).await;
    tenant.deploy(Deploy::new("once", &script).timeout(2)).await;

    let mut paths = Vec::new();
    for (path, via) in [
        ("head", None),
        ("body", None),
        ("backoff", None),
        ("own-timeout", None),
        ("nested", Some("helper")),
    ] {
        let input = serde_json::json!({"url": format!("{service}/{path}"), "via": via});
        paths.push(enqueue(&tenant, "webhook", input.to_string()).await);
    }
    let blocking = enqueue(&tenant, "blocking", format!("{service}/blocking")).await;
    let once = enqueue(&tenant, "once", format!(r#"{{"url":"{service}/once"}}"#)).await;
    for path in paths {
        let result = result(&tenant, &path).await;
        assert_eq!(result["status"], "success", "{result}");
    }
    // This function handles the error.
    let handled = result(&tenant, &blocking).await;
    assert_eq!(handled["status"], "success", "{handled}");
    assert!(
        handled
            .to_string()
            .contains("shortly before the function's timeout"),
        "{handled}"
    );
    // Without retries, a request has all of the function's time.
    let timed_out = result(&tenant, &once).await.to_string();
    assert!(
        timed_out.contains("timeout") && !timed_out.contains("shortly"),
        "{timed_out}"
    );
}
