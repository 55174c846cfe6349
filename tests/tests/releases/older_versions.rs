//! Nobody gets in through an older version: not by naming it, nor when it replaces the current one.

use orama_proto::ErrorCode::{Conflict, Forbidden, Unauthorized};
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

    shop.deploy(public("2")).await;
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
    let token = shop.call(Method::POST, "/v1/auth/token", "").await.json();
    let token_of_key = shop.with_credential(token["access_token"].as_str().unwrap());
    assert_eq!(token_of_key.invoke("f@1", "").await.text(), "1");
    assert_eq!(anonymous("f").await.text(), "2");
    assert_eq!(anonymous("f@2").await.text(), "2");

    let rollback = shop.call(Method::POST, "/v1/functions/f@1/rollback", "");
    rollback.await.expect(200);
    assert_eq!(anonymous("f").await.text(), "1");
    anonymous("f@1").await.expect(401);
    anonymous("f@2").await.expect(401);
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
async fn a_rollback_or_deletion_widens_access_only_on_request() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let private = || Deploy::new("f", &guests::constant("2"));
    shop.deploy(public("1")).await;
    for (stricter, cause) in [
        (private(), "is public"),
        (public("3").field("is_internal", true), "is not internal"),
        (
            public("4").metadata("invocable_by", json!(["g"])),
            "invocable_by",
        ),
    ] {
        let current = shop.deploy(stricter).await.version;
        let rollback = shop
            .call(Method::POST, "/v1/functions/f@1/rollback", "")
            .await;
        rollback.expect_error(Conflict, &[cause, "--widen-access"]);
        let path = format!("/v1/functions/f@{current}");
        let deletion = shop.call(Method::DELETE, &path, "").await;
        deletion.expect_error(Conflict, &["take over"]);
    }
    let anonymous = async || node.anonymous(Method::POST, "/v1/invoke/shop/f", "").await;
    anonymous().await.expect(403);

    orama
        .ok(&["function", "rollback", "f", "1", "--widen-access"])
        .await;
    assert_eq!(anonymous().await.text(), "1");
    orama.ok(&["function", "rollback", "f", "2"]).await;
    anonymous().await.expect(401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_site_is_rejected_unless_the_first_gives_up_the_host() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let repository = orama.home().join("repository");
    let set_sites = |first: bool, second: bool| {
        for (name, is_site) in [("first", first), ("second", second)] {
            let dir = repository.join(name);
            std::fs::create_dir_all(dir.join("public")).unwrap();
            std::fs::write(dir.join("public/index.html"), name).unwrap();
            let manifest = format!("name: {name}\npublic: true\nsite: {is_site}\n");
            std::fs::write(dir.join("function.yaml"), manifest).unwrap();
        }
    };
    let is_rejected = async |args: &[&str]| {
        let output = orama.run_in(&repository, args).await;
        output.code != 0 && output.stderr.contains("would replace function")
    };
    set_sites(false, true);
    orama.ok_in(&repository, &["deploy"]).await;
    set_sites(true, true);
    assert!(is_rejected(&["function", "deploy", "first"]).await);
    assert!(is_rejected(&["deploy"]).await);

    set_sites(true, false);
    orama.ok_in(&repository, &["deploy"]).await;
    assert!(is_rejected(&["function", "rollback", "second"]).await);
    orama.ok(&["function", "disable", "first"]).await;
    orama.ok(&["function", "rollback", "second"]).await;
    assert!(is_rejected(&["function", "enable", "first"]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_operator_lists_the_affected_functions_of_all_namespaces() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let blog = node.tenant("blog").await;
    shop.deploy(public("1")).await;
    shop.deploy(public("2")).await;
    blog.deploy(public("1").metadata("pubsub_topics", json!(["a"])))
        .await;
    blog.deploy(Deploy::new("plain", &guests::constant("1")))
        .await;
    let wallets = json!({"enabled": true, "any_site": true});
    blog.json(Method::PUT, "/v1/auth/wallets", &wallets)
        .await
        .expect(200);
    let operator = Orama::for_tenant(&shop).env("ORAMA_ADMIN_TOKEN", node.admin_token());
    let expected = json!([
        {"namespace": "blog", "function": null, "change": "wallets on any site"},
        {"namespace": "blog", "function": "f", "change": "forged events"},
        {"namespace": "shop", "function": "f", "change": "older versions"},
    ]);
    assert_eq!(
        operator.json(&["cluster", "affected"]).await["affected"],
        expected
    );
    shop.get("/v1/admin/affected").await.expect(403);
}
