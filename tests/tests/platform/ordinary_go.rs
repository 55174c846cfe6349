//! The habits of ordinary Go programs, with the same results under `orama dev` and on a production node.

use std::fs;
use std::path::{Path, PathBuf};

use orama_tests::{Node, Orama, Upstream, eventually, guests, http_client, orama_binary};
use tokio::process::Command;

use super::development::Dev;

const PROGRAM: &str = include_str!("../../guests/packages/ordinary.go");

async fn new_project(orama: &Orama, source: &str) -> PathBuf {
    orama.ok(&["function", "init", "app"]).await;
    let project = orama.home().join("app");
    fs::remove_file(project.join("function_test.go")).unwrap();
    fs::write(project.join("function.go"), source).unwrap();
    configure(&project, "hello", "");
    project
}

fn configure(project: &Path, greeting: &str, more: &str) {
    let settings = format!(
        "name: app\npublic: true\nraw_http_response: true\ntimeout: 3\nenv: {{GREETING: {greeting}}}\n{more}"
    );
    fs::write(project.join("function.yaml"), settings).unwrap();
}

/// `url` is that of the function.
async fn check_habits(orama: &Orama, url: &str, build: &str) {
    let upstream = Upstream::start(|_| (200, "from upstream".into())).await;
    let get = async |path: &str| {
        let response = http_client()
            .get(format!("{url}{path}"))
            .send()
            .await
            .unwrap();
        response.text().await.unwrap()
    };
    guests::prepare_go_for_http();
    let project = new_project(orama, PROGRAM).await;
    orama.ok(&["secrets", "set", "TOKEN", "hidden"]).await;
    for greeting in ["hello", "changed"] {
        configure(
            &project,
            greeting,
            &format!("reuse: {}\n{build}", greeting == "changed"),
        );
        let deployed = orama
            .run(&["function", "deploy", "app"])
            .await
            .expect_code(0)
            .all();
        assert!(!deployed.contains("warning"), "{deployed}");
        let expected = format!("[{greeting} {greeting} hidden]");
        eventually(async || {
            assert_eq!(get("/env").await, expected);
            let function = orama.json(&["function", "get", "app"]).await;
            let has_snapshot = function["start"]["snapshot"] == true;
            if has_snapshot {
                Ok(())
            } else {
                Err(function.to_string())
            }
        })
        .await;
        assert_eq!(get("/env").await, expected);
    }

    assert_eq!(get("/context").await, "true");
    for path in ["/default", "/own"] {
        assert_eq!(
            get(&format!("{path}?url={}", upstream.url)).await,
            "from upstream"
        );
    }
    // Roots of its own need a socket, and no port is open by default.
    let refused = get("/roots").await;
    assert!(refused.contains("--egress-tcp-ports"), "{refused}");
    // The goroutine that database/sql starts for a query does not prevent reuse.
    let first: u32 = get("/sql").await.parse().unwrap();
    assert_eq!(get("/sql").await, (first + 1).to_string());
    assert_eq!(get("/channel").await, "2");
    assert_eq!(get("/goroutine").await, "started");
    get("/panic").await;
    assert!(get("/spin").await.contains("TIMEOUT"));
    let logs = eventually(async || {
        let logs = orama.ok(&["logs"]).await;
        if logs.contains("printed before a timeout") {
            Ok(logs)
        } else {
            Err(logs)
        }
    })
    .await;
    assert!(logs.contains("printed before a panic"), "{logs}");
    // The goroutine's statement ran after the response.
    assert!(logs.contains("no such table: missing"), "{logs}");
    assert!(!logs.contains("their work is lost"), "{logs}");
}

