//! Request bodies of functions with `stream_request: true`: limits, broken uploads, stalled clients, retries and drains.

use std::fs;

use orama_proto::error::ErrorCode;
use orama_proto::invocation::InvocationStatus;
use orama_proto::limits::{KIB, MIB};
use orama_tests::{
    Deploy, Node, Orama, PATIENCE, Reply, Rng, Tenant, await_record, await_records, eventually,
    guests, raw, seed, size,
};
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const RUNNING: &str = "orama_invocations_running";
const INSTANCES: &str = "orama_runtime_instances";
const BODY_MEMORY: &str = "orama_bodies_bytes";
const LAST_CHUNK: &[u8] = b"\r\n0\r\n\r\n";

/// Returns the [`checksum`] of its input. Like naive code, it ignores errors and takes a short read for the end.
const CHECKSUM: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 2)
    (func (export "_start") (local $sum i32) (local $at i32)
        (i32.store (i32.const 0) (i32.const 64))
        (i32.store (i32.const 4) (i32.const 100000))
        (loop $more
            (i32.store (i32.const 8) (i32.const 0))
            (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
            (local.set $at (i32.const 0))
            (block $done (loop $bytes
                (br_if $done (i32.eq (local.get $at) (i32.load (i32.const 8))))
                (local.set $sum
                    (i32.add (i32.mul (local.get $sum) (i32.const 31)) (i32.load8_u offset=64 (local.get $at))))
                (local.set $at (i32.add (local.get $at) (i32.const 1)))
                (br $bytes)))
            (br_if $more (i32.eq (local.get $at) (i32.const 100000))))
        (local.set $at (i32.const 64))
        (loop $digits
            (local.set $at (i32.sub (local.get $at) (i32.const 1)))
            (i32.store8 (local.get $at) (i32.add (i32.const 48) (i32.rem_u (local.get $sum) (i32.const 10))))
            (br_if $digits (local.tee $sum (i32.div_u (local.get $sum) (i32.const 10)))))
        (i32.store (i32.const 0) (local.get $at))
        (i32.store (i32.const 4) (i32.sub (i32.const 64) (local.get $at)))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

const REACTOR: &str = r#"(module
    (memory (export "memory") 1)
    (func (export "_initialize"))
    (func (export "handle") (param i32 i32) (result i64) (i64.const 0)))"#;

/// Streams zeros until it is stopped.
const ENDLESS_RESPONSE: &str = r#"(module
    (import "env" "set_http_response" (func $respond (param i32 i32 i32 i32 i32) (result i32)))
    (import "env" "stream_http_response" (func $stream (param i32 i32) (result i32)))
    (memory (export "memory") 1)
    (func (export "_start")
        (drop (call $respond (i32.const 200) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0)))
        (loop $more (br_if $more (call $stream (i32.const 0) (i32.const 65536))))))"#;

/// Like a framework, it responds with 500 to any exception.
const WORKER: &str = "export default {
  async fetch(request, { BUCKET }) {
    try {
      if (request.url.endsWith('/buffer')) return Response.json((await request.arrayBuffer()).byteLength);
      return Response.json((await BUCKET.put('upload', request.body)).size);
    } catch {
      return new Response('caught', { status: 500 });
    }
  },
};";

fn checksum(bytes: &[u8]) -> String {
    let add = |sum: u32, byte: &u8| sum.wrapping_mul(31).wrapping_add(u32::from(*byte));
    bytes.iter().fold(0, add).to_string()
}

fn streaming(name: &str, module: &[u8]) -> Deploy {
    let deploy = Deploy::new(name, module).timeout(300);
    deploy.metadata("stream_request", json!(true))
}

fn long_response(name: &str) -> Deploy {
    let deploy = Deploy::new(name, &guests::wat(ENDLESS_RESPONSE))
        .timeout(2)
        .metadata("stream", json!(true));
    deploy.metadata("long_requests", json!(true))
}

