//! A request is counted when it ends, and the watch, the logs and the metrics agree on how it ended.

use std::time::Duration;

use futures::future::join_all;
use orama_proto::invocation::InvocationStatus;
use orama_tests::{Node, Orama, PATIENCE, http_client};
use serde_json::Value;
use tokio::time::{sleep, timeout};

const CLIENTS: u64 = 24;
/// Longer than a stream must be silent to count as stalled.
const CLIENT_PATIENCE: Duration = Duration::from_millis(1500);

const SHOP: &str = "const chunk = new TextEncoder().encode('data: 1\\n\\n');
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
export default {
  async fetch(request, { RELEASE }) {
    if (request.url.endsWith('/hangs')) await pause(60_000);
    if (RELEASE === 'stable') return new Response('whole');
    const body = new ReadableStream({
      start: (controller) => controller.enqueue(chunk),
      async pull(controller) {
        await pause(RELEASE === 'stalls' ? 60_000 : 5);
        if (RELEASE === 'throws') throw new Error('broken');
        controller.close();
      },
    });
    return new Response(RELEASE === 'short' ? body.pipeThrough(new FixedLengthStream(99)) : body);
  },
};";

fn write_shop(orama: &Orama, release: &str) {
    let dir = orama.home().join("shop");
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("index.js"), SHOP).unwrap();
    let config = format!("name = 'shop'\nmain = 'index.js'\nvars = {{ RELEASE = '{release}' }}");
    std::fs::write(dir.join("wrangler.toml"), config).unwrap();
}

async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !condition().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap();
}

/// Sends one request from each client. With `gives_up`, a client leaves a body that takes too long.
async fn visit(node: &Node, gives_up: bool) {
    let http = http_client();
    let url = format!("{}/v1/invoke/acme/shop/", node.url());
    let request = async |client: u64| {
        let address = format!("10.0.0.{client}");
        let sent = http.get(&url).header("x-forwarded-for", address).send();
        let patience = if gives_up { CLIENT_PATIENCE } else { PATIENCE };
        // The server's counters say how it ended.
        if let Ok(response) = sent.await {
            let _ = timeout(patience, response.bytes()).await;
        }
    };
    join_all((0..CLIENTS).map(request)).await;
}

fn count(status: &Value, version: &str, name: &str) -> u64 {
    status[version][name].as_u64().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn broken_and_abandoned_responses_are_counted_when_they_end() {
    let builder = Node::builder().arg("--trusted-proxies").arg("127.0.0.0/8");
    let node = builder.start().await;
    let tenant = node.tenant("acme").await;
    let orama = Orama::for_tenant(&tenant);
    write_shop(&orama, "stable");
    orama.ok(&["deploy", "shop"]).await;
    let status_after = async |requests: u64| {
        let read = async || tenant.get("/v1/functions/shop/canary").await.json();
        until(async || {
            let status = read().await;
            count(&status, "stable", "requests") + count(&status, "canary", "requests") == requests
        })
        .await;
        read().await
    };

    let mut all_errors = 0;
    for (version, release) in [(2, "throws"), (3, "short"), (4, "stalls")] {
        write_shop(&orama, release);
        orama.ok(&["deploy", "shop", "--canary", "50"]).await;
        let stalls = release == "stalls";
        visit(&node, stalls).await;
        let status = status_after(CLIENTS).await;
        let requests = count(&status, "canary", "requests");
        let errors = if stalls { 0 } else { requests };
        assert!(requests > 0);
        assert_eq!(count(&status, "canary", "errors"), errors, "{release}");
        assert_eq!(count(&status, "canary", "abandoned"), requests - errors);
        assert_eq!(count(&status, "stable", "errors"), 0);
        assert_eq!(count(&status, "stable", "abandoned"), 0);

        let path = format!("/v1/logs?version={version}&limit=500");
        let logs = async || tenant.get(&path).await.json();
        until(async || logs().await["count"] == requests).await;
        let page = logs().await;
        let records = page["invocations"].as_array().unwrap().iter();
        let failed = records.filter(|it| it["status"] != InvocationStatus::Success.as_str());
        assert_eq!(failed.count() as u64, errors, "{release}");
        all_errors += errors;
        let stats = tenant.get("/v1/stats?function=shop").await.json();
        assert_eq!(stats["total"]["errors"], all_errors, "{release}");
        orama.ok(&["function", "abort", "shop"]).await;
    }

    // A client that leaves before the head is an error, as in the log, and has given up.
    orama.ok(&["deploy", "shop", "--canary", "100"]).await;
    let url = format!("{}/v1/invoke/acme/shop/hangs", node.url());
    until(async || node.metric("orama_invocations_running").await == 0.0).await;
    tokio::select! {
        response = http_client().get(url).send() => panic!("{response:?}"),
        () = until(async || node.metric("orama_invocations_running").await == 1.0) => {}
    }
    let status = status_after(1).await;
    assert_eq!(count(&status, "canary", "errors"), 1);
    assert_eq!(count(&status, "canary", "abandoned"), 1);
}
