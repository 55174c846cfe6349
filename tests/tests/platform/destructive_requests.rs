//! A request that destroys data ignores no part of itself.

use orama_tests::{Deploy, Node, guests};
use reqwest::Method;

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_that_a_deletion_does_not_know_deletes_nothing() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    for output in ["1", "2"] {
        shop.deploy(Deploy::new("greet", &guests::constant(output)))
            .await;
    }
    let function = "/v1/functions/greet";
    for (method, rest, body, status) in [
        (Method::DELETE, "?version=1", "", 400),
        (Method::DELETE, "", r#"{"version": 1}"#, 400),
        (Method::DELETE, "?namespace=staging", "", 403),
        (Method::DELETE, "/dead-letters?event_id=1", "", 400),
        (
            Method::POST,
            "/dead-letters/retry",
            r#"{"event_id": "1"}"#,
            400,
        ),
        (
            Method::POST,
            "/rollback",
            r#"{"version": 1, "dry_run": true}"#,
            400,
        ),
        (Method::GET, "/dead-letters?since=12h&unknown=1", "", 400),
    ] {
        shop.call(method, &format!("{function}{rest}"), body)
            .await
            .expect(status);
    }
    node.admin(
        Method::DELETE,
        "/v1/admin/namespaces/shop?namespace=staging",
        None,
    )
    .await
    .expect(403);
    let guess = shop
        .call(Method::DELETE, &format!("{function}?version=1"), "")
        .await;
    assert!(guess.text().contains("NAME@VERSION"), "{guess:?}");
    assert_eq!(shop.versions("greet").await.len(), 2);
    shop.call(
        Method::DELETE,
        &format!("{function}?namespace=shop&level=none"),
        "{ }",
    )
    .await
    .expect(200);
    assert!(shop.functions().await.is_empty());
}
