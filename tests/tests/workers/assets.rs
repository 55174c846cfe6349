//! Static assets of Wrangler projects, `env.ASSETS`, `client_ip_header` and `own_paths`.

mod responses;
mod sharing;

use std::path::Path;

use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Node, Orama, Reply, orama_binary, raw, seed, setting, size};
use serde_json::{Value, json};

use crate::kv_and_r2_durability::until;

const DEPLOY: &[&str] = &["function", "deploy"];
const ECHO: &str = "export default {
  fetch: ({ method, headers }) => new Response(`${method} from ${headers.get('CF-Connecting-IP')}`),
};";
const PASS_ON: &str = "export default { fetch: (request, env) => env.ASSETS.fetch(request) };";

async fn node() -> Node {
    Node::builder()
        .arg("--base-domain=example.com")
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
        .start()
        .await
}

/// Runs a script of `tests/guests/workers/` that deploys to a new node and compares it with Miniflare.
pub(super) async fn compare(program: &Path, script: &str, argument: &str) {
    let node = node().await;
    let tenant = node.tenant("shop").await;
    let home = tempfile::tempdir().unwrap();
    let status = tokio::process::Command::new(program)
        .arg(
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("guests/workers")
                .join(script),
        )
        .arg(orama_binary())
        .arg(argument)
        .current_dir(&home)
        .env("ORAMA_HOME", home.path())
        .env("ORAMA_API_URL", tenant.url())
        .env("ORAMA_TOKEN", &tenant.credential)
        .env("ORAMA_TEST_SEED", seed().to_string())
        .kill_on_drop(true)
        .status();
    assert!(status.await.unwrap().success());
}

async fn send(node: &Node, line: &str, headers: &str) -> Reply {
    let request = format!(
        "{line} HTTP/1.1\r\nHost: ns-shop.example.com\r\nConnection: close\r\n{headers}\r\n"
    );
    raw::exchange(node.addr(), request.as_bytes())
        .await
        .unwrap()
}

