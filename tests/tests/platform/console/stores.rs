//! The page KV and R2. Its steps share the node and the browser of the test of files.

use orama_tests::Tenant;
use orama_tests::console::Console;
use reqwest::{Method, Url};
use serde_json::json;

const LINKS: &str = "[...document.querySelectorAll('td a')].map(a => a.innerText)";
const HTML: &str = "<script>console.error('ran')</script><svg onload=\"console.error('ran')\"/>";
/// Keys, and how the page writes them.
const ODD_KEYS: [(&str, &str); 4] = [
    ("", r#""""#),
    ("../a//%2F+&#?.", "../a//%2F+&#?."),
    ("<b>.html", "<b>.html"),
    ("a\n\u{202e}b", r#""a\n\u202eb""#),
];

async fn put(shop: &Tenant, query: &[(&str, &str)], value: &[u8]) {
    let url = Url::parse_with_params("http://localhost/", query).unwrap();
    let path = format!("/v1/objects/value?{}", url.query().unwrap());
    shop.call(Method::PUT, &path, value).await.expect(200);
}

/// Expects a namespace without files or stores.
pub async fn browse(page: &mut Console, shop: &Tenant) {
    page.visit("stores").await;
    page.sees("No KV namespace or R2 bucket has keys yet").await;

    let video = vec![0xff; 1 << 20];
    put(shop, &[("store", "r2:media"), ("key", "a.mp4")], &video).await;
    for (key, _) in ODD_KEYS {
        let query = [
            ("store", "kv:odd"),
            ("key", key),
            ("metadata", r#"{"by":"<i>"}"#),
            ("expires", "4118000000000"),
        ];
        put(shop, &query, HTML.as_bytes()).await;
    }
    for nth in 0..=50 {
        let key = format!("user:{nth:02}");
        put(shop, &[("store", "kv:users"), ("key", &key)], b"ab").await;
    }
    let expired = [("store", "kv:users"), ("key", "old"), ("expires", "1")];
    put(shop, &expired, b"gone").await;

    page.visit("files").await;
    page.sees("The namespace's 1 MiB is in KV and R2").await;
    page.lacks("No files yet").await;
    page.press("KV and R2").await;
    page.until(LINKS, json!(["odd", "users", "media"])).await;
    let users = "[...document.querySelectorAll('tbody tr')[1].cells].map(cell => cell.textContent)";
    let expected = json!(["users", "KV namespace", "user:00", "51", "102 B"]);
    page.until(users, expected).await;
    page.check().await;

    page.press("users").await;
    page.press("Next").await;
    page.until(LINKS, json!(["user:50"])).await;
    page.enter("prefix", "user:07").await;
    page.until(LINKS, json!(["user:07"])).await;
    page.check().await;

    for (_, shown) in ODD_KEYS {
        page.visit("stores?store=kv:odd").await;
        page.press(shown).await;
        for text in [HTML, r#""by": "<i>""#, "2100-06-"] {
            page.sees(text).await;
        }
        page.until("document.querySelector('h1').innerText", json!(shown))
            .await;
    }
    page.check().await;

    page.visit("stores?store=r2:media&key=a").await;
    page.sees("No such key").await;
    page.visit("stores?store=r2:media&key=a.mp4").await;
    page.sees("00f0  ff ff").await;
    page.sees("Showing the first 256 B").await;
    assert!(page.download("Download").await == video);
    page.check().await;
}
