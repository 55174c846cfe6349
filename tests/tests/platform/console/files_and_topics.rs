//! The console's pages for files and topics.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_tests::console::{self, Console};
use orama_tests::{Subscriber, SubscriberEvent};
use reqwest::Method;
use serde_json::json;

const SVG: &str = r#"<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7" onload="console.error('ran')"/>"#;
/// One pixel.
const GIF: &[u8] =
    b"GIF89a\x01\0\x01\0\x80\0\0\0\0\0\xff\xff\xff,\0\0\0\0\x01\0\x01\0\0\x02\x02D\x01\0;";
const IMAGE: &str = "(({ naturalWidth, src }) => [naturalWidth, src.slice(0, 5)])(document.querySelector('main img'))";

#[tokio::test(flavor = "multi_thread")]
async fn files_and_messages_render_only_as_text_or_images() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let mut node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    page.resize(390).await;
    page.visit("files").await;
    page.sees("No files yet").await;
    super::stores::browse(&mut page, &shop).await;
    page.visit("files").await;

    let line = format!("<script>alert(1)</script>{}", "x".repeat(1 << 20));
    for (name, bytes) in [
        ("z/<b>שלום.html", line.as_bytes()),
        ("pixel", GIF),
        ("a.bin", b"\0\xff"),
    ] {
        let file = json!({"name": name, "data": STANDARD.encode(bytes)});
        shop.json(Method::POST, "/v1/storage/upload", &file)
            .await
            .expect(200);
    }
    let logo = node.scratch().join("\"logo\".svg");
    std::fs::write(&logo, SVG).unwrap();
    page.press("Upload files").await;
    page.enter("folder", "art/").await;
    page.choose("dialog [type=file]", &logo).await;
    page.press("Upload").await;
    let names = "[...document.querySelectorAll('td a')].map(a => a.innerText)";
    page.until(
        names,
        json!(["a.bin", "art/\"logo\".svg", "pixel", "z/<b>שלום.html"]),
    )
    .await;
    page.check().await;

    page.press("art/\"logo\".svg").await;
    page.until(IMAGE, json!([7, "data:"])).await;
    page.visit("files").await;
    page.press("pixel").await;
    page.until(IMAGE, json!([1, "data:"])).await;
    page.visit("files").await;
    page.press("a.bin").await;
    page.sees("No preview").await;
    page.visit("files").await;
    page.enter("prefix", "z/").await;
    page.until(names, json!(["z/<b>שלום.html"])).await;
    page.press("z/<b>שלום.html").await;
    page.sees("<script>alert(1)</script>xxx").await;
    page.check().await;
    assert!(page.download("Download").await == line.as_bytes());
    page.press("Delete file").await;
    page.sees("Delete file z/<b>שלום.html?").await;
    page.press("Delete file").await;
    page.sees("No name starts with this prefix").await;

    page.visit("topics").await;
    page.sees("No topic has WebSocket subscribers").await;
    page.enter("topic", "orders/<b>").await;
    page.press("Open topic").await;
    page.sees("Listening").await;
    let mut client = Subscriber::open(&shop, "orders/%3Cb%3E").await;
    page.enter("message", "<img src=x> שלום").await;
    page.key("Enter", true).await;
    assert_eq!(
        client.next().await,
        SubscriberEvent::Message("<img src=x> שלום".into())
    );
    client.send([0xff, 0]).await;
    client.send(&line[..900 << 10]).await;
    for text in [
        "<img src=x> שלום",
        "binary ff00",
        "</script>xxx",
        "3 received",
    ] {
        page.sees(text).await;
    }
    page.check().await;

    // All messages of a burst are counted, but only the last 100 are shown.
    page.press("Pause").await;
    let burst: Vec<String> = (1..=1000).map(|nth| format!("order {nth}.")).collect();
    let burst: Vec<&str> = burst.iter().map(String::as_str).collect();
    client.send_batch(&burst).await;
    page.sees("1,003 received").await;
    page.lacks("order 1000.").await;
    page.press("Resume").await;
    let visible_messages =
        "[...document.querySelectorAll('td.wide')].map(cell => cell.innerText).reverse()";
    page.until(visible_messages, json!(burst[900..])).await;

    let address = node.console_url().await.replace("http://", "");
    page.expect_error("net::ERR_");
    page.expect_error("503");
    node.kill();
    page.sees("Reconnecting").await;
    node.reconfigure(|node| node.env("ORAMA_CONSOLE_ADDR", address));
    node.start_again().await;
    page.sees("Listening").await;
    page.press("Publish").await;
    page.sees("1,004 received").await;
    page.check().await;
}
