//! Real CLIs and nodes of different releases.

use orama_proto::ErrorCode;
use orama_tests::{
    Deploy, LAST_RELEASE, Node, Orama, TOO_OLD_RELEASE, Tenant, guests, older_release,
};
use serde_json::json;

const THIS_RELEASE: &str = env!("CARGO_PKG_VERSION");
const CREATE: [&str; 3] = ["db", "exec", "CREATE TABLE notes(text)"];

async fn has_table(shop: &Tenant) -> bool {
    let schema = shop.get("/v1/rqlite/schema").await.expect(200);
    schema.text().contains("notes")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs older releases; `./check --full` runs it"]
async fn the_last_cli_works_and_an_older_one_is_told_the_remedy() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let too_old = Orama::for_tenant(&shop).binary(older_release(TOO_OLD_RELEASE));
    let refused = too_old.run(&CREATE).await;
    let remedy = format!(
        "this CLI ({TOO_OLD_RELEASE}) is too old for the node ({THIS_RELEASE}): install the CLI"
    );
    assert!(
        refused.code != 0 && refused.stderr.contains(&remedy),
        "{refused:?}"
    );
    assert!(!has_table(&shop).await);

    let last = Orama::for_tenant(&shop).binary(older_release(LAST_RELEASE));
    last.ok(&CREATE).await;
    assert!(has_table(&shop).await);
    last.ok(&["function", "init", "hello", "--language", "js"])
        .await;
    for command in [
        "function deploy hello",
        "function invoke hello",
        "function list",
        "function logs hello",
        "secrets list",
        "db export copy.sql",
    ] {
        last.ok(&Vec::from_iter(command.split(' '))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn this_cli_only_maintains_a_node_of_the_last_release() {
    let node = Node::builder()
        .binary(older_release(LAST_RELEASE))
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let refused = Orama::for_tenant(&shop).run(&CREATE).await;
    let remedy = format!(
        "the node ({LAST_RELEASE}) is older than this CLI ({THIS_RELEASE}): upgrade all nodes first"
    );
    assert!(
        refused.code != 0 && refused.stderr.contains(&remedy),
        "{refused:?}"
    );
    assert!(!has_table(&shop).await);

    let operator = Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env(
            "ORAMA_BACKUP_KEY",
            "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=",
        );
    operator.ok(&["cluster", "status", "--wait"]).await;
    operator.ok(&["backup", "./backups"]).await;
    operator.ok(&["backup", "verify", "./backups"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn a_script_changes_its_mode_only_when_its_owner_says_so() {
    const LIST: &str =
        "export default { fetch: (request, env) => Response.json(Object.keys(env)) }";
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.set_secret("KEY", "hidden").await;
    let lists_secret = async || {
        shop.invoke("f", "")
            .await
            .expect(200)
            .text()
            .contains("KEY")
    };
    shop.deploy(Deploy::new("f", &guests::last_release_script(LIST)))
        .await;
    let rebuilt = guests::script(LIST);
    let refused = shop.try_deploy(Deploy::new("f", &rebuilt)).await;
    refused.expect_error(
        ErrorCode::ValidationFailed,
        &["add `compatibility: workers`"],
    );
    assert!(!lists_secret().await);

    shop.deploy(Deploy::new("f", &rebuilt).metadata("compatibility", json!("workers")))
        .await;
    assert!(lists_secret().await);
    shop.deploy(Deploy::new("f", &rebuilt)).await;
}
