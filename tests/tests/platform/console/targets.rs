//! An action hits what the page or the question showed, or nothing.

use std::process::Stdio;

use orama_tests::cluster::{Cluster, Options};
use orama_tests::console::{self, Console};
use orama_tests::{Deploy, Node, Orama, PATIENCE, Tenant, guests};
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::queues_and_security::{MAILER, dead_letter};
use super::{execute, on_three_nodes};

const LETTERS: &str = "/v1/functions/mailer/dead-letters";

fn mailer(mode: &str) -> Deploy {
    Deploy::new("mailer", &guests::script(MAILER)).env("MODE", mode)
}

async fn letter_count(shop: &Tenant) -> serde_json::Value {
    shop.get(LETTERS).await.expect(200).json()["count"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_replaces_only_the_version_that_it_showed() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let (cluster, shop, mut page) = on_three_nodes().await;
    let colleague = cluster.node(1).client_for(&shop);
    for mode in ["one", "two"] {
        shop.deploy(mailer(mode)).await;
    }
    page.visit("function?name=mailer&tab=versions").await;
    page.press("Roll back to v1").await;
    page.sees("Differences from version 2").await;
    colleague.deploy(mailer("theirs")).await;
    page.expect_error("409");
    page.press("Roll back").await;
    page.sees("is now 3, not 2").await;
    assert_eq!(shop.versions("mailer").await.len(), 3);
    page.press("Cancel").await;

    let disable = "/v1/functions/mailer/disable";
    colleague.call(Method::POST, disable, "").await.expect(200);
    page.visit("function?name=mailer&tab=versions").await;
    page.press("Roll back to v1").await;
    page.sees("The function stays disabled").await;
    page.press("Roll back").await;
    page.sees("Rollback to v1").await;
    shop.invoke("mailer", "{}").await.expect(404);
    let audit = shop
        .get("/v1/audit?action=function.rollback&result=success")
        .await;
    assert!(audit.expect(200).text().contains("copy_of"));

    // A failure of the copy does not offer the version that was rolled back.
    page.press("Enable").await;
    page.sees("Disable").await;
    let failed = shop.invoke("mailer", "{}").await.expect(500).request_id();
    orama_tests::await_record(&shop, "mailer", &failed).await;
    page.visit("logs").await;
    page.enter("text", &format!(" {failed} ")).await;
    page.until("location.search", json!(format!("?text={failed}")))
        .await;
    page.sees("v4 · http").await;
    page.visit(&format!("invocation?request={failed}")).await;
    page.sees("Invoke again").await;
    page.lacks("Roll back to").await;
    page.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_counted_and_outlive_their_function() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let (cluster, shop, mut page) = on_three_nodes().await;
    let colleague = cluster.node(2).client_for(&shop);
    shop.deploy(mailer("fails")).await;
    let mut ids = Vec::new();
    for error in ["a\nhidden", "b\nhidden", "c", "d"] {
        let letter = dead_letter(&shop, error, 0).await;
        ids.push(letter["event_id"].as_str().unwrap().to_owned());
    }
    page.visit("queues?function=mailer&error=hidden").await;
    page.sees("4 dead letters, 2 matching").await;
    page.until(
        "document.querySelector('td strong').innerText",
        json!("hidden"),
    )
    .await;
    page.press("Discard matching").await;
    page.sees("Discard 2 dead letters of mailer?").await;
    let first = format!("{LETTERS}/{}", ids[0]);
    colleague.call(Method::DELETE, &first, "").await.expect(200);
    page.expect_error("409");
    page.press("Discard").await;
    page.sees("is now 1, not 2").await;
    page.sees("cancel and start again").await;
    page.press("Cancel").await;
    assert_eq!(letter_count(&shop).await, 3);

    // After a retry by keyboard, a second Enter does nothing.
    shop.deploy(mailer("works")).await;
    page.visit("queues?function=mailer").await;
    page.value("document.querySelector('tbody td.actions button').focus()")
        .await;
    page.key("Enter", false).await;
    page.sees(&format!("Retry event {}?", ids[3])).await;
    page.key("Tab", false).await;
    page.key("Enter", false).await;
    page.sees("2 dead letters").await;
    page.until("document.activeElement.ariaLabel", json!("Dead letters"))
        .await;

    colleague
        .call(Method::DELETE, "/v1/functions/mailer", "")
        .await
        .expect(200);
    page.press("Retry all").await;
    page.sees("Retry 2 dead letters").await;
    page.press("Retry").await;
    page.sees("function mailer is deleted").await;
    for path in [
        format!("{LETTERS}/retry"),
        format!("{LETTERS}/{}/retry", ids[1]),
    ] {
        shop.call(Method::POST, &path, "").await.expect(409);
    }
    assert_eq!(letter_count(&shop).await, 2);
    page.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_tables_and_files_are_not_confused_with_others() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let schema = [
        "CREATE TABLE accounts(name TEXT)",
        "CREATE TABLE users(name TEXT, role TEXT)",
        "INSERT INTO accounts VALUES ('old')",
        "INSERT INTO users VALUES ('ada', 'guest')",
    ];
    let db = execute(&shop, &schema).await;
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;

    // The new row gets the rowid of the deleted one.
    page.visit("database?table=users&row=1").await;
    page.enter("value:role", "admin").await;
    let replace = [
        "DELETE FROM Users",
        "INSERT INTO users VALUES ('bob', 'guest')",
    ];
    execute(&shop, &replace).await;
    for _ in 0..2 {
        page.press("Save row").await;
        page.sees("changed or replaced this row").await;
    }
    assert_eq!(db.value("SELECT role FROM users", vec![]).await, "guest");

    execute(&shop, &["INSERT INTO accounts VALUES ('new')"]).await;
    page.visit("database?tab=history&q=CREATE").await;
    page.press("Preview before").await;
    page.sees("Choose a table").await;
    page.lacks("Restore table").await;
    page.visit("database?tab=history&q=DELETE").await;
    page.press("Preview before").await;
    page.press("Restore table").await;
    page.sees("Restore table users?").await;
    page.press("Restore table").await;
    page.sees("users was restored").await;
    let state = "SELECT (SELECT name FROM users) || count(*) FROM accounts";
    assert_eq!(db.value(state, vec![]).await, "ada2");

    let stored = json!({"name": "first.txt", "data": "c2FtZQ=="});
    shop.json(Method::POST, "/v1/storage/upload", &stored)
        .await
        .expect(200);
    let copy = node.scratch().join("second.txt");
    std::fs::write(&copy, "same").unwrap();
    page.visit("files").await;
    page.press("Upload files").await;
    page.choose("dialog [type=file]", &copy).await;
    page.expect_error("409");
    page.press("Upload").await;
    page.sees("already stored as \"first.txt\"").await;
    let files = shop.get("/v1/storage/files").await.json();
    assert_eq!(files["files"][0]["name"], "first.txt");
    page.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_keep_a_status_and_a_name() {
    let cluster = Cluster::start(3, Options::default()).await;
    let shop = cluster.node(0).tenant("shop").await;
    let colleague = cluster.node(1).client_for(&shop);
    let mut version = shop
        .deploy(Deploy::new("echo", &guests::echo()))
        .await
        .version;
    for (round, verb) in ["disable", "enable"].repeat(5).into_iter().enumerate() {
        let switch = format!("/v1/functions/echo/{verb}");
        let target = json!({ "version": version });
        let (rolled_back, switched) = tokio::join!(
            shop.json(Method::POST, "/v1/functions/echo/rollback", &target),
            colleague.call(Method::POST, &switch, ""),
        );
        rolled_back.expect(200);
        switched.expect(200);
        version += 1;
        let function = shop.get("/v1/functions/echo").await.json();
        assert_eq!(function["status"] == "active", verb == "enable");

        let file = json!({"name": "", "data": format!("AAA{round}")});
        let (first, second) = tokio::join!(
            shop.json(Method::POST, "/v1/storage/upload?keep_name=1&name=a", &file),
            colleague.json(Method::POST, "/v1/storage/upload?keep_name=1&name=b", &file),
        );
        let statuses = [first.status, second.status];
        assert!(
            statuses == [200, 409] || statuses == [409, 200],
            "{statuses:?}"
        );
    }
}

/// Runs the CLI in a terminal, and confirms its question after `meanwhile`. Returns the output.
async fn confirm_after(shop: &Tenant, words: &str, meanwhile: impl Future) -> String {
    let orama = Orama::for_tenant(shop);
    let cli = orama.command(orama.home(), &[]);
    let line = format!("\"$CLI\" {words}");
    let variables = cli.as_std().get_envs();
    let mut terminal = tokio::process::Command::new("script")
        .args(["--quiet", "--command", &line, "/dev/null"])
        .current_dir(orama.home())
        .env_clear()
        .envs(variables.filter_map(|(name, value)| Some((name, value?))))
        .env("PATH", std::env::var_os("PATH").unwrap())
        .env("CLI", cli.as_std().get_program())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut stdout = terminal.stdout.take().unwrap();
    let mut output = Vec::new();
    let conversation = async {
        while !output.ends_with(b"[y/N] ") {
            output.push(stdout.read_u8().await.expect("a question"));
        }
        meanwhile.await;
        let stdin = terminal.stdin.as_mut().unwrap();
        stdin.write_all(b"y\n").await.unwrap();
        stdout.read_to_end(&mut output).await.unwrap();
    };
    tokio::time::timeout(PATIENCE, conversation).await.unwrap();
    String::from_utf8(output).unwrap()
}

#[tokio::test]
async fn the_cli_acts_only_on_what_it_asked_about() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(mailer("fails")).await;
    dead_letter(&shop, "old", 0).await;
    let discard = "function dead-letters discard mailer --all";
    let output = confirm_after(&shop, discard, dead_letter(&shop, "new", 0)).await;
    assert!(output.contains("1 dead letter(s) discarded"), "{output}");
    assert_eq!(letter_count(&shop).await, 1);

    let delete = "function delete mailer";
    let output = confirm_after(&shop, delete, shop.deploy(mailer("works"))).await;
    assert!(output.contains("is now 2, not 1"), "{output}");
    let module = shop.versions("mailer").await.remove(0).wasm_cid;
    let canary =
        json!({"functions": [{"metadata": {"name": "mailer"}, "wasm_cid": module, "canary": 10}]});
    let start = shop.json(Method::POST, "/v1/deployments", &canary);
    let output = confirm_after(&shop, delete, start).await;
    assert!(output.contains("is a running canary"), "{output}");
    let output = confirm_after(&shop, delete, async {}).await;
    assert!(output.contains("deleted successfully"), "{output}");
    let audit = shop
        .get("/v1/audit?action=function.delete&result=success")
        .await;
    assert_eq!(audit.expect(200).json()["events"][0]["resource"], "mailer");
}
