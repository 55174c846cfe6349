//! Who is served a response from the Cache API.

use std::fs;
use std::path::{Path, PathBuf};

use orama_tests::{Node, Orama, PATIENCE, Tenant, http_client};
use reqwest::Method;
use serde_json::{Value, json};

const PUBLIC: &str = "control=public,max-age=3600";
const EXPLICIT: &str = "key=https://cache.example";

type Header<'a> = (&'a str, &'a str);

fn guests(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("guests/workers/cache-scopes")
        .join(path)
}

/// Deploys `worker.js` with more lines for `function.yaml`.
async fn deploy(tenant: &Tenant, name: &str, settings: &str, flags: &[&str]) {
    let config = json!({"name": name, "main": "worker.js"});
    deploy_config(tenant, &config, settings, flags).await;
}

async fn deploy_config(tenant: &Tenant, config: &Value, settings: &str, flags: &[&str]) {
    let orama = Orama::for_tenant(tenant);
    let dir = orama.home();
    let name = config["name"].as_str().unwrap();
    fs::write(dir.join("wrangler.json"), config.to_string()).unwrap();
    let timeout = PATIENCE.as_secs();
    let manifest = format!("name: {name}\nwrangler: true\ntimeout: {timeout}\n{settings}");
    fs::write(dir.join("function.yaml"), manifest).unwrap();
    for file in ["worker.js", "object.js"] {
        fs::copy(guests(file), dir.join(file)).unwrap();
    }
    let packages = guests("../../../../.build/npm/node_modules");
    std::os::unix::fs::symlink(packages, dir.join("node_modules")).unwrap();
    let args = [&["function", "deploy"][..], flags].concat();
    orama.ok_in(dir, &args).await;
}

