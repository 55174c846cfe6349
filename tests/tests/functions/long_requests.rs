//! HTTP requests that last longer than their function's timeout.

use std::time::Duration;

use orama_proto::ErrorCode;
use orama_proto::invocation::{InvocationRecord, InvocationStatus};
use orama_tests::cluster::Cluster;
use orama_tests::{
    Deploy, Node, Reply, Tenant, await_record, eventually, expect_failure, gate, guests, raw, size,
};
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

const PAST_TIMEOUT: &str = "orama_invocations_long_running";
const RUNNING: &str = "orama_invocations_running";
const HOUR_MILLIS: u64 = 3_600_000;

const WORKER: &str = r#"
const sleep = (millis) => new Promise((resolve) => setTimeout(resolve, millis));
let served = 0;
export default {
  async fetch(request, env, context) {
    served++;
    const route = await request.text();
    if (route === "compute") for (;;);
    if (route === "background") {
      await sleep(1200);
      context.waitUntil(sleep(3_000_000));
      return new Response("sent");
    }
    return new Response(new ReadableStream({
      async start(controller) {
        controller.enqueue(new TextEncoder().encode("served "));
        await sleep(1200);
        controller.enqueue(new TextEncoder().encode(String(served)));
        controller.close();
      },
    }));
  },
};"#;

fn long(deploy: Deploy) -> Deploy {
    deploy.timeout(1).metadata("long_requests", json!(true))
}

fn spawn_invocation(tenant: &Tenant, function: &'static str) -> JoinHandle<Reply> {
    let tenant = tenant.clone();
    tokio::spawn(async move { tenant.invoke(function, "").await })
}

