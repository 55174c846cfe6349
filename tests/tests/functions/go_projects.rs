//! What the CLI does for projects in standard Go.

use std::fs;

use orama_tests::{Node, Orama};

const WITH_SLOG: &str = r#"package main
import ("log/slog"; "orama/fn"; "orama/fn/fnslog"; "function.local/app/words")
func main() {
    slog.SetDefault(slog.New(fnslog.NewHandler(slog.LevelInfo)))
    slog.Debug("hidden")
    slog.Info(words.Hello, "user", fn.Caller().Subject, "level", "ERROR")
    slog.With("role", fn.Caller().Claim("role")).Warn("careful")
    slog.Error("broken")
}"#;

#[tokio::test(flavor = "multi_thread")]
async fn allocator_and_time_zones_are_added_without_touching_the_project() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let dir = orama.home().join("bare");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("function.yaml"), "name: bare").unwrap();
    fs::write(
        dir.join("function.go"),
        include_str!("../../guests/packages/without_sdk.go"),
    )
    .unwrap();
    orama.ok(&["function", "deploy", "bare"]).await;
    let output = orama.ok(&["function", "invoke", "bare"]).await;
    assert!(
        output.contains("rows_affected") && output.contains("09:00:00 +0900 JST"),
        "{output}"
    );
    assert_eq!(fs::read_dir(dir).unwrap().count(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_share_a_module_in_a_workspace_and_log_with_slog() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let app = orama.home().join("app");
    fs::create_dir_all(app.join("words")).unwrap();
    orama
        .ok_in(&app, &["function", "init", "one", "--shared-module"])
        .await;
    orama.ok_in(&app, &["function", "init", "two"]).await;
    assert!(!app.join("one/fn").exists() && !app.join("two/go.mod").exists());
    fs::write(app.join("go.work"), "go 1.22\nuse .\n").unwrap();
    fs::write(
        app.join("words/words.go"),
        "package words\nconst Hello = `hi`",
    )
    .unwrap();
    fs::write(app.join("two/function.go"), WITH_SLOG).unwrap();
    orama.ok_in(&app, &["function", "deploy", "two"]).await;
    orama
        .ok(&[
            "function",
            "invoke",
            "two",
            "--as",
            "ada",
            "--claim",
            "role=admin",
        ])
        .await;
    let logs = orama.ok(&["logs", "--user", "ada"]).await;
    for line in [
        "info: msg=hi user=ada level=ERROR",
        "warn: msg=careful role=admin",
        "error: msg=broken",
    ] {
        assert!(logs.contains(line) && !logs.contains("hidden"), "{logs}");
    }
}
