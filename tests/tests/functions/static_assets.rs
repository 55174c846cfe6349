//! Static assets in front of a function, custom domains, and public files.

use std::path::Path;
use std::time::{Duration, Instant};

use orama_proto::ErrorCode;
use orama_tests::{Deploy, Node, Orama, Reply, guests, raw};
use reqwest::Method;
use serde_json::json;

pub(super) const SHOP_HOST: &str = "ns-shop.example.com";

pub(super) async fn node() -> Node {
    let node = Node::builder().args(vec!["--base-domain".into(), "example.com".into()]);
    node.start().await
}

/// Sends an anonymous GET. The path is not normalized, and the response is not decompressed.
pub(super) async fn get(node: &Node, host: &str, path: &str, headers: &str) -> Reply {
    send(node, "GET", host, path, headers).await
}

pub(super) async fn send(
    node: &Node,
    method: &str,
    host: &str,
    path: &str,
    headers: &str,
) -> Reply {
    let request =
        format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n");
    raw::exchange(node.addr(), request.as_bytes())
        .await
        .unwrap()
}

pub(super) fn write(dir: &Path, file: &str, content: impl AsRef<[u8]>) {
    let path = dir.join(file);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, content).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn assets_are_served_and_versioned_with_their_function() {
    let node = node().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant).env("ORAMA_ADMIN_TOKEN", node.admin_token());
    let dir = orama.home().join("site");
    let script = "console.log('hello');\n".repeat(5_000);
    for (file, content) in [
        ("function.yaml", "name: site\npublic: true\nsite: true\n"),
        ("public/index.html", "one"),
        ("public/about.html", "about"),
        ("public/404.html", "lost"),
        ("public/für uns/index.html", "folder"),
        ("public/app.js", script.as_str()),
        ("public/.env", "secret"),
        ("public/.well-known/security.txt", "contact"),
    ] {
        write(&dir, file, content);
    }
    let printed = orama.ok_in(&dir, &["function", "deploy"]).await;
    let origin = node.url().replace("127.0.0.1", "ns-shop.example.com");
    let url = format!("URL:     {origin}/\n");
    assert!(printed.ends_with(&url), "{printed}");
    let get_site = async |path: &str, headers: &str| get(&node, SHOP_HOST, path, headers).await;
    for (path, content, kind) in [
        ("/", "one", "text/html"),
        ("/about?x=1", "about", "text/html"),
        ("/f%C3%BCr%20uns/", "folder", "text/html"),
        ("/app.js", script.as_str(), "text/javascript"),
        ("/.well-known/security.txt", "contact", "text/plain"),
        ("/v1/invoke/shop/site/", "one", "text/html"),
    ] {
        let page = get_site(path, "").await.expect(200);
        assert_eq!(page.text(), content);
        assert_eq!(
            page.header("content-type"),
            format!("{kind}; charset=utf-8")
        );
    }
    for (path, location) in [
        ("/f%C3%BCr%20uns?x=1", "./f%C3%BCr%20uns/?x=1"),
        ("/v1/invoke/shop/site", "./site/"),
    ] {
        assert_eq!(
            get_site(path, "").await.expect(307).header("location"),
            location
        );
    }
    for path in [
        "/none",
        "/.env",
        "/../function.yaml",
        "/x/../about",
        "/%2e%2e/about",
        "//about",
        "/%ff",
        "/about/",
    ] {
        get_site(path, "")
            .await
            .expect_error(ErrorCode::NotFound, &[]);
        assert_eq!(
            get_site(path, "Accept: text/html,*/*\r\n")
                .await
                .expect(404)
                .text(),
            "lost"
        );
    }
    let compressed = get_site("/app.js", "Accept-Encoding: br, gzip\r\n").await;
    assert!(compressed.header("content-encoding") == "gzip" && compressed.body.len() < 1_000);
    let decompressed = node
        .anonymous(Method::GET, "/v1/invoke/shop/site/app.js", "")
        .await;
    assert_eq!(decompressed.text(), script);
    assert_eq!(
        get_site("/app.js", "Accept-Encoding: gzip;q=0\r\n")
            .await
            .text(),
        script
    );
    let part = get_site("/app.js", "Range: bytes=8-10\r\nAccept-Encoding: gzip\r\n").await;
    assert_eq!(part.expect(206).text(), "log");
    let if_none_match = format!(
        "If-None-Match: {}\r\n",
        get_site("/", "").await.header("etag")
    );
    get_site("/", &if_none_match).await.expect(304);

    // A function handles the requests that match no asset. Changing an asset creates a version without compiling.
    write(&dir, "function.go", "package main");
    let without_compilers = Orama::for_tenant(&tenant).env("PATH", "");
    let deploy = async || without_compilers.ok_in(&dir, &["deploy"]).await;
    write(&dir, "function.wasm", guests::constant("7"));
    deploy().await;
    assert_eq!(get_site("/items/7", "").await.text(), "7");
    assert_eq!(
        node.anonymous(Method::POST, "/v1/invoke/shop/site/about", "")
            .await
            .text(),
        "7"
    );
    let compiled = node.metric("orama_runtime_compile_seconds_count").await;
    assert!(compiled > 0.0);
    write(&dir, "public/index.html", "two");
    assert!(deploy().await.contains("Deployed site version 3"));
    assert!(deploy().await.contains("Unchanged: site version 3"));
    assert_eq!(
        node.metric("orama_runtime_compile_seconds_count").await,
        compiled
    );
    assert_eq!(
        get_site("/", &if_none_match).await.expect(200).text(),
        "two"
    );
    orama.ok(&["function", "rollback", "site"]).await;
    get_site("/", &if_none_match).await.expect(304);
    orama.ok(&["function", "download", "site@3", "copy"]).await;
    let copy = std::fs::read_to_string(orama.home().join("copy/public/index.html"));
    assert_eq!(copy.unwrap(), "two");

    // A custom domain belongs to exactly one namespace.
    let other = node.tenant("other").await;
    let get_custom_domain = async || get(&node, "Shop.example:443", "/", "").await;
    get_custom_domain()
        .await
        .expect_error(ErrorCode::NotFound, &["orama domain add"]);
    let body = json!({"domain": "shop.example", "namespace": "shop"});
    tenant
        .json(Method::POST, "/v1/admin/domains", &body)
        .await
        .expect(403);
    orama
        .ok(&["domain", "add", "shop.example", "-n", "shop"])
        .await;
    assert_eq!(get_custom_domain().await.text(), "one");
    let other_cli = Orama::for_tenant(&other).env("ORAMA_ADMIN_TOKEN", node.admin_token());
    let add = ["domain", "add", "shop.example", "-n", "other"];
    let taken = other_cli.run(&add).await;
    assert!(
        taken.stderr.contains("points at namespace shop"),
        "{taken:?}"
    );
    assert_eq!(
        orama.json(&["domain", "list"]).await["domains"],
        json!([body])
    );

    // A backup restores the assets, the domain and public file URLs on another cluster.
    let key = orama_tests::master_key("k")
        .split_once(':')
        .unwrap()
        .1
        .to_owned();
    let operator = |node: &Node| {
        let orama = Orama::new().env("ORAMA_API_URL", node.url());
        orama
            .env("ORAMA_ADMIN_TOKEN", node.admin_token())
            .env("ORAMA_BACKUP_KEY", &key)
    };
    let cid = orama
        .ok(&["storage", "put", "site/public/about.html"])
        .await;
    let address = orama.json(&["storage", "url", cid.trim()]).await;
    let backup = node.scratch().join("backup").display().to_string();
    operator(&node).ok(&["backup", &backup]).await;
    let mut second = Node::start().await;
    operator(&second).ok(&["restore", &backup]).await;
    second.crash_and_restart().await;
    for (path, content) in [("/", "one"), (address["path"].as_str().unwrap(), "about")] {
        assert_eq!(get(&second, "shop.example", path, "").await.text(), content);
    }
    let older = second
        .client_for(&tenant)
        .get("/v1/invoke/shop/site@3/")
        .await;
    assert_eq!(older.text(), "two");
    second
        .admin(Method::DELETE, "/v1/admin/namespaces/shop", None)
        .await
        .expect(200);
    assert_eq!(
        operator(&second).json(&["domain", "list"]).await["count"],
        0
    );
    orama.ok(&["domain", "remove", "shop.example"]).await;
    get_custom_domain().await.expect(404);

    // Assets are as private as their function, and another namespace cannot deploy them by their content id.
    write(&dir, "function.yaml", "name: site\nsite: true\n");
    orama.ok_in(&dir, &["deploy", "--no-build"]).await;
    get_site("/", "").await.expect(401);
    let page = tenant.get("/v1/invoke/shop/site/").await;
    assert_eq!(
        (page.text(), page.header("cache-control")),
        ("two", "private, no-cache")
    );
    let other_function = other.deploy(Deploy::new("site", &guests::echo())).await;
    let stolen = json!({"functions": [{
        "metadata": {"name": "site"},
        "wasm_cid": other_function.wasm_cid,
        "pages": {"cid": tenant.functions().await[0].pages_cid},
    }]});
    let rejected = other.json(Method::POST, "/v1/deployments", &stolen).await;
    rejected.expect_error(
        ErrorCode::ValidationFailed,
        &["does not belong to this namespace"],
    );
    let rejected = tenant.call(Method::POST, "/v1/pages", "no archive").await;
    rejected.expect_error(ErrorCode::ValidationFailed, &["tar"]);
    let rejected = |words: &'static str| {
        let output = orama.run_in(&dir, &["deploy", "--no-build"]);
        async move { assert!(output.await.expect_code(1).stderr.contains(words)) }
    };
    let large = std::fs::File::create(dir.join("public/large")).unwrap();
    large.set_len(65 << 20).unwrap();
    rejected("more than 67108864 bytes").await;
    large.set_len(0).unwrap();
    std::os::unix::fs::symlink("../function.yaml", dir.join("public/link")).unwrap();
    rejected("is a symbolic link").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn signed_file_urls_need_no_credential() {
    let node = node().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    write(orama.home(), "logo.svg", "<svg/>");
    let cid = orama.ok(&["storage", "put", "logo.svg"]).await;
    let cid = cid.trim();
    let url = async |flags: &[&str]| {
        let url = orama
            .ok(&[&["storage", "url", cid][..], flags].concat())
            .await;
        url.trim().strip_prefix(&node.url()).unwrap().to_owned()
    };
    let svg = url(&[]).await;
    let png = url(&["--type", "image/png"]).await;
    for (host, path, kind, disposition) in [
        (SHOP_HOST, &svg, "image/svg+xml", "inline"),
        ("example.com", &svg, "image/svg+xml", "attachment"),
        ("ns-other.example.com", &svg, "image/svg+xml", "attachment"),
        ("example.com", &png, "image/png", "inline"),
    ] {
        let file = get(&node, host, path, "").await.expect(200);
        assert_eq!((file.text(), file.header("content-type")), ("<svg/>", kind));
        assert_eq!(file.header("x-frame-options"), "SAMEORIGIN");
        let policy = file.headers.get("content-security-policy");
        assert_eq!(
            policy.is_some_and(|it| it == "sandbox"),
            kind != "image/png"
        );
        assert!(
            file.header("content-disposition").starts_with(disposition),
            "{host} {path}"
        );
        assert_eq!(
            file.header("cache-control"),
            "public, max-age=31536000, immutable"
        );
    }
    tenant
        .deploy(Deploy::new("url", &guests::c("answers")))
        .await;
    // A function's URL has another signature, which names no API key.
    let by_function = tenant.invoke("url", cid).await.json();
    let by_function = by_function.as_str().unwrap();
    let unsigned = |url: &str| url.split_once("&signature=").unwrap().0.to_owned();
    assert_eq!(unsigned(by_function), unsigned(&svg));
    get(&node, SHOP_HOST, by_function, "").await.expect(200);

    let hour_url = url(&["--expires-in", "1h"]).await;
    let expiring_url = url(&["--expires-in", "1s"]).await;
    let file = get(&node, SHOP_HOST, &hour_url, "").await.expect(200);
    assert!(
        file.header("cache-control")
            .starts_with("private, max-age=3")
    );
    for forged in [
        format!("/v1/files/shop/{cid}"),
        png.replace("image/png", "text/html"),
        png.replace("/shop/", "/other/"),
        hour_url.replace("until=", "until=1"),
        hour_url.replace("until=", "x="),
    ] {
        let rejected = get(&node, "example.com", &forged, "").await;
        rejected.expect_error(ErrorCode::Forbidden, &["signature"]);
    }
    let body = json!({"cid": cid, "content_type": "image/png\r\nSet-Cookie: a=b"});
    tenant
        .json(Method::POST, "/v1/storage/url", &body)
        .await
        .expect(400);
    let deadline = Instant::now() + Duration::from_secs(30);
    while get(&node, SHOP_HOST, &expiring_url, "").await.status == 200 && Instant::now() < deadline
    {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    get(&node, SHOP_HOST, &expiring_url, "")
        .await
        .expect_error(ErrorCode::Forbidden, &["expired"]);
    orama.ok(&["storage", "unpin", cid]).await;
    get(&node, SHOP_HOST, &svg, "").await.expect(404);
}

/// All values of a header, separated by `|`.
pub(super) fn values(reply: &Reply, name: &str) -> String {
    let values: Vec<_> = reply
        .headers
        .get_all(name)
        .into_iter()
        .map(|value| value.to_str().unwrap())
        .collect();
    values.join("|")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_has_a_fallback_headers_and_redirects() {
    const BROWSER: &str = "Accept: text/html,*/*\r\n";
    let node = node().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("site");
    let yaml = "name: site\npublic: true\nsite: true\n";
    let headers = "/*\n  X-Tag: a\n\n/assets/*\n  Cache-Control: max-age=60\n  X-Tag: b\n  Vary: Origin\n\
                   /widget\n  ! X-Frame-Options\n";
    let redirects = "/blog/* /news/:splat 301\n/widget /\n/old https://old.example/ 302!\n\
                     /admin/* /widget 200\n/de/* /404.html 404\n";
    for (file, content) in [
        ("function.yaml", yaml),
        ("public/index.html", "app"),
        ("public/404.html", "lost"),
        ("public/widget.html", "widget"),
        ("public/old.html", "old"),
        ("public/assets/app.js", "js"),
        ("public/.well-known/apple-app-site-association", "{}"),
        ("public/_headers", headers),
        ("public/_redirects", redirects),
    ] {
        write(&dir, file, content);
    }
    let get_site = async |path: &str, headers: &str| get(&node, SHOP_HOST, path, headers).await;

    write(&dir, "public/_worker.js", "server code");
    orama.run_in(&dir, &["deploy"]).await.expect_code(0);
    get_site("/_redirects", "").await.expect(404);
    get_site("/_worker.js", "").await.expect(404);
    let page = get_site("/", "").await;
    assert_eq!(values(&page, "x-tag"), "a");

    write(
        &dir,
        "function.yaml",
        format!("{yaml}spa: true\nasset_rules: true\n"),
    );
    let output = orama.run_in(&dir, &["deploy"]).await.expect_code(0);
    assert!(!output.stderr.contains("warning"), "{output:?}");
    for (path, accept, status, body) in [
        ("/orders/7", BROWSER, 200, "app"),
        ("/widget", "", 200, "widget"),
        ("/admin/users/7", "", 200, "widget"),
        ("/de/nichts", "", 404, "lost"),
    ] {
        let page = get_site(path, accept).await.expect(status);
        assert_eq!((page.text(), page.header("x-tag")), (body, "a"), "{path}");
    }
    assert_eq!(
        values(&get_site("/orders/7", BROWSER).await, "vary"),
        "Accept-Encoding|Accept"
    );
    for path in ["/assets/missing.js", "/_redirects", "/%5Fheaders"] {
        get_site(path, "")
            .await
            .expect_error(ErrorCode::NotFound, &[]);
    }
    for (path, status, location) in [
        ("/blog/a%20b?x=1", 301, "/news/a%20b?x=1"),
        (
            "/v1/invoke/shop/site/blog/a",
            301,
            "/v1/invoke/shop/site/news/a",
        ),
        ("/v1/invoke/shop/site/old", 302, "https://old.example/"),
    ] {
        assert_eq!(
            get_site(path, "").await.expect(status).header("location"),
            location
        );
    }
    let cached = format!(
        "If-None-Match: {}\r\n",
        get_site("/assets/app.js", "").await.header("etag")
    );
    for (path, condition, status) in [
        ("/%61ssets/app.js", "", 200),
        ("/assets/app.js", cached.as_str(), 304),
    ] {
        let script = get_site(path, condition).await.expect(status);
        let found = ["cache-control", "x-tag", "vary"].map(|name| values(&script, name));
        assert_eq!(found, ["max-age=60", "a|b", "Accept-Encoding|Origin"]);
    }
    assert_eq!(
        values(&get_site("/widget", "").await, "x-frame-options"),
        ""
    );

    // The CLI and the node both reject an unsupported line.
    let unsupported = "/a /b\n/ /us 302 Country=us\n";
    write(&dir, "public/_redirects", unsupported);
    let output = orama.run_in(&dir, &["deploy"]).await.expect_code(1);
    assert!(
        output.stderr.contains("public: _redirects, line 2"),
        "{output:?}"
    );
    let files = [("_redirects".to_owned(), unsupported.as_bytes().to_vec())];
    let archive = orama_proto::asset_archive::pack(&files.into()).unwrap();
    let archive = String::from_utf8(archive).unwrap();
    let deploy = || Deploy::new("raw", &guests::echo()).field("pages", &archive);
    let routed = deploy().metadata("asset_routing", json!({}));
    let stored = tenant.deploy(routed).await;
    let atomic = json!({"functions": [{
        "metadata": {"name": "raw"},
        "wasm_cid": stored.wasm_cid,
        "pages": {"cid": stored.pages_cid},
    }]});
    for reply in [
        tenant.try_deploy(deploy()).await,
        tenant.json(Method::POST, "/v1/deployments", &atomic).await,
    ] {
        reply.expect_error(ErrorCode::ValidationFailed, &["_redirects, line 2"]);
    }
}
