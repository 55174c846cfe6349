//! The pages Overview, Functions and Logs.

use std::time::{Duration, Instant};

use orama_tests::console::{self, Console};
use orama_tests::{Deploy, Orama, PATIENCE, Tenant, guests};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

#[tokio::test(flavor = "multi_thread")]
async fn the_link_of_orama_dev_shows_the_latest_function_live() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let orama = Orama::new();
    let mut dev = orama.command(orama.home(), &["dev", "--http-addr", "127.0.0.1:0"]);
    dev.env("ORAMA_METRICS_ADDR", "127.0.0.1:0");
    dev.env("ORAMA_CONSOLE_ADDR", "127.0.0.1:0");
    let mut dev = dev.kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    let mut url = None;
    let link = loop {
        let line = tokio::time::timeout(PATIENCE, lines.next_line())
            .await
            .unwrap()
            .unwrap()
            .expect("a link");
        let address = line.split(' ').find(|word| word.starts_with("http://127."));
        url = url.or(address.map(str::to_owned));
        if let Some(link) = line.split(' ').find(|word| word.contains("#code=")) {
            break link.to_owned();
        }
    };

    let mut page = Console::open(&link).await;
    page.sees("No functions yet").await;
    assert_eq!(page.value("location.hash").await, "");
    let init = ["function", "init", "hello", "--language", "js"];
    orama.ok(&init).await;
    let source = "export default {
      async fetch(request) {
        if (request.method === 'POST') console.log('packing', (await request.json()).order);
        return Response.json({});
      },
      scheduled({ cron, scheduledTime }) {
        console.log('tick of', cron, 'at', scheduledTime);
        if (cron === 'bad') throw new Error('no such job');
      },
    }";
    std::fs::write(orama.home().join("hello/function.js"), source).unwrap();
    orama.ok(&["function", "deploy", "hello"]).await;
    page.sees("orama function invoke hello").await;
    let invoke = ["function", "invoke", "hello", "--data", r#"{"order":4711}"#];
    orama.ok(&invoke).await;
    page.sees("packing 4711").await;
    page.check().await;

    let add = [
        "function",
        "triggers",
        "add",
        "hello",
        "--schedule",
        "@yearly",
    ];
    orama.ok(&add).await;
    check_scheduled_urls(&url.expect("the node's URL")).await;
    page.sees("tick of 0 3 * * 1 at 1745856238000").await;
    page.sees("tick of @yearly").await;

    // The CLI and the console show the same URL of a site, with the gateway's port.
    let settings = "name: hello\npublic: true\nsite: true\n";
    std::fs::write(orama.home().join("hello/function.yaml"), settings).unwrap();
    let printed = orama.ok(&["deploy", "hello"]).await;
    let mut words = printed.split_whitespace();
    let site = words
        .find(|word| word.starts_with("http://ns-default.localhost:"))
        .expect("the URL of the site");
    page.until("document.querySelector('.urls a')?.href", json!(site))
        .await;
    page.check().await;
    assert!(orama.ok(&["function", "list"]).await.contains(site));
    assert!(orama.ok(&["function", "get", "hello"]).await.contains(site));

    // The link signs in with both the API key and the admin token, and works only once.
    page.sees("Raft groups").await;
    page.press("Sign out").await;
    page.expect_error("401");
    page.go(&link).await;
    page.sees("This link was already used").await;
    page.check().await;
    page.go(site).await;
    page.sees("{}").await;
}