async fn first_record(tenant: &Tenant, function: &str) -> InvocationRecord {
    eventually(async || {
        let record = tenant.logs(function).await.invocations.pop();
        record.ok_or_else(|| format!("{function} has no record"))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_request_survives_a_deploy_but_not_its_client_function_or_namespace() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(long(gate::function("held", ""))).await;
    let held = spawn_invocation(&shop, "held");
    gate::await_guests(&shop, 1).await;
    shop.deploy(long(gate::function("held", ""))).await;
    node.await_metric(PAST_TIMEOUT, 1.0).await;
    gate::release(&shop).await;
    assert_eq!(held.await.unwrap().output(), b"1");

    let sleeper = guests::sleeper(HOUR_MILLIS);
    for name in ["queued", "left", "disabled", "deleted", "suspended"] {
        shop.deploy(long(Deploy::new(name, &sleeper))).await;
    }
    // No client waits for an asynchronous invocation.
    let queued = shop.call(Method::POST, "/v1/functions/queued/invoke?async=1", "");
    queued.await.expect(202);
    let record = first_record(&shop, "queued").await;
    assert_eq!(record.error_message, "function execution timeout");

    let [left, disabled, deleted, suspended] =
        ["left", "disabled", "deleted", "suspended"].map(|name| spawn_invocation(&shop, name));
    node.await_metric(PAST_TIMEOUT, 4.0).await;
    left.abort();
    node.await_metric(PAST_TIMEOUT, 3.0).await;
    let words = ["disabled or deleted"];
    let disable = shop.call(Method::POST, "/v1/functions/disabled/disable", "");
    disable.await.expect(200);
    let reply = disabled.await.unwrap();
    reply.expect_error(ErrorCode::Timeout, &words);
    let delete = shop.call(Method::DELETE, "/v1/functions/deleted", "");
    delete.await.expect(200);
    let reply = deleted.await.unwrap();
    reply.expect_error(ErrorCode::Timeout, &words);
    assert!(!suspended.is_finished());
    let suspend = node.admin(Method::POST, "/v1/admin/namespaces/shop/suspend", None);
    suspend.await.expect(200);
    let reply = suspended.await.unwrap();
    reply.expect_error(ErrorCode::Timeout, &["suspended"]);
    node.await_metric(PAST_TIMEOUT, 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_operator_bounds_a_long_request_and_a_drain_ends_it() {
    let builder = Node::builder().env("ORAMA_MAX_REQUEST_DURATION", "2s");
    let mut node = builder.env("ORAMA_DRAIN_TIMEOUT", "1s").start().await;
    let shop = node.tenant("shop").await;
    let sleeper = guests::sleeper(HOUR_MILLIS);
    shop.deploy(long(Deploy::new("waits", &sleeper))).await;
    let words = ["lasted 2 s", "--max-request-duration"];
    expect_failure(&shop, "waits", "", ErrorCode::Timeout, &words).await;

    node.stop().await;
    node.reconfigure(|builder| builder.without_env("ORAMA_MAX_REQUEST_DURATION"));
    node.start_again().await;
    let shop = node.client_for(&shop);
    let waiting = tokio::spawn(async move { shop.invoke_if_alive("waits", "").await });
    node.await_metric(PAST_TIMEOUT, 1.0).await;
    node.stop().await;
    let reply = waiting.await.unwrap();
    assert!(reply.is_none_or(|reply| reply.status >= 500));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reused_worker_has_its_timeout_for_cpu_time_and_background_work() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let worker = long(Deploy::new("app", &guests::script(WORKER))).metadata("reuse", json!(true));
    shop.deploy(worker).await;
    for expected in ["served 1", "served 2"] {
        let reply = shop.invoke("app", "stream").await.expect(200);
        assert_eq!(reply.text(), expected);
        node.await_metric(RUNNING, 0.0).await;
    }

    let reply = shop.invoke("app", "compute").await;
    reply.expect_error(ErrorCode::Timeout, &["1 s of CPU time"]);
    let record = await_record(&shop, "app", &reply.request_id()).await;
    assert_eq!(record.status, InvocationStatus::Timeout);

    let reply = shop.invoke("app", "background").await.expect(200);
    assert_eq!(reply.text(), "sent");
    node.await_metric(RUNNING, 0.0).await;
    let record = await_record(&shop, "app", &reply.request_id()).await;
    assert_eq!(record.status, InvocationStatus::Success);
    assert!(record.duration_ms >= 2_190, "{record:?}");
    assert_eq!(
        record.wasm_logs.last().unwrap().message,
        "the background work failed after the response: function execution timeout"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_streamed_body_restarts_the_timeout_while_it_arrives() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let read_in_kibibytes = "(i32.store (i32.const 0) (i32.const 1024))
        (i32.store (i32.const 4) (i32.const 1024))
        (loop $more
            (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
            (br_if $more (i32.load (i32.const 8))))";
    let upload = gate::function("upload", read_in_kibibytes).timeout(3);
    shop.deploy(upload.metadata("stream_request", json!(true)))
        .await;
    let path = "/v1/functions/upload/invoke";
    let head = raw::head("POST", path, &shop.credential, "text/plain", 50 << 20);
    let mut extended_uploads = 0;
    // A busy machine can pause an upload for the whole timeout, which rightly ends it. The test then starts another.
    eventually(async || {
        let mut client = TcpStream::connect(node.addr()).await.unwrap();
        client.write_all(&head).await.unwrap();
        let (mut reader, mut writer) = client.split();
        let send = async {
            while writer.write_all(&[b'x'; 16 << 10]).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let is_extended = tokio::select! {
            () = node.await_metric(PAST_TIMEOUT, 1.0) => true,
            () = send => false,
            _ = reader.read_u8() => false,
        };
        node.await_metric(RUNNING, 0.0).await;
        extended_uploads += usize::from(is_extended);
        let records = eventually(async || {
            let records = shop.logs("upload").await.invocations;
            let is_complete = records.len() >= extended_uploads;
            let complaint = "an upload has no record".to_owned();
            is_complete.then_some(records).ok_or(complaint)
        })
        .await;
        let has_outlasted = |record: &InvocationRecord| {
            record.duration_ms > 4_000 && record.error_message.contains("time limit")
        };
        if is_extended && records.iter().any(has_outlasted) {
            Ok(())
        } else {
            Err(format!("no upload has outlasted its timeout: {records:?}"))
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_long_request_lasts_until_it_ends_or_its_origin_is_lost() {
    let mut cluster = Cluster::with_one_slot_each().await;
    let shop = cluster.node(0).tenant("shop").await;
    shop.deploy(long(gate::function("held", ""))).await;
    let sleeper = guests::sleeper(HOUR_MILLIS);
    shop.deploy(long(Deploy::new("blocks", &sleeper))).await;
    // A node accepts forwarded invocations only for modules that it has loaded.
    for node in 0..3 {
        let held = spawn_invocation(&cluster.node(node).client_for(&shop), "held");
        gate::await_guests(&shop, 1).await;
        gate::release(&shop).await;
        held.await.unwrap().output();
    }
    let past_timeout = async |cluster: &Cluster, nodes: &[usize], expected: f64| {
        eventually(async || {
            let mut sum = 0.0;
            for &node in nodes {
                sum += cluster.node(node).metric(PAST_TIMEOUT).await;
            }
            let complaint = format!("{sum} long requests on {nodes:?}");
            (sum == expected).then_some(()).ok_or(complaint)
        })
        .await;
    };
    let invoke_somewhere = |function: &'static str| {
        let shop = shop.clone();
        tokio::spawn(async move {
            // Without a fresh load report from an idle peer, an invocation queues locally and gets 429.
            loop {
                let reply = shop.invoke_if_alive(function, "").await;
                if reply.as_ref().is_none_or(|reply| reply.status != 429) {
                    return reply;
                }
            }
        })
    };
    // Takes the first node's only slot, unless a peer runs it while the module loads.
    let _blocking = eventually(async || {
        let blocking = invoke_somewhere("blocks");
        past_timeout(&cluster, &[0, 1, 2], 1.0).await;
        if cluster.node(0).metric(PAST_TIMEOUT).await == 1.0 {
            return Ok(blocking);
        }
        blocking.abort();
        past_timeout(&cluster, &[0, 1, 2], 0.0).await;
        Err("it ran on a peer".to_owned())
    })
    .await;

    let forwarded = invoke_somewhere("held");
    gate::await_guests(&shop, 1).await;
    past_timeout(&cluster, &[1, 2], 1.0).await;
    // Without `long_requests`, the call between the nodes would end after 21 s.
    tokio::time::sleep(Duration::from_secs(size(0, 22))).await;
    gate::release(&shop).await;
    assert_eq!(forwarded.await.unwrap().unwrap().output(), b"1");

    let _orphan = invoke_somewhere("held");
    past_timeout(&cluster, &[1, 2], 1.0).await;
    cluster.kill(0);
    past_timeout(&cluster, &[1, 2], 0.0).await;
}