#[tokio::test(flavor = "multi_thread")]
async fn habits_work_in_development() {
    let orama = Orama::new();
    let dev = Dev::start(&orama, &[]).await;
    let url = format!("{}/v1/invoke/default/app", dev.value_after("URL"));
    check_habits(&orama, &url, "").await;
    dev.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn habits_work_in_production_without_optimizations() {
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let url = format!("{}/v1/invoke/shop/app", shop.url());
    check_habits(&Orama::for_tenant(&shop), &url, "build: {optimize: false}").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn an_object_with_a_vendored_sdk_sends_requests() {
    let upstream = Upstream::start(|_| (201, String::new())).await;
    let orama = Orama::new();
    let dev = Dev::start(&orama, &[]).await;
    let project = new_project(
        &orama,
        include_str!("../../guests/packages/object_request.go"),
    )
    .await;
    configure(&project, "hello", "durable_objects: [Caller]");
    let mut go = Command::new(guests::go_toolchain());
    go.args(["mod", "vendor"])
        .current_dir(&project)
        .envs(guests::go_environment());
    assert!(go.status().await.unwrap().success());
    orama.ok(&["function", "deploy", "app"]).await;
    let output = orama
        .ok(&["function", "invoke", "app", "--data", &upstream.url])
        .await;
    assert!(output.ends_with("Output:\n201\n"), "{output}");
    dev.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sql_driver_passes_its_tests() {
    let orama = Orama::new();
    let project = new_project(&orama, "package main\nfunc main() {}").await;
    let tests = include_str!("../../guests/packages/driver_test.go");
    fs::write(project.join("driver_test.go"), tests).unwrap();
    let mut go = Command::new(guests::go_toolchain());
    go.args(["test", "-count=1", "-vet=off"])
        .current_dir(project)
        .envs(guests::go_environment())
        .env("ORAMA_BIN", orama_binary());
    let output = go.output().await.unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{printed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_build_leaves_out_tls_and_names_what_cannot_work() {
    guests::prepare_go_for_http();
    let orama = Orama::new();
    let server = "package main\nimport \"orama/fn/web\"\nfunc main() { web.Serve(nil) }";
    let project = new_project(&orama, server).await;
    let build = async |source: &str| {
        fs::write(project.join("function.go"), source).unwrap();
        orama.run(&["function", "build", "app"]).await
    };
    assert!(!build(server).await.expect_code(0).all().contains("warning"));
    let module = fs::read(project.join("function.wasm")).unwrap();
    assert!(!String::from_utf8_lossy(&module).contains("tls.(*Conn).Handshake"));

    // Without the SDK, and in an old version of the language.
    fs::write(project.join("go.mod"), "module app\ngo 1.16\n").unwrap();
    let listener = "package main\nimport \"net/http\"\nfunc main() { http.Get(\"\"); http.ListenAndServe(\"\", nil) }";
    let output = build(listener).await.expect_code(0).all();
    assert!(
        output.contains("web.Serve") && !output.contains("refused"),
        "{output}"
    );

    fs::write(project.join("overlay.json"), "{}").unwrap();
    configure(&project, "hello", "build: {flags: -overlay=overlay.json}");
    let output = build(listener).await.expect_code(0).all();
    assert!(output.contains("Connection refused"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn an_oversized_module_is_explained() {
    let orama = Orama::new();
    let source = "package main\nimport _ \"embed\"\n//go:embed large\nvar large string\nfunc main() { println(large) }";
    let project = new_project(&orama, source).await;
    fs::write(project.join("large"), vec![b'x'; 33 << 20]).unwrap();
    let output = orama
        .run(&["function", "build", "app"])
        .await
        .expect_code(6)
        .all();
    assert!(
        output.contains("MiB  data") && output.contains("MiB  runtime\n"),
        "{output}"
    );
}

/// Uses a `go` that runs the script first. `$go` is the real one.
fn with_compiler(orama: Orama, script: &str) -> Orama {
    let compiler = orama.home().join("wrapped-go");
    let go = guests::go_toolchain();
    let script = format!(
        "#!/bin/sh\ngo={}\n{script}\nexec $go \"$@\"\n",
        go.display()
    );
    fs::write(&compiler, script).unwrap();
    fs::set_permissions(
        &compiler,
        std::os::unix::fs::PermissionsExt::from_mode(0o755),
    )
    .unwrap();
    orama.env("ORAMA_GO", compiler.to_string_lossy())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_of_go_that_the_patches_do_not_fit_is_named_as_the_cause() {
    let lacks_a_text = r#"[ "$1" = list ] && { $go "$@" | sed 's/\tsignal_unix.go//'; exit; }"#;
    let lacks_a_name = r#"[ "$1" = build ] && find "$GOTMPDIR" -name signal_unix.go -exec sed -i s/signal_recv\(\)\)/gone\(\)\)/ {} +"#;
    for release in [lacks_a_text, lacks_a_name] {
        let orama = with_compiler(Orama::new(), release);
        new_project(
            &orama,
            "package main\nimport _ \"os/signal\"\nfunc main() {}",
        )
        .await;
        let output = orama.run(&["function", "build", "app"]).await.all();
        assert!(output.contains("Go 1.24 to 1.27 work"), "{output}");
        assert!(!orama.home().join("app/function.wasm").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_save_cancels_a_build() {
    let orama = Orama::new();
    let printing = |text: &str| {
        format!("package main\nimport \"os\"\nfunc main() {{ os.Stdout.WriteString(\"{text}\") }}")
    };
    let project = new_project(&orama, &printing("never")).await;
    // This compiler hangs for as long as the source has its first text.
    let hang =
        r#"[ "$1" = build ] && grep -q never function.go && echo hanging >&2 && exec sleep 600"#;
    let orama = with_compiler(orama, hang);
    let mut dev = Dev::start(&orama, &["--watch", "app"]).await;
    dev.until("hanging").await;
    fs::write(project.join("function.go"), printing("newer")).unwrap();
    let output = dev.until("for changes").await;
    assert!(!output.contains("error"), "{output}");
    assert!(
        output.contains("Deployed app version 1") && output.contains("Online"),
        "{output}"
    );
    assert!(
        orama
            .ok(&["function", "invoke", "app"])
            .await
            .contains("newer")
    );
    dev.stop().await;
}
