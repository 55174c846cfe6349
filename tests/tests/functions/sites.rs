//! The functions of `docs/guides/web-apps.md`, which serve a whole site, both below their invoke path and on their own
//! host.

use orama_proto::ErrorCode;
use orama_tests::{Deploy, Node, Orama, Tenant, guests, orama_binary};
use reqwest::header::HeaderMap;
use reqwest::{Client, Method};

use crate::sdk_uploads::Uploads;
use crate::streaming_server::{StreamingServer, TOKENS};

const GUIDE: &str = include_str!("../../../docs/guides/web-apps.md");

/// One more route for the Go program. `/form` redirects to it.
const FORM: &str = r#"package main

import (
	"fmt"
	"net"
	"net/http"
)

func init() {
	http.HandleFunc("/form/", func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		w.WriteHeader(422)
		fmt.Fprint(w, "\n")
		fmt.Fprint(w, "<p>", host)
	})
}
"#;

/// A Rust function that redirects to its query string.
const REDIRECT: &str = r#"fn main() {
    let target = orama_fn::incoming().unwrap().query;
    orama_fn::set_response(302, &[("location", &target)], "").unwrap();
}
"#;

/// The guide's code blocks in the given language.
fn blocks(language: &str) -> Vec<&'static str> {
    let fence = format!("```{language}\n");
    let starts = GUIDE.split(&fence).skip(1);
    starts
        .map(|code| code.split_once("```").unwrap().0)
        .collect()
}

/// Runs the guide's commands that use `$SHOP`, and compares their output with the guide.
async fn check_transcripts(tenant: &Tenant, orama: &Orama) {
    let mut transcripts = blocks("text");
    transcripts.retain(|block| block.contains("$SHOP"));
    assert_eq!(transcripts.len(), 2);
    for transcript in transcripts {
        let commands = transcript
            .lines()
            .filter_map(|line| line.strip_prefix("$ "));
        let script = commands.collect::<Vec<_>>().join("\n");
        let output = tokio::process::Command::new("bash")
            .args(["-ec", &format!("orama() {{ \"$0\" \"$@\"; }}\n{script}")])
            .arg(orama_binary())
            .env("ORAMA_HOME", orama.home())
            .env("ORAMA_API_URL", tenant.url())
            .env("ORAMA_TOKEN", &tenant.credential)
            .env("SHOP", format!("{}/v1/invoke/shop/page", tenant.url()))
            .env("no_proxy", "*")
            .output()
            .await
            .unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        let expected = transcript.lines().filter(|line| !line.starts_with("$ "));
        assert!(printed.lines().eq(expected), "{transcript}{output:?}");
    }
}

/// Runs `tests/guests/packages/http_client.go`, which is a part of the Go program.
async fn the_default_client_works(tenant: &Tenant) {
    let server = StreamingServer::start().await;
    let path = format!("/v1/invoke/shop/page/client?{}", server.url);
    let reply = tenant.get(&path).await.expect(200);
    let expected = serde_json::json!({
        "tokens": TOKENS, "parallel": "okokokokok", "redirected": "201 X /echo [a=1 b=2] PUT k ball",
        "cancelled": true, "timeout": true, "cut": true, "https": true,
    });
    assert_eq!(reply.json(), expected);
    let start = crate::snapshots::settled(tenant, "page").await;
    assert!(start.snapshot, "{start:?}");
}

async fn deploy(orama: &Orama, name: &str, language: &str, file: &str, yaml: &str) {
    let init = ["function", "init", name, "--language", language];
    orama.ok(&init).await;
    let dir = orama.home().join(name);
    // The blocks are files of one program.
    for (number, code) in blocks(language).into_iter().enumerate() {
        let file = match number {
            0 => file.to_owned(),
            _ => format!("part{number}.go"),
        };
        std::fs::write(dir.join(file), code).unwrap();
    }
    if language == "go" {
        std::fs::write(dir.join("form.go"), FORM).unwrap();
        let client = include_str!("../../guests/packages/http_client.go");
        std::fs::write(dir.join("client.go"), client).unwrap();
        let routes = include_str!("../../guests/packages/http_routes.go");
        std::fs::write(dir.join("routes.go"), routes).unwrap();
        let uploads = include_str!("../../guests/packages/uploads.go");
        std::fs::write(dir.join("uploads.go"), uploads).unwrap();
    }
    let yaml = format!("name: {name}\npublic: true\n{yaml}");
    std::fs::write(dir.join("function.yaml"), yaml).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
}

struct HttpResponse {
    status: u16,
    headers: HeaderMap,
    body: String,
}

async fn send(request: reqwest::RequestBuilder) -> HttpResponse {
    let response = request.send().await.unwrap();
    HttpResponse {
        status: response.status().as_u16(),
        headers: response.headers().clone(),
        body: response.text().await.unwrap(),
    }
}

