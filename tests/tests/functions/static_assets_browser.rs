//! A single-page app in a real browser: deep links, frames, `_headers` and CORS.

use orama_tests::browser::Browser;
use orama_tests::{Deploy, Node, Orama, guests};
use serde_json::json;

use super::static_assets::write;

/// Records the results of a deep link, a same-origin frame and a cross-origin request.
const APP: &str = r#"<!doctype html><body><script>
const seen = (window.seen = { path: location.pathname, load: performance.getEntriesByType("navigation")[0].type });
fetch(`http://ns-api.orama.localhost:${location.port}/v1/invoke/api/echo`, {
  method: "PUT",
  headers: { "HX-Request": "true", "X-Requested-With": "a", "Last-Event-ID": "7", baggage: "b=c" },
}).then((response) => (seen.cors = response.headers.get("x-event")), (error) => (seen.cors = `${error}`));
</script><iframe src="/framed" onload="seen.frame = this.contentDocument?.body.textContent"></iframe>"#;

/// Frames two pages of the site from another origin. A page that is shown sends its name.
const EMBEDDER: &str = r#"window.shown = [];
onmessage = ({ data }) => shown.push(data);
const embed = (name) => new Promise((onload) => {
  const src = `http://ns-shop.orama.localhost:${location.port}/${name}`;
  document.body.append(Object.assign(document.createElement("iframe"), { src, onload }));
});
embed("framed").then(() => embed("widget"));"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_single_page_app_works_in_a_browser() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = Node::builder().args(vec!["--base-domain".into(), "orama.localhost".into()]);
    let (node, browser) = tokio::join!(node.start(), Browser::start());
    let echo = guests::script(
        "export default { fetch: ({ headers }) =>
            new Response('api', { headers: { 'X-Event': `${headers.get('last-event-id')}` } }) };",
    );
    let api = node.tenant("api").await;
    api.deploy(Deploy::new("echo", &echo).public()).await;
    let orama = Orama::for_tenant(&node.tenant("shop").await);
    let dir = orama.home().join("site");
    let yaml = "name: site\npublic: true\nsite: true\nspa: true\n";
    let page = |name| format!("<script>parent.postMessage('{name}', '*')</script><body>{name}");
    for (file, content) in [
        ("function.yaml", yaml),
        ("public/index.html", APP),
        ("public/framed.html", &page("framed")),
        ("public/widget.html", &page("widget")),
        ("public/_headers", "/widget\n  ! X-Frame-Options\n"),
    ] {
        write(&dir, file, content);
    }
    orama.ok_in(&dir, &["deploy"]).await;

    let port = node.addr().port();
    let url = format!("http://ns-shop.orama.localhost:{port}/orders/7");
    let mut tab = browser.open(&url).await;
    let expected =
        |load| json!({"path": "/orders/7", "load": load, "cors": "7", "frame": "framed"});
    tab.until("window.seen", expected("navigate")).await;
    tab.value("location.reload()").await;
    tab.until("window.seen", expected("reload")).await;

    let other_origin = format!("http://ns-api.orama.localhost:{port}/v1/invoke/api/echo");
    tab.go(&other_origin).await;
    tab.until("document.body.innerText", json!("api")).await;
    tab.value(EMBEDDER).await;
    tab.until("shown", json!(["widget"])).await;
}
