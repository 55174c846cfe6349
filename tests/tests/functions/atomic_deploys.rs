//! Atomic deploys of several functions, and rollbacks to earlier versions.

use std::path::Path;

use orama_proto::error::ErrorCode;
use orama_tests::{Deploy, Node, Orama, guests};
use reqwest::Method;
use serde_json::{Value, json};

/// Writes a project without sources, with a module that returns `output`.
fn project(dir: &Path, name: &str, output: &str, settings: &str) {
    let dir = dir.join(name);
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("function.wasm"), guests::constant(output)).unwrap();
    let yaml = format!("name: {name}\n{settings}");
    std::fs::write(dir.join("function.yaml"), yaml).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_of_several_functions_is_atomic() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let shop = orama.home().join("shop");
    project(&shop, "orders", "1", "triggers:\n  - topic: orders:new\n");
    project(&shop.join("more"), "mailer", "1", "env: {SENDER: a}\n");
    std::fs::create_dir(shop.join("migrations")).unwrap();
    let table = "CREATE TABLE orders(id INTEGER PRIMARY KEY);";
    std::fs::write(shop.join("migrations/001_orders.sql"), table).unwrap();
    let deploy = ["deploy", "shop", "--no-build"];
    let [mailer_url, orders_url] = ["mailer", "orders"].map(|name| {
        let url = format!("{}/v1/functions/{name}/invoke", node.url());
        format!("  URL:     {url} (needs an API key or a token)\n")
    });
    assert_eq!(
        orama.ok(&deploy).await,
        format!(
            "Applied 001_orders.sql\nDeployed mailer version 1\n{mailer_url}Deployed orders version 1\n{orders_url}"
        )
    );
    let rows = ["db", "query", "SELECT count(*) AS n FROM orders"];
    assert_eq!(orama.json(&rows).await["items"], json!([{"n": 0}]));
    assert_eq!(
        orama.ok(&deploy).await,
        format!(
            "Unchanged: mailer version 1\n{mailer_url}Unchanged: orders version 1\n{orders_url}"
        )
    );
    // A changed setting also creates a version.
    project(&shop.join("more"), "mailer", "1", "env: {SENDER: b}\n");
    assert_eq!(
        orama.ok(&deploy).await,
        format!(
            "Deployed mailer version 2 in place of version 1\n{mailer_url}Unchanged: orders version 1\n{orders_url}"
        )
    );

    // If one function is invalid, none is deployed.
    project(&shop.join("more"), "mailer", "3", "");
    let broken_dir = shop.join("broken");
    project(&shop, "broken", "1", "");
    std::fs::write(broken_dir.join("function.wasm"), b"\0asm\x01\0\0\0").unwrap();
    let rejected = orama.run(&deploy).await;
    assert_ne!(rejected.code, 0, "{rejected:?}");
    assert_eq!(tenant.versions("mailer").await.len(), 2);
    std::fs::remove_dir_all(broken_dir).unwrap();

    // A version conflict on one function also rejects the whole deploy.
    let stored: Value = tenant
        .request(Method::POST, "/v1/modules")
        .body(guests::constant("4"))
        .send()
        .await
        .unwrap()
        .json()
        .await
        .unwrap();
    let version = |name: &str, newest: u64, proof: &Value| {
        json!({
            "metadata": {"name": name}, "wasm_cid": stored["wasm_cid"], "proof": proof,
            "if_version": newest,
        })
    };
    let publish = |mailer: u64, orders: u64| {
        let proof = &stored["proof"];
        json!({"functions": [version("mailer", mailer, proof), version("orders", orders, proof)]})
    };
    let path = "/v1/deployments";
    let stale_deploy = tenant.json(Method::POST, path, &publish(2, 9)).await;
    stale_deploy.expect_error(ErrorCode::Conflict, &["function orders"]);
    assert_eq!(tenant.invoke("mailer", "").await.output(), b"1");
    let deployed = tenant.json(Method::POST, path, &publish(2, 1)).await;
    assert_eq!(deployed.expect(200).json()["published"][1]["replaces"], 1);
    assert_eq!(tenant.invoke("mailer", "").await.output(), b"4");
    let mailer = shop.join("more/mailer");
    let conditional = ["function", "deploy", "--no-build", "--if-version", "2"];
    let conflict = orama.run_in(&mailer, &conditional).await.expect_code(8);
    assert!(
        conflict.stderr.contains("changed meanwhile"),
        "{conflict:?}"
    );

    // Another tenant cannot deploy the module by its content id.
    let other = node.tenant("other").await;
    for proof in [json!(null), stored["proof"].clone()] {
        let body = json!({"functions": [version("thief", 0, &proof)]});
        let rejected = other.json(Method::POST, path, &body).await;
        rejected.expect_error(
            ErrorCode::ValidationFailed,
            &["does not belong to this namespace"],
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_restores_the_versions_settings_and_triggers() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let version = |output: &str, topic: &str| {
        let module = guests::constant(output);
        Deploy::new("orders", &module).metadata("pubsub_topics", json!([topic]))
    };
    let first = version("1", "orders:new").env("SENDER", "a: \"b\"\nc");
    tenant.deploy(first).await;
    tenant
        .deploy(version("2", "orders:created").memory(128))
        .await;
    let add = [
        "function", "triggers", "add", "orders", "--topic", "by-hand",
    ];
    orama.ok(&add).await;
    let rollback = orama.ok(&["function", "rollback", "orders"]).await;
    for line in [
        "Started again by: orders:new",
        "Started no longer by: orders:created",
        "Started as before by: by-hand",
    ] {
        assert!(rollback.contains(line), "{rollback}");
    }
    let triggers = orama.ok(&["function", "triggers", "list", "orders"]).await;
    assert!(triggers.contains("orders:new") && triggers.contains("by-hand"));
    assert!(!triggers.contains("orders:created"), "{triggers}");

    // The listing shows the author and the changes. Values appear only with `--values`.
    let versions = ["function", "versions", "orders"];
    let listed = orama.ok(&versions).await;
    let line = |start: &str| listed.lines().find(|line| line.starts_with(start)).unwrap();
    assert!(line("3").contains("current; copy of version 1; code; env SENDER; memory 128 → 64"));
    assert_eq!(listed.matches("current").count(), 1, "{listed}");
    // A second rollback does not return to version 2.
    let again = orama.run(&["function", "rollback", "orders"]).await;
    assert!(again.expect_code(4).stderr.contains("oldest version"));
    assert!(
        line("2").contains("first key") && line("2").contains("topics orders:new → orders:created")
    );
    assert!(!listed.contains("a: "), "{listed}");
    let listed = orama.ok(&[&versions[..], &["--values"]].concat()).await;
    assert!(listed.contains(r#"env SENDER - → a: "b"\nc"#), "{listed}");

    // A download includes the settings, so it can be deployed again.
    orama
        .ok(&["function", "download", "orders@1", "copy"])
        .await;
    let copy = orama.home().join("copy");
    assert_eq!(
        std::fs::read(copy.join("function.wasm")).unwrap(),
        guests::constant("1")
    );
    orama
        .ok(&["function", "delete", "orders", "--force", "--logs"])
        .await;
    orama
        .ok_in(&copy, &["function", "deploy", "--no-build"])
        .await;
    let again = tenant.get("/v1/functions/orders?settings=1").await.json();
    assert_eq!(again["settings"]["env_vars"]["SENDER"], "a: \"b\"\nc");
    assert_eq!(again["settings"]["pubsub_topics"], json!(["orders:new"]));
    let second_download = orama
        .run(&["function", "download", "orders@4", "copy"])
        .await;
    assert!(second_download.expect_code(2).stderr.contains("exists"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_is_not_published_without_its_own_migrations() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let shop = orama.home().join("shop");
    project(&shop, "orders", "1", "");
    project(&shop, "mailer", "1", "");
    let migrations = shop.join("orders/migrations");
    std::fs::create_dir(&migrations).unwrap();
    let deploy = ["deploy", "shop", "--no-build"];
    orama.ok(&deploy).await;
    project(&shop, "orders", "2", "");
    std::fs::write(migrations.join("1_orders.sql"), "CREATE TABLE orders(id);").unwrap();
    let rejected = orama.run(&deploy).await.expect_code(1);
    assert!(rejected.stderr.contains("1_orders.sql in"), "{rejected:?}");
    assert_eq!(tenant.versions("orders").await.len(), 1);
    orama.ok(&["db", "migrate", "shop/orders/migrations"]).await;
    orama.ok(&deploy).await;
}
