//! The Docker build context must include every source of the binary, and the workspace files that cargo reads.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

const IGNORE_FILE: &str = "deploy/Dockerfile.dockerignore";

fn root() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    root.canonicalize().unwrap()
}

/// Whether a file is in the build context. The last matching rule wins.
fn is_in_context(rules: &str, file: &Path) -> bool {
    let mut is_included = true;
    for rule in rules.lines().filter(|rule| !rule.starts_with('#')) {
        let (pattern, includes) = match rule.strip_prefix('!') {
            Some(pattern) => (pattern, true),
            None => (rule, false),
        };
        let matches = match pattern.strip_prefix("**") {
            Some("") => true,
            Some(anywhere) => {
                let name = anywhere.strip_prefix('/').unwrap();
                let mut parts = file.iter().map(|part| part.to_str().unwrap());
                match name.strip_prefix('*') {
                    Some(ending) => parts.any(|part| part.ends_with(ending)),
                    None => parts.any(|part| part == name),
                }
            }
            None => {
                assert!(
                    !pattern.contains(['*', '?', '[']),
                    "unsupported pattern: {rule}"
                );
                file.starts_with(pattern)
            }
        };
        if matches {
            is_included = includes;
        }
    }
    is_included
}

/// The source files that `orama` was compiled from.
fn compiled() -> BTreeSet<PathBuf> {
    let dep_info = orama_tests::orama_binary().with_extension("d");
    let dep_info = std::fs::read_to_string(&dep_info).unwrap();
    let (_, files) = dep_info.split_once(": ").unwrap();
    let files = files
        .split_whitespace()
        .map(|file| Path::new(file).canonicalize());
    files.map(|file| file.unwrap()).collect()
}

/// The files that cargo needs to load the workspace.
fn manifests() -> BTreeSet<PathBuf> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--format-version=1"])
        .current_dir(root())
        .output()
        .unwrap();
    let workspace: Value = serde_json::from_slice(&output.stdout).unwrap();
    let mut files = BTreeSet::from([root().join("Cargo.lock")]);
    for package in workspace["packages"].as_array().unwrap() {
        let targets = package["targets"].as_array().unwrap().iter();
        let sources = targets.map(|target| &target["src_path"]);
        let found = sources.chain([&package["manifest_path"]]);
        files.extend(found.map(|path| PathBuf::from(path.as_str().unwrap())));
    }
    files
}

#[test]
fn build_context_includes_every_source_file() {
    let root = root();
    let rules = std::fs::read_to_string(root.join(IGNORE_FILE)).unwrap();
    let needed: BTreeSet<PathBuf> = compiled().union(&manifests()).cloned().collect();
    // Skip generated files, because the target directory may be inside the checkout.
    let target = orama_tests::target_dir().canonicalize().unwrap();
    let sources = needed
        .iter()
        .filter(|file| !file.starts_with(&target))
        .filter_map(|file| file.strip_prefix(&root).ok());
    // The build needs neither the linter's settings nor the git history.
    let sources: Vec<&Path> = sources
        .filter(|file| !file.starts_with(".git") && *file != Path::new("clippy.toml"))
        .collect();
    assert!(sources.len() > 300, "{sources:?}");
    let missing: Vec<_> = sources
        .into_iter()
        .filter(|file| !is_in_context(&rules, file))
        .collect();
    assert!(missing.is_empty(), "{IGNORE_FILE} leaves out {missing:?}");
    for unused in [
        "docs/reference/http-api.md",
        "node/target/debug/orama",
        "sdk/go/fn/function.wasm",
    ] {
        assert!(!is_in_context(&rules, Path::new(unused)), "{unused}");
    }
}
