//! The method, path and status of HTTP invocations in logs, statistics, metrics and the console.

use std::time::{Duration, Instant};

use orama_proto::api::LogsPage;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::collector::Collector;
use orama_tests::console::{self, Console};
use orama_tests::{Deploy, Node, Orama, PATIENCE, Reply, Tenant, await_record, gate, guests};
use reqwest::Method;
use serde_json::json;

/// Responds with the status in the first segment of the path.
const SITE: &str = r#"
export default {
  async fetch(request) {
    const [, status, mode] = request.url.match(/\/(\d{3})\/(\w*)/);
    console.log("handling");
    if (mode === "throw") throw new Error("out of stock");
    const body = mode === "stream" ? new Blob(["body"]).stream().pipeThrough(new TransformStream()) : "body";
    return new Response(body, { status: Number(status) });
  },
};"#;

fn site(name: &str) -> Deploy {
    Deploy::new(name, &guests::script(SITE))
}

/// Sends a request, and waits for its record, which may be written after the response.
async fn visit(tenant: &Tenant, method: Method, function: &str, path: &str) -> Reply {
    let url = format!("/v1/invoke/shop/{function}{path}");
    let reply = tenant.call(method, &url, "").await;
    await_record(tenant, function, &reply.request_id()).await;
    reply
}

/// The matching records as `METHOD PATH STATUS`, sorted, with a dash for a missing part.
async fn search(tenant: &Tenant, query: &str) -> Vec<String> {
    let page: LogsPage = tenant
        .get(&format!("/v1/logs?{query}"))
        .await
        .expect(200)
        .parse();
    let mut lines = Vec::new();
    for record in page.invocations {
        lines.push(record.http.map_or("-".to_owned(), |http| {
            let status = http.status.map_or("-".to_owned(), |it| it.to_string());
            format!(
                "{} {} {status}",
                http.method,
                http.path.as_deref().unwrap_or("-")
            )
        }));
    }
    lines.sort();
    lines
}

