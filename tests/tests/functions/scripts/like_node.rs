//! Comparisons with Node and esbuild, which `scripts/install-test-tools.sh` installs with the packages used here.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use orama_js::{Files, Script};
use orama_tests::{Deploy, Orama, Tenant, seed, size};
use serde::Deserialize;
use serde_json::{Value, json};

fn guests() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/scripts")
}

fn packages() -> PathBuf {
    let found = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.build/npm/node_modules");
    found
        .canonicalize()
        .expect("scripts/install-test-tools.sh installs them")
}

fn node(dir: &Path, args: &[&str]) -> String {
    let mut node = Command::new("node");
    let node = node
        .args(args)
        .current_dir(dir)
        .env("NODE_PATH", packages());
    let output = node
        .output()
        .expect("scripts/install-test-tools.sh installs Node");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

pub async fn closures_in_generated_programs_see_the_same_values_as_in_node(tenant: &Tenant) {
    let count: usize = size(300, 2_000);
    let args = ["closures.mjs", &seed().to_string(), &count.to_string()];
    let cases: Vec<(String, String)> = serde_json::from_str(&node(&guests(), &args)).unwrap();
    let programs = Vec::from_iter(cases.iter().map(|(source, _)| source.as_str())).join(",\n");
    let script = format!(
        "export default {{ fetch: () => Response.json([{programs}].map((run) => run())) }};"
    );
    let module = orama_tests::guests::script(&script);
    tenant.deploy(Deploy::new("closures", &module)).await;
    let results = tenant.invoke("closures", "").await.expect(200).json();
    assert_eq!(cases.len(), count);
    for (at, (source, expected)) in cases.iter().enumerate() {
        assert_eq!(results[at], *expected, "{source}");
    }
}

#[derive(Deserialize)]
struct Case {
    program: String,
    request: String,
    expected: String,
}

/// The programs are bundled by a `build.command`.
pub async fn programs_give_the_same_results_as_in_node(tenant: &Tenant) {
    let orama = Orama::for_tenant(tenant).env("npm_config_offline", "true");
    orama
        .ok(&["function", "init", "programs", "--language", "js"])
        .await;
    let dir = orama.home().join("programs");
    for file in std::fs::read_dir(guests().join("programs")).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), dir.join(file.file_name())).unwrap();
    }
    std::os::unix::fs::symlink(packages(), dir.join("node_modules")).unwrap();
    std::fs::write(dir.join("package.json"), r#"{"type":"module"}"#).unwrap();
    let settings = std::fs::read_to_string(dir.join("function.yaml")).unwrap();
    let settings = settings
        + "build:\n  command: npx esbuild function.js --bundle --format=esm --external:orama --sourcemap \
           --sources-content=false --outfile=function.bundle.js\n";
    std::fs::write(dir.join("function.yaml"), settings).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;

    let cases: Vec<Case> = serde_json::from_str(&node(&dir, &["in-node.mjs"])).unwrap();
    let mut success_counts = BTreeMap::new();
    let mut mismatches = Vec::new();
    for Case {
        program,
        request,
        expected,
    } in &cases
    {
        let reply = tenant.invoke("programs", request.as_str()).await;
        if reply.text() != expected {
            mismatches.push(format!(
                "{request:.300}\n  here {:.600}\n  Node {expected:.600}",
                reply.text()
            ));
        }
        *success_counts.entry(program).or_insert(0) +=
            usize::from(expected.starts_with(r#"{"value""#));
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    assert!(success_counts.len() >= 30 && cases.len() == 20 * success_counts.len());
    // Each program must mostly succeed. Otherwise the test would compare only errors.
    assert!(
        success_counts.values().all(|count| *count >= 10),
        "{success_counts:?}"
    );

    // The source map translates the bundle's position to the original line.
    let reply = tenant.invoke("programs", "null").await.expect(500);
    assert!(reply.text().contains("(function.js:10:"), "{reply:?}");
}

/// A single source file. All its imports resolve to empty files.
struct SingleFile(String);

impl Files for SingleFile {
    fn has(&self, _: &str) -> bool {
        true
    }

    fn read(&self, name: &str) -> Result<String, String> {
        Ok(if name == "alone.ts" {
            self.0.clone()
        } else {
            String::new()
        })
    }
}

#[test]
fn type_stripping_matches_esbuild_on_real_typescript() {
    let mut files: Vec<Value> = Vec::new();
    for dir in ["core", "classic", "mini"] {
        for file in std::fs::read_dir(packages().join("zod/src/v4").join(dir)).unwrap() {
            let path = file.unwrap().path();
            let Ok(typed) = std::fs::read_to_string(&path) else {
                continue;
            };
            match Script::read(&SingleFile(typed.clone()), "alone.ts") {
                Ok(script) => {
                    let (_, blanked) = script
                        .sources()
                        .find(|(name, _)| *name == "alone.ts")
                        .unwrap();
                    files.push(json!([path, typed, blanked]));
                }
                Err(error) => assert!(error.needs_bundler(), "{path:?}: {error}"),
            }
        }
    }
    assert!(files.len() > 30, "{}", files.len());
    let list = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&list, Value::from(files).to_string()).unwrap();
    assert_eq!(
        node(&guests(), &["same-code.cjs", list.path().to_str().unwrap()]),
        ""
    );
}
