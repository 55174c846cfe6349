//! Cancel cancels, or is unavailable, and nothing outlives a session.

use orama_tests::console::Console;
use orama_tests::{Deploy, guests};
use serde_json::json;

use super::{execute, on_three_nodes};

const IS_OPEN: &str = "!!document.querySelector('dialog[open]')";

/// Delays the requests to a path until the page calls `release()`.
async fn hold(page: &mut Console, path: &str) {
    let script = format!(
        "{{ const real = fetch; const gate = Promise.withResolvers(); window.held = 0; \
         window.release = () => {{ window.fetch = real; gate.resolve(); }}; \
         window.fetch = async (request, options) => {{ \
         if (request.url?.includes('{path}')) {{ held++; await gate.promise; }} return real(request, options); }} }}"
    );
    page.value(&script).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_runs_after_cancel_or_after_signing_out() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let (mut cluster, shop, mut page) = on_three_nodes().await;
    let rows = [
        "CREATE TABLE notes(text)",
        "INSERT INTO notes VALUES (1), (2)",
    ];
    execute(&shop, &rows).await;
    let db = execute(&cluster.node(1).client_for(&shop), &[]).await;
    let count = async || db.value("SELECT count(*) FROM notes", vec![]).await;

    // While the delete runs, the dialog stays.
    page.visit("database?table=notes&row=1").await;
    page.press("Delete row").await;
    hold(&mut page, "/transaction").await;
    page.press("Delete row").await;
    page.until("held", json!(1)).await;
    for exit in ["dialog .cancel", "dialog .close"] {
        page.click(exit).await;
        page.key("Escape", false).await;
    }
    page.sees("This cannot be cancelled now").await;
    assert_eq!(page.value(IS_OPEN).await, true);
    page.value("release()").await;
    page.sees("Row deleted").await;

    // A delete that was cancelled in an outage does not run when the node is back.
    page.press("Edit row 1").await;
    page.press("Delete row").await;
    let address = cluster.node(0).console_url().await.replace("http://", "");
    page.expect_error("net::ERR_");
    page.expect_error("503");
    cluster.kill(0);
    page.press("Delete row").await;
    page.sees("The node did not respond").await;
    page.press("Cancel").await;
    cluster
        .node_mut(0)
        .reconfigure(|node| node.env("ORAMA_CONSOLE_ADDR", address));
    cluster.start_node(0).await;
    page.lacks("The node is not responding").await;
    page.visit("database?table=notes").await;
    page.sees("1 row").await;
    assert_eq!(count().await, 1);

    let video = cluster.node(0).scratch().join("video");
    std::fs::write(&video, vec![7; 4 << 20]).unwrap();
    page.visit("files").await;
    page.press("Upload files").await;
    page.choose("dialog [type=file]", &video).await;
    let limit = |bytes: i32| json!({"offline": false, "latency": 0, "downloadThroughput": -1, "uploadThroughput": bytes});
    page.command("Network.enable", json!({})).await;
    page.command("Network.emulateNetworkConditions", limit(100_000))
        .await;
    let watch = "{ const send = XMLHttpRequest.prototype.send; XMLHttpRequest.prototype.send = function (body) { \
        this.addEventListener('loadend', () => window.outcome = this.status); send.call(this, body) } }";
    page.value(watch).await;
    page.press("Upload").await;
    page.until(
        "document.querySelector('dialog .meter').ariaValueNow > 0",
        json!(true),
    )
    .await;
    page.press("Cancel").await;
    page.until("window.outcome", json!(0)).await;
    page.command("Network.emulateNetworkConditions", limit(-1))
        .await;
    assert_eq!(
        shop.get("/v1/storage/files").await.json()["files"],
        json!([])
    );

    shop.deploy(Deploy::new("echo", &guests::echo())).await;
    page.visit("function?name=echo&tab=invoke").await;
    page.enter("input", "confidential").await;
    page.key("Enter", true).await;
    page.sees("Status 200").await;
    page.visit("database?tab=sql").await;
    page.enter("sql", "SELECT 'confidential'").await;
    page.visit("database?tab=sql&sql=confidential").await;
    page.press("Sign out").await;
    let traces = "(location.href + JSON.stringify(sessionStorage)).includes('confidential')";
    assert_eq!(page.value(traces).await, false);
    page.sign_in(&shop.credential).await;
    for (path, name, text) in [
        ("database?tab=sql", "sql", ""),
        ("function?name=echo&tab=invoke", "input", "{}"),
    ] {
        page.visit(path).await;
        page.until(
            &format!("document.querySelector('[name={name}]').value"),
            json!(text),
        )
        .await;
    }
    page.check().await;
}
