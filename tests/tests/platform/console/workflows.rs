//! The page Workflows.

use orama_tests::console::{self, Console};
use orama_tests::{Deploy, guests};
use reqwest::Method;
use serde_json::json;

const ROWS: &str = "document.querySelectorAll('tbody tr').length";
const ORDER: &str = r#"import { env } from "orama";
export default {
  async workflow({ amount }, step) {
    if (!amount) return null;
    await step.do("<b>charge</b>", () => ({ charged: amount }));
    const parcel = await step.waitFor("shipped", { timeout: "3d" });
    await step.do("notify", { retries: 0 }, () => {
      if (env("MODE") !== "works") throw new Error("mailbox full");
    });
    return { delivered: parcel.code };
  },
};"#;

#[tokio::test(flavor = "multi_thread")]
async fn runs_are_listed_signalled_retried_and_cancelled() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let order = |mode| Deploy::new("order", &guests::script(ORDER)).env("MODE", mode);
    shop.deploy(order("fails")).await;
    let start = async |id: &str, amount: u32| {
        let path = format!("/v1/functions/order/runs?id={id}");
        let input = json!({"amount": amount});
        shop.json(Method::POST, &path, &input).await.expect(202);
    };
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    page.visit("workflows").await;
    page.sees("No runs yet").await;

    start("shop:1", 42).await;
    start("unwanted", 7).await;
    for n in 0..49 {
        start(&format!("empty-{n}"), 0).await;
    }
    page.visit("workflows").await;
    page.until(ROWS, json!(50)).await;
    page.press("Next").await;
    page.until(ROWS, json!(1)).await;
    page.enter("status", "sleeping").await;
    page.until(ROWS, json!(2)).await;
    page.check().await;

    page.press("shop:1").await;
    page.sees("<b>charge</b>").await;
    page.click("button.span").await;
    page.sees(r#""charged": 42"#).await;
    page.press("Close").await;
    page.press("Send signal").await;
    page.enter("name", "shipped").await;
    page.enter("payload", "{").await;
    page.expect_error("400");
    page.press("Send signal").await;
    page.sees("the payload is not JSON").await;
    page.enter("payload", r#"{"code": "X1"}"#).await;
    page.press("Send signal").await;
    page.sees("mailbox full").await;
    page.check().await;

    shop.deploy(order("works")).await;
    page.press("Retry run").await;
    page.sees("It failed on 1, and 2 is current").await;
    page.press("Retry run").await;
    page.sees(r#""delivered": "X1""#).await;
    page.press("Logs and trace").await;
    page.sees("workflow, attempt").await;

    page.resize(390).await;
    page.visit("workflows?run=unwanted").await;
    page.press("Cancel run").await;
    page.sees("Cancel run unwanted?").await;
    page.press("Cancel run").await;
    page.sees("Run cancelled").await;
    page.lacks("Send signal").await;
    page.check().await;
    let run = shop.get("/v1/runs/unwanted").await.expect(200).json();
    assert_eq!(run["run"]["status"], "cancelled");
    assert_eq!(run["steps"][1]["status"], "cancelled");
}
