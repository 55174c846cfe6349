//! The operator's pages.

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::console::{self, Console};
use orama_tests::{Deploy, Orama, guests};
use serde_json::json;

const NEW_KEY: &str = "document.querySelector('dialog pre').innerText";

#[tokio::test(flavor = "multi_thread")]
async fn the_busiest_tenant_is_found_limited_suspended_and_opened() {
    let node = console::node().start().await;
    let mut page = Console::start(&node).await;
    page.sign_in(node.admin_token()).await;
    page.sees("There is no complete backup yet").await;
    page.sees("CPU by node").await;
    page.check().await;

    page.press("Namespaces").await;
    page.press("Create namespace").await;
    page.enter("name", "blog").await;
    page.press("Create namespace").await;
    page.sees("It is not shown again").await;
    let shop = node.tenant("shop").await;
    let blog = shop.with_credential(page.value(NEW_KEY).await.as_str().unwrap());
    assert_eq!(blog.whoami().await.namespace.unwrap(), "blog");
    let spin = "export default () => { let n = 0; while (n < 1e6) n++; return { n } }";
    shop.deploy(Deploy::new("spin", &guests::script(spin)))
        .await;
    shop.invoke("spin", "{}").await.expect(200);
    page.press("Close").await;
    let first_row =
        "[0, 2].map(at => document.querySelector('tbody tr').cells[at].innerText.trim())";
    page.until(first_row, json!(["shop", "100%"])).await;
    page.check().await;

    page.press("Default limits").await;
    page.press("Edit limits").await;
    page.enter("concurrency", "20").await;
    page.press("Save limits").await;
    page.sees("Limits saved").await;
    page.resize(390).await;
    page.visit("namespaces?name=shop").await;
    page.sees("spin").await;
    page.check().await;
    page.press("Limits").await;
    page.press("Edit limits").await;
    page.enter("cpu", "<b>half</b>").await;
    page.expect_error("400");
    page.press("Save limits").await;
    page.sees("\"<b>half</b>\" is not valid for the cpu limit")
        .await;
    page.check().await;
    let limits = async || {
        let list = shop.get("/v1/namespace/limits").await.json();
        let limits = list["limits"].as_array().unwrap().iter();
        let configured = limits.filter(|limit| {
            limit["source"]
                .as_str()
                .is_some_and(|source| source != "node")
        });
        json!(Vec::from_iter(
            configured.map(|limit| [&limit["value"], &limit["source"]])
        ))
    };
    page.enter("cpu", "500ms/s").await;
    page.press("Save limits").await;
    page.lacks("Save limits").await;
    assert_eq!(
        limits().await,
        json!([["500ms/s", "override"], ["20", "default"]])
    );
    page.press("Edit limits").await;
    page.enter("cpu", "").await;
    page.press("Save limits").await;
    page.lacks("Save limits").await;
    assert_eq!(limits().await, json!([["20", "default"]]));

    page.press("Suspend").await;
    page.sees("Suspend namespace shop?").await;
    shop.get("/v1/functions").await.expect(200);
    page.press("Suspend namespace").await;
    page.sees("suspended").await;
    shop.get("/v1/functions").await.expect(403);
    page.press("Lift suspension").await;
    page.sees("Open as developer").await;

    page.press("API keys").await;
    page.press("Create key").await;
    page.enter("label", "<i>CI</i>").await;
    page.click("[name=deploy]").await;
    page.press("Create key").await;
    page.sees("It is not shown again").await;
    let ci = shop.with_credential(page.value(NEW_KEY).await.as_str().unwrap());
    let identity = ci.whoami().await;
    assert_eq!(json!(identity.scopes), json!(["deploy", "read"]));
    assert!(identity.expires_at.is_some());
    page.press("Close").await;
    page.press("Revoke <i>CI</i>").await;
    page.sees("Revoke key <i>CI</i>?").await;
    page.press("Revoke key").await;
    page.sees("API key revoked").await;
    ci.get("/v1/functions").await.expect(401);
    page.check().await;

    page.resize(1440).await;
    page.press("Open as developer").await;
    page.press("Open namespace").await;
    page.sees("Scopes: read").await;
    let issued = shop.get("/v1/audit?action=key.issue&limit=1").await.json();
    let key = issued["events"][0]["resource"].as_str().unwrap();
    assert!(
        key.contains("-read-until") && !key.contains("deploy"),
        "{key}"
    );
    page.visit("audit?action=namespace").await;
    page.sees("blog").await;
    page.enter("namespace", "shop").await;
    page.lacks("blog").await;
    page.sees("namespace.suspend").await;

    page.visit("backups").await;
    page.sees("No backups yet").await;
    let orama = Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", format!("{}=", "A".repeat(43)));
    orama.ok(&["backup", "backup"]).await;
    page.visit("backups").await;
    page.sees("The last complete backup started").await;
    page.sees("blog").await;
    page.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_transfers_leadership_and_is_warned_about_a_lost_node() {
    let options = Options {
        env: vec![("ORAMA_CONSOLE_ADDR".into(), "127.0.0.1:0".into())],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let expected = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(expected).await;
    let mut page = Console::start(cluster.node(0)).await;
    page.sign_in(cluster.node(0).admin_token()).await;
    page.sees("3 of 3 nodes respond").await;

    page.press("Raft groups").await;
    page.press("Transfer data-1").await;
    page.sees("New leader").await;
    let new_leader = "document.querySelector('dialog select').selectedOptions[0].text";
    let new_leader = page.value(new_leader).await;
    page.press("Transfer").await;
    page.sees(&format!("{} leads data-1", new_leader.as_str().unwrap()))
        .await;
    page.check().await;

    page.press("Nodes").await;
    page.press("Drain n2").await;
    page.sees("Drain node n2?").await;
    page.press("Drain node").await;
    page.press("Undo drain n2").await;
    page.sees("n2 is active again").await;

    cluster.kill(2);
    page.sees("orama cluster leave n3 --force").await;
    let state = "document.querySelectorAll('tbody tr')[2].querySelector('.badge').className";
    page.until(state, json!("bad badge")).await;
    page.resize(390).await;
    page.check().await;
    page.visit("groups").await;
    page.sees("does not respond").await;

    cluster.kill(1);
    let leaders =
        "[...new Set([...document.querySelectorAll('td:nth-child(2)')].map(one => one.innerText))]";
    page.until(leaders, json!(["no leader"])).await;
    page.lacks("Transfer").await;
    page.check().await;
}
