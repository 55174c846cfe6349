use std::sync::Arc;

use prometheus::Registry;
use proptest::prelude::*;

use super::*;
use crate::outbound::tests::{Reply, Upstream, fake_lookup, get, respond, send};
use crate::outbound::{Outbound, Request};

/// `node:secret`.
const CREDENTIALS: &str = "bm9kZTpzZWNyZXQ=";

/// Redirects to the URL in the query, or else echoes the request.
fn redirect_or_echo(request: &str) -> Reply {
    let target = request.split(' ').nth(1).unwrap();
    match target.split_once('?') {
        Some((_, to)) => respond(302, &format!("location: {to}\r\n"), b""),
        None => respond(200, "", request.as_bytes()),
    }
}

fn client(proxy: &Upstream, exceptions: &[&str]) -> Outbound {
    let exceptions = exceptions
        .iter()
        .map(|text| text.parse().unwrap())
        .collect();
    let proxy = Proxy::new(&proxy.url(""), Some("node:secret"), exceptions).unwrap();
    assert!(!format!("{proxy:?}").contains(CREDENTIALS));
    let egress = Egress::new(vec!["127.0.0.1".parse().unwrap()]).with_proxy(Some(proxy));
    Outbound::resolving(
        egress,
        Arc::new(Arc::default),
        fake_lookup,
        &Registry::new(),
    )
    .unwrap()
}

#[tokio::test]
async fn each_redirect_chooses_its_route_and_only_the_proxy_gets_credentials() {
    let proxy = Upstream::start(redirect_or_echo).await;
    let server = Upstream::start(redirect_or_echo).await;
    let client = client(&proxy, &["open.test"]);
    let direct = format!("http://open.test:{}/", server.address.port());
    let url = format!("http://far.test/?{direct}?http://farther.test/end");
    let response = send(&client, get(url)).await.unwrap();
    assert!(response.body.starts_with(b"GET http://farther.test/end "));
    let has_credentials = |server: &Upstream| -> Vec<bool> {
        server
            .requests()
            .iter()
            .map(|request| request.contains(CREDENTIALS))
            .collect()
    };
    assert_eq!(has_credentials(&proxy), [true, true]);
    assert_eq!(has_credentials(&server), [false]);
    assert!(!server.requests()[0].contains("connection: close"));
    for request in proxy.requests() {
        assert!(request.contains("connection: close"), "{request}");
        assert_eq!(
            request.matches("no-cache, no-store").count(),
            1,
            "{request}"
        );
    }
}

#[tokio::test]
async fn the_egress_rules_hold_with_and_without_an_exception() {
    let proxy = Upstream::start(redirect_or_echo).await;
    let closed = Upstream::at([127, 0, 0, 2].into(), redirect_or_echo).await;
    for exceptions in [&[][..], &["open.test", "closed.test", "127.0.0.0/8"]] {
        let client = client(&proxy, exceptions);
        for (host, server, reason) in [
            ("127.0.0.2", &closed, "loopback"),
            ("closed.test", &closed, "loopback"),
            ("127.0.0.1", &proxy, "egress proxy"),
            ("open.test", &proxy, "egress proxy"),
        ] {
            let url = format!("http://{host}:{}/", server.address.port());
            for url in [format!("http://far.test/?{url}"), url] {
                let failure = send(&client, get(url.clone())).await.unwrap_err();
                assert!(failure.to_string().contains(reason), "{url}: {failure}");
            }
        }
    }
    assert_eq!(closed.connections(), 0);
    for request in proxy.requests() {
        assert!(request.starts_with("GET http://far.test/?"), "{request}");
    }
}

#[tokio::test]
async fn no_response_shows_the_credentials() {
    for (method, status, headers) in [
        ("GET", 407, ""),
        ("GET", 503, "x-squid-error: ERR_DNS_FAIL 0\r\n"),
        ("TRACE", 200, ""),
    ] {
        let proxy =
            Upstream::start(move |request| respond(status, headers, request.as_bytes())).await;
        let request = Request {
            method: method.into(),
            ..get("http://far.test/".into())
        };
        let failure = send(&client(&proxy, &[]), request)
            .await
            .unwrap_err()
            .to_string();
        assert!(failure.contains("egress proxy"), "{failure}");
        assert!(!failure.contains(CREDENTIALS), "{failure}");
    }
}

proptest! {
    #[test]
    fn an_exception_matches_whole_labels(
        prefix in r"(\.|\*\.)?",
        domain in r"[a-zA-Z]{1,5}(\.[a-z]{2,5})?",
        label in "[a-z]{1,5}",
    ) {
        let exception: ProxyException = format!("{prefix}{domain}").parse().unwrap();
        for (host, matches) in [
            (domain.clone(), true),
            (format!("{label}.{domain}."), true),
            (format!("{label}{domain}"), false),
            (format!("{domain}.example"), false),
        ] {
            prop_assert_eq!(exception.matches(&host), matches, "{}", host);
        }
    }
}