fn write(dir: &Path, files: &[(&str, &str)]) {
    for (file, content) in files {
        let path = dir.join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
}

fn write_worker(dir: &Path, code: &str, assets: &Value) {
    let config = json!({"name": "app", "main": "index.js", "assets": assets});
    write(
        dir,
        &[("wrangler.json", &config.to_string()), ("index.js", code)],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_sites_respond_as_on_miniflare() {
    let sites = setting("ORAMA_TEST_ROUNDS", size(5, 24));
    compare(Path::new("node"), "assets/compare.mjs", &sites.to_string()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_gets_the_client_address_and_its_own_paths() {
    let node = Node::builder()
        .arg("--base-domain=example.com")
        .arg("--trusted-proxies=127.0.0.0/8")
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("app");
    write_worker(&dir, ECHO, &Value::Null);
    write(&dir, &[("public/health", "a source file")]);
    orama.ok_in(&dir, DEPLOY).await;
    let claimed = "cf-connecting-ip: 192.0.2.1\r\nCF-Connecting-IP: 192.0.2.2\r\n";
    for line in [
        "GET /health",
        "DELETE /health",
        "GET /.well-known/jwks.json",
        "PROPFIND /a",
        "GET /v1/invoke/shop/app",
    ] {
        let method = line.split(' ').next().unwrap();
        assert_eq!(
            send(&node, line, claimed).await.text(),
            format!("{method} from 127.0.0.1")
        );
    }
    let proxied = send(
        &node,
        "GET /",
        "X-Forwarded-For: 192.0.2.1, 203.0.113.7\r\n",
    )
    .await;
    assert_eq!(proxied.text(), "GET from 203.0.113.7");
    assert!(tenant.get("/health").await.json()["status"].is_string());
    assert!(send(&node, "GET /v1/health", "").await.json()["status"].is_string());

    write(
        &dir,
        &[(
            "function.yaml",
            "wrangler: true\nown_paths: false\nclient_ip_header: false\n",
        )],
    );
    orama.ok_in(&dir, DEPLOY).await;
    assert_eq!(
        send(&node, "GET /", claimed).await.text(),
        "GET from 192.0.2.1, 192.0.2.2"
    );
    assert!(send(&node, "GET /health", "").await.json()["status"].is_string());
    send(&node, "PROPFIND /a", "").await.expect(405);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pages_project_follows_its_routes_and_hides_its_code() {
    let node = node().await;
    let orama = Orama::for_tenant(&node.tenant("shop").await);
    let dir = orama.home().join("app");
    write(
        &dir,
        &[
            (
                "wrangler.toml",
                "name = 'app'\npages_build_output_dir = '.'",
            ),
            ("_worker.js/index.js", ECHO),
            (
                "_routes.json",
                "\u{feff}{\"include\": [\"/admin/*\"], \"exclude\": [\"/admin/*.css\"]}",
            ),
            (
                "_headers",
                "/*\n X-A: b\nhttps://:name.pages.dev/*\n X-A: preview",
            ),
            (".assetsignore", "!_worker.js\n*.map"),
            (".dev.vars", "A=b"),
            ("functions/a.js", "code"),
            ("a.map", "map"),
            ("index.html", "app"),
            ("a b.html", "page"),
            ("docs/404.html", "lost"),
            ("admin/a.css", "style"),
            ("admin/a.txt", "guarded"),
        ],
    );
    let printed = orama.run_in(&dir, DEPLOY).await.expect_code(0).all();
    assert!(printed.contains("_headers, line 3"), "{printed}");
    for (line, status, text) in [
        ("GET /admin", 200, "GET from 127.0.0.1"),
        ("GET /admin/a.txt", 200, "GET from 127.0.0.1"),
        ("GET /%61dmin%2Fa.txt", 200, "GET from 127.0.0.1"),
        ("GET //admin/a.txt", 200, "app"),
        ("GET /admin/a.css", 200, "style"),
        ("GET /a%20b", 200, "page"),
        ("GET /a%20b.html", 308, ""),
        ("GET /docs/a/b", 404, "lost"),
        ("DELETE /other", 405, ""),
    ] {
        assert_eq!(
            send(&node, line, "").await.expect(status).text(),
            text,
            "{line}"
        );
    }
    for file in
        "_worker.js/index.js _routes.json _headers .dev.vars functions/a.js a.map wrangler.toml"
            .split(' ')
    {
        let page = send(&node, &format!("GET /{file}"), "").await;
        assert_eq!((page.text(), page.header("x-a")), ("app", "b"), "{file}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_settings_fail_the_deploy() {
    let node = node().await;
    let orama = Orama::for_tenant(&node.tenant("shop").await);
    let dir = orama.home().join("app");
    for (key, value, words) in [
        ("directory", json!("dist"), "build the project"),
        ("directory", Value::Null, "build the project"),
        ("html_handling", json!("auto"), "auto-trailing-slash"),
        ("run_worker_first", json!(["api/*"]), "start with /"),
        ("run_worker_first", json!(vec!["/a"; 101]), "up to 100"),
        ("base_path", json!("/app/"), "not supported"),
    ] {
        let mut assets = json!({"directory": "."});
        assets[key] = value;
        write_worker(&dir, ECHO, &assets);
        let printed = orama.run_in(&dir, DEPLOY).await.expect_code(1).all();
        assert!(printed.contains(words), "{printed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_binding_reads_its_own_version_on_every_node_and_after_a_restore() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let shop = cluster.node(0).tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let dir = orama.home().join("app");
    let assets = json!({"directory": "dist", "binding": "ASSETS", "run_worker_first": true});
    let config = json!({"name": "app", "main": "index.js", "assets": assets}).to_string();
    write(&dir, &[("wrangler.json", &config), ("index.js", PASS_ON)]);
    // In the full check, the file exceeds both a function's output limit and the archives of older releases.
    let contents = [
        "first".to_owned(),
        "0123456".repeat(size(100_000, 5_000_000)),
    ];
    for content in &contents {
        write(&dir, &[("dist/a.txt", content)]);
        orama.ok_in(&dir, DEPLOY).await;
    }
    let read = async |node: &Node| {
        for (version, content) in (1..).zip(&contents) {
            let url = format!("{}/v1/invoke/shop/app@{version}/a.txt", node.url());
            // The node may lag behind the deploy, or wait for an election.
            until(&url, async || {
                let request = orama_tests::http_client().get(&url);
                let response = request.bearer_auth(&shop.credential).send().await.unwrap();
                let is_served = response.status() == 200;
                assert!(!is_served || response.text().await.unwrap() == *content);
                is_served
            })
            .await;
        }
    };
    tokio::join!(read(cluster.node(0)), read(cluster.node(1)));
    let key = orama_tests::master_key("k").replace("k:", "");
    let backup = orama.home().join("backup").display().to_string();
    let restored = Node::start().await;
    for (node, command) in [(cluster.node(0), "backup"), (&restored, "restore")] {
        let operator = Orama::new()
            .env("ORAMA_API_URL", node.url())
            .env("ORAMA_ADMIN_TOKEN", node.admin_token())
            .env("ORAMA_BACKUP_KEY", &key);
        operator.ok(&[command, &backup]).await;
    }
    read(&restored).await;
    cluster.kill(0);
    read(cluster.node(2)).await;
}