/// Sends an anonymous request.
async fn fetch(tenant: &Tenant, method: Method, host: &str, path: &str) -> HttpResponse {
    let request = Client::new().request(method, format!("{}{path}", tenant.url()));
    send(request.header("host", host).body("ball")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn go_net_http_program_serves_a_site() {
    guests::prepare_go_for_http();
    let node = Node::builder()
        .args(vec!["--base-domain".into(), "example.com".into()])
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    let site_host = "ns-shop.example.com";
    let without_site = fetch(&tenant, Method::GET, site_host, "/").await;
    assert!(without_site.status == 404 && without_site.body.contains("site: true"));
    let orama = Orama::for_tenant(&tenant);
    let settings = "site: true\nstream: true\nstream_request: true\nown_cors: true\n";
    deploy(&orama, "page", "go", "function.go", settings).await;
    check_transcripts(&tenant, &orama).await;
    the_default_client_works(&tenant).await;

    for (host, prefix) in [(site_host, ""), ("other", "/v1/invoke/shop/page")] {
        let fetch = async |method: Method, path: &str| {
            fetch(&tenant, method, host, &format!("{prefix}{path}")).await
        };
        let page = fetch(Method::GET, "/").await;
        assert_eq!((page.status, &*page.body), (200, "<h1>Shop</h1>"));
        let kind = &page.headers["content-type"];
        assert_eq!(kind, "text/html; charset=utf-8");
        let item = fetch(Method::GET, "/items/a%2Fb?colour=red%20one").await;
        let expected = "item a/b in red one\n";
        assert_eq!((item.status, &*item.body), (200, expected));
        let put = fetch(Method::PUT, "/items/7").await;
        assert_eq!((put.status, &*put.body), (201, "7 is now a ball\n"));
        assert_eq!(put.headers["set-cookie"], "last=7");
        let form = fetch(Method::GET, "/form").await;
        assert_eq!((form.status, &*form.body), (422, "\n<p>127.0.0.1"));
        assert_eq!(&form.headers["content-type"], kind);
        // The function also serves the 404 for unknown paths.
        let missing = fetch(Method::GET, "/nothing").await;
        let expected = "404 page not found\n";
        assert_eq!((missing.status, &*missing.body), (404, expected));
        assert_eq!(fetch(Method::DELETE, "/items/7").await.status, 405);
        let events = fetch(Method::GET, "/countdown").await;
        assert_eq!(events.body, "data: 3\n\ndata: 2\n\ndata: 1\n\n");
        assert_eq!(events.headers["transfer-encoding"], "chunked");
        // With `own_cors`, the platform adds no Access-Control-Allow-Origin if the function omits it.
        let preflight = fetch(Method::OPTIONS, "/basket").await;
        assert_eq!(
            (preflight.status, &preflight.headers["vary"]),
            (204, &"Origin".parse().unwrap())
        );
        assert!(
            !preflight
                .headers
                .contains_key("access-control-allow-origin")
        );
    }
    // The site does not shadow the platform's endpoints, and deploying another function does not replace it.
    let health = fetch(&tenant, Method::GET, site_host, "/health").await;
    assert!(
        health.headers["content-type"] == "application/json",
        "{}",
        health.body
    );
    tenant.deploy(Deploy::new("other", &guests::echo())).await;
    assert_eq!(
        fetch(&tenant, Method::GET, site_host, "/").await.body,
        "<h1>Shop</h1>"
    );
    large_bodies_stream(&node, &tenant, &orama).await;
}

/// Runs `tests/guests/packages/uploads.go`, which is a part of the Go program.
async fn large_bodies_stream(node: &Node, tenant: &Tenant, orama: &Orama) {
    let uploads = Uploads {
        node,
        tenant,
        name: "page",
    };
    uploads.check_all().await;
    // Without a snapshot, Go's own start-up has made stdin non-blocking.
    let dir = orama.home().join("page");
    let yaml =
        "name: page\nraw_http_response: true\nstream_request: true\nsnapshot: false\nreuse: true\n";
    std::fs::write(dir.join("function.yaml"), yaml).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    uploads.check_reading().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_in_rust_reads_its_request() {
    let node = super::static_assets::node().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant).with_rust();
    deploy(&orama, "hook", "rust", "src/main.rs", "").await;
    let path = "/v1/invoke/shop/hook/github?q=a+b";
    let request = tenant.request(Method::POST, path);
    let response = send(request.header("x-signature", "s").body("{ }")).await;
    let expected = "POST /github from 127.0.0.1: 3 bytes, signed \"s\"\n";
    assert_eq!((response.status, &*response.body), (202, expected));
    let unsigned = tenant.call(Method::POST, path, "").await;
    unsigned.expect_error(ErrorCode::Unauthorized, &["the signature is missing"]);

    let dir = orama.home().join("hook");
    std::fs::write(dir.join("src/main.rs"), REDIRECT).unwrap();
    let yaml = "name: hook\npublic: true\nsite: true\n";
    std::fs::write(dir.join("function.yaml"), yaml).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    super::response_headers::redirects_keep_the_prefix(&node, "hook").await;
}
