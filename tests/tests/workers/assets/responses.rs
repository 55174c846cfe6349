//! The length and the default headers of a Worker's responses.

use super::*;

const CONFIG: &str = "name = 'app'\nmain = 'index.js'\nr2_buckets = [{ binding = 'BUCKET' }]\n\
                      assets = { directory = '.', binding = 'ASSETS' }";

#[tokio::test(flavor = "multi_thread")]
async fn a_site_keeps_known_lengths_and_gets_no_restrictive_headers() {
    let node = node().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("app");
    let large = "x".repeat(600_000);
    write(
        &dir,
        &[
            ("wrangler.toml", CONFIG),
            ("large.txt", &large),
            (".dev.vars", "A=1"),
        ],
    );
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/guests/workers/responses.js");
    std::fs::copy(source, dir.join("index.js")).unwrap();
    orama.ok_in(&dir, DEPLOY).await;

    for (line, header, bytes) in [
        ("GET /?r2", "600000", 600_000),
        ("HEAD /?r2", "600000", 0),
        ("GET /?range=600000", "500000", 500_000),
        ("GET /?asset", "600000", 600_000),
        ("GET /?clone", "600000", 600_000),
        ("GET /?fixed", "10", 10),
        ("GET /?set=3", "", 10),
        // These files are not published, so the Worker responds.
        ("GET /.dev.vars", "", 10),
        ("GET /wrangler.toml", "", 10),
        ("GET /.wrangler/orama/function.wasm", "", 10),
    ] {
        let reply = send(&node, line, "").await;
        assert_eq!(
            (reply.header("content-length"), reply.body.len()),
            (header, bytes),
            "{line}"
        );
    }

    let restrictions = async |path: &str| {
        let reply = send(&node, &format!("GET {path}"), "").await;
        ["x-frame-options", "x-content-type-options"].map(|name| reply.header(name).to_owned())
    };
    assert_eq!(restrictions("/").await, ["", ""]);
    assert_eq!(restrictions("/large.txt").await, ["", ""]);
    assert_eq!(restrictions("/v1/health").await, ["DENY", "nosniff"]);
    assert_eq!(
        restrictions("/v1/invoke/shop/app").await,
        ["DENY", "nosniff"]
    );
    assert_eq!(
        restrictions("/v1/invoke/shop/app/large.txt").await,
        ["SAMEORIGIN", "nosniff"]
    );

    let manifest = "name: app\npublic: true\nsite: true\ncompatibility: workers";
    write(&dir, &[("function.yaml", manifest)]);
    orama.ok_in(&dir, DEPLOY).await;
    assert_eq!(restrictions("/").await, ["DENY", "nosniff"]);
    assert_eq!(send(&node, "GET /?set=3", "").await.text(), "0123456789");

    // Without Wrangler's file the runtime passes any header on, which leaves the check to the gateway.
    std::fs::remove_file(dir.join("wrangler.toml")).unwrap();
    write(
        &dir,
        &[("function.yaml", &format!("{manifest}\nwrangler: true"))],
    );
    orama
        .ok_in(&dir, &["function", "deploy", "--no-build"])
        .await;
    // The connection serves a second request only after a correct length.
    for (name, length) in (1..=12)
        .map(|length| ("set", length))
        .chain([("fails", 10)])
    {
        let head = format!("GET /?{name}={length} HTTP/1.1\r\nHost: ns-shop.example.com\r\n");
        let requests = format!("{head}\r\n{head}Connection: close\r\n\r\n");
        let reply = raw::exchange(node.addr(), requests.as_bytes()).await;
        let rest = reply.map(|reply| reply.body).unwrap_or_default();
        match (name, length) {
            ("set", 10) => assert!(rest.starts_with(b"0123456789HTTP/1.1 200")),
            _ => assert!(rest.len() < length, "{name}={length}: {rest:?}"),
        }
    }
}
