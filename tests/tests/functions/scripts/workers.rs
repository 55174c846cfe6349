//! Details in which applications rely on the behaviour of Cloudflare Workers.

use orama_proto::invocation::LogLevel;
use orama_tests::{Deploy, Orama, Tenant, await_record, guests};
use serde_json::json;

const WORKER: &str = r#"
const encoded = (body) => new Response(body, { headers: { "Content-Encoding": "gzip" } });
const gzipped = () => new Response("text").body.pipeThrough(new CompressionStream("gzip"));
const later = () => new ReadableStream({ async start(controller) {
  await new Promise((resolve) => setTimeout(resolve, 1));
  controller.enqueue(new TextEncoder().encode("text"));
  controller.close();
} });
export default { async fetch(request, env, ctx) {
  switch (new URL(request.url).search) {
    case "?empty": return new Response("", { status: 204 });
    case "?name": return new Response("", { headers: { "Content-Disposition": 'attachment; filename="日本.pdf"' } });
    case "?plain": return encoded("text");
    case "?plain-stream": return encoded(later());
    case "?gzip": return encoded(await new Response(gzipped()).bytes());
    case "?gzip-stream": return encoded(gzipped());
  }
  const [error, earlier] = [new Error("a"), ctx.own];
  [error.stack, ctx.own] = [undefined, 1];
  console.warn("careful: 日本");
  return Response.json([new Request("http://a", request).redirect, typeof error.stack, typeof earlier]);
} };"#;

pub async fn requests_and_responses_behave_as_on_cloudflare(tenant: &Tenant) {
    let deploy = Deploy::new("worker", &guests::script(WORKER)).metadata("reuse", json!(true));
    tenant.deploy(deploy).await;
    let get = async |query: &str| tenant.get(&format!("/v1/invoke/shop/worker?{query}")).await;
    for _ in 0..2 {
        assert_eq!(
            get("").await.json(),
            json!(["manual", "undefined", "undefined"])
        );
    }
    get("empty").await.expect(204);
    let named = get("name").await.expect(200);
    assert_eq!(
        named.headers["content-disposition"],
        "attachment; filename=\"日本.pdf\"".as_bytes()
    );
    // The client decodes the body according to Content-Encoding.
    for query in ["plain", "plain-stream", "gzip", "gzip-stream"] {
        assert_eq!(get(query).await.text(), "text", "{query}");
    }
    let record = await_record(tenant, "worker", &get("").await.request_id()).await;
    let line = &record.wasm_logs[0];
    assert_eq!(
        (line.level, &line.message[..]),
        (LogLevel::Warn, "careful: 日本")
    );
}

pub async fn a_custom_bundle_runs_in_production_mode(tenant: &Tenant) {
    let orama = Orama::for_tenant(tenant);
    let bundle = "const mode = process.env['NODE_ENV']; export default () => [mode] // no line end";
    std::fs::write(orama.home().join("built.txt"), bundle).unwrap();
    for (env, expected) in [("", "production"), ("env: {NODE_ENV: test}", "test")] {
        let manifest =
            format!("name: own\nbuild:\n  command: cp built.txt function.bundle.js\n{env}");
        std::fs::write(orama.home().join("function.yaml"), manifest).unwrap();
        orama.ok(&["function", "deploy"]).await;
        assert_eq!(tenant.invoke("own", "").await.json(), json!([expected]));
    }
    let ambiguous = orama
        .run(&["namespace", "delete", "shop", "-n", "other", "--force"])
        .await;
    assert!(
        ambiguous.code != 0 && ambiguous.stderr.contains("two namespaces are named"),
        "{ambiguous:?}"
    );
}
