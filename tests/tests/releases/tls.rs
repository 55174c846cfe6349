//! Built-in TLS with curl, Chromium and the CLI, and the approval of host names. `repository::tls` tests Caddy.

use std::process::Stdio;

use orama_tests::browser::Browser;
use orama_tests::{Node, NodeBuilder, Orama, PATIENCE, console, http_client};
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;

const EXPIRY: &str = "orama_tls_certificate_expiry_timestamp_seconds";
const REJECTED: &str = "orama_tls_certificate_rejected";

/// A directory with a private CA and its certificates, from `tests/guests/tls/`.
struct Files(TempDir);

impl Files {
    async fn new() -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        let tests = env!("CARGO_MANIFEST_DIR");
        files
            .sh(&format!(
                "cp -r '{tests}/guests/tls/.' . && . ./certificates.sh"
            ))
            .await;
        files
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn command(&self, script: &str) -> Command {
        let mut command = Command::new("bash");
        command
            .args(["-ec", script])
            .current_dir(self.0.path())
            .kill_on_drop(true);
        command.env("CURL_CA_BUNDLE", "ca.crt").env("no_proxy", "*");
        command
    }

    async fn sh(&self, script: &str) -> String {
        let output = timeout(PATIENCE, self.command(script).output())
            .await
            .unwrap()
            .unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    fn node(&self) -> NodeBuilder {
        console::node()
            .env("ORAMA_BASE_DOMAIN", "apps.localhost")
            .env("ORAMA_TLS_CERT", self.path("live/crt"))
            .env("ORAMA_TLS_KEY", self.path("live/key"))
    }

    /// Swaps a symlink, as Kubernetes does.
    async fn install(&self, name: &str) {
        self.sh(&format!("ln -s {name} next && mv -T next live"))
            .await;
    }

    /// Waits until the metric has this certificate's expiry, and checks that a new connection gets it.
    async fn await_served(&self, node: &Node, name: &str) {
        let expiry =
            format!("date +%s -d \"$(openssl x509 -in {name}/crt -noout -enddate | cut -d= -f2)\"");
        node.await_metric(EXPIRY, self.sh(&expiry).await.parse().unwrap())
            .await;
        let log = self
            .sh(&format!("curl -fsv {}/v1/health 2>&1", node.url()))
            .await;
        assert!(log.contains(&format!("CN={name}")), "{log}");
    }
}

#[tokio::test]
async fn websockets_and_streams_survive_a_certificate_change() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let files = Files::new().await;
    let mut node = files.node().start().await;
    let cli = Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token());
    let untrusted = cli.run(&["namespace", "list"]).await.all();
    assert!(untrusted.contains("SSL_CERT_FILE"), "{untrusted}");
    let cli = cli.env("SSL_CERT_FILE", files.path("ca.crt"));
    cli.ok(&["cluster", "check"]).await;
    let created = cli.json(&["namespace", "create", "shop"]).await;
    let key = created["api_key"].as_str().unwrap();
    let cli = cli.env("ORAMA_TOKEN", key);
    cli.ok(&["function", "deploy", &files.path("site")]).await;

    let site = node.url().replace("127.0.0.1", "ns-shop.apps.localhost");
    for flags in ["--tlsv1.3", "--tls-max 1.2", "-H X-Forwarded-Proto:http"] {
        let url = format!("{site}/url");
        assert_eq!(files.sh(&format!("curl -fsS {flags} {url}")).await, url);
    }
    files
        .sh(&format!(
            "seq 200000 >body; curl -fsS --data-binary @body {site}/echo | cmp - body"
        ))
        .await;

    let mut curl = files
        .command(&format!("exec curl -fsSN {site}/stream"))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(curl.stdout.take().unwrap()).lines();
    assert_eq!(lines.next_line().await.unwrap().unwrap(), "first");
    // Chromium has no flag that adds a CA.
    let browser = Browser::with_flags(&["--ignore-certificate-errors"]).await;
    let mut tab = browser.open(&site).await;
    tab.until("[streamed, replies]", json!(["first\n", 1]))
        .await;

    files.install("second").await;
    files.await_served(&node, "second").await;
    tab.value("socket.send('again'), fetch('/release')").await;
    tab.until("[streamed, replies]", json!(["first\nlast\n", 2]))
        .await;
    tab.until("document.cookie", json!("__Host-seen=1")).await;
    tab.value("socket.close()").await;
    tab.until("wasClean", json!(true)).await;
    assert_eq!(lines.next_line().await.unwrap().unwrap(), "last");
    assert!(curl.wait().await.unwrap().success());

    tab.go(&node.console_url().await).await;
    tab.fill("[name=credential]", key).await;
    tab.value("document.querySelector('form').requestSubmit()")
        .await;
    let signed_in = "document.body.innerText.includes('shop') && location.protocol";
    tab.until(signed_in, json!("https:")).await;
    drop(browser);

    node.stop().await;
    node.reconfigure(|node| node.env("ORAMA_TRUSTED_PROXIES", "127.0.0.1"));
    node.start_again().await;
    for (flags, scheme) in [("", "https:"), ("-H X-Forwarded-Proto:http", "http:")] {
        let url = files
            .sh(&format!(
                "curl -fsS {flags} {}/v1/invoke/shop/site/url",
                node.url()
            ))
            .await;
        assert!(url.starts_with(scheme), "{url}");
    }
}

