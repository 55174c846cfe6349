//! Bundling without configuration, and the corpus of popular packages in `tests/guests/npm/`.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use orama_tests::{Node, Orama, Tenant, orama_binary};
use serde_json::{Value, json};

fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn write(path: PathBuf, content: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

/// Links packages that `scripts/install-test-tools.sh` has installed into a `node_modules`.
fn install(node_modules: &Path, packages: &[&str]) {
    for name in packages {
        let package = repository(".build/npm/node_modules").join(name);
        symlink(package.canonicalize().unwrap(), node_modules.join(name)).unwrap();
    }
}

const WORKER: &str = r#"import legacy from "legacy";
import { call } from "mapped";
import data from "./data.bin";
import { observe } from "./node-modules.mjs";
import page from "./page.html";
enum Task { Observe, Import, Read }
export default async (task: Task) => {
  if (task === Task.Observe) return observe();
  if (task === Task.Import) return [legacy.summary, page, new Uint8Array(data)[0]];
  call(() => legacy.read());
};"#;

/// A CommonJS package with a build for Workers.
const LEGACY: &str = r#"const fs = require("fs"), Emitter = require("events"), { createHash } = require("crypto");
exports.summary = [process.env.NODE_ENV, Reflect.get(process.env, "NODE_ENV"), fs.existsSync("a"),
  typeof new Emitter().on, typeof createHash]; exports.read = () => fs.readFileSync("a");"#;

/// A package whose source map refers to a file outside the package, and has no mapping for the `callback()` line.
const MAPPED: &str = "export const call = (callback) => {
  callback();
};
//# sourceMappingURL=index.js.map";

