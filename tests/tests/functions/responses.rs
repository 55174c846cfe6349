//! Expected and unexpected failures of a function, and streaming responses.

use orama_proto::ErrorCode;
use orama_proto::invocation::{InvocationRecord, InvocationStatus};
use orama_tests::{Deploy, Node, Socket, Tenant, await_record, guests};
use reqwest::{Method, Response};
use serde_json::json;

fn responder(name: &str) -> Deploy {
    let deploy = Deploy::new(name, &guests::c("answers")).public();
    deploy.field("retry_delay_seconds", 1)
}

#[tokio::test(flavor = "multi_thread")]
async fn internal_error_details_are_shown_only_to_the_owner() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    tenant
        .deploy(responder("again").field("retry_count", 2))
        .await;
    let taken = node
        .anonymous(Method::POST, "/v1/invoke/shop/again", "taken")
        .await
        .expect(422);
    let expected = json!({
        "code": "VALIDATION_FAILED",
        "message": "this name is taken",
        "retryable": false,
        "request_id": taken.request_id(),
    });
    assert_eq!(taken.json()["error"], expected);
    let record = await_record(&tenant, "again", &taken.request_id()).await;
    assert_eq!(
        (record.status, record.attempt),
        (InvocationStatus::Success, 1)
    );

    tenant.deploy(responder("once")).await;
    let failed = ErrorCode::FunctionExecutionFailed;
    let owner_reply = tenant.invoke("once", "broken").await;
    owner_reply.expect_error(failed, &["hunter2"]);
    let path = "/v1/invoke/shop/once";
    let user = node.user(&tenant, "ada", json!({})).await;
    let other = node.tenant("other").await;
    for reply in [
        node.anonymous(Method::POST, path, "broken").await,
        user.call(Method::POST, path, "broken").await,
        other.call(Method::POST, path, "broken").await,
    ] {
        reply.expect_error(failed, &[&reply.request_id()]);
        assert!(!reply.text().contains("hunter2"), "{reply:?}");
    }
    let mut socket = Socket::at(&tenant.url(), "/v1/functions/once/ws?namespace=shop")
        .await
        .unwrap();
    socket.send("taken").await;
    assert_eq!(socket.json().await["error"], "this name is taken");
    socket.send("broken").await;
    let frame = socket.json().await;
    assert!(
        frame["code"] == failed.as_str() && !frame.to_string().contains("hunter2"),
        "{frame}"
    );
}

/// Starts a streaming invocation, and reads its first bytes.
async fn start_stream(tenant: &Tenant, function: &str, input: &'static str) -> Response {
    let request = tenant.request(Method::POST, &format!("/v1/invoke/shop/{function}"));
    let mut response = request.body(input).send().await.unwrap();
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    let mut received = Vec::new();
    while received.len() < 8 {
        received.extend(response.chunk().await.unwrap().unwrap());
    }
    assert_eq!(&received[..8], b"one two ");
    response
}

async fn release(tenant: &Tenant, key: &str) {
    let entry = json!({"dmap": "default", "key": key, "value": 1});
    tenant
        .json(Method::POST, "/v1/cache/put", &entry)
        .await
        .expect(200);
}

fn request_id(response: &Response) -> String {
    response.headers()["x-request-id"]
        .to_str()
        .unwrap()
        .to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_stream_while_the_function_runs() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let streaming = |name| responder(name).metadata("stream", json!(true));
    tenant
        .deploy(streaming("parts").field("retry_count", 1).timeout(120))
        .await;
    let record = async |id: &str| -> InvocationRecord { await_record(&tenant, "parts", id).await };

    // A client's disconnect cancels the function, which is no error once the stream has begun.
    let id = request_id(&start_stream(&tenant, "parts", "wait for ever").await);
    let left = record(&id).await;
    assert_eq!(left.status, InvocationStatus::Success, "{left:?}");

    let response = start_stream(&tenant, "parts", "wait").await;
    release(&tenant, "wait").await;
    assert_eq!(response.text().await.unwrap(), "three");

    // A failure aborts the stream, and is not retried.
    let response = start_stream(&tenant, "parts", "wait and fail").await;
    let id = request_id(&response);
    release(&tenant, "wait and fail").await;
    assert!(response.bytes().await.is_err());
    let failed = record(&id).await;
    assert_eq!(
        (failed.status, failed.attempt),
        (InvocationStatus::Error, 1)
    );

    // A stream may exceed the output limit. Before its first byte, the function can still return an error status.
    let long = tenant.invoke("parts", "long").await.expect(200);
    assert_eq!(long.body.len(), 13 + 120 * 100_000);
    assert_eq!(
        record(&long.request_id()).await.output_size,
        long.body.len() as u64
    );
    tenant.invoke("parts", "taken").await.expect(422);
    let head = tenant.call(Method::HEAD, "/v1/invoke/shop/parts", "").await;
    assert_eq!(head.expect(200).header("content-type"), "text/event-stream");

    // A client that does not read blocks the function until its timeout. Only the buffered data is sent.
    tenant.deploy(streaming("hasty").timeout(2)).await;
    let mut response = start_stream(&tenant, "hasty", "endless").await;
    let timed_out = await_record(&tenant, "hasty", &request_id(&response)).await;
    assert_eq!(timed_out.status, InvocationStatus::Timeout);
    let mut buffered = 0;
    while let Ok(chunk) = response.chunk().await {
        buffered += chunk.expect("the stream must abort, not end").len();
    }
    assert!(buffered < 64 << 20, "{buffered}");

    // Without `stream`, the same function's response is buffered.
    tenant
        .deploy(responder("whole").metadata("raw_http_response", json!(true)))
        .await;
    let unstreamed = tenant.invoke("whole", "").await.expect(200);
    assert_eq!(
        (unstreamed.text(), unstreamed.header("content-length")),
        ("one two three", "13")
    );
}