/// [`CHECKSUM`] with one retry. Its first attempt traps after the WAT instructions in `before`.
fn failing_once(name: &str, before: &str) -> Deploy {
    let counter = format!(
        r#"(import "env" "cache_incr_by" (func $add (param i32 i32 i64) (result i64)))
        (data (i32.const 16) "{name}")
        (memory"#
    );
    let first_attempt = format!(
        "(if (i64.eq (call $add (i32.const 16) (i32.const {}) (i64.const 1)) (i64.const 1))
            (then {before} (unreachable)))
        (loop $more",
        name.len()
    );
    let text = CHECKSUM
        .replace("(memory", &counter)
        .replace("(loop $more", &first_attempt);
    let deploy = streaming(name, &guests::wat(&text)).field("retry_count", 1);
    deploy.field("retry_delay_seconds", 1)
}

fn head(tenant: &Tenant, function: &str, length: usize) -> Vec<u8> {
    let path = format!("/v1/invoke/{}/{function}", tenant.namespace);
    raw::head("POST", &path, &tenant.credential, "text/plain", length)
}

/// A request whose body has chunks of random sizes.
fn chunked(tenant: &Tenant, function: &str, mut body: &[u8], rng: &mut Rng) -> Vec<u8> {
    let head = String::from_utf8(head(tenant, function, 0))
        .unwrap()
        .replace("Content-Length: 0", "Transfer-Encoding: chunked");
    let mut request = head.into_bytes();
    while !body.is_empty() {
        let largest = rng.pick(&[2, 5_000, 700_000]);
        let length = body.len().min(rng.between(1, largest) as usize);
        request.extend(format!("{length:x}\r\n").bytes());
        request.extend(&body[..length]);
        request.extend(b"\r\n");
        body = &body[length..];
    }
    request.extend(b"0\r\n\r\n");
    request
}

async fn send(node: &Node, request: &[u8]) -> TcpStream {
    let mut client = TcpStream::connect(node.addr()).await.unwrap();
    client.write_all(request).await.unwrap();
    client
}

async fn exchange(node: &Node, request: &[u8]) -> Reply {
    let reply = raw::exchange(node.addr(), request).await;
    reply.expect("a response")
}

async fn status_line(client: &mut TcpStream) -> String {
    let mut line = [0; 12];
    let read = timeout(PATIENCE, client.read_exact(&mut line)).await;
    read.unwrap().unwrap();
    String::from_utf8_lossy(&line).into_owned()
}

/// What the client receives until the node closes or resets the connection.
async fn rest_of(mut client: TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    let read = timeout(PATIENCE, client.read_to_end(&mut rest)).await;
    assert!(read.is_ok(), "the connection is still open");
    rest
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_gets_its_whole_body_or_does_not_finish() {
    let node = Node::start().await;
    let tenant = node.tenant("uploads").await;
    let module = guests::wat(CHECKSUM);
    tenant.deploy(streaming("sum", &module)).await;
    tenant.deploy(streaming("broken", &module)).await;
    let mut rng = Rng::new(seed());
    let bytes = Vec::from_iter((0..12 * MIB).map(|_| rng.draw() as u8));

    let random = rng.between(1, 12 << 20) as usize;
    for length in [0, 1, MIB, MIB + 1, 2_000_000, random, 12 * MIB] {
        let body = &bytes[..length];
        let sized = [head(&tenant, "sum", length).as_slice(), body].concat();
        for request in [sized, chunked(&tenant, "sum", body, &mut rng)] {
            let reply = exchange(&node, &request).await;
            assert_eq!(reply.text(), checksum(body), "{length} bytes");
            let record = await_record(&tenant, "sum", &reply.request_id()).await;
            assert_eq!(record.input_size, length as u64);
        }
    }

    let body = &bytes[..3 * MIB];
    let rounds: usize = size(6, 40);
    for round in 0..rounds {
        let request = if round % 2 == 0 {
            [head(&tenant, "broken", body.len()).as_slice(), body].concat()
        } else {
            chunked(&tenant, "broken", body, &mut rng)
        };
        let missing = if round < 2 {
            1
        } else {
            rng.between(1, 2 << 20)
        };
        let client = send(&node, &request[..request.len() - missing as usize]).await;
        node.await_metric(INSTANCES, 1.0).await;
        drop(client);
        node.await_metric(RUNNING, 0.0).await;
    }
    let records = eventually(async || {
        let records = tenant.logs("broken").await.invocations;
        let complaint = format!("{records:?}");
        (records.len() == rounds)
            .then_some(records)
            .ok_or(complaint)
    })
    .await;
    for record in records {
        assert_eq!(record.status, InvocationStatus::Error, "{record:?}");
        assert_eq!(record.output_size, 0, "{record:?}");
    }
    node.await_metric(BODY_MEMORY, 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejections_name_their_setting_and_reach_a_client_that_is_still_sending() {
    let node = Node::start().await;
    let tenant = node.tenant("uploads").await;
    let module = guests::wat(CHECKSUM);
    tenant.deploy(streaming("sum", &module)).await;
    tenant.deploy(Deploy::new("buffered", &module)).await;
    let ignores_body = guests::constant("1");
    tenant.deploy(streaming("early", &ignores_body)).await;
    let reactor = streaming("reactor", &guests::wat(REACTOR));
    let rejected = tenant.try_deploy(reactor).await.expect(400);
    assert!(rejected.text().contains("stream_request"), "{rejected:?}");

    // No byte of the body is needed for these.
    let mut client = send(&node, &head(&tenant, "sum", 100 * MIB + 1)).await;
    assert_eq!(status_line(&mut client).await, "HTTP/1.1 413");
    let mut client = send(&node, &head(&tenant, "early", 100 * MIB)).await;
    assert_eq!(status_line(&mut client).await, "HTTP/1.1 200");
    // The client may finish its upload before it reads the rest of the response.
    client.write_all(&vec![0; 30 * MIB]).await.unwrap();

    let too_large = chunked(&tenant, "sum", &vec![0; 101 * MIB], &mut Rng::new(seed()));
    let reply = exchange(&node, &too_large).await;
    let words = ["100 MiB", "--body-max-bytes"];
    let error = reply.expect_error(ErrorCode::PayloadTooLarge, &words);
    let record = await_record(&tenant, "sum", &reply.request_id()).await;
    assert_eq!(record.error_message, error.message);
    assert_eq!(record.response_status(), Some(413));

    let words = ["10 MiB", "--body-max-bytes", "stream_request"];
    for path in ["buffered", "sum?async=1"] {
        let path = format!("/v1/invoke/uploads/{path}");
        let reply = tenant.call(Method::POST, &path, vec![0; 11 * MIB]).await;
        reply.expect_error(ErrorCode::PayloadTooLarge, &words);
    }
    node.await_metric(BODY_MEMORY, 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_uploads_leave_slots_and_memory_to_other_namespaces() {
    let builder = Node::builder()
        .arg("--max-running=8")
        .arg("--max-running-per-namespace=4")
        .arg("--max-queue-wait=5m")
        .arg("--body-max-bytes=8MiB")
        .arg("--body-memory-bytes=8MiB");
    let node = builder.start().await;
    let stalled = node.tenant("stalled").await;
    let other = node.tenant("other").await;
    let module = guests::wat(CHECKSUM);
    for tenant in [&stalled, &other] {
        tenant.deploy(streaming("sum", &module)).await;
    }
    let mut clients = Vec::new();
    for _ in 0..20 {
        let beginning = [head(&stalled, "sum", 8 * MIB), vec![7; KIB]].concat();
        clients.push(send(&node, &beginning).await);
    }
    node.await_metric(RUNNING, 4.0).await;
    node.await_metric(BODY_MEMORY, (7 * MIB) as f64).await;

    let body = vec![7; 8 * MIB];
    let expected = checksum(&body);
    assert_eq!(other.invoke("sum", body).await.text(), expected);
    drop(clients);
    node.await_metric(RUNNING, 0.0).await;
    node.await_metric(BODY_MEMORY, 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_upload_stores_nothing_and_only_a_lack_of_memory_counts_against_a_canary() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("app");
    fs::create_dir_all(&dir).unwrap();
    let config = "name = 'app'\nmain = 'index.js'\nr2_buckets = [{ binding = 'BUCKET', bucket_name = 'data' }]";
    fs::write(dir.join("wrangler.toml"), config).unwrap();
    let settings = "name: app\nwrangler: true\nmemory: 32";
    fs::write(dir.join("function.yaml"), settings).unwrap();
    fs::write(dir.join("index.js"), WORKER).unwrap();
    orama.ok(&["deploy", "app"]).await;
    fs::write(
        dir.join("index.js"),
        format!("{WORKER}\nglobalThis.release = 2;"),
    )
    .unwrap();
    orama.ok(&["deploy", "app", "--canary", "100"]).await;

    let body = vec![7; 40 * MIB];
    let sized = [head(&tenant, "app/put", body.len()), body.clone()].concat();
    let in_chunks = chunked(&tenant, "app/put", &body, &mut Rng::new(seed()));
    for request in [sized, in_chunks] {
        let client = send(&node, &request[..20 * MIB]).await;
        node.await_metric(RUNNING, 1.0).await;
        drop(client);
        node.await_metric(RUNNING, 0.0).await;
    }
    let object = "/v1/objects/value?store=r2:data&key=upload";
    tenant.get(object).await.expect(404);
    let files = tenant.get("/v1/storage/files?prefix=").await.expect(200);
    assert_eq!(files.json()["total_bytes"], 0);

    let upload = async |path: &str| {
        let path = format!("/v1/invoke/shop/app/{path}");
        tenant.call(Method::POST, &path, body.clone()).await
    };
    let reply = upload("buffer").await;
    let error = reply.expect_error(ErrorCode::PayloadTooLarge, &["`memory`", "32 MB"]);
    let record = await_record(&tenant, "app", &reply.request_id()).await;
    assert_eq!(record.error_message, error.message);
    assert_eq!(record.response_status(), Some(413));

    assert_eq!(upload("put").await.expect(200).json(), body.len());
    let counted = eventually(async || {
        let status = tenant.get("/v1/functions/app/canary").await.json();
        let is_counted = status["canary"]["requests"].as_u64() >= Some(2);
        let counted = is_counted.then(|| status["canary"].clone());
        counted.ok_or(status.to_string())
    })
    .await;
    assert_eq!(counted["requests"], 2);
    assert_eq!(counted["errors"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_streamed_request_is_retried_only_if_none_of_its_body_was_read() {
    let node = Node::start().await;
    let tenant = node.tenant("uploads").await;
    let read_one_byte = "(i32.store (i32.const 4) (i32.const 1))
        (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))";
    tenant.deploy(failing_once("read", read_one_byte)).await;
    tenant.deploy(failing_once("unread", "")).await;
    let body = Vec::from_iter((0..2 * MIB).map(|at| (at % 251) as u8));

    let reply = tenant.invoke("unread", body.clone()).await.expect(200);
    assert_eq!(reply.text(), checksum(&body));
    let records = await_records(&tenant, "unread", &reply.request_id(), 2).await;
    let sizes = Vec::from_iter(records.iter().map(|record| record.input_size));
    assert_eq!(sizes, [0, body.len() as u64]);

    let request = [head(&tenant, "read", body.len()), body].concat();
    let reply = exchange(&node, &request).await;
    reply.expect_error(ErrorCode::FunctionExecutionFailed, &[]);
    let record = await_record(&tenant, "read", &reply.request_id()).await;
    assert_eq!(record.input_size, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_lets_an_upload_finish_and_ends_stalled_requests() {
    let builder = Node::builder().env("ORAMA_DRAIN_TIMEOUT", "5m");
    let mut node = builder.start().await;
    let tenant = node.tenant("uploads").await;
    let module = guests::wat(CHECKSUM);
    tenant.deploy(streaming("sum", &module)).await;
    tenant.deploy(long_response("download")).await;
    let body = vec![7; 2 * MIB];
    let request = [head(&tenant, "sum", body.len()).as_slice(), &body].concat();

    let mut uploader = send(&node, &request[..MIB]).await;
    node.await_metric(INSTANCES, 1.0).await;
    node.terminate();
    eventually(async || match TcpStream::connect(node.addr()).await {
        Ok(_) => Err("connections are still accepted".to_owned()),
        Err(_) => Ok(()),
    })
    .await;
    uploader.write_all(&request[MIB..]).await.unwrap();
    assert_eq!(status_line(&mut uploader).await, "HTTP/1.1 200");
    let response = rest_of(uploader).await;
    assert!(response.ends_with(checksum(&body).as_bytes()));
    assert!(node.wait(PATIENCE).await.success());

    node.reconfigure(|builder| builder.env("ORAMA_DRAIN_TIMEOUT", "1s"));
    node.start_again().await;
    let uploader = send(&node, &request[..MIB]).await;
    let mut downloader = send(&node, &head(&tenant, "download", 0)).await;
    assert_eq!(status_line(&mut downloader).await, "HTTP/1.1 200");
    node.await_metric(INSTANCES, 2.0).await;
    // This fails after 40 s, which is before either client's own time limit.
    node.stop().await;
    assert!(!rest_of(uploader).await.starts_with(b"HTTP/1.1 200"));
    assert!(!rest_of(downloader).await.ends_with(LAST_CHUNK));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_stops_reading_holds_its_instance_no_longer_than_the_limit() {
    let builder = Node::builder().arg("--max-request-duration=3s");
    let node = builder.start().await;
    let tenant = node.tenant("downloads").await;
    tenant.deploy(long_response("download")).await;
    let mut client = send(&node, &head(&tenant, "download", 0)).await;
    assert_eq!(status_line(&mut client).await, "HTTP/1.1 200");
    node.await_metric(RUNNING, 0.0).await;
    node.await_metric(INSTANCES, 0.0).await;

    let record = eventually(async || {
        let record = tenant.logs("download").await.invocations.pop();
        record.ok_or_else(|| "there is no record".to_owned())
    })
    .await;
    let message = &record.error_message;
    assert!(message.contains("--max-request-duration"), "{record:?}");
    // Only the buffers were filled.
    assert!(record.output_size < 64 * MIB as u64, "{record:?}");
    assert!(!rest_of(client).await.ends_with(LAST_CHUNK));
}
