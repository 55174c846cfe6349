//! What the CLI does for projects in Rust, and for the copies of both SDKs.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use orama_tests::{Node, Orama};

const STORE: &str = r#"
pub fn create() -> bool { orama_fn::db::exec("CREATE TABLE items(id)", orama_fn::args![]).is_ok() }
#[test]
fn without_a_fixture() { create(); }"#;
const USES_STORE: &str =
    "fn main() { orama_fn::handle(|_| Ok::<_, String>(store::create().into())) }";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace()
        .take_while(|word| *word != "#")
        .collect()
}

fn cargo(dir: &Path, args: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new("cargo");
    command
        .args(args)
        .current_dir(dir)
        .env_remove("CARGO_TARGET_DIR");
    command.envs(variables.iter().copied()).output().unwrap()
}

/// The first code block of a language after a heading of the guide.
fn from_guide(heading: &str, language: &str) -> &'static str {
    let (_, section) = include_str!("../../../docs/guides/rust.md")
        .split_once(heading)
        .unwrap();
    let (_, block) = section.split_once(&format!("```{language}\n")).unwrap();
    block.split_once("```").unwrap().0
}

async fn run_commands(orama: &Orama, dir: &Path, heading: &str) {
    for line in from_guide(heading, "text").lines() {
        match words(line).as_slice() {
            ["orama", args @ ..] => drop(orama.ok_in(dir, args).await),
            ["cargo", args @ ..] => {
                let output = cargo(dir, args, &[]);
                assert!(output.status.success(), "{line}: {output:?}");
            }
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_crate_calls_the_sdk_and_its_tests_miss_the_live_database() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop).with_rust();
    let dir = orama.home().join("shop");
    fs::create_dir(&dir).unwrap();
    run_commands(&orama, &dir, "## Workspaces").await;
    assert!(!dir.join("invoices/fn").exists());
    // The search for migrations would end there.
    assert!(!dir.join("store/.git").exists());
    fs::write(dir.join("store/src/lib.rs"), STORE).unwrap();
    fs::write(dir.join("orders/src/main.rs"), USES_STORE).unwrap();
    let url = shop.url();
    let live = [
        ("ORAMA_API_URL", &url[..]),
        ("ORAMA_TOKEN", &shop.credential),
    ];
    let tested = cargo(&dir, &words("test -p store"), &live);
    assert!(
        String::from_utf8_lossy(&tested.stdout).contains("1 failed"),
        "{tested:?}"
    );
    orama.ok_in(&dir, &["deploy"]).await;
    assert_eq!(shop.invoke("orders", "").await.text(), "true");
    shop.invoke("invoices", "").await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "downloads crates; `./check --full` runs it"]
async fn the_guides_axum_router_serves_its_route() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop).with_rust();
    orama.ok(&words("function init web --language rust")).await;
    let dir = orama.home().join("web");
    run_commands(&orama, &dir, "## axum").await;
    assert!(cargo(&dir, &["fetch"], &[]).status.success());
    fs::write(dir.join("src/main.rs"), from_guide("## axum", "rust")).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let request = orama_tests::http_client()
        .post(format!("{}/v1/invoke/shop/web/greet/Zo%C3%AB", shop.url()));
    let response = request
        .bearer_auth(&shop.credential)
        .body("Hi")
        .send()
        .await
        .unwrap();
    assert_eq!(response.text().await.unwrap(), "Hi, Zoë!");
    shop.invoke("web", "").await.expect(404);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_sdk_is_reported_and_replaced_without_losing_an_edit() {
    let orama = Orama::new().with_rust();
    let update = ["function", "update-sdk"];
    for language in ["go", "rust"] {
        orama
            .ok(&["function", "init", language, "--language", language])
            .await;
        let dir = orama.home().join(language);
        let warns = async || {
            let output = orama.run_in(&dir, &["function", "build"]).await;
            output.expect_code(0).all().contains("update-sdk")
        };
        fs::remove_file(dir.join("fn/VERSION")).unwrap();
        assert!(warns().await);
        let backups = [".fn-old", ".fn-old-2"];
        for backup in backups {
            fs::write(dir.join("fn/VERSION"), "0.3.9\r\n").unwrap();
            fs::write(dir.join("fn/edit"), backup).unwrap();
            let steps = orama.run_in(&dir, &update).await.expect_code(0).all();
            assert!(
                steps.contains("recognize an event by its trigger"),
                "{steps}"
            );
            assert_eq!(steps.contains("PasswordHash"), language == "go", "{steps}");
            assert!(steps.contains("wrong branch"), "{steps}");
            assert!(!steps.contains("0.3.6"), "{steps}");
            let again = orama.run_in(&dir, &update).await.expect_code(0).all();
            assert!(!again.contains("With the new"), "{again}");
        }
        for backup in backups {
            assert_eq!(
                fs::read_to_string(dir.join(backup).join("edit")).unwrap(),
                backup
            );
        }
        assert!(!warns().await);
        fs::write(dir.join("fn/VERSION"), "9.0.0").unwrap();
        assert!(orama.run_in(&dir, &update).await.all().contains("is newer"));
    }
}