#[tokio::test]
async fn bad_files_keep_the_old_certificate() {
    let files = Files::new().await;
    let node = files.node().start().await;
    for name in ["mismatched", "truncated", "expired", "missing"] {
        files.install(name).await;
        node.await_metric(REJECTED, 1.0).await;
        files.await_served(&node, "first").await;
        files.install("first").await;
        node.await_metric(REJECTED, 0.0).await;
    }
    assert!(node.log().contains("has expired"));
    files.install("windows").await;
    files.await_served(&node, "second").await;
}

#[tokio::test]
async fn files_with_accents_in_their_comments_serve_the_whole_chain() {
    let files = Files::new().await;
    files.install("accents").await;
    let node = files.node().start().await;
    files.await_served(&node, "accents").await;
    let show = format!("openssl s_client -showcerts -connect {}", node.addr());
    let shown = files.sh(&format!("{show} </dev/null || true")).await;
    assert_eq!(shown.matches("BEGIN CERTIFICATE").count(), 2, "{shown}");
}

#[tokio::test]
async fn bad_files_prevent_the_start_unless_they_only_expired() {
    let files = Files::new().await;
    let key = files.sh("cat first/key").await;
    let with = |variable, name| files.node().env(variable, files.path(name));
    for (node, expected) in [
        (files.node().without_env("ORAMA_TLS_KEY"), "set together"),
        (files.node().env("ORAMA_TLS_KEY", &key), "cannot read"),
        (with("ORAMA_TLS_KEY", "second/key"), "cannot be used with"),
        (with("ORAMA_TLS_KEY", "p521/key"), "P-256 or P-384"),
        (with("ORAMA_TLS_KEY", "first/crt"), "--tls-key must be"),
        (with("ORAMA_TLS_CERT", "first/key"), "--tls-cert must be"),
        (with("ORAMA_TLS_CERT", "joined/crt"), "byte-order mark"),
    ] {
        let stderr = node.try_start().await.err().unwrap().stderr;
        assert!(stderr.contains(expected), "{stderr}");
        assert!(!stderr.contains(key.lines().nth(1).unwrap()));
    }
    files.install("expired").await;
    files.node().start().await.await_metric(REJECTED, 1.0).await;
}

#[tokio::test]
async fn stalled_handshakes_and_plain_http_are_dropped() {
    let files = Files::new().await;
    let node = files.node().start().await;
    let mut clients = Vec::new();
    for sent in ["", "\x16\x03\x01\x02\0\x01", "GET / HTTP/1.1\r\n\r\n"] {
        let mut client = TcpStream::connect(node.addr()).await.unwrap();
        client.write_all(sent.as_bytes()).await.unwrap();
        clients.push(client);
    }
    files.await_served(&node, "first").await;
    for mut client in clients {
        let mut received = Vec::new();
        assert!(
            timeout(PATIENCE, client.read_to_end(&mut received))
                .await
                .is_ok()
        );
        assert!(!received.starts_with(b"HTTP"));
    }
    node.await_metric("orama_tls_handshake_failures_total", 3.0)
        .await;
}

#[tokio::test]
async fn only_hosts_of_existing_namespaces_are_approved() {
    let node = Node::builder()
        .env("ORAMA_BASE_DOMAIN", "apps.example")
        .start()
        .await;
    let ask = async |host: &str| {
        let url = format!("{}/tls/ask?domain={host}", node.metrics_url());
        http_client()
            .get(url)
            .send()
            .await
            .unwrap()
            .status()
            .as_u16()
    };
    let cli = Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token());
    node.tenant("shop").await;
    cli.ok(&["domain", "add", "shop.example", "--namespace", "shop"])
        .await;
    for (host, status) in [
        ("shop.example", 200),
        ("NS-Shop.apps.example.", 200),
        ("www.shop.example", 404),
        ("apps.example", 404),
        ("ns-other.apps.example", 404),
        ("ns-shop.a.apps.example", 404),
        ("a.ns-shop.apps.example", 404),
        ("*.apps.example", 400),
        ("ns-shop.apps.example:443", 400),
        ("", 400),
    ] {
        assert_eq!(ask(host).await, status, "{host}");
    }
    cli.ok(&["domain", "remove", "shop.example"]).await;
    assert_eq!(ask("shop.example").await, 404);
    assert_eq!(node.metric(EXPIRY).await, 0.0);
}
