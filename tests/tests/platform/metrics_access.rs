//! The metrics show tenants' names only on loopback, or for the token.

use std::net::IpAddr;

use orama_tests::{Deploy, Node, eventually, guests};

const TOKEN: &str = "the-token-of-the-scraper";

async fn scrape(node: &Node, from: [u8; 4], header: (&str, &str)) -> String {
    let client = reqwest::Client::builder()
        .no_proxy()
        .local_address(IpAddr::from(from));
    let request = client
        .build()
        .unwrap()
        .get(format!("{}/metrics", node.metrics_url()));
    let response = request.header(header.0, header.1).send().await.unwrap();
    assert_eq!(response.status(), 200);
    response.text().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn other_machines_see_pseudonyms_without_the_token() {
    let node = Node::builder()
        .env("ORAMA_METRICS_TOKEN", TOKEN)
        .start()
        .await;
    let shop = node.tenant("acme").await;
    shop.deploy(Deploy::new("payroll", &guests::constant("1")))
        .await;
    shop.invoke("payroll", "").await.expect(200);
    let local = [127, 0, 0, 1];
    let remote = [127, 0, 0, 2];
    let bearer = format!("Bearer {TOKEN}");
    for (from, header) in [
        (local, ("accept", "*/*")),
        (remote, ("authorization", &bearer)),
    ] {
        eventually(async || {
            let text = scrape(&node, from, header).await;
            text.contains("acme/payroll").then_some(()).ok_or(text)
        })
        .await;
    }
    for (from, header) in [
        (remote, ("accept", "*/*")),
        (remote, ("authorization", "Bearer wrong")),
        (local, ("x-forwarded-for", "192.0.2.1")),
    ] {
        let text = scrape(&node, from, header).await;
        assert!(
            !text.contains("acme") && !text.contains("payroll"),
            "{text}"
        );
        assert!(
            text.contains(r#"orama_namespace_requests_total{namespace="hidden-"#),
            "{text}"
        );
        assert!(text.contains(r#"namespace="_other""#), "{text}");
    }
}