async fn until(condition: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition().await {
        assert!(Instant::now() < deadline, "the condition was never met");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_5xx_response_is_logged_and_counted_as_an_error_without_a_retry() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(
        site("site")
            .field("retry_count", 1)
            .field("retry_delay_seconds", 1),
    )
    .await;
    for (method, path, status) in [
        (Method::GET, "/200/?token=secret", 200),
        (Method::GET, "/404/", 404),
        (Method::POST, "/500/cart", 500),
        (Method::GET, "/503/stream", 503),
    ] {
        visit(&shop, method, "site", path).await.expect(status);
    }
    shop.get("/v1/invoke/shop/site/200/throw").await.expect(500);
    let all = [
        "GET /200/ 200",
        "GET /200/throw -",
        "GET /200/throw 500",
        "GET /404/ 404",
        "GET /503/stream 503",
        "POST /500/cart 500",
    ];
    until(async || search(&shop, "").await.len() >= all.len()).await;
    assert_eq!(search(&shop, "").await, all);
    for (query, matching) in [
        ("status=5xx", &[2, 4, 5][..]),
        ("status=404", &[3]),
        ("status=failed", &[1, 2]),
        ("status=success", &[0, 3, 4, 5]),
        ("status=failed,5xx", &[1, 2, 4, 5]),
        ("method=post", &[5]),
        ("path=/200/&status=5xx", &[2]),
        ("path=/cart", &[]),
    ] {
        let expected = Vec::from_iter(matching.iter().map(|at: &usize| all[*at]));
        assert_eq!(search(&shop, query).await, expected, "{query}");
    }
    for status in ["", "5", "6xx", "99", "5xx,", "5x0", "999xx", "600"] {
        shop.get(&format!("/v1/logs?status={status}"))
            .await
            .expect(400);
    }
    let args = [
        "logs", "--status", "5xx", "--path", "/50", "--method", "POST",
    ];
    let text = Orama::for_tenant(&shop).ok(&args).await;
    assert!(
        text.contains(" status=500 method=POST path=/500/cart node=")
            && text.contains("Showing 1 "),
        "{text}"
    );

    let stats = shop.get("/v1/stats").await.json();
    let list = shop.get("/v1/functions?calls=1").await.json();
    for counts in [
        &stats["total"],
        &stats["functions"][0],
        &list["functions"][0]["calls"],
    ] {
        assert_eq!(json!([counts["failed"], counts["errors"]]), json!([2, 4]));
    }
    assert_eq!(node.metric("orama_function_errors_total").await, 4.0);
    assert_eq!(node.metric("orama_namespace_errors_total").await, 4.0);
    for (class, count) in [("2xx", 1.0), ("3xx", 0.0), ("4xx", 1.0), ("5xx", 3.0)] {
        let series =
            format!(r#"orama_function_responses_total{{function="shop/site",class="{class}"}}"#);
        assert_eq!(node.metric(&series).await, count, "{series}");
    }

    shop.deploy(Deploy::new("slow", &guests::sleeper(60_000)).timeout(1))
        .await;
    shop.invoke("slow", "").await.expect(504);
    assert_eq!(search(&shop, "function=slow").await, ["POST / 504"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn paths_are_truncated_never_exported_and_can_be_turned_off() {
    let mut collector = Collector::start().await;
    let node = Node::builder()
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url())
        .env("OTEL_TRACES_SAMPLER", "always_on")
        .env("OTEL_LOGS_EXPORTER", "otlp")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let path = format!("/500/{}", "hunter2".repeat(40));
    shop.deploy(site("site")).await;
    visit(&shop, Method::GET, "site", &path).await;
    shop.deploy(site("site").metadata("log_paths", json!(false)))
        .await;
    visit(&shop, Method::GET, "site", &path).await;
    assert_eq!(
        search(&shop, &format!("path={path}")).await,
        [format!("GET {} 500", &path[..128])]
    );
    assert_eq!(search(&shop, "version=2").await, ["GET - 500"]);

    collector
        .until(|it| {
            let requests = it
                .spans
                .iter()
                .filter(|span| span.name.contains("/v1/invoke/"));
            it.logs.len() >= 2 && requests.count() == 2
        })
        .await;
    for request in &collector.requests {
        assert!(!String::from_utf8_lossy(&request.bytes).contains("hunter2"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_a_worker_runs_for_a_member_keeps_its_method_and_path() {
    let options = Options {
        args: vec!["--max-running".into(), "1".into()],
        ..Options::default()
    };
    let mut cluster = Cluster::start(1, options).await;
    let shop = cluster.node(0).tenant("shop").await;
    shop.deploy(site("site")).await;
    shop.deploy(gate::function("held", "")).await;
    let holder = shop.clone();
    let held = tokio::spawn(async move { holder.invoke("held", "").await });
    gate::await_guests(&shop, 1).await;
    let worker = cluster.add_worker().await;
    let via_worker = cluster.node(worker).client_for(&shop);
    visit(&via_worker, Method::GET, "site", "/200/")
        .await
        .expect(200);
    until(async || shop.get("/v1/invoke/shop/site/502/cart").await.status == 502).await;
    for via in [&shop, &via_worker] {
        until(async || search(via, "status=5xx").await == ["GET /502/cart 502"]).await;
        until(async || via.get("/v1/stats").await.json()["total"]["errors"] == 1).await;
        until(async || {
            via.get("/v1/functions?calls=1").await.json()["functions"][1]["calls"]["errors"] == 1
        })
        .await;
    }
    assert_eq!(
        cluster
            .node(worker)
            .metric("orama_function_errors_total")
            .await,
        1.0
    );
    gate::release(&shop).await;
    held.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_leads_from_the_error_rate_to_the_5xx_responses() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(site("site")).await;
    shop.deploy(site("site")).await;
    let long_path = format!("/503/{}", "x".repeat(200));
    for path in ["/200/home", "/500/cart", &long_path] {
        visit(&shop, Method::GET, "site", path).await;
    }
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    page.sees("66.7%").await;
    page.click("a[href*='name=site&status=failed']").await;
    page.sees("GET /503/x").await;
    page.lacks("/200/home").await;
    page.check().await;
    page.enter("path", "/500").await;
    page.lacks("GET /503/x").await;
    page.click("a.summary").await;
    page.sees("Roll back to v1").await;
    page.sees("GET /500/cart").await;
    page.check().await;
}
