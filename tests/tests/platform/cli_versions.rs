//! The gateway rejects a CLI of an incompatible release, and checks no other client.

use orama_proto::topology::Release;
use orama_tests::{Deploy, Node, Orama, guests};
use reqwest::Method;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn only_an_incompatible_cli_is_rejected_and_changes_nothing() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let own = Release::parse(env!("CARGO_PKG_VERSION")).unwrap();
    let next = Release(own.0, own.1 + 1, 0);
    let set_secret = async |agent: &str| {
        let request = tenant.request(Method::PUT, "/v1/functions/secrets");
        let body = json!({"name": "A", "value": "a"});
        request
            .header("user-agent", agent)
            .json(&body)
            .send()
            .await
            .unwrap()
    };

    for (version, expected) in [
        (
            Release(0, 3, 22),
            format!(
                "this CLI (0.3.22) is too old for the node ({own}): install the CLI of release {own}"
            ),
        ),
        (
            next,
            format!(
                "the node ({own}) is older than this CLI ({next}): upgrade all nodes first, or use the CLI of \
                 release {own}"
            ),
        ),
    ] {
        let response = set_secret(&format!("orama-cli/{version}")).await;
        assert_eq!(response.status(), 400);
        let body: Value = response.json().await.unwrap();
        assert_eq!(body["error"]["message"], expected);
        assert_eq!(tenant.secrets().await, [""; 0]);
    }

    for agent in [
        &format!("orama-cli/{}", Release::OLDEST),
        &format!("orama-cli/{}.{}.99", own.0, own.1),
        &format!("orama-cli/{next} (maintenance)"),
        "orama-cli/custom",
        "Go-http-client/1.1",
        "curl/8.5.0",
    ] {
        assert_eq!(set_secret(agent).await.status(), 200, "{agent}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_cli_reaches_the_version_and_a_functions_own_urls() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let site = Deploy::new("site", &guests::constant("1")).public();
    tenant.deploy(site.metadata("site", json!(true))).await;
    let operator = Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token());
    operator
        .ok(&["domain", "add", "shop.test", "-n", "shop"])
        .await;
    for (path, status) in [
        ("/v1/version", 200),
        ("/v1/health", 200),
        ("/v1/invoke/shop/site", 200),
        ("/a/page", 200),
        ("/v1/functions", 400),
    ] {
        let request = tenant
            .request(Method::GET, path)
            .header("host", "shop.test");
        let response = request
            .header("user-agent", "orama-cli/0.2.18")
            .send()
            .await
            .unwrap();
        assert_eq!(response.status(), status, "{path}");
    }
}
