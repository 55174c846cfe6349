//! The page Durable Objects.

use std::fs;

use orama_tests::Orama;
use orama_tests::console::{self, Console};
use serde_json::json;

const ROWS: &str = "document.querySelectorAll('tbody tr').length";
pub const CONFIG: &str = "name = 'chat'
main = 'a.js'
durable_objects.bindings = [{ name = 'ROOM', class_name = 'Room' }]
migrations = [{ tag = 'v1', new_sqlite_classes = ['Room'] }]";
pub const WORKER: &str = r#"import { DurableObject } from "cloudflare:workers";
export class Room extends DurableObject {
  async open() {
    await this.ctx.storage.put("open", true);
    await this.ctx.storage.setAlarm(Date.now() + 86_400_000);
  }
  alarm() {}
  fail() { throw new Error("the room is full"); }
}
export default {
  async fetch(request, { ROOM }) {
    if ((await request.text()) === "fail") await ROOM.getByName("<b>lobby</b>").fail().catch(() => {});
    await ROOM.getByName("<b>lobby</b>").open();
    await ROOM.get(ROOM.newUniqueId()).open();
    return new Response("opened");
  },
};"#;

#[tokio::test(flavor = "multi_thread")]
async fn classes_and_their_objects_are_listed() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    page.visit("durable-objects").await;
    page.sees("No classes yet").await;

    let orama = Orama::for_tenant(&shop);
    let dir = orama.home().join("chat");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("wrangler.toml"), CONFIG).unwrap();
    fs::write(dir.join("a.js"), WORKER).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    shop.invoke("chat", "").await.expect(200);

    page.visit("durable-objects").await;
    page.until(ROWS, json!(1)).await;
    page.sees("Objects use").await;
    page.check().await;

    page.press("Room").await;
    page.until(ROWS, json!(2)).await;
    page.sees("<b>lobby</b>").await;
    page.sees("No name").await;
    page.sees("in 23 h").await;
    page.check().await;

    shop.invoke("chat", "fail").await.expect(200);
    let request = loop {
        let failed = shop.get("/v1/logs?method=fail").await.json();
        let record = &failed["invocations"][0];
        if let Some((request, id)) = record["request_id"].as_str().zip(record["id"].as_str()) {
            break format!("invocation?request={request}&id={id}");
        }
    };
    page.visit(&request).await;
    page.sees("the room is full").await;
    page.press("Room <b>lobby</b>").await;
    page.sees("All objects").await;
    page.until(ROWS, json!(1)).await;
    page.check().await;
}
