//! Turborepo's own client uses a Worker on R2 as its remote cache.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use orama_tests::{Node, Orama, PATIENCE, Rng, Tenant, seed};
use serde_json::json;
use tokio::process::Command;

const ARTIFACT_BYTES: usize = 90_000_000;

/// Runs the task `build` without a local cache, and returns what turbo printed.
async fn build(tenant: &Tenant, project: &Path) -> String {
    let turbo =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../.build/turbo/node_modules/.bin/turbo");
    assert!(turbo.exists(), "run scripts/install-test-tools.sh --full");
    let timeout = PATIENCE.as_secs().to_string();
    let output = Command::new(turbo)
        .args(["run", "build", "--cache=remote:rw"])
        .current_dir(project)
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap())
        .env("HOME", project.parent().unwrap())
        .env(
            "TURBO_API",
            format!("{}/v1/invoke/shop/turbo", tenant.url()),
        )
        .env("TURBO_TOKEN", "unchecked")
        .env("TURBO_TEAM", "shop")
        .env("TURBO_REMOTE_CACHE_TIMEOUT", &timeout)
        .env("TURBO_REMOTE_CACHE_UPLOAD_TIMEOUT", &timeout)
        .env("TURBO_TELEMETRY_DISABLED", "1")
        .env("TURBO_NO_UPDATE_NOTIFIER", "1")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{printed}");
    printed
}

/// Writes a project whose build moves `../artifact` into its output, and so succeeds only once.
fn write_project(project: &Path) {
    let package = json!({
        "name": "app",
        "packageManager": "npm@10.0.0",
        "scripts": {"build": "mkdir dist && mv ../artifact dist/"},
    });
    let lock = json!({"name": "app", "lockfileVersion": 3, "packages": {"": {"name": "app"}}});
    let turbo = json!({"tasks": {"build": {"inputs": ["package.json"], "outputs": ["dist/**"]}}});
    fs::create_dir(project).unwrap();
    fs::write(project.join("package.json"), package.to_string()).unwrap();
    fs::write(project.join("package-lock.json"), lock.to_string()).unwrap();
    fs::write(project.join("turbo.json"), turbo.to_string()).unwrap();
    fs::write(project.join(".npmrc"), "update-notifier=false\n").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs turbo, which `./check --full` installs"]
async fn turbo_stores_and_fetches_an_artifact_of_90_mb() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/workers/turbo");
    let worker = orama.home().join("worker");
    fs::create_dir(&worker).unwrap();
    for file in ["wrangler.toml", "index.js"] {
        fs::copy(sources.join(file), worker.join(file)).unwrap();
    }
    orama.ok(&["function", "deploy", "worker"]).await;

    // Random bytes, because turbo compresses its artifacts.
    let mut rng = Rng::new(seed());
    let words = (0..ARTIFACT_BYTES / 8).map(|_| rng.draw());
    let artifact: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
    fs::write(orama.home().join("artifact"), &artifact).unwrap();
    let project = orama.home().join("app");
    write_project(&project);

    let first = build(&tenant, &project).await;
    assert!(first.contains("cache miss"), "{first}");
    let stored = orama.json(&["r2", "list", "artifacts"]).await;
    let size = stored["objects"][0]["size"].as_u64().unwrap_or_default();
    assert!(size >= ARTIFACT_BYTES as u64, "{stored}\n{first}");

    fs::remove_dir_all(project.join("dist")).unwrap();
    let second = build(&tenant, &project).await;
    assert!(second.contains("cache hit"), "{second}");
    let restored = fs::read(project.join("dist/artifact")).unwrap();
    assert!(restored == artifact, "the restored artifact differs");
}
