//! The pages Queues, Secrets, Access and Audit log.

use std::time::{Duration, Instant};

use orama_tests::console::{self, Console};
use orama_tests::{Deploy, PATIENCE, Tenant, Upstream, guests};
use reqwest::Method;
use serde_json::{Value, json};

const ROWS: &str = "document.querySelectorAll('tbody tr').length";
const MARKUP: &str = "<img src=x onerror=alert(1)> \u{202e}שלום";
const MARKUP_SHOWN: &str = "<img src=x onerror=alert(1)> \\u202eשלום";
pub(super) const MAILER: &str = r#"import { env } from "orama";
export default ({ error, padding }) => {
  if (env("MODE") === "works") return {};
  throw new Error(error + "y".repeat(padding));
}"#;

/// Queues an invocation that fails, and returns its dead letter.
pub(super) async fn dead_letter(shop: &Tenant, error: &str, padding: usize) -> Value {
    let input = json!({"error": error, "padding": padding});
    let request = shop
        .request(Method::POST, "/v1/functions/mailer/invoke?async=1")
        .header("orama-key", format!("customer-{padding}"));
    let queued = request.json(&input).send().await.unwrap();
    assert_eq!(queued.status(), 202);
    let id = queued.json::<Value>().await.unwrap()["invocation_id"].take();
    let path = format!("/v1/functions/mailer/dead-letters/{}", id.as_str().unwrap());
    let began = Instant::now();
    loop {
        let letter = shop.get(&path).await;
        if letter.status == 200 {
            return letter.json();
        }
        assert!(began.elapsed() < PATIENCE, "no dead letter");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_inspected_retried_and_discarded() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let mailer = |mode| Deploy::new("mailer", &guests::script(MAILER)).env("MODE", mode);
    shop.deploy(mailer("fails")).await;
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    page.visit("queues").await;
    page.sees("No queued events or dead letters").await;

    let with_markup = dead_letter(&shop, MARKUP, 1 << 20).await;
    let id = with_markup["event_id"].as_str().unwrap();
    dead_letter(&shop, "mailbox full", 0).await;
    dead_letter(&shop, "no route", 0).await;
    page.visit("queues").await;
    page.sees("mailer").await;
    page.check().await;
    page.resize(390).await;
    page.press("mailer").await;
    page.sees("3 dead letters").await;
    page.sees(MARKUP_SHOWN).await;
    page.check().await;

    // A bulk action applies to the search results, but not to dead letters that arrive while its dialog is open.
    page.enter("error", "mailbox").await;
    page.press("Discard matching").await;
    page.sees("Discard 1 dead letter of mailer?").await;
    dead_letter(&shop, "mailbox locked", 0).await;
    page.press("Discard").await;
    page.sees("1 dead letter discarded").await;
    page.sees("mailbox locked").await;
    page.lacks("mailbox full").await;

    shop.deploy(mailer("works")).await;
    let url = format!("queues?function=mailer&event={id}");
    page.visit(&url).await;
    page.sees(r#""padding": 1048576"#).await;
    page.sees("Key\ncustomer-1048576").await;
    page.check().await;
    page.press("Retry").await;
    page.sees(&format!("Retry event {id}?")).await;
    page.press("Retry").await;
    page.until(ROWS, json!(2)).await;
    page.until("location.search", json!("?function=mailer"))
        .await;
    page.expect_error("404");
    page.visit(&url).await;
    page.sees("This event is no longer a dead letter").await;
    page.press("Retry all").await;
    page.sees("Retry 2 dead letters").await;
    page.press("Retry").await;
    page.sees("2 dead letters queued again").await;
    page.sees("No dead letters").await;
    page.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_and_sign_in_settings_are_changed_and_audited() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let source =
        "import { secret } from 'orama'; export default () => ({ value: secret('constructor') })";
    shop.deploy(Deploy::new("reveal", &guests::script(source)))
        .await;
    let keys = "/v1/admin/namespaces/shop/keys";
    let mut credentials = Vec::new();
    for key in [json!({"label": MARKUP}), json!({"scopes": ["read"]})] {
        let created = node.admin(Method::POST, keys, Some(key)).await.expect(201);
        credentials.push(created.json()["api_key"].as_str().unwrap().to_owned());
    }
    let mut page = Console::start(&node).await;
    page.sign_in(&credentials[0]).await;

    page.visit("secrets").await;
    page.sees("No secrets yet").await;
    page.press("Add secret").await;
    page.enter("name", "<b>bold</b>").await;
    page.enter("value", "line one\nswordfish").await;
    let masking = "getComputedStyle(document.querySelector('[name=value]')).webkitTextSecurity";
    assert_eq!(page.value(masking).await, "disc");
    page.expect_error("400");
    page.press("Save secret").await;
    page.sees("<b>bold</b>").await;
    page.check().await;
    page.enter("name", "constructor").await;
    page.press("Save secret").await;
    page.sees("Never").await;
    page.press("Add secret").await;
    page.enter("name", "constructor").await;
    page.enter("value", "other").await;
    page.press("Save secret").await;
    page.sees("constructor already exists").await;
    page.press("Cancel").await;
    let revealed = async || shop.invoke("reveal", "{}").await.expect(200).json()["value"].take();
    assert_eq!(revealed().await, "line one\nswordfish");
    page.press("Replace constructor").await;
    page.enter("value", "new").await;
    page.press("Save secret").await;
    page.lacks("Replace the value").await;
    assert_eq!(revealed().await, "new");
    page.press("Delete constructor").await;
    page.sees("Delete secret constructor?").await;
    assert_eq!(shop.secrets().await.len(), 1);
    page.press("Delete secret").await;
    page.sees("No secrets yet").await;

    page.visit("access").await;
    page.sees(MARKUP_SHOWN).await;
    page.sees("orama key create --namespace shop").await;
    page.lacks("Create key").await;
    page.check().await;
    let key = json!({"kty": "EC", "crv": "P-256", "x": "A".repeat(43), "y": "A".repeat(43)});
    let provider = Upstream::start(move |_| (200, json!({"keys": [key]}).to_string())).await;
    page.press("End-user sign-in").await;
    page.press("Add provider").await;
    let url = provider.url.as_str();
    for (name, value) in [
        ("name", "corp"),
        ("issuer", url),
        ("audience", " web-app "),
        ("jwks_uri", url),
    ] {
        page.enter(name, value).await;
    }
    page.press("Add provider").await;
    page.sees("aud: web-app").await;
    let spaced = json!({"name": "b", "issuer": url, "audience": "web-app ", "jwks_uri": url});
    let reply = shop.json(Method::PUT, "/v1/auth/issuers", &spaced).await;
    assert!(reply.expect(400).text().contains("white space"));
    page.press("Edit").await;
    page.click("[name=enabled]").await;
    page.enter("domains", "a.example, b.example").await;
    page.press("Save").await;
    page.sees("a.example, b.example").await;
    assert_eq!(
        shop.get("/v1/auth/wallets").await.json(),
        json!({"enabled": true, "domains": ["a.example", "b.example"]})
    );
    page.check().await;
    page.press("Remove corp").await;
    page.press("Remove provider").await;
    page.sees("No OIDC providers").await;

    for n in 0..50 {
        shop.set_secret(&format!("KEY_{n}"), "x").await;
    }
    page.resize(390).await;
    page.visit("audit?action=secret").await;
    page.until(ROWS, json!(50)).await;
    page.press("Next").await;
    page.sees("secret.delete").await;
    page.lacks("provider.set").await;
    page.check().await;
    page.enter("result", "failure").await;
    page.until(ROWS, json!(1)).await;
    page.click("tbody button").await;
    page.sees(MARKUP_SHOWN).await;
    page.sees("127.0.0.1").await;
    page.check().await;

    // The filter offers every kind of action that the node knows.
    let filter_options =
        "[...document.querySelector('[name=action]').options].map(one => one.value)";
    let filter_options = page.value(filter_options).await;
    let error = shop.get("/v1/audit?action=x").await.expect(400).json();
    let (_, known_actions) = error["message"].as_str().unwrap().split_once(": ").unwrap();
    for action in known_actions.split(", ") {
        let subject = json!(action.split('.').next());
        assert!(
            filter_options.as_array().unwrap().contains(&subject),
            "{action}"
        );
    }

    page.sign_in(&credentials[1]).await;
    page.visit("access").await;
    page.sees("This needs the admin token").await;
    page.press("End-user sign-in").await;
    page.sees("a.example").await;
    page.lacks("Add provider").await;
    page.check().await;
}
