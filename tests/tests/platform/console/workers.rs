//! A Worker's bindings and queues, and the form that invokes it.

use std::fs;

use orama_tests::Orama;
use orama_tests::console::{self, Console};

const CONFIG: &str = "name = 'shop'
main = 'a.js'
kv_namespaces = [{ binding = 'CARTS', id = 'carts' }]
queues.consumers = [{ queue = 'receipts', max_batch_size = 7 }]";
const WORKER: &str = r#"import { caller } from "orama";
export default {
  queue() {},
  fetch: ({ url, method, headers }) => new Response([url, method, headers.get("x-tag"), caller().subject].join(" ")),
};"#;

#[tokio::test(flavor = "multi_thread")]
async fn bindings_and_queues_are_shown_and_a_user_invokes_a_path() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let dir = orama.home().join("shop");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("wrangler.toml"), CONFIG).unwrap();
    fs::write(dir.join("a.js"), WORKER).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    page.visit("function?name=shop&tab=settings").await;
    page.sees("kv_namespaces: carts").await;
    page.sees("receipts").await;
    page.visit("queues").await;
    page.sees("batches of up to 7").await;
    page.check().await;

    page.visit("function?name=shop&tab=invoke").await;
    for (field, value) in [
        ("method", "PUT"),
        ("headers", "X-Tag: a:b"),
        ("user", "ada"),
    ] {
        page.enter(field, value).await;
    }
    for (path, expected) in [
        ("/%2e%2e/other", "leaves the function"),
        ("cart?x=1", "/cart?x=1 PUT a:b ada"),
    ] {
        page.enter("path", path).await;
        page.key("Enter", true).await;
        page.sees(expected).await;
    }
    page.check().await;
}