pub async fn a_worker_in_a_monorepo_is_bundled(tenant: &Tenant) {
    let orama = Orama::for_tenant(tenant);
    let dir = orama.home().join("apps/f");
    let modules = orama.home().join("node_modules");
    let write_entry = |source: &str| write(dir.join("src/index.ts"), source);
    let assert_build_fails = async |orama: &Orama, words: &[&str]| {
        let cli_output = orama.run_in(&dir, &["function", "build"]).await;
        let has_words = words.iter().all(|words| cli_output.stderr.contains(words));
        assert!(
            cli_output.code != 0 && has_words,
            "{words:?}: {cli_output:?}"
        );
    };
    write(dir.join("function.yaml"), "name: f");
    write_entry("import 'node:crypto'");
    let words = ["`Buffer`", "npm install --save-dev esbuild unenv@2"];
    assert_build_fails(&orama, &words).await;
    let manifest = r#"{"dependencies": {"legacy": "1"}, "devDependencies": {"wrangler": "4"}}"#;
    write(dir.join("package.json"), manifest);
    write(dir.join("wrangler.jsonc"), "{}");
    write_entry("\nimport 'legacy'");
    let words = ["not installed: legacy, wrangler", "run `npm install` in"];
    assert_build_fails(&orama, &words).await;
    let without_node = Orama::new().env("PATH", "/nowhere");
    assert_build_fails(&without_node, &["src/index.ts:2:", "needs Node.js"]).await;
    // An optional import with a fallback builds without Node.js.
    let optional = "export default () => import('legacy').catch(() => Buffer.name)";
    write_entry(optional);
    without_node.ok_in(&dir, &["function", "build"]).await;

    // Use pnpm's layout, where esbuild and unenv are visible only to Wrangler. The top-level unenv 1 must be ignored.
    let store = modules.join(".pnpm/wrangler/node_modules");
    write(store.join("wrangler/package.json"), "{}");
    symlink(store.join("wrangler"), modules.join("wrangler")).unwrap();
    install(&store, &["esbuild", "unenv"]);
    write(
        modules.join("unenv/package.json"),
        r#"{"version":"1.10.0"}"#,
    );
    let exports = r#"{"exports": {"workerd": "./worker.js", "default": "./missing.js"}}"#;
    write(modules.join("legacy/package.json"), exports);
    write(modules.join("legacy/worker.js"), LEGACY);
    for source in ["import('legacy')", "Buffer.from('')"] {
        write_entry(source);
        assert_build_fails(&without_node, &["needs Node.js"]).await;
    }
    write_entry("import 'node:stream'");
    assert_build_fails(
        &orama,
        &[
            ": the script or one of its packages uses Node's streams",
            "npm install --save-dev readable-stream@4`",
        ],
    )
    .await;
    write_entry("import 'absent';\nimport './a.wasm';\nimport 'cloudflare:absent'");
    let words = [
        "\"absent\"",
        "src/index.ts:1:",
        "imports WebAssembly",
        "cloudflare:absent, which Orama",
    ];
    assert_build_fails(&orama, &words).await;

    install(&modules, &["readable-stream", "bcryptjs"]);
    write(modules.join("mapped/index.js"), MAPPED);
    let map = r#"{"version": 3, "sources": ["../src/call.ts"], "mappings": "AAAA"}"#;
    write(modules.join("mapped/index.js.map"), map);
    write_entry(WORKER);
    write(dir.join("src/data.bin"), [255]);
    write(dir.join("src/page.html"), "<p>");
    let program = include_str!("../../../guests/npm/node-modules.mjs");
    write(dir.join("src/node-modules.mjs"), program);
    let settings = "name: f\ncompatibility: workers";
    write(dir.join("function.yaml"), settings);
    orama.ok_in(&dir, &["function", "deploy"]).await;
    assert_eq!(
        fs::read_dir(&dir).unwrap().count(),
        5,
        "only the module is new"
    );

    let print = "import('./src/node-modules.mjs').then(async (m) => console.log(JSON.stringify(await m.observe())))";
    let mut node = Command::new("node");
    let output = node.args(["-e", print]).current_dir(&dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let expected: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(tenant.invoke("f", "0").await.expect(200).json(), expected);
    assert_eq!(
        tenant.invoke("f", "1").await.expect(200).json(),
        json!([
            ["production", "production", false, "function", "function"],
            "<p>",
            255
        ])
    );
    let reply = tenant.invoke("f", "2").await.expect(500);
    for words in [
        "the package legacy called readFileSync of node:fs",
        "legacy/worker.js:3:",
        "node_modules/mapped/src/call.ts:1:",
        "src/index.ts:10:",
    ] {
        assert!(reply.text().contains(words), "{words}: {reply:?}");
    }

    write(dir.join("function.yaml"), "name: f\nenv:\n  NODE_ENV: test");
    write_entry(
        "const { env } = process, mode = env.NODE_ENV;\nenum A {}\nexport default () => [mode]",
    );
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let mode = tenant.invoke("f", "{}").await.expect(200).json();
    assert_eq!(mode, json!(["test"]));
}

/// Each case starts with a comment that names its packages and task. A failing case gives the reason in a second
/// comment.
#[test]
fn the_guide_lists_the_corpus() {
    let manifest = include_str!("../../../guests/npm/package.json");
    let manifest: Value = serde_json::from_str(manifest).unwrap();
    let version = |name: &str| manifest["dependencies"][name].as_str().unwrap();
    let mut working = BTreeSet::new();
    let mut failures = BTreeSet::new();
    for file in fs::read_dir(repository("tests/guests/npm/cases")).unwrap() {
        let source = fs::read_to_string(file.unwrap().path()).unwrap();
        let mut comments = source.lines().map_while(|line| line.strip_prefix("// "));
        let (packages, task) = comments.next().unwrap().split_once(": ").unwrap();
        let failure = comments.next().and_then(|line| line.split_once("\": "));
        for name in packages.split(", ") {
            let package = format!("`{name}` {}", version(name));
            if let Some((_, reason)) = failure {
                failures.insert(format!("- {package} fails to {task}: {reason}."));
            } else {
                working.insert(package);
            }
        }
    }

    let guide = fs::read_to_string(repository("docs/guides/npm-packages.md")).unwrap();
    let paragraphs: Vec<String> = guide
        .split("\n\n")
        .map(|paragraph| paragraph.trim().replace('\n', " "))
        .collect();
    let working = Vec::from_iter(working).join(", ") + ".";
    let failures = Vec::from_iter(failures).join(" ");
    for expected in [working, failures] {
        assert!(
            paragraphs.contains(&expected),
            "the guide must list:\n{expected}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "installs 700 MB of packages, and takes minutes"]
async fn corpus_gives_the_same_results_as_in_workerd() {
    let corpus = repository("tests/guests/npm");
    let installed = repository(".build/npm-corpus");
    let lock = fs::read(corpus.join("package-lock.json")).unwrap();
    if fs::read(installed.join("installed")).ok().as_ref() != Some(&lock) {
        for file in ["package.json", "package-lock.json"] {
            write(installed.join(file), fs::read(corpus.join(file)).unwrap());
        }
        let mut npm = Command::new("npm");
        npm.args([
            "ci",
            "--ignore-scripts",
            "--legacy-peer-deps",
            "--no-audit",
            "--no-fund",
        ]);
        assert!(npm.current_dir(&installed).status().unwrap().success());
        write(installed.join("installed"), lock);
    }

    let builder = Node::builder().env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32");
    let node = builder.start().await;
    let tenant = node.tenant("corpus").await;
    let projects = tempfile::tempdir().unwrap();
    symlink(
        installed.join("node_modules"),
        projects.path().join("node_modules"),
    )
    .unwrap();
    let status = tokio::process::Command::new("node")
        .args([corpus.join("compare.mjs"), orama_binary()])
        .arg(format!("{}/v1/invoke/corpus", tenant.url()))
        .current_dir(&projects)
        .env("ORAMA_HOME", projects.path().join(".orama"))
        .env("ORAMA_API_URL", tenant.url())
        .env("ORAMA_TOKEN", &tenant.credential)
        .kill_on_drop(true)
        .status();
    assert!(status.await.unwrap().success(), "see the cases that FAILED");
}
