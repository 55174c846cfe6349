//! The example application, set up as its README says and used in a browser: two users on two of three nodes, one of
//! which is killed and comes back meanwhile.

use std::path::Path;
use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_tests::browser::{Browser, Tab};
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Orama, Tenant, Upstream};
use reqwest::Method;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

/// A PNG of one pixel.
const PICTURE: &str = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==";
/// The items that a page shows. Bought items end with `+`.
const ITEMS: &str = "[...document.querySelectorAll('li')]
    .map(row => row.querySelector('span').textContent + (row.querySelector(':checked') ? '+' : ''))";
/// Markup in an item must stay text.
const BREAD: &str = "<b>bread</b>";

async fn deploy(tenant: &Tenant, push_service: &str) -> Orama {
    let orama = Orama::for_tenant(tenant).with_rust();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let from = root.join("examples/shopping-list");
    let dir = orama.home();
    let files = [
        "list/public",
        "list/src",
        "list/function.yaml",
        "migrations/002_lists.sql",
    ];
    let mut copy = Command::new("cp");
    copy.args(["-r", "--parents"]).args(files).arg(dir);
    assert!(copy.current_dir(&from).status().unwrap().success());
    let package = std::fs::read_to_string(from.join("list/Cargo.toml"))
        .unwrap()
        .replace("../../..", root.to_str().unwrap());
    std::fs::write(dir.join("list/Cargo.toml"), package).unwrap();

    let init = "function init accounts --template accounts --language ts";
    orama.ok(&init.split(' ').collect::<Vec<_>>()).await;
    let tables = "migrations/001_accounts.sql";
    std::fs::rename(dir.join("accounts").join(tables), dir.join(tables)).unwrap();
    orama.ok(&["pubsub", "allow", "list:{user}"]).await;
    orama
        .ok(&["push", "config", "set", "--ntfy-url", push_service])
        .await;
    // Build separately, so that each command gets its own timeout on a slow machine.
    for function in ["accounts", "list"] {
        orama.ok(&["function", "build", function]).await;
    }
    orama.ok(&["deploy"]).await;
    orama
}

/// Starts a proxy to one node, and returns the site's URL. The URL stays valid when the node restarts on another port.
async fn address_of(tenant: Tenant) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let node = tenant.url().replace("http://", "");
            tokio::spawn(async move {
                let mut node = TcpStream::connect(node).await?;
                tokio::io::copy_bidirectional(&mut client, &mut node).await
            });
        }
    });
    format!("http://ns-shop.localhost:{port}/")
}

async fn sign_up(browser: &Browser, address: &str, email: &str) -> Tab {
    let mut tab = browser.open(address).await;
    tab.fill("#login [name=email]", email).await;
    tab.fill("#login [name=password]", "correct horse").await;
    tab.click("#login [value=signup]").await;
    tab.until("document.querySelector('h2').textContent", json!(email))
        .await;
    tab
}

