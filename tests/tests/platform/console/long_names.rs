//! A namespace with the longest names: its URLs behind a proxy, and its tables on a laptop's screen.

use std::fs;

use orama_tests::console::{self, Console};
use orama_tests::{Deploy, Orama, Subscriber, Tenant, guests};
use reqwest::Method;
use serde_json::json;

use super::durable_objects::{CONFIG, WORKER};

/// The labels of the tables that must be scrolled sideways.
const TOO_WIDE: &str = "[...document.querySelectorAll('.scroll')]\
    .filter(table => table.scrollWidth > table.clientWidth).map(table => table.ariaLabel)";

/// Gives the tables of queues, workflows, Durable Objects, files and KV a row each.
async fn add_long_rows(tenant: &Tenant, orama: &Orama, long: &str) {
    let name = "q".repeat(64);
    let script = "export default { fetch() { throw new Error('no'); }, workflow() {} };";
    tenant
        .deploy(Deploy::new(&name, &guests::script(script)))
        .await;
    for action in ["invoke?async=1", &format!("runs?id={long}{long}")] {
        let path = format!("/v1/functions/{name}/{action}");
        tenant
            .json(Method::POST, &path, &json!({}))
            .await
            .expect(202);
    }

    let name = "d".repeat(63);
    let dir = orama.home().join("chat");
    fs::create_dir(&dir).unwrap();
    let config = CONFIG.replace("chat", &name).replace("Room", long);
    fs::write(dir.join("wrangler.toml"), config).unwrap();
    fs::write(dir.join("a.js"), WORKER.replace("Room", long)).unwrap();
    fs::write(dir.join("function.yaml"), "wrangler: true\nsite: false\n").unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    tenant.invoke(&name, "").await.expect(200);

    let file = json!({"name": long.repeat(3), "data": "eA=="});
    tenant
        .json(Method::POST, "/v1/storage/upload", &file)
        .await
        .expect(200);
    orama.ok(&["kv", "put", long, &long.repeat(8), "x"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn urls_are_shown_and_tables_fit_at_1280_pixels() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node()
        .env("ORAMA_PUBLIC_URL", "https://api.example:8443")
        .start()
        .await;
    let namespace = "n".repeat(40);
    let name = "w".repeat(64);
    let long = "W".repeat(64);
    let tenant = node.tenant(&namespace).await;
    let keys = format!("/v1/admin/namespaces/{namespace}/keys");
    let key = node
        .admin(Method::POST, &keys, Some(json!({"label": long})))
        .await
        .expect(201)
        .json();
    let tenant = tenant.with_credential(key["api_key"].as_str().unwrap());
    let orama = Orama::for_tenant(&tenant).env("ORAMA_ADMIN_TOKEN", node.admin_token());
    let settings =
        format!("name: {name}\npublic: true\nsite: true\ntriggers:\n  - topic: {long}\n");
    let dir = orama.home().join("site");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("function.yaml"), settings).unwrap();
    fs::write(dir.join("function.wasm"), guests::constant("1")).unwrap();
    let deploy = ["deploy", "site", "--no-build"];
    let printed = orama.ok(&deploy).await;
    assert!(printed.contains("no host name yet"), "{printed}");

    let mut page = Console::start(&node).await;
    page.resize(1280).await;
    page.sign_in(&tenant.credential).await;
    page.visit(&format!("function?name={name}")).await;
    page.sees("no host name yet").await;
    page.sees(&format!(
        "https://api.example:8443/v1/invoke/{namespace}/{name}"
    ))
    .await;
    orama
        .ok(&["domain", "add", "shop.example", "--namespace", &namespace])
        .await;
    let site = "https://shop.example:8443/";
    assert!(orama.ok(&deploy).await.contains(site));
    page.until("document.querySelector('.urls a')?.href", json!(site))
        .await;

    let secret = "S".repeat(128);
    tenant.set_secret(&secret, "x").await;
    tenant.invoke(&name, "{}").await.expect(200);
    let table = format!("CREATE TABLE t({long} TEXT DEFAULT '{long}' REFERENCES {long}({long}))");
    orama.ok(&["db", "exec", &table]).await;
    add_long_rows(&tenant, &orama, &long).await;
    let _subscriber = Subscriber::open(&tenant, &long).await;
    page.sign_in(node.admin_token()).await;
    for path in [
        "topics",
        "queues",
        "workflows",
        "durable-objects",
        "files",
        "stores",
        &format!("stores?store=kv:{long}"),
        "overview",
        "functions",
        &format!("function?name={name}&tab=versions"),
        &format!("function?name={name}&tab=triggers"),
        "database?tab=schema&table=t",
        "database?tab=history",
        "secrets",
        "access",
        "namespaces",
        "audit?tab=own",
        "audit?tab=all",
    ] {
        page.visit(path).await;
        page.until("!!document.querySelector('tbody tr')", json!(true))
            .await;
        assert_eq!(page.value(TOO_WIDE).await, json!([]), "{path}");
    }
    page.check().await;
    // A value that is cut stays reachable.
    page.visit("audit?action=secret").await;
    page.press("Show all").await;
    page.sees(&secret).await;
}