/// Requests Wrangler's test URLs on the node's own host and on the site's.
async fn check_scheduled_urls(url: &str) {
    let site = ("host", "ns-default.localhost");
    let typed = ("sec-fetch-site", "none");
    let handler = "/cdn-cgi/handler/scheduled";
    let old = "/__scheduled";
    for (path, query, (name, value), status, body) in [
        (
            handler,
            "cron=0+3+*+*+1&time=1745856238000",
            site,
            200,
            "ok",
        ),
        (handler, "format=json", typed, 200, r#"{"outcome":"ok"}"#),
        (handler, "cron=bad", typed, 500, "exception"),
        (handler, "time=noon", typed, 400, "time"),
        (old, "", site, 200, "Ran scheduled event"),
        (
            old,
            "",
            ("origin", "https://other.example"),
            403,
            "websites",
        ),
    ] {
        let url = format!("{}{path}?{query}", url.trim_end_matches('/'));
        let request = orama_tests::http_client().get(&url).header(name, value);
        let response = request.send().await.unwrap();
        assert_eq!(response.status().as_u16(), status, "{url}");
        let text = response.text().await.unwrap();
        assert!(text.contains(body), "{url}: {text}");
    }
}

const CHECKOUT: &str = "import { invoke, publish } from 'orama';
export default async () => {
  await invoke('price', {});
  await publish('orders', { order: 88 });
  return {};
}";
const MAILER: &str = "import { env } from 'orama';
export default { message({ data }) {
  console.log('mailing order', data.order);
  if (env('MODE') !== 'works') throw new Error('the mailbox is full');
  console.log('receipt sent');
}, scheduled: ({ cron }) => console.log('tick of', cron) }";

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_is_traced_rolled_back_and_retried() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(Deploy::new("checkout", &guests::script(CHECKOUT)))
        .await;
    shop.deploy(Deploy::new("price", &guests::echo())).await;
    for (mode, memory) in [("works", 64), ("fails", 32)] {
        let mailer = Deploy::new("mailer", &guests::script(MAILER)).env("MODE", mode);
        shop.deploy(
            mailer
                .memory(memory)
                .metadata("pubsub_topics", json!(["orders"])),
        )
        .await;
    }
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    page.sees("No failures").await;

    page.visit("function?name=checkout&tab=invoke").await;
    page.enter("input", "{}").await;
    page.key("Enter", true).await;
    page.sees("Status 200").await;
    page.check().await;
    let began = Instant::now();
    while shop.get("/v1/functions/mailer/dead-letters").await.json()["count"] != 1 {
        assert!(began.elapsed() < PATIENCE, "no dead letter");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    page.press("Overview").await;
    page.sees("33.3%").await;
    page.check().await;
    page.click("a[href*='name=mailer&status=failed']").await;
    page.click("a.summary").await;
    page.sees("kept as a dead letter").await;
    page.sees("the mailbox is full").await;
    page.sees("mailing order 88").await;
    let tree = "[...document.querySelectorAll('a.span')]\
        .map(span => span.style.getPropertyValue('--depth') + span.querySelector('strong').innerText)";
    assert_eq!(
        page.value(tree).await,
        json!(["0checkout", "1price", "1mailer"])
    );
    page.check().await;
    let invocation = page.value("location.search").await;

    page.press("Roll back to v1").await;
    page.sees("Roll back mailer?").await;
    page.sees("memory: 32 MiB → 64 MiB").await;
    page.check().await;
    assert_eq!(shop.versions("mailer").await.len(), 2);
    page.press("Roll back").await;
    page.sees("Rollback to v1").await;
    page.sees("env MODE").await;

    page.visit(&format!("invocation{}", invocation.as_str().unwrap()))
        .await;
    page.sees("replaced by version 3").await;
    page.press("Retry event").await;
    page.sees("receives the event again").await;
    page.press("Retry event").await;
    page.sees("receipt sent").await;

    page.press("Triggers").await;
    page.press("Add trigger").await;
    page.enter("source", "every night").await;
    page.expect_error("400");
    page.press("Add trigger").await;
    page.until(
        "!!document.querySelector('dialog .notice.bad')",
        json!(true),
    )
    .await;
    page.enter("source", "0 3 * * *").await;
    page.press("Add trigger").await;
    page.sees("0 3 * * *").await;
    page.press("Run now: 0 3 * * *").await;
    page.press("Run schedule").await;
    page.sees("The run succeeded").await;
    page.sees("tick of 0 3 * * *").await;
    page.check().await;
    page.press("Close").await;
    page.press("Remove orders").await;
    page.sees("Remove trigger orders?").await;
    page.press("Remove trigger").await;
    page.lacks("pubsub").await;
    page.check().await;
    page.press("Settings").await;
    page.sees("works").await;
}

const NOISY: &str = r#"import { db } from "orama";
export default { async fetch(request) {
  const { lines, tag } = await request.json();
  if (tag === "slow") {
    for (let n = 0; n < 2; n++) await db.query("SELECT 1");
    await new Promise((resolve) => setTimeout(resolve, 500));
  }
  for (let line = 0; line < lines; line++) console.log(tag, "line", line);
  if (lines) return new Response('{"id":9007199254740993}');
  console.log("<img src=x onerror=alert(1)> \u202eשלום");
  console.log("x".repeat(1 << 20));
  if (tag) throw new Error("<b>bold</b>" + "y".repeat(1 << 20));
  return new Response("z".repeat(1 << 20));
} }"#;

#[tokio::test(flavor = "multi_thread")]
async fn odd_text_many_functions_and_many_lines_stay_readable() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(Deploy::new("noisy", &guests::script(NOISY)))
        .await;
    let echo = shop.deploy(Deploy::new("echo", &guests::echo())).await;
    let job = |n| json!({"metadata": {"name": format!("job-{n:03}")}, "wasm_cid": echo.wasm_cid});
    // Fill the namespace up to its limit of functions.
    let jobs: Vec<Value> = (2..orama_proto::limits::FUNCTIONS_PER_NAMESPACE)
        .map(job)
        .collect();
    for functions in jobs.chunks(100) {
        let body = json!({ "functions": functions });
        shop.json(Method::POST, "/v1/deployments", &body)
            .await
            .expect(200);
    }
    shop.invoke("noisy", r#"{"tag":"fail"}"#).await.expect(500);
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;

    page.visit("functions").await;
    page.sees("1–50 of 1,000").await;
    page.press("Next").await;
    page.sees("51–100 of 1,000").await;
    page.press("Errors").await;
    page.until(
        "document.querySelector('td strong').innerText",
        json!("noisy"),
    )
    .await;
    page.enter("q", "JOB-777").await;
    page.until("document.querySelectorAll('tbody tr').length", json!(1))
        .await;
    assert_eq!(
        page.value("location.search").await,
        "?sort=-Errors&q=JOB-777"
    );
    page.check().await;

    page.press("Switch between light and dark").await;
    page.resize(390).await;
    page.visit("logs").await;
    page.sees("<img src=x onerror=alert(1)> \\u202eשלום").await;
    page.check().await;
    page.click("a.summary").await;
    page.sees("<b>bold</b>").await;
    page.check().await;
    page.click(".lines button").await;
    page.sees(&"x".repeat(10_000)).await;
    page.key("Escape", false).await;
    page.visit("function?name=noisy&tab=invoke").await;
    page.click("[type=submit]").await;
    let length = "document.querySelector('pre').textContent.length";
    page.until(length, json!(1 << 20)).await;
    page.enter("input", r#"{"lines":1}"#).await;
    page.key("Enter", true).await;
    page.sees("9007199254740993").await;

    // However much is logged, the list shows the newest invocations and keeps its size.
    page.visit("logs?function=noisy").await;
    for n in 0..52 {
        let input = json!({"lines": 20, "tag": format!("batch {n}")});
        shop.invoke("noisy", input.to_string()).await.expect(200);
    }
    page.sees("batch 51 line 19").await;
    assert_eq!(
        page.value("document.querySelectorAll('.invocation').length")
            .await,
        50
    );
    assert_eq!(
        page.value("document.querySelectorAll('.lines bdi').length")
            .await,
        250
    );
    page.press("Older").await;
    page.sees("batch 1 line 19").await;
    page.lacks("batch 2 line").await;
    page.enter("text", "batch 33 line 7").await;
    page.sees("batch 33 line 7").await;
    page.until("document.querySelectorAll('.invocation').length", json!(1))
        .await;
    page.check().await;

    a_slow_request_is_found_and_explained(&shop, &mut page).await;
}

async fn a_slow_request_is_found_and_explained(shop: &Tenant, page: &mut Console) {
    let input = r#"{"lines":1,"tag":"slow"}"#;
    shop.invoke("noisy", input).await.expect(200);
    let orama = Orama::for_tenant(shop);
    for command in ["logs", "trace"] {
        let args = [command, "--slower-than", "500ms", "--text", "slow line"];
        let text = orama.ok(&args).await;
        let line = text
            .lines()
            .find(|line| line.contains(" time: "))
            .unwrap_or_else(|| panic!("no split in {text}"));
        for part in ["cpu ", " + sql ", " (2 calls) + other "] {
            assert!(line.contains(part), "{line}");
        }
        assert!(!line.contains("fetch"), "{line}");
    }

    page.visit("logs?function=noisy&slower_than=1h").await;
    page.sees("No invocations match").await;
    page.enter("slower_than", "500ms").await;
    page.sees("slow line 0").await;
    page.click("a.summary").await;
    page.sees(", 2 calls").await;
    page.lacks("Fetch").await;
    let widest = "[...document.querySelectorAll('.time-bar i')]\
        .sort((a, b) => b.offsetWidth - a.offsetWidth)[0].title";
    assert_eq!(page.value(widest).await, "Other waiting");
    page.check().await;
    page.resize(1280).await;
    page.check().await;
}
