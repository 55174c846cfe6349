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
#[ignore = "takes much CPU time; `./check --full` runs it"]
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

#[tokio::test(flavor = "multi_thread")]
async fn an_optimized_build_starts_warm_gives_the_same_result_and_times_out() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let dir = orama.home().join("f");
    fs::create_dir(&dir).unwrap();
    fs::write(
        dir.join("function.go"),
        include_str!("../../guests/packages/optimized.go"),
    )
    .unwrap();
    let deploy = async |settings: &str| {
        fs::write(dir.join("function.yaml"), format!("name: f\n{settings}")).unwrap();
        orama.ok(&["function", "deploy", "f"]).await;
        crate::snapshots::settled(&shop, "f").await;
    };
    let allocations = async |settings| {
        deploy(settings).await;
        let output = shop.invoke("f", "").await.expect(200).json();
        assert_eq!(output["result"].to_string(), "[24,1]");
        output["allocations"].as_u64().unwrap()
    };
    let warm = allocations("").await;
    // Without a snapshot, the warm-up would run in the invocation.
    let cold = allocations("snapshot: false").await;
    assert!(2 * warm < cold, "{warm} and {cold}");
    deploy("timeout: 1").await;
    assert!(shop.invoke("f", "spin").await.text().contains("timeout"));

    let has_warm_up = || {
        String::from_utf8_lossy(&fs::read(dir.join("function.wasm")).unwrap())
            .contains("orama_added_warmup")
    };
    fs::write(dir.join("go.mod"), "module example.com/f\ngo 1.16\n").unwrap();
    for optimize in [true, false] {
        fs::write(
            dir.join("function.yaml"),
            format!("name: f\nbuild: {{optimize: {optimize}}}"),
        )
        .unwrap();
        orama.ok(&["function", "build", "f"]).await;
        assert_eq!(has_warm_up(), optimize);
    }
}
