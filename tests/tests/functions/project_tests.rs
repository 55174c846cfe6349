//! Unit tests of projects have their own node. Older ones in Go and Rust reach the node that `ORAMA_API_URL` names.

use std::fs;
use std::path::Path;

use orama_tests::{Node, Orama, Tenant, guests, orama_binary};
use reqwest::Method;
use serde_json::json;
use tokio::process::Command;

/// Runs a project's tests. Returns whether they passed, and their output.
async fn run_tests(command: &mut Command, project: &Path, tenant: &Tenant) -> (bool, String) {
    let command = command
        .current_dir(project)
        .env("ORAMA_API_URL", tenant.url())
        .env("ORAMA_TOKEN", &tenant.credential);
    let output = command.output().await.unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.success(), printed)
}

/// Adds a migration, files of `guests/vitest` and the installed Vitest to a project, and returns the command that runs it.
fn vitest_in(project: &Path, migrations: &str, files: &[(&str, &str)]) -> Command {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    for (from, to) in files {
        fs::copy(tests.join("guests/vitest").join(from), project.join(to)).unwrap();
    }
    fs::create_dir(project.join(migrations)).unwrap();
    let migration = project.join(migrations).join("001_notes.sql");
    fs::write(migration, "CREATE TABLE notes(text UNIQUE);").unwrap();
    let vitest = tests
        .join("../.build/vitest/node_modules/vitest")
        .canonicalize()
        .expect("run scripts/install-test-tools.sh");
    fs::create_dir(project.join("node_modules")).unwrap();
    std::os::unix::fs::symlink(&vitest, project.join("node_modules/vitest")).unwrap();
    let mut command = Command::new("node");
    command
        .arg(vitest.join("vitest.mjs"))
        .arg("run")
        .env("ORAMA_BIN", orama_binary());
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn vitest_gives_each_file_a_namespace_and_ignores_the_active_environment() {
    let node = Node::start().await;
    let production = node.tenant("production").await;
    let orama = Orama::for_tenant(&production);

    orama
        .ok(&["function", "init", "new", "--language", "ts"])
        .await;
    let project = orama.home().join("new");
    let files = ["a.test.js", "b.test.js"].map(|copy| ("platform.test.js", copy));
    let temporary = orama.home().join("tmp");
    fs::create_dir(&temporary).unwrap();
    let mut vitest = vitest_in(&project, "migrations", &files);
    let (passed, output) = run_tests(vitest.env("TMPDIR", &temporary), &project, &production).await;
    assert!(passed, "{output}");
    for entry in fs::read_dir(&temporary).unwrap() {
        let name = entry.unwrap().file_name();
        assert!(!name.to_string_lossy().starts_with("orama-"), "{name:?}");
    }

    let worker = orama.home().join("worker");
    fs::create_dir(&worker).unwrap();
    let config = json!({
        "name": "worker",
        "main": "index.js",
        "compatibility_date": "2026-01-01",
        "vars": {"LIMITS": {"notes": 3}},
        "d1_databases": [{"binding": "NOTES", "database_name": "notes", "migrations_dir": "schema"}],
        "kv_namespaces": [{"binding": "KV", "id": "kv"}],
        "services": [{"binding": "AUTH", "service": "auth"}],
    });
    fs::write(worker.join("wrangler.json"), config.to_string()).unwrap();
    fs::write(worker.join("index.js"), "export default { fetch() {} };").unwrap();
    fs::write(worker.join("tsconfig.json"), "{}").unwrap();
    let printed = orama.ok_in(&worker, &["function", "init-tests"]).await;
    assert!(printed.contains("`include` in tsconfig.json"), "{printed}");
    // Tests need no build output, even after a build has redirected the configuration.
    fs::create_dir_all(worker.join(".wrangler/deploy")).unwrap();
    let redirect = json!({"configPath": "../../dist/wrangler.json"}).to_string();
    fs::write(worker.join(".wrangler/deploy/config.json"), redirect).unwrap();
    let mut vitest = vitest_in(&worker, "schema", &[("worker.test.js", "worker.test.js")]);
    vitest
        .env("ORAMA_TEST_API_URL", production.url())
        .env("ORAMA_TEST_ADMIN_TOKEN", node.admin_token());
    let (passed, output) = run_tests(&mut vitest, &worker, &production).await;
    assert!(passed, "{output}");

    let operator = Orama::for_tenant(&production).env("ORAMA_ADMIN_TOKEN", node.admin_token());
    let namespaces = operator.ok(&["namespace", "list"]).await;
    assert!(!namespaces.contains("vitest-"), "{namespaces}");
    let tables = orama
        .ok(&["db", "query", "SELECT name FROM sqlite_schema"])
        .await;
    assert!(!tables.contains("notes"), "{tables}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tests_in_go_and_rust_use_database_cache_files_and_messages() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    fs::create_dir(orama.home().join("migrations")).unwrap();
    let schema = "CREATE TABLE notes(text TEXT UNIQUE);";
    fs::write(orama.home().join("migrations/001.sql"), schema).unwrap();
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/packages");

    orama.ok(&["function", "init", "in-go"]).await;
    let in_go = orama.home().join("in-go");
    std::fs::copy(
        samples.join("on_node_test.go"),
        in_go.join("on_node_test.go"),
    )
    .unwrap();
    let mut go = Command::new(guests::go_toolchain());
    go.args(["test", "-count=1", "-vet=off", "."])
        .envs(guests::go_environment());

    orama
        .ok(&["function", "init", "in-rust", "--language", "rust"])
        .await;
    let in_rust = orama.home().join("in-rust");
    std::fs::create_dir(in_rust.join("tests")).unwrap();
    std::fs::copy(samples.join("on_node.rs"), in_rust.join("tests/on_node.rs")).unwrap();
    let mut cargo = Command::new("cargo");
    cargo
        .args(["test", "--offline", "--test", "on_node"])
        .env("CARGO_TARGET_DIR", in_rust.join("target"));

    for (command, project) in [(&mut go, &in_go), (&mut cargo, &in_rust)] {
        let (passed, output) =
            run_tests(command.env("ORAMA_BIN", orama_binary()), project, &shop).await;
        assert!(passed, "{output}");
    }
    let tables = orama
        .ok(&["db", "query", "SELECT name FROM sqlite_schema"])
        .await;
    assert!(!tables.contains("notes"), "{tables}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tests_of_an_older_sdk_reach_neither_deployed_data_nor_a_secret() {
    let node = Node::start().await;
    let publish = json!({"function": "pubsub_publish", "bytes": ["S0VZ", "S0VZ"]});
    let shop = node.tenant("shop").await;
    let reply = shop.json(Method::POST, "/v1/host-calls", &publish).await;
    reply.expect_error(orama_proto::ErrorCode::Forbidden, &["init-tests"]);

    let test = node.tenant("unit-test-1").await;
    test.set_secret("KEY", "value").await;
    let secret = json!({"function": "get_secret", "bytes": ["S0VZ"]});
    let response = test
        .json(Method::POST, "/v1/host-calls", &secret)
        .await
        .json();
    assert!(
        response["bytes"] == "" && response["warning"].is_string(),
        "{response}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn tests_in_go_and_rust_get_a_namespace_secrets_and_workflow_steps() {
    let orama = Orama::new();
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/packages");
    fs::create_dir(orama.home().join("migrations")).unwrap();
    fs::write(
        orama.home().join("migrations/001.sql"),
        "CREATE TABLE notes(text TEXT UNIQUE);",
    )
    .unwrap();
    let mut go = Command::new(guests::go_toolchain());
    go.args(["test", "-count=1", "-v"])
        .envs(guests::go_environment());
    let mut cargo = Command::new("cargo");
    cargo
        .args(["test", "--offline"])
        .env("CARGO_TARGET_DIR", "target");
    for (language, mut command, sample, newer_files, passed) in [
        (
            "go",
            go,
            "isolated_test.go",
            ["function_test.go", "fn/fntest"],
            "--- PASS",
        ),
        (
            "rust",
            cargo,
            "tests/isolated.rs",
            ["src/tests.rs", "fn/src/testing.rs"],
            "... ok",
        ),
    ] {
        orama
            .ok(&["function", "init", language, "--language", language])
            .await;
        let project = orama.home().join(language);
        for (number, file) in newer_files.iter().enumerate() {
            fs::rename(
                project.join(file),
                project.join(format!(".removed-{number}")),
            )
            .unwrap();
        }
        orama.ok_in(&project, &["function", "init-tests"]).await;
        fs::write(project.join("function.yaml"), "name: f\nenv: {MODE: quiet}").unwrap();
        fs::create_dir(project.join("tests")).unwrap();
        fs::copy(
            samples.join(sample.trim_start_matches("tests/")),
            project.join(sample),
        )
        .unwrap();
        let output = command
            .current_dir(project)
            .env("ORAMA_BIN", orama_binary())
            .output()
            .await
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout)
                .matches(passed)
                .count(),
            2
        );
    }
}
