//! The operator's pages.

use orama_proto::api::CreateKeyResponse;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::console::{self, Console};
use orama_tests::{Deploy, Orama, await_record, guests};
use reqwest::Method;
use serde_json::json;

const NEW_KEY: &str = "document.querySelector('dialog pre').innerText";

#[tokio::test(flavor = "multi_thread")]
async fn the_busiest_tenant_is_found_limited_suspended_and_opened() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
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
    if !orama_tests::browser::is_permitted() {
        return;
    }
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
    page.sees("orama cluster leave n3").await;
    page.lacks("--force").await;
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

#[tokio::test(flavor = "multi_thread")]
async fn named_operators_see_their_name_and_only_what_their_scopes_allow() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let create_operator = async |name: &str, scope: &str| {
        let request = Some(json!({"name": name, "scopes": [scope]}));
        let reply = node.admin(Method::POST, "/v1/admin/operators", request);
        let created = reply.await.expect(201).json();
        created["token"].as_str().unwrap().to_owned()
    };
    let ada = create_operator("ada", "admin").await;
    let keys = "/v1/admin/namespaces/shop/keys";
    let request = json!({"scopes": ["admin", "keys"]});
    let as_ada = shop.with_credential(&ada);
    let key: CreateKeyResponse = as_ada
        .json(Method::POST, keys, &request)
        .await
        .expect(201)
        .parse();
    let developer = shop.with_credential(&key.api_key);
    developer.deploy(Deploy::new("echo", &guests::echo())).await;
    let request_id = developer.invoke("echo", "{}").await.request_id();
    await_record(&developer, "echo", &request_id).await;

    let mut page = Console::start(&node).await;
    page.enter("credential", &create_operator("nightly", "backup").await)
        .await;
    page.press("Sign in").await;
    page.sees("This token can only take backups").await;

    // The browser logs every 403, so `check` fails if a page requests more than the scope allows.
    page.sign_in(&create_operator("grace", "read").await).await;
    page.sees("grace\nOperator: read").await;
    for (path, shown, omitted) in [
        ("cluster", "CPU by node", "Audit log"),
        ("nodes", "Free disk", "Actions"),
        ("groups", "Replicas", "Actions"),
        ("backups", "Commands", "Backups by namespace"),
        ("namespaces", "shop", "Create namespace"),
        ("namespaces?tab=defaults", "Concurrency", "Edit limits"),
        ("namespaces?name=shop", "Disk usage", "Suspend"),
        (
            "namespaces?name=shop&tab=keys",
            "by operator:ada",
            "Create key",
        ),
    ] {
        page.visit(path).await;
        page.sees(shown).await;
        page.lacks(omitted).await;
        page.check().await;
    }
    let (random_part, _) = key.api_key.split_once(':').unwrap();
    let last_chars = &random_part[random_part.len() - 4..];
    let row =
        "[...document.querySelectorAll('tbody tr')[1].cells].map(cell => cell.innerText.trim())";
    let row = page.value(row).await;
    assert_eq!(row[1], key.id, "{row}");
    assert_eq!(row[2], last_chars, "{row}");
    assert!(row[3].as_str().unwrap().contains("keys"), "{row}");
    assert_ne!(row[5], "–", "the key has been used: {row}");
    page.visit("audit").await;
    page.sees("You do not have access").await;
    page.check().await;

    page.expect_error("401");
    let revoked = node.admin(Method::DELETE, "/v1/admin/operators/grace", None);
    revoked.await.expect(200);
    page.sees("The operator's token was revoked").await;
    page.sign_in(&ada).await;
    page.sees("ada\nOperator: admin").await;
    page.sees("operator:ada").await;
    page.sign_in(&shop.credential).await;
    page.visit(&format!("invocation?request={request_id}"))
        .await;
    page.sees(&key.id).await;
    page.check().await;
}
