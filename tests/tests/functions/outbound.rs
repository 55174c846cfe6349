//! Outbound HTTP requests and streamed uploads from functions.

use orama_proto::invocation::LogLevel;
use orama_tests::{Deploy, Node, Orama, Upstream, await_record, eventually, guests};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn function_can_proxy_an_upstream_response() {
    let upstream = Upstream::start(|_| (418, "tea".into())).await;
    let allow_loopback = vec!["--egress-allow".into(), "127.0.0.1".into()];
    let node = Node::builder().args(allow_loopback).start().await;
    let tenant = node.tenant("proxies").await;
    let proxy = || Deploy::new("proxy", &guests::go("proxy"));
    let url = format!("{}/pot?size=1", upstream.url);

    tenant
        .deploy(proxy().metadata("raw_http_response", json!(true)))
        .await;
    let reply = tenant.invoke("proxy", url.clone()).await;
    assert_eq!((reply.status, reply.text()), (418, "tea"));
    assert!(!reply.header("x-duration-ms").is_empty());
    assert_eq!(upstream.take()[0].line, "GET /pot?size=1");

    // Without `raw_http_response`, the normal output is returned, and the log has a warning.
    tenant.deploy(proxy()).await;
    let reply = tenant.invoke("proxy", url).await.expect(200);
    assert_eq!(reply.json()["status"], 418);
    let record = await_record(&tenant, "proxy", &reply.request_id()).await;
    let has_warning = |text: &str| {
        let lines = record.wasm_logs.iter();
        lines
            .filter(|line| line.level == LogLevel::Warn)
            .any(|line| line.message.contains(text))
    };
    assert!(has_warning("raw_http_response"), "{record:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn loopback_addresses_are_blocked_by_default() {
    let upstream = Upstream::start(|_| (200, "secret".into())).await;
    let node = Node::start().await;
    let tenant = node.tenant("curious").await;
    tenant
        .deploy(Deploy::new("proxy", &guests::go("proxy")))
        .await;
    let reply = tenant
        .invoke("proxy", upstream.url.clone())
        .await
        .expect(200);
    let error = reply.json()["error"].as_str().unwrap().to_owned();
    assert!(
        error.contains("127.0.0.1 is closed to functions: that is a loopback address"),
        "{error}"
    );
    assert!(upstream.take().is_empty());
}

/// Keeps more uploads open than the namespace has upload slots and the invocation has slots, stores another file
/// meanwhile, and then completes one of them. The others fail.
const OPEN_UPLOADS: &str = r#"
import { storage } from "orama";

async function open(name) {
  let chunks = 0;
  let begun;
  const controller = new Promise((resolve) => (begun = resolve));
  const pull = (stream) => (++chunks <= 2 ? stream.enqueue(new Uint8Array(200_000)) : begun(stream));
  const result = storage.put(name, new ReadableStream({ pull }, { highWaterMark: 0 })).catch(() => "failed");
  return { controller: await controller, result };
}

export default {
  async fetch() {
    const uploads = await Promise.all(Array.from({ length: 40 }, (_, at) => open(at ? "partial" : "whole")));
    await storage.put("meanwhile", "text");
    uploads[0].controller.close();
    for (const upload of uploads.slice(1)) upload.controller.error(new Error("broken"));
    const [cid, ...others] = await Promise.all(uploads.map((upload) => upload.result));
    return Response.json({ cid, failed: others.filter((result) => result === "failed").length });
  },
};
"#;

#[tokio::test(flavor = "multi_thread")]
async fn slow_file_uploads_hold_no_slots_and_broken_ones_leave_nothing() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let deploy = Deploy::new("uploads", &guests::script(OPEN_UPLOADS));
    tenant.deploy(deploy.memory(128).timeout(120)).await;
    let result = tenant.invoke("uploads", "").await.expect(200).json();
    assert_eq!(result["failed"], 39, "{result}");

    let cid = result["cid"].as_str().unwrap();
    let file = tenant.get(&format!("/v1/storage/get/{cid}")).await;
    assert!(file.expect(200).body == vec![0; 400_000]);
    let files = Orama::for_tenant(&tenant).ok(&["storage", "list"]).await;
    assert!(
        files.contains("whole") && !files.contains("partial"),
        "{files}"
    );
    let temporary = node.data_dir().join("files/tmp");
    eventually(
        async || match std::fs::read_dir(&temporary).unwrap().count() {
            0 => Ok(()),
            count => Err(format!("{count} partial files")),
        },
    )
    .await;
}
