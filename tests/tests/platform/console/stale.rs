//! A page says when its data is old, and hides nothing that the API said.

use orama_tests::console::{self, Console};
use orama_tests::{Deploy, Orama, eventually, guests};
use reqwest::Method;
use serde_json::json;

use super::database::run;
use super::queues_and_security::{MAILER, dead_letter};
use super::{execute, on_three_nodes};

const FIRST_CELLS: &str =
    "[...document.querySelectorAll('tbody tr')].map(row => row.cells[1].innerText).join()";

#[tokio::test(flavor = "multi_thread")]
async fn breakers_canaries_warnings_and_a_dead_node_are_shown() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let (mut cluster, shop, mut page) = on_three_nodes().await;
    let mailer = |mode| Deploy::new("mailer", &guests::script(MAILER)).env("MODE", mode);
    shop.deploy(mailer("fails")).await;
    dead_letter(&shop, "down", 0).await;
    // Another node than the console's delivers the events.
    cluster
        .make_leader(0, cluster.group_of(0, "shop").await, 1)
        .await;
    for _ in 0..60 {
        let path = "/v1/functions/mailer/invoke?async=1";
        shop.json(Method::POST, path, &json!({})).await.expect(202);
    }
    page.visit("queues").await;
    page.sees("The circuit breaker of mailer is open").await;
    page.visit("function?name=mailer").await;
    page.sees("The circuit breaker of mailer is open").await;

    let site = Deploy::new(
        "site",
        &guests::script("export default { fetch() { throw new Error('no') } }"),
    );
    let module = shop.deploy(site).await.wasm_cid;
    page.visit("function?name=site&tab=triggers").await;
    page.press("Add trigger").await;
    page.enter("source", " @yearly ").await;
    page.press("Add trigger").await;
    page.until(
        "document.querySelector('#toasts .warn').innerText.includes('scheduled')",
        json!(true),
    )
    .await;
    page.check().await;
    page.press("Dismiss").await;

    let canary = json!({"metadata": {"name": "site", "memory_limit_mb": 32}, "wasm_cid": module, "canary": 10});
    shop.json(
        Method::POST,
        "/v1/deployments",
        &json!({"functions": [canary]}),
    )
    .await
    .expect(200);
    let failed = shop.invoke("site@2", "{}").await.expect(500).request_id();
    orama_tests::await_record(&shop, "site", &failed).await;
    page.visit(&format!("invocation?request={failed}")).await;
    page.sees("Version 2 is a running canary").await;
    page.lacks("has been replaced").await;

    page.visit("function?name=site&tab=invoke").await;
    page.expect_error("500");
    let size = json!({"width": 1366, "height": 650, "deviceScaleFactor": 1, "mobile": false});
    page.command("Emulation.setDeviceMetricsOverride", size)
        .await;
    page.value("scrollTo(0, 9999)").await;
    page.click("[type=submit]").await;
    page.sees("Status 500").await;
    page.until(
        "document.querySelector('[aria-live] .badge').getBoundingClientRect().top > -1",
        json!(true),
    )
    .await;
    page.enter("path", "/../..").await;
    page.click("[type=submit]").await;
    page.sees("The path leaves the function").await;
    page.lacks("Status 500").await;

    page.sign_in(cluster.node(0).admin_token()).await;
    page.visit("cluster").await;
    page.sees("3 of 3 nodes respond").await;
    page.expect_error("net::ERR_");
    cluster.kill(0);
    page.sees("This is out of date. It is from").await;
    let colours = "getComputedStyle(document.querySelector('main .notice.good')).filter";
    page.until(colours, json!("grayscale(1)")).await;
    page.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_and_scripts_show_the_rows_that_were_meant() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let schema = [
        "CREATE TABLE t(name TEXT, seen DATETIME, price DECIMAL(9, 2), active BOOLEAN, stock INT)",
        "INSERT INTO t VALUES ('Über', '2026-12-31', 12000, 1, 1), ('unter', '2027-01-02', 5, 0, 2)",
        "CREATE TABLE texts(body TEXT)",
        "INSERT INTO texts VALUES ('a' || char(13, 10) || 'b' || char(10) || 'c' || char(13) || 'd')",
    ];
    let db = execute(&shop, &schema).await;
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    for (column, operator, value, expected) in [
        ("name", "contains", "üB", Some("Über")),
        ("seen", "≥", "2027", Some("unter")),
        ("seen", "<", "2027-01-01", Some("Über")),
        ("price", ">", "100", Some("Über")),
        ("active", "=", "true", Some("Über")),
        ("active", "≠", "true", Some("unter")),
        ("price", "=", "12,000", None),
        ("stock", ">", "many", None),
    ] {
        page.visit("database?table=t").await;
        page.press("Filter").await;
        for (name, text) in [("column", column), ("operator", operator), ("value", value)] {
            page.enter(name, text).await;
        }
        page.press("Apply").await;
        match expected {
            Some(name) => page.until(FIRST_CELLS, json!(name)).await,
            None => page.sees("Enter a number").await,
        }
    }

    page.visit("database?table=t&row=2").await;
    page.enter("value:price", "5.25").await;
    page.press("Save row").await;
    page.sees("unter\t2027-01-02\t5.25").await;
    page.visit("database?table=texts&row=1").await;
    page.enter("value:body", "a\nb\nc\ne").await;
    page.press("Save row").await;
    page.until("location.search", json!("?table=texts")).await;
    assert_eq!(
        db.value("SELECT body FROM texts", vec![]).await,
        "a\r\nb\nc\re"
    );

    page.visit("database?tab=sql").await;
    page.expect_error("400");
    run(&mut page, "SELECT 40 + 2 AS kept; SELECT nothing_here").await;
    page.sees("Statement 2 failed").await;
    page.sees("kept\n42").await;
    run(
        &mut page,
        "BEGIN; INSERT INTO texts VALUES ('x') RETURNING 'b' AS \"2\", 'a' AS \"1\"; COMMIT",
    )
    .await;
    page.sees("2\t1\nb\ta").await;
    run(&mut page, "BEGIN; INSERT INTO texts VALUES ('y'); ROLLBACK").await;
    page.sees("Nothing was run").await;
    page.check().await;
}

const CONSUMER: &str = "export default {
  async fetch(request, env) {
    await env.JOBS.sendBatch(['first job', 'second job'].map((body) => ({ body })));
    return new Response('sent');
  },
  queue() { throw new Error('no printer'); },
}";

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_batch_shows_its_messages() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let config = json!({
        "name": "printer", "main": "index.js", "workers_dev": false, "compatibility_date": "2025-01-01",
        "queues": {
            "producers": [{"binding": "JOBS", "queue": "jobs"}],
            "consumers": [{"queue": "jobs", "max_batch_size": 2, "max_retries": 0}],
        },
    });
    std::fs::write(orama.home().join("wrangler.json"), config.to_string()).unwrap();
    std::fs::write(orama.home().join("index.js"), CONSUMER).unwrap();
    orama.ok(&["deploy"]).await;
    shop.invoke("printer", "{}").await.expect(200);
    eventually(async || {
        let list = shop.get("/v1/functions/printer/dead-letters").await.json();
        (list["count"] == 2).then_some(()).ok_or(list.to_string())
    })
    .await;
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    page.visit("logs?text=no+printer").await;
    page.click("a.summary").await;
    page.sees("first job").await;
    page.sees("second job").await;
    page.lacks("Retry event").await;
    page.check().await;
    page.press("Retry messages").await;
    page.sees("Retry 2 dead letters of printer?").await;
    page.press("Retry").await;
    page.sees("2 dead letters queued again").await;
}