async fn send(method: Method, url: &str, text: &str, headers: &[Header<'_>]) -> String {
    let mut request = http_client().request(method, url).header("x-text", text);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = request.send().await.unwrap();
    let status = response.status();
    let body = response.text().await.unwrap();
    assert_eq!(status, 200, "{url}: {body}");
    body
}

/// Returns `text` for a miss, and an earlier request's text for a hit.
async fn get(url: &str, text: &str, headers: &[Header<'_>]) -> String {
    send(Method::GET, url, text, headers).await
}

async fn user_token(tenant: &Tenant, subject: &str) -> String {
    let user = json!({"subject": subject});
    let issued = tenant
        .json(Method::POST, "/v1/auth/tokens", &user)
        .await
        .expect(201)
        .json();
    issued["access_token"].as_str().unwrap().to_owned()
}

/// The pages that two callers and an anonymous visitor get, in two rounds.
async fn visits(url: &str, first: Header<'_>, second: Header<'_>) -> String {
    let mut pages = Vec::new();
    for round in 1..=2 {
        pages.push(get(url, &format!("a{round}"), &[first]).await);
        pages.push(get(url, &format!("b{round}"), &[second]).await);
        pages.push(get(url, &format!("n{round}"), &[]).await);
    }
    pages.join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cached_page_reaches_only_callers_who_could_have_got_it() {
    let node = Node::builder().start().await;
    let shop = node.tenant("shop").await;
    deploy(&shop, "app", "", &[]).await;
    let app = format!("{}/v1/invoke/shop/app", shop.url());
    let ann = user_token(&shop, "ann").await;
    let bob = user_token(&shop, "bob").await;
    let comparison = tokio::process::Command::new("node")
        .arg(guests("compare.mjs"))
        .args([&app, &ann, &bob])
        .kill_on_drop(true)
        .status();
    assert!(comparison.await.unwrap().success());

    // Miniflare ignores `Vary`, and knows no caller.
    let ann = format!("Bearer {ann}");
    let bob = format!("Bearer {bob}");
    let callers = [
        [("authorization", &*ann), ("authorization", &*bob)],
        [("x-api-key", &*shop.credential), ("authorization", &*bob)],
        [("authorization", "Basic a"), ("authorization", "Basic b")],
        [("x-api-key", "own-a"), ("x-api-key", "own-b")],
    ];
    let separate = "a1 b1 n1 a1 b1 n1";
    for (at, [first, second]) in callers.into_iter().enumerate() {
        for (path, expected) in [
            (format!("/{at}"), "a1 b1 n1 a2 b2 n1"),
            (format!("/{at}?vary=Authorization"), "a1 b1 n1 a2 b2 n1"),
            (format!("/{at}?{PUBLIC}&vary=Authorization"), separate),
            (format!("/{at}?{PUBLIC}&vary=Accept,X-API-Key"), separate),
            (format!("/?{EXPLICIT}/{at}"), "a1 b1 n1 n1 n1 n1"),
        ] {
            let pages = visits(&format!("{app}{path}"), first, second).await;
            assert_eq!(pages, expected, "{path}");
        }
    }
    let [first, second] = callers[0];
    let hono = format!("{app}/hono-vary");
    assert_eq!(visits(&hono, first, second).await, separate);

    let by_cookie = format!("{app}/?{EXPLICIT}/cookie&vary=Cookie");
    let pages = visits(&by_cookie, ("cookie", "a=1"), ("cookie", "a=2")).await;
    assert_eq!(pages, separate);
    assert_eq!(send(Method::DELETE, &by_cookie, "", &[]).await, "true");
    assert_eq!(get(&by_cookie, "new", &[("cookie", "a=1")]).await, "new");
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_and_versions_keep_their_own_pages() {
    let node = Node::builder()
        .env("ORAMA_BASE_DOMAIN", "localhost")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    deploy(&shop, "app", "", &[]).await;
    let private = "site: false\npublic: false\nown_auth: false\nown_cors: false\nown_paths: false";
    deploy(&shop, "admin", private, &[]).await;
    let url =
        |function: &str, path: &str| format!("{}/v1/invoke/shop/{function}{path}", shop.url());
    let host = ("host", "ns-shop.localhost");
    let key = ("x-api-key", shop.credential.as_str());

    let report = format!("/report?{PUBLIC}");
    let admin = url("admin", &report);
    let app = url("app", &report);
    let site = format!("{}{report}", shop.url());
    for text in ["1", "2"] {
        let page = get(&admin, &format!("admin{text}"), &[host, key]).await;
        assert_eq!(page, "admin1");
        assert_eq!(get(&site, &format!("site{text}"), &[host]).await, "site1");
        assert_eq!(get(&app, &format!("app{text}"), &[host]).await, "app1");
    }
    assert_eq!(send(Method::DELETE, &app, "", &[host]).await, "true");
    assert_eq!(get(&admin, "admin3", &[host, key]).await, "admin3");
    assert_eq!(get(&site, "site3", &[host]).await, "site3");

    let rates = format!("/?{EXPLICIT}/rates&{PUBLIC}");
    let stable = url("app", &rates);
    assert_eq!(get(&url("admin", &rates), "shared", &[key]).await, "shared");
    assert_eq!(get(&stable, "miss", &[]).await, "shared");

    deploy(&shop, "app", "memory: 192", &["--canary", "0"]).await;
    let tester = ("orama-canary", "1");
    for page in [url("app", "/new"), url("app", &format!("/?{EXPLICIT}/new"))] {
        assert_eq!(get(&page, "canary", &[tester]).await, "canary");
        assert_eq!(get(&page, "stable", &[]).await, "stable");
        assert_eq!(get(&page, "miss", &[tester]).await, "canary");
        assert_eq!(send(Method::DELETE, &page, "", &[]).await, "true");
        assert_eq!(get(&page, "again", &[tester]).await, "again");
    }
    assert_eq!(get(&stable, "canary", &[tester]).await, "canary");

    let orama = Orama::for_tenant(&shop);
    orama.ok(&["function", "promote", "app"]).await;
    assert_eq!(get(&url("app@1", &rates), "old", &[key]).await, "old");
    assert_eq!(get(&stable, "miss", &[]).await, "shared");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_caches_only_what_everybody_may_get() {
    let node = Node::builder().start().await;
    let shop = node.tenant("shop").await;
    let config = json!({
        "name": "app",
        "main": "object.js",
        "durable_objects": {"bindings": [{"name": "PAGES", "class_name": "Pages"}]},
        "migrations": [{"tag": "v1", "new_sqlite_classes": ["Pages"]}],
    });
    deploy_config(&shop, &config, "", &[]).await;
    let ann = format!("Bearer {}", user_token(&shop, "ann").await);
    let bob = format!("Bearer {}", user_token(&shop, "bob").await);
    let uncached = "a1 b1 n1 a2 b2 n2";
    for (path, expected) in [
        ("/page".to_owned(), uncached),
        ("/hono".to_owned(), uncached),
        ("/hono-vary".to_owned(), uncached),
        (format!("/?{EXPLICIT}/page"), uncached),
        (format!("/?{PUBLIC}&vary=Cookie"), uncached),
        (format!("/?{PUBLIC}"), "a1 a1 a1 a1 a1 a1"),
    ] {
        let url = format!("{}/v1/invoke/shop/app{path}", shop.url());
        let pages = visits(&url, ("authorization", &ann), ("authorization", &bob)).await;
        assert_eq!(pages, expected, "{path}");
    }
}
