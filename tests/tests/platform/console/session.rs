//! Behaviour that all pages share: sign-in, scopes, outages, the keyboard and the size limit.

use std::path::Path;

use orama_tests::console::{self, Console};
use orama_tests::{Deploy, guests};
use reqwest::Method;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn session_respects_scopes_survives_outages_and_ends_on_revocation() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let mut node = console::node().start().await;
    let shop = node.tenant("shop").await;
    for memory in [16, 32] {
        shop.deploy(Deploy::new("echo", &guests::echo()).memory(memory))
            .await;
    }
    let keys = "/v1/admin/namespaces/shop/keys";
    let reader = node
        .admin(Method::POST, keys, Some(json!({"scopes": ["read"]})))
        .await
        .expect(201)
        .json();
    let mut page = Console::start(&node).await;

    page.expect_error("401");
    for (wrong, error) in [
        ("wrong", "does not accept"),
        ("schlüssel", "not an API key"),
    ] {
        page.enter("credential", wrong).await;
        page.key("Enter", false).await;
        page.sees(error).await;
    }
    page.visit("function?name=echo&tab=versions").await;
    page.sign_in(reader["api_key"].as_str().unwrap()).await;
    page.sees("memory: 16 MiB → 32 MiB").await;
    for forbidden in [
        "Roll back",
        "Disable",
        "Invoke",
        "Secrets",
        "Audit log",
        "Nodes",
    ] {
        page.lacks(forbidden).await;
    }
    page.check().await;
    page.visit("secrets").await;
    page.sees("needs an API key with the scope admin").await;
    page.visit("nowhere").await;
    page.sees("Page not found").await;
    page.expect_error("404");
    page.visit("function?name=gone").await;
    page.sees("This could not be loaded").await;

    // After navigation, the page's heading has the focus, and Tab continues from there.
    page.visit("logs").await;
    assert_eq!(page.value("document.activeElement.innerText").await, "Logs");
    page.key("Tab", false).await;
    assert_eq!(page.value("document.activeElement.name").await, "text");

    let address = node.console_url().await.replace("http://", "");
    page.expect_error("net::ERR_");
    page.expect_error("503");
    node.kill();
    page.sees("The node is not responding").await;
    page.check().await;
    node.reconfigure(|node| node.env("ORAMA_CONSOLE_ADDR", address));
    node.start_again().await;
    shop.invoke("echo", "{}").await.expect(200);
    page.sees("v2 · http").await;
    page.lacks("The node is not responding").await;

    page.visit("function?name=echo&tab=settings").await;
    page.value("performance.clearResourceTimings(); window.left = performance.now()")
        .await;
    let key = format!("{keys}/{}", reader["id"].as_str().unwrap());
    node.admin(Method::DELETE, &key, None).await.expect(200);
    page.sees("The API key was revoked").await;
    assert_eq!(page.value("sessionStorage.credentials").await, "{}");
    // The logs page must stop polling once it is left. It polls faster than this page, so a leak would show by now.
    let has_polled_logs = "performance.getEntriesByType('resource')\
        .filter(one => one.startTime > left).some(one => one.name.includes('/v1/logs'))";
    assert_eq!(page.value(has_polled_logs).await, false);
    page.sign_in(&shop.credential).await;
    page.sees("32 MiB").await;

    // Large integers survive JSON parsing and serialization exactly.
    let round_trip = "import('/console/ui.js').then(ui => window.exact = \
        ui.toJson(ui.parseJson('[9007199254740993,-9223372036854775808,0.12345678901234566,\"9007199254740993\"]')))";
    page.value(round_trip).await;
    let expected =
        r#"[9007199254740993,-9223372036854775808,0.12345678901234566,"9007199254740993"]"#;
    page.until("window.exact", json!(expected)).await;
    page.check().await;

    // Check that the harness detects deliberate problems.
    page.value(
        "document.querySelector('main').append(new Image(9, 9)); console.error('on purpose')",
    )
    .await;
    page.value("document.body.setAttribute('style', 'color: red')")
        .await;
    assert!(
        page.value("document.body.innerHTML = '<b>'")
            .await
            .is_null()
    );
    let problems = page.problems().await.join("\n");
    for problem in ["image-alt", "on purpose", "style-src", "TrustedHTML"] {
        assert!(problems.contains(problem), "{problem}: {problems}");
    }
}

#[test]
fn the_console_is_smaller_than_300_kb() {
    fn size(path: &Path) -> u64 {
        match (
            path.read_dir(),
            path.extension().and_then(|item| item.to_str()),
        ) {
            (Ok(entries), _) => entries.map(|entry| size(&entry.unwrap().path())).sum(),
            (_, Some("html" | "css" | "js" | "svg")) => path.metadata().unwrap().len(),
            _ => 0,
        }
    }
    let bytes = size(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/console"));
    assert!((1..300_000).contains(&bytes), "{bytes} bytes");
}
