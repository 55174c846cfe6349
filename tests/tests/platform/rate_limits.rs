//! `rate_limit` in `function.yaml`, and the client's address behind `--trusted-proxies`.

use std::collections::BTreeMap;

use orama_proto::{ErrorCode, asset_archive};
use orama_tests::{Deploy, Node, Socket, Tenant, await_records, guests, http_client};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

const PROXY_HINT: &str = "list it in --trusted-proxies";

/// Makes a function public and rate-limits it. The window is a day, so that the limit does not refill during a test.
fn limited(deploy: Deploy, rule: &str, requests: u32) -> Deploy {
    let limit = json!({rule: {"requests": requests, "window_seconds": 86_400}});
    deploy.public().metadata("rate_limit", limit)
}

async fn status(request: RequestBuilder, forwarded_for: &str) -> u16 {
    let request = request.header("x-forwarded-for", forwarded_for);
    request.send().await.unwrap().status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_counted_by_caller_and_by_the_address_from_a_trusted_proxy() {
    let node = Node::builder()
        .env("ORAMA_TRUSTED_PROXIES", "10.0.0.0/8,127.0.0.1")
        .env("ORAMA_LOG", "info,orama::gateway::pipeline=debug")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let deploy = |name: &str| Deploy::new(name, &guests::constant("7"));
    shop.deploy(limited(deploy("ip"), "per_ip", 1)).await;
    shop.deploy(limited(deploy("caller"), "per_caller", 1))
        .await;
    let rule = |requests: u32| json!({"requests": requests, "window_seconds": 86_400});
    let both_rules = json!({"per_caller": rule(1), "per_ip": rule(2)});
    shop.deploy(deploy("both").metadata("rate_limit", both_rules))
        .await;

    let other = node.tenant("other").await;
    let foreign = node.user(&other, "eve", json!({})).await;
    let ada = node.user(&shop, "ada", json!({})).await;
    let bob = node.user(&shop, "bob", json!({})).await;
    let direct = reqwest::Client::builder()
        .no_proxy()
        .local_address(Some([127, 0, 0, 2].into()))
        .build()
        .unwrap();
    let proxy = http_client();
    let url = format!("{}/v1/invoke/shop", node.url());
    let steps: &[(&str, Option<&Tenant>, &str, u16)] = &[
        ("ip", None, "192.0.2.1", 200),
        ("ip", Some(&ada), "192.0.2.1", 429),
        ("ip", None, "198.51.100.9, ::ffff:192.0.2.1, 10.0.0.1", 429),
        ("ip", None, "192.0.2.2", 200),
        ("ip", None, "2001:db8:0:1::1", 200),
        ("ip", None, "2001:db8:0:1:ffff::2", 429),
        ("ip", None, "2001:db8:0:2::1", 200),
        ("caller", None, "192.0.2.1", 200),
        ("caller", None, "192.0.2.1", 429),
        ("caller", Some(&foreign), "192.0.2.1", 429),
        ("caller", Some(&ada), "192.0.2.1", 200),
        ("caller", Some(&ada), "192.0.2.2", 429),
        ("caller", Some(&bob), "192.0.2.1", 200),
        ("caller", Some(&shop), "192.0.2.1", 200),
        ("caller", Some(&shop), "192.0.2.1", 429),
        ("caller", Some(&shop), "192.0.2.2", 200),
        // Rejected requests do not count against the `per_ip` limit.
        ("both", None, "192.0.2.1", 401),
        ("both", Some(&ada), "192.0.2.1", 200),
        ("both", Some(&ada), "192.0.2.1", 429),
        ("both", Some(&bob), "192.0.2.1", 200),
        ("both", Some(&shop), "192.0.2.1", 429),
    ];
    for (step, (function, caller, address, expected)) in steps.iter().enumerate() {
        let mut request = proxy.post(format!("{url}/{function}"));
        if let Some(caller) = caller {
            request = request.bearer_auth(&caller.credential);
        }
        assert_eq!(status(request, address).await, *expected, "step {step}");
    }
    // X-Forwarded-For is ignored unless the client is a trusted proxy.
    for (forged, expected) in [("192.0.2.3", 200), ("192.0.2.4", 429)] {
        assert_eq!(
            status(direct.post(format!("{url}/ip")), forged).await,
            expected
        );
    }
    let metrics = node.metrics_text().await;
    for series in [r#"{by="caller"} 5"#, r#"{by="ip"} 5"#] {
        assert!(
            metrics.contains(&format!("orama_rate_limited_total{series}\n")),
            "{series}"
        );
    }
    let reply = ada.invoke("caller", "").await;
    reply.expect_error(
        ErrorCode::RateLimited,
        &["rate_limit.per_caller", "1 per 86400 s"],
    );
    let seconds: u32 = reply.header("retry-after").parse().unwrap();
    assert!((80_000..=86_400).contains(&seconds), "{seconds}");
    assert!(node.log().contains(r#""client":"192.0.2.2""#));
    assert!(!node.log().contains(PROXY_HINT));

    let source = r#"export default { fetch: ({ client, url, headers }) =>
        Response.json([client, new URL(url).protocol, headers.get("x-forwarded-for")]) }"#;
    shop.deploy(Deploy::new("who", &guests::script(source)).public())
        .await;
    let hops = "198.51.100.9, 192.0.2.1";
    for (client, address, scheme) in [
        (proxy, "192.0.2.1", "https:"),
        (direct, "127.0.0.2", "http:"),
    ] {
        let request = client
            .get(format!("{url}/who"))
            .header("x-forwarded-for", hops);
        let response = request.header("x-forwarded-proto", "https").send().await;
        let request_info: Value = response.unwrap().json().await.unwrap();
        assert_eq!(request_info, json!([address, scheme, hops]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_invocation_path_counts_once_against_the_limit() {
    let node = Node::builder()
        .env("ORAMA_BASE_DOMAIN", "example.com")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let module = guests::constant("7");
    shop.deploy(Deploy::new("site", &module).public()).await;
    let assets = BTreeMap::from([("a.txt".to_owned(), b"asset".to_vec())]);
    let assets = String::from_utf8(asset_archive::pack(&assets).unwrap()).unwrap();
    let site = Deploy::new("site", &module).field("pages", assets);
    let site = || limited(site.clone().metadata("site", json!(true)), "per_ip", 7);
    shop.deploy(site()).await;
    let on_host = |path| {
        shop.request(Method::GET, path)
            .header("host", "ns-shop.example.com")
    };
    let post = |path| shop.request(Method::POST, path);

    let mut socket = Socket::open(&shop, "site@1").await;
    for is_exhausted in [false, true] {
        for (n, request, admitted) in [
            (1, post("/v1/functions/site/invoke"), 200),
            (2, post("/v1/invoke/shop/site@1"), 200),
            (3, post("/v1/invoke/shop/site@2"), 200),
            (4, post("/v1/invoke/shop/site?async=1"), 202),
            (5, on_host("/"), 200),
        ] {
            // No proxy is trusted, so X-Forwarded-For is ignored.
            let status = status(request, &format!("192.0.2.{n}")).await;
            assert_eq!(status, if is_exhausted { 429 } else { admitted }, "{n}");
        }
        socket.send("").await;
        let frame = socket.json().await;
        assert_eq!(frame["code"] == "RATE_LIMITED", is_exhausted, "{frame}");
        assert_eq!(frame["retry_after"].is_number(), is_exhausted, "{frame}");
        assert_eq!(status(on_host("/a.txt"), "").await, 200);
        // There is at most one hint in 10 s, not one for each of the five rejections.
        let hints = node.log().matches(PROXY_HINT).count();
        assert!((hints > 0) == is_exhausted && hints < 5, "{hints}");
        // A deploy with the same rule keeps the counters.
        shop.deploy(site()).await;
    }
    let path = format!("/v1/functions/site/ws?api_key={}", shop.credential);
    assert_eq!(Socket::at(&node.url(), &path).await.err(), Some(429));

    let source = r#"import { invoke } from "orama"; export default () => invoke("site", {})"#;
    shop.deploy(Deploy::new("nested", &guests::script(source)))
        .await;
    assert_eq!(shop.invoke("nested", "{}").await.output(), b"7");

    for off in [json!(false), json!(""), json!(null)] {
        shop.deploy(Deploy::new("site", &module).metadata("rate_limit", off))
            .await;
        shop.invoke("site", "").await.expect(200);
    }

    let trap = r#"(module (memory (export "memory") 1) (func (export "_start") unreachable))"#;
    let retried = Deploy::new("retried", &guests::wat(trap)).field("retry_count", 1);
    shop.deploy(limited(
        retried.field("retry_delay_seconds", 1),
        "per_ip",
        1,
    ))
    .await;
    let failed = shop.invoke("retried", "").await.expect(500);
    await_records(&shop, "retried", &failed.request_id(), 2).await;

    let echo = guests::script("export default { frame: (_, data) => data }");
    let room = Deploy::new("room", &echo).metadata("ws_persistent", json!(true));
    shop.deploy(limited(room, "per_caller", 2)).await;
    let mut room = Socket::open(&shop, "room").await;
    assert_eq!(room.exchange("hi").await, "hi");
    room.send("hi").await;
    assert_eq!(room.next().await, Err(Some(1013)));
}
