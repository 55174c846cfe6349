//! Runtime APIs and bundler settings of Wrangler projects.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use orama_tests::{Node, Orama, PATIENCE};
use serde_json::json;

/// Links packages that `scripts/install-test-tools.sh` has installed into the project.
pub fn install(project: &Path, packages: &[&str]) {
    let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.build/npm/node_modules");
    let modules = project.join("node_modules");
    fs::create_dir(&modules).unwrap();
    for name in packages {
        symlink(tools.join(name).canonicalize().unwrap(), modules.join(name)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_follows_wrangler_and_names_missing_apis() {
    let node = Node::builder().start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("worker");
    let guest = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/workers/runtime");
    assert!(
        Command::new("cp")
            .arg("-r")
            .args([&guest, &dir])
            .status()
            .unwrap()
            .success()
    );
    install(&dir, &["esbuild", "unenv"]);
    orama.ok_in(&dir, &["function", "deploy"]).await;
    assert_eq!(
        tenant.invoke("bundled", "").await.expect(200).json(),
        json!([])
    );
}

const CONFIG: &str = r#"name = "listener"
main = "index.js"
vars = { LIMITS = { max = 3 } }
d1_databases = [{ binding = "DATA", database_name = "data", database_id = "1" }]
"#;

const SERVICE_WORKER: &str = r#"// Neither this comment's export default nor the first listener takes the request.
addEventListener("fetch", () => {});
self.addEventListener("fetch", (event) => event.respondWith(handle(event.request)));
early = typeof TOKEN === "undefined" ? null : TOKEN;
served = 0;
async function handle(request) {
  request.url = "ignored in sloppy mode";
  setTimeout(() => { throw new Error("too late"); }, 600000);
  try { UNSET; } catch (error) { message = error.message; }
  const sum = await DATA.prepare("SELECT 1 + 1 AS n").first("n");
  return Response.json({ served: ++served, values: [early, globalThis.TOKEN, LIMITS.max, sum, message, "UNSET" in self] });
}"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_service_worker_is_sloppy_and_has_bindings_as_globals() {
    let node = Node::builder().start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("worker");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("wrangler.toml"), CONFIG).unwrap();
    fs::write(dir.join("index.js"), SERVICE_WORKER).unwrap();
    let call = async || tenant.invoke("listener", "").await.expect(200).json();
    let values = |token: Option<&str>| json!([token, token, 3, 2, "UNSET is not defined", false]);

    orama.ok_in(&dir, &["function", "deploy"]).await;
    assert_eq!(call().await["values"], values(None));
    let reused = tokio::time::timeout(PATIENCE, async { while call().await["served"] == 1 {} });
    reused
        .await
        .expect("an instance with a pending timer is reused");

    // Early versions of Wrangler 3 have esbuild, but no unenv.
    install(&dir, &["esbuild"]);
    fs::write(dir.join("package.json"), r#"{"type": "commonjs"}"#).unwrap();
    tenant.set_secret("TOKEN", "hidden").await;
    orama.ok_in(&dir, &["function", "deploy"]).await;
    assert_eq!(call().await["values"], values(Some("hidden")));

    // A module stays strict, even if it has a listener.
    fs::write(
        dir.join("index.js"),
        format!("{SERVICE_WORKER}\nexport default {{ fetch: handle }};"),
    )
    .unwrap();
    let output = orama.run_in(&dir, &["function", "deploy"]).await;
    assert!(output.stderr.contains("early is not defined"), "{output:?}");
}

const LARGE_AND_LEAKING: &str = "const kept = [new ArrayBuffer(66 << 20)];
export default { fetch: () => Response.json(kept.push(new ArrayBuffer(10 << 20)) - 1) };";

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_with_a_large_snapshot_is_reused_until_it_grows() {
    let node = Node::builder().start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("worker");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("wrangler.toml"), CONFIG).unwrap();
    fs::write(dir.join("index.js"), LARGE_AND_LEAKING).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;

    let served = async || tenant.invoke("listener", "").await.expect(200).json();
    let reused = tokio::time::timeout(PATIENCE, async { while served().await == 1 {} });
    reused.await.expect("the instance is reused");
    for _ in 0..20 {
        assert!(served().await.as_u64().unwrap() <= 4);
    }
}
