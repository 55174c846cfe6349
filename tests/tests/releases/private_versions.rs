//! `private_versions` closes older versions on every route, and a deploy warns of those that stay open.

use orama_proto::ErrorCode::{Forbidden, Unauthorized};
use orama_tests::{Deploy, Node, Orama, Socket, guests};
use reqwest::Method;
use serde_json::json;

fn public(output: &str) -> Deploy {
    Deploy::new("f", &guests::constant(output)).public()
}

#[tokio::test(flavor = "multi_thread")]
async fn older_versions_need_a_key_even_after_a_rollback() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let stranger = node.tenant("other").await;
    let user = node.user(&shop, "ann", json!({})).await;
    let anonymous = async |path: &str| {
        let path = format!("/v1/invoke/shop/{path}");
        node.anonymous(Method::POST, &path, "").await
    };
    let open_socket = async || Socket::at(&node.url(), "/v1/functions/f@1/ws?namespace=shop").await;
    shop.deploy(public("1")).await;
    let mut socket = open_socket().await.unwrap();

    shop.deploy(public("2").metadata("private_versions", json!(true)))
        .await;
    assert_eq!(socket.next().await, Err(Some(1008)));
    assert_eq!(open_socket().await.err(), Some(401));
    for path in ["f@1", "f@1/page", "f@1?async=1"] {
        let reply = anonymous(path).await;
        reply.expect_error(Unauthorized, &["older versions"]);
    }
    for caller in [&user, &stranger] {
        let reply = caller.call(Method::POST, "/v1/invoke/shop/f@1", "").await;
        reply.expect_error(Forbidden, &["older versions"]);
    }
    assert_eq!(shop.invoke("f@1", "").await.text(), "1");
    assert_eq!(anonymous("f").await.text(), "2");
    assert_eq!(anonymous("f@2").await.text(), "2");

    let rollback = shop.call(Method::POST, "/v1/functions/f@1/rollback", "");
    rollback.await.expect(200);
    assert_eq!(anonymous("f").await.text(), "1");
    anonymous("f@1").await.expect(401);
    anonymous("f@2").await.expect(401);

    shop.deploy(public("1")).await;
    assert_eq!(anonymous("f@2").await.text(), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn older_assets_are_private_but_the_canary_is_not() {
    let node = Node::start().await;
    let orama = Orama::for_tenant(&node.tenant("shop").await);
    let dir = orama.home().join("f");
    std::fs::create_dir_all(dir.join("public")).unwrap();
    let manifest = "name: f\npublic: true\nprivate_versions: true\n";
    std::fs::write(dir.join("function.yaml"), manifest).unwrap();
    for (page, flags) in [("1", &[][..]), ("2", &[]), ("3", &["--canary", "10"])] {
        std::fs::write(dir.join("public/index.html"), page).unwrap();
        let args = [&["function", "deploy"], flags].concat();
        orama.ok_in(&dir, &args).await;
    }
    let page = async |version: u8| {
        let path = format!("/v1/invoke/shop/f@{version}/index.html");
        node.anonymous(Method::GET, &path, "").await
    };
    page(1).await.expect(401);
    assert_eq!(page(2).await.text(), "2");
    assert_eq!(page(3).await.text(), "3");
    orama.ok(&["function", "promote", "f"]).await;
    page(2).await.expect(401);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_deploy_that_makes_a_function_private_names_its_public_versions() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let private = || Deploy::new("f", &guests::constant("1"));
    let warning = "anybody can still invoke f@2, f@1;";
    for (deploy, expected) in [
        (public("1"), None),
        (public("1"), None),
        (private(), Some(warning)),
        (private(), None),
        (private().metadata("private_versions", json!(true)), None),
        (private(), Some(warning)),
        (private().metadata("private_versions", json!(true)), None),
        (public("1"), Some("no longer has private versions")),
    ] {
        let reply = shop.try_deploy(deploy).await;
        assert!(reply.json()["function"].is_object(), "{}", reply.text());
        let warnings = reply.json()["warnings"].to_string();
        match expected {
            Some(text) => assert!(warnings.contains(text), "{warnings}"),
            None => assert!(!warnings.contains("anybody"), "{warnings}"),
        }
    }
}