/// Fills the only field of a form, and sends it.
async fn submit(tab: &mut Tab, form: &str, text: &str) {
    tab.fill(&format!("{form} input"), text).await;
    tab.click(&format!("{form} button")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_users_share_a_list_while_a_node_restarts() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let phones = Upstream::start(|_| (200, "{}".into())).await;
    let args = ["--base-domain", "localhost", "--egress-allow", "127.0.0.1"];
    let options = Options {
        args: args.map(String::from).into(),
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let shop = cluster.node(0).tenant("shop").await;
    let orama = deploy(&shop, &phones.url).await;
    // Each port is a separate origin, so the tabs do not share a login.
    let first = address_of(shop.clone()).await;
    let second = address_of(cluster.node(1).client_for(&shop)).await;
    let browser = Browser::start().await;
    let mut ada = sign_up(&browser, &first, "ada@example.com").await;
    let mut bob = sign_up(&browser, &second, "bob@example.com").await;
    let adas_form = "#user_1 form";
    let bobs_form = "#user_2 form";

    // Each user sees only their own items.
    submit(&mut ada, adas_form, "milk").await;
    submit(&mut bob, "#notify", "bobs-phone").await;
    submit(&mut bob, bobs_form, "tea").await;
    ada.until(ITEMS, json!(["milk"])).await;
    bob.until(ITEMS, json!(["tea"])).await;
    let token = bob.value("JSON.parse(localStorage.login).token").await;
    let uninvited = shop.with_credential(token.as_str().unwrap());
    let path = "/v1/invoke/shop/list/api/lists/user_1/items/1";
    uninvited
        .json(Method::PUT, path, &json!({"text": "cake"}))
        .await
        .expect(403);

    // Sharing notifies Bob, who then sees every change, including pictures.
    submit(&mut ada, "#share", "bob@example.com").await;
    bob.until(ITEMS, json!(["tea", "milk"])).await;
    let picture = orama.home().join("milk.png");
    std::fs::write(&picture, STANDARD.decode(PICTURE).unwrap()).unwrap();
    ada.choose("#user_1 [type=file]", &picture).await;
    bob.until(
        "document.querySelector('#user_1 img').naturalWidth",
        json!(1),
    )
    .await;
    let notified = phones.take();
    assert_eq!(notified.len(), 1);
    assert!(format!("{} {}", notified[0].line, notified[0].body).contains("bobs-phone"));

    // Bob's node dies while both keep editing. After its restart, both see every change exactly once.
    cluster.kill(1);
    submit(&mut bob, adas_form, "eggs").await;
    bob.click("#user_1 [type=checkbox]").await;
    bob.until(
        "document.querySelector('#status').textContent.startsWith('No connection')",
        json!(true),
    )
    .await;
    submit(&mut ada, adas_form, BREAD).await;
    ada.until(ITEMS, json!(["milk", BREAD])).await;
    cluster.start_node(1).await;
    ada.until(ITEMS, json!(["milk+", BREAD, "eggs"])).await;
    bob.until(ITEMS, json!(["tea", "milk+", BREAD, "eggs"]))
        .await;

    // The cleanup deletes items that were bought two days ago. A message triggers it here instead of cron.
    orama
        .ok(&["db", "exec", "UPDATE items SET bought = bought - 2 * 86400"])
        .await;
    let night = json!({"topic": "night"});
    shop.json(Method::POST, "/v1/functions/list/triggers", &night)
        .await
        .expect(201);
    orama.ok(&["pubsub", "publish", "night", "{}"]).await;
    ada.until(ITEMS, json!([BREAD, "eggs"])).await;
    bob.until(ITEMS, json!(["tea", BREAD, "eggs"])).await;
    assert_eq!(shop.get("/v1/storage/files").await.json()["count"], 0);

    // An expired token is renewed without a new login.
    let expire_token =
        "localStorage.login = JSON.stringify({...JSON.parse(localStorage.login), token: 'ended'})";
    assert!(bob.value(expire_token).await.is_string());
    bob.go(&format!("{second}nothing")).await;
    bob.click("a[href='/']").await;
    bob.until(ITEMS, json!(["tea", BREAD, "eggs"])).await;

    // Deleting an account deletes its items, shares and push devices. The next user gets a new ID.
    submit(&mut bob, "#delete", "correct horse").await;
    bob.until("document.querySelector('#login').hidden", json!(false))
        .await;
    let devices = uninvited.get("/v1/push/devices").await.expect(200).json();
    assert_eq!(devices["devices"], json!([]));
    let mut cy = sign_up(&browser, &second, "cy@example.com").await;
    submit(&mut ada, "#share", "cy@example.com").await;
    let lists = "[...document.querySelectorAll('section')].map(list => list.id)";
    cy.until(lists, json!(["user_3", "user_1"])).await;
    cy.until(ITEMS, json!([BREAD, "eggs"])).await;
    submit(&mut ada, "#delete", "correct horse").await;
    cy.until(lists, json!(["user_3"])).await;
    let leftovers = json!({"sql": "SELECT owner FROM items UNION ALL SELECT owner FROM shares"});
    let leftovers = shop
        .json(Method::POST, "/v1/rqlite/query", &leftovers)
        .await;
    assert_eq!(leftovers.expect(200).json()["count"], 0);
}
