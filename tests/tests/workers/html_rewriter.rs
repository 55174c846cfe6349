//! `HTMLRewriter` within a function's limits. `miniflare.rs` compares its results.

use orama_tests::{Deploy, Node, guests};

pub(crate) const SCRIPT: &str = r#"export default async ({ unit, chunks }) => {
  const bytes = new TextEncoder().encode(unit);
  const pull = (controller) => (chunks-- > 0 ? controller.enqueue(bytes) : controller.close());
  const content = "x".repeat(200_000);
  const rewriter = new HTMLRewriter().on("div", { element: (it) => void it.append(content) });
  let length = 0;
  try {
    for await (const chunk of rewriter.transform(new Response(new ReadableStream({ pull }))).body) length += chunk.length;
    return length;
  } catch (error) {
    return error.message;
  }
};"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_may_exceed_the_memory_limit_but_what_the_parser_keeps_may_not() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(
        Deploy::new("page", &guests::script(SCRIPT))
            .memory(16)
            .timeout(120),
    )
    .await;
    let streamed = shop
        .invoke("page", r#"{"unit": "<div></div>", "chunks": 100}"#)
        .await;
    assert_eq!(streamed.output(), b"20001100");
    let kept = shop
        .invoke("page", r#"{"unit": "<div>", "chunks": 100}"#)
        .await
        .output();
    assert!(String::from_utf8_lossy(&kept).contains("memory limit exceeded (16 MB)"));
}
