//! Environments that share a server keep their own namespaces and secrets.

use orama_tests::{Node, Orama, Tenant};
use serde_json::{Value, json};

async fn has_table(tenant: &Tenant, name: &str) -> bool {
    let sql = "SELECT 1 FROM sqlite_schema WHERE name = ?";
    let rows = Orama::for_tenant(tenant)
        .json(&["db", "query", sql, name])
        .await;
    rows["items"] != json!([])
}

async fn whoami(orama: &Orama, environment: &str) -> Value {
    orama.json(&["auth", "whoami", "--env", environment]).await["namespace"].clone()
}

fn login<'a>(environment: &'a str, tenant: &'a Tenant) -> [&'a str; 6] {
    [
        "auth",
        "login",
        "--env",
        environment,
        "--api-key",
        &tenant.credential,
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn an_environment_keeps_the_namespace_of_its_first_login() {
    let node = Node::start().await;
    let url = node.url();
    let staging = node.tenant("shop-test").await;
    let production = node.tenant("shop").await;
    let orama = Orama::new();
    for name in ["staging", "production", "old"] {
        orama.ok(&["env", "add", name, &url]).await;
    }
    let create = |name| ["db", "exec", "CREATE TABLE t(n)", "--env", name];
    orama.ok(&login("staging", &staging)).await;
    // The only login belongs to another environment.
    orama.run(&create("production")).await.expect_code(2);
    orama.ok(&login("production", &production)).await;
    let ambiguous = orama.run(&create("old")).await.expect_code(2);
    let advice = format!("orama env add old {url} --namespace NAME");
    assert!(ambiguous.stderr.contains(&advice), "{ambiguous:?}");

    let created = orama.run(&create("staging")).await.expect_code(0);
    let announcement = format!("Namespace \"shop-test\" at {url} (environment staging)\n");
    assert_eq!(created.stderr, announcement);
    assert!(has_table(&staging, "t").await);
    assert!(!has_table(&production, "t").await);

    let wrong_key = login("staging", &production);
    orama.run(&wrong_key).await.expect_code(2);
    orama.ok(&[&wrong_key[..], &["-n", "shop"]].concat()).await;
    assert_eq!(whoami(&orama, "staging").await, "shop-test");
    orama.ok(&["env", "add", "old", &url, "-n", "shop"]).await;
    assert_eq!(whoami(&orama, "old").await, "shop");

    orama.ok(&["auth", "logout", "--env", "staging"]).await;
    orama.run(&create("staging")).await.expect_code(3);
    assert_eq!(whoami(&orama, "production").await, "shop");
    let with_token = orama.env("ORAMA_TOKEN", &production.credential);
    with_token.run(&create("staging")).await.expect_code(2);
    assert!(!has_table(&production, "t").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_without_an_environment_is_neither_borrowed_nor_removed() {
    let node = Node::start().await;
    let url = node.url();
    let staging = node.tenant("shop-test").await;
    let production = node.tenant("shop").await;
    let orama = Orama::new();
    // This is what an older CLI leaves behind.
    orama.ok(&["env", "add", "production", &url]).await;
    let key = production.credential.as_str();
    orama
        .ok(&["auth", "login", "--api-url", &url, "--api-key", key])
        .await;
    assert_eq!(whoami(&orama, "production").await, "shop");

    orama.ok(&["env", "add", "staging", &url]).await;
    let create = ["db", "exec", "CREATE TABLE t(n)", "--env", "staging"];
    orama.run(&create).await.expect_code(2);
    let further_key = [&login("production", &staging)[..], &["-n", "shop-test"]].concat();
    orama.ok(&further_key).await;
    orama
        .run(&["auth", "whoami", "--env", "production"])
        .await
        .expect_code(2);

    orama.ok(&login("staging", &staging)).await;
    orama.ok(&["auth", "logout", "--env", "staging"]).await;
    assert_eq!(whoami(&orama, "production").await, "shop");
    assert!(!has_table(&production, "t").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_import_takes_the_file_that_wrangler_would_load() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::new();
    orama.ok(&["env", "add", "staging", &node.url()]).await;
    orama.ok(&login("staging", &tenant)).await;
    let config = "name = 'a'\nmain = 'a.js'\nvars.TOKEN = ''\nenv.staging.vars.MODE = 'x'";
    for (name, text) in [
        ("wrangler.toml", config),
        (".dev.vars.staging", "MODE=1\nTOKEN=2"),
        (".dev.vars", "PLAIN=1"),
        (".env", "A=1\nB=\nCLOUDFLARE_API_TOKEN=x"),
        (".env.staging", "B=2"),
    ] {
        std::fs::write(orama.home().join(name), text).unwrap();
    }
    let import = ["secrets", "import", "--env", "staging"];
    assert_eq!(
        orama.ok(&import).await,
        "Imported 2 secret(s) from .dev.vars.staging.\n  MODE (overrides the variable in `vars`)\n  TOKEN\n"
    );
    std::fs::remove_file(orama.home().join(".dev.vars.staging")).unwrap();
    orama.run(&import).await.expect_code(1);
    std::fs::remove_file(orama.home().join(".dev.vars")).unwrap();
    assert_eq!(orama.json(&import).await["imported"], json!(["B"]));
    let local = Orama::for_tenant(&tenant);
    let printed = local.ok_in(orama.home(), &["secrets", "import"]).await;
    assert!(
        printed.starts_with("Imported 1 secret(s) from .env."),
        "{printed}"
    );
}
