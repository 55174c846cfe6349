//! The headers of a function's responses: CORS, HEAD, cookies and redirects.

use orama_tests::{Deploy, Node, guests};
use reqwest::Method;
use serde_json::json;

use super::static_assets::{SHOP_HOST, get, node, send, values};

#[tokio::test(flavor = "multi_thread")]
async fn a_function_sets_its_own_headers_within_the_operators_limits() {
    // Responds without a body, and with each request header `X-Set-NAME` as `NAME`.
    let mirror = guests::script(
        "export default { fetch(request) {
            const headers = [...request.headers].filter(([name]) => name.startsWith('x-set-'));
            return new Response(null, { headers: headers.map(([name, value]) => [name.slice(6), value]) });
        } };",
    );
    let mut node = node().await;
    let tenant = node.tenant("shop").await;
    let deploy = |name| Deploy::new(name, &mirror).public();
    tenant
        .deploy(deploy("site").metadata("site", json!(true)))
        .await;
    tenant
        .deploy(deploy("stream").metadata("stream", json!(true)))
        .await;

    let requested = "baggage,hx-request,last-event-id,x-requested-with";
    let preflight = format!("Access-Control-Request-Headers: {requested}\r\n");
    let preflight = send(&node, "OPTIONS", SHOP_HOST, "/", &preflight)
        .await
        .expect(204);
    assert_eq!(preflight.header("access-control-allow-headers"), requested);
    let plain = get(&node, SHOP_HOST, "/", "").await;
    assert!(
        plain
            .header("access-control-expose-headers")
            .ends_with(", *")
    );

    for path in ["/", "/v1/invoke/shop/stream"] {
        for (method, declared, length) in [
            ("HEAD", "1234", "1234"),
            ("HEAD", "many", ""),
            ("GET", "1234", "0"),
        ] {
            let declared = format!("X-Set-Content-Length: {declared}\r\n");
            let reply = send(&node, method, SHOP_HOST, path, &declared)
                .await
                .expect(200);
            assert_eq!(
                (&*values(&reply, "content-length"), reply.text()),
                (length, ""),
                "{method} {path}"
            );
        }
    }

    let returned_header = async |node: &Node, host: &str, name: &str, value: &str| {
        let reply = get(node, host, "/", &format!("X-Set-{name}: {value}\r\n")).await;
        values(&reply.expect(200), name)
    };
    let parent_domain_cookie = "a=1; Domain=example.com";
    assert_eq!(
        returned_header(&node, SHOP_HOST, "set-cookie", parent_domain_cookie).await,
        "a=1"
    );
    node.tenant("other").await;
    for (domain, namespace) in [
        ("shop.example", "shop"),
        ("www.shop.example", "shop"),
        ("example.com", "shop"),
        ("other.example", "other"),
        ("shop.other.example", "shop"),
    ] {
        let body = json!({"domain": domain, "namespace": namespace});
        let added = node
            .admin(Method::POST, "/v1/admin/domains", Some(body))
            .await;
        assert!([200, 201].contains(&added.status), "{added:?}");
    }
    for (host, cookie, expected) in [
        (SHOP_HOST, parent_domain_cookie, "a=1"),
        (
            SHOP_HOST,
            "domain=1;dOmAiN = .Example.COM.; Path=/; Domain=com",
            "domain=1; Path=/",
        ),
        ("example.com", parent_domain_cookie, "a=1"),
        ("shop.other.example", "a=1; Domain=other.example", "a=1"),
        (
            "www.shop.example",
            "a=1; Domain=.Shop.example",
            "a=1; Domain=.Shop.example",
        ),
    ] {
        assert_eq!(
            returned_header(&node, host, "set-cookie", cookie).await,
            expected
        );
    }
    for (kinds, expected) in [
        (r#""cookies""#, ""),
        (r#""*", "cookies""#, r#""cache", "storage""#),
    ] {
        assert_eq!(
            returned_header(&node, SHOP_HOST, "clear-site-data", kinds).await,
            expected
        );
    }

    node.stop().await;
    node.reconfigure(|builder| builder.env("ORAMA_ISOLATE_COOKIES", "false"));
    node.start_again().await;
    let shared = returned_header(&node, SHOP_HOST, "set-cookie", parent_domain_cookie).await;
    assert_eq!(shared, parent_domain_cookie);
}

/// Checks a function `shop/NAME` that redirects to its query string. It must be the site of its namespace.
pub(super) async fn redirects_keep_the_prefix(node: &Node, name: &str) {
    let prefix = format!("/v1/invoke/shop/{name}");
    let prefixed_login = format!("{prefix}/login?next=/a");
    for (target, expected) in [
        ("/login?next=/a", prefixed_login.as_str()),
        ("/", &format!("{prefix}/")),
        (&prefixed_login, &prefixed_login),
        ("/v1/files/shop/cid", "/v1/files/shop/cid"),
        ("/v1/functions/other/invoke", "/v1/functions/other/invoke"),
        ("login", "login"),
        ("//example.com/login", "//example.com/login"),
        ("http://example.com.test/a", "http://example.com.test/a"),
    ] {
        let below_prefix = get(node, "example.com", &format!("{prefix}/a?{target}"), "").await;
        assert_eq!(below_prefix.expect(302).header("location"), expected);
        let site = get(node, SHOP_HOST, &format!("/a?{target}"), "").await;
        assert_eq!(site.expect(302).header("location"), target);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn redirects_of_a_script_keep_the_prefix() {
    let script = guests::script(
        "export default { fetch(request) {
            const { pathname, search } = new URL(request.url);
            if (pathname === '/resolved') return Response.redirect(new URL(search.slice(1), request.url));
            return new Response(null, { status: 302, headers: { Location: search.slice(1) } });
        } };",
    );
    let node = node().await;
    let tenant = node.tenant("shop").await;
    let site = Deploy::new("site", &script).public();
    tenant.deploy(site.metadata("site", json!(true))).await;
    redirects_keep_the_prefix(&node, "site").await;
    for (target, expected) in [
        ("/login", "/v1/invoke/shop/site/login"),
        ("login", "/v1/invoke/shop/site/login"),
        ("/v1/invoke/shop/other", "/v1/invoke/shop/other"),
    ] {
        let path = format!("/v1/invoke/shop/site/resolved?{target}");
        let reply = get(&node, "Example.com:80", &path, "").await.expect(302);
        assert_eq!(
            reply.header("location"),
            format!("http://example.com{expected}")
        );
    }

    // The engine scans the request's JSON for the method and URL without parsing it. Decoy headers must not confuse it.
    let echo = "export default { fetch: ({ method, url }) => new Response(method + ' ' + url) };";
    let echo = Deploy::new("url", &guests::script(echo)).public();
    tenant.deploy(echo).await;
    let decoys = "X-A: \"path\":\"/x\",\"X-Forwarded-Proto\":[\"https\"\r\nQuery: q\r\n";
    for (path, headers, scheme) in [
        ("/", "", "http"),
        ("/a%20b/?c=d&e", decoys, "http"),
        ("/a?b", "X-Forwarded-Proto: https\r\n", "https"),
        ("/a?b", "X-Forwarded-Proto: httpsx\r\n", "http"),
        ("/a\\b?c", "X-Forwarded-Proto: https\r\n", "https"),
        ("/a?b\\c", "", "http"),
    ] {
        let target = format!("/v1/invoke/shop/url{path}");
        let reply = get(&node, "example.com", &target, headers).await;
        let expected = format!("GET {scheme}://example.com{path}");
        assert_eq!(reply.expect(200).text(), expected);
    }
}
