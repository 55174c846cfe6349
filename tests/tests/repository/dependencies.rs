//! The house's rules about itself: dependencies run one way, and `unsafe` is
//! in few listed places.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// Crate, and the crates of this workspace it may use.
const EDGES: &[(&str, &[&str])] = &[
    ("orama-proto", &[]),
    // Functions are written with it.
    ("orama-fn", &[]),
    ("orama-js", &[]),
    ("orama-sql", &["orama-proto"]),
    ("orama-mesh", &["orama-proto"]),
    ("orama-raft", &["orama-proto", "orama-sql", "orama-mesh"]),
    (
        "orama-cluster",
        &["orama-proto", "orama-sql", "orama-mesh", "orama-raft"],
    ),
    ("orama-actors", &["orama-proto", "orama-cluster"]),
    ("orama-cli", &["orama-proto", "orama-sql", "orama-js"]),
    (
        "orama-node",
        &["orama-proto", "orama-cluster", "orama-actors", "orama-cli"],
    ),
    (
        "orama-tests",
        &["orama-proto", "orama-cluster", "orama-actors", "orama-js"],
    ),
    (
        "orama-benches",
        &[
            "orama-raft",
            "orama-proto",
            "orama-cluster",
            "orama-actors",
            "orama-tests",
        ],
    ),
];

/// A library, and the only crates that may use it outside of tests and benchmarks.
const OWNERS: &[(&str, &[&str])] = &[
    ("sled", &["orama-raft"]),
    ("redb", &["orama-cluster"]),
    ("openraft", &["orama-raft"]),
    ("rusqlite", &["orama-sql"]),
    ("libsqlite3-sys", &["orama-sql"]),
    ("libp2p", &["orama-mesh", "orama-cluster"]),
    ("libp2p-stream", &["orama-mesh"]),
    ("actix-web", &["orama-node"]),
    ("actix-multipart", &["orama-node"]),
    ("reqwest", &["orama-actors", "orama-cli", "orama-node"]),
    ("clap", &["orama-cli"]),
    ("tar", &["orama-proto"]),
    ("mime_guess", &["orama-actors"]),
    ("wasmtime", &["orama-actors"]),
    ("k256", &["orama-actors"]),
    ("sha3", &["orama-actors"]),
    ("bs58", &["orama-actors"]),
    (
        "tokio",
        &[
            "orama-mesh",
            "orama-raft",
            "orama-cluster",
            "orama-actors",
            "orama-cli",
            "orama-node",
        ],
    ),
    ("actix", &["orama-actors", "orama-node"]),
];

/// Where the code is that a node consists of.
const SOURCES: [&str; 9] = [
    "proto/src",
    "cluster/sql/src",
    "cluster/mesh/src",
    "cluster/raft/src",
    "cluster/src",
    "actors/src",
    "node/cli/src",
    "node/src",
    "sdk/js/src",
];

/// Modules of `orama-actors`, and the others there that they may use. The
/// rest (worker, router, platform) stands above these and may use all.
const ROOMS: &[(&str, &[&str])] = &[
    ("log_limiter", &[]),
    ("keyed_semaphore", &[]),
    ("last_uses", &[]),
    ("outbound", &["keyed_semaphore"]),
    ("push", &["outbound"]),
    ("budget", &[]),
    ("runtime", &["keyed_semaphore", "budget"]),
    ("cpu", &["runtime"]),
    ("sql", &["log_limiter"]),
    ("vault", &["log_limiter"]),
    ("hostfn", &["runtime", "sql", "outbound"]),
    ("namespace_flag", &[]),
    ("cache", &["sql", "hostfn"]),
    ("media_type", &[]),
    (
        "files",
        &["sql", "hostfn", "last_uses", "namespace_flag", "media_type"],
    ),
    (
        "errors",
        &["runtime", "log_limiter", "vault", "cache", "files"],
    ),
];

/// The modules that may hold unsafe code, with the reason. At most three.
const UNSAFE: &[(&str, &str)] = &[
    (
        "actors/src/runtime/cache.rs",
        "loading compiled code that this node wrote and checksummed",
    ),
    (
        "actors/src/runtime/warm_memory.rs",
        "giving the pages of a finished guest back to the kernel",
    ),
    (
        "cluster/sql/src/raw",
        "SQLite's C interface: its clock, changed rows, which write failed",
    ),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap()
        .to_owned()
}

fn packages() -> Vec<Value> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args([
            "metadata",
            "--offline",
            "--no-deps",
            "--format-version",
            "1",
        ])
        .current_dir(root())
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

#[test]
fn dependencies_run_one_way() {
    let mut wrong = Vec::new();
    let mut seen = BTreeSet::new();
    for package in packages() {
        let name = package["name"].as_str().unwrap().to_owned();
        let Some((_, allowed)) = EDGES.iter().find(|(of, _)| *of == name) else {
            wrong.push(format!("{name} is not in the list of crates"));
            continue;
        };
        seen.insert(name.clone());
        for dependency in package["dependencies"].as_array().unwrap() {
            let on = dependency["name"].as_str().unwrap();
            if on.starts_with("orama-") && !allowed.contains(&on) {
                wrong.push(format!("{name} must not depend on {on}"));
            }
            let measures = ["orama-tests", "orama-benches"].contains(&name.as_str());
            // What a crate's own tests use does not reach its users.
            let shipped = dependency["kind"] != "dev";
            if let Some((_, owners)) = OWNERS.iter().find(|(library, _)| *library == on)
                && !measures
                && shipped
                && !owners.contains(&name.as_str())
            {
                wrong.push(format!(
                    "{name} must not depend on {on}, only {owners:?} may"
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(seen.len(), EDGES.len(), "crates are missing: {seen:?}");
}

#[test]
fn host_functions_know_the_runtime_and_not_the_other_way_round() {
    let source = root().join("actors/src");
    let mut wrong = Vec::new();
    for (room, allowed) in ROOMS {
        let mut files = vec![source.join(format!("{room}.rs"))];
        files.retain(|file| file.exists());
        if source.join(room).exists() {
            rust_files(&source.join(room), &mut files);
        }
        // Tests may stand on what is above.
        files.retain(|file| !file.to_string_lossy().contains("tests"));
        assert!(!files.is_empty(), "there is no {room}");
        for file in files {
            let text = std::fs::read_to_string(&file).unwrap();
            for used in text.split("crate::").skip(1) {
                let end = used.find(|c: char| !c.is_alphanumeric() && c != '_');
                let used = &used[..end.unwrap_or(used.len())];
                if used != *room && !allowed.contains(&used) {
                    wrong.push(format!("{} must not use {used}", file.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn rust_files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            rust_files(&path, found);
        } else if path.extension().is_some_and(|e| e == "rs") {
            found.push(path);
        }
    }
}

/// Whether a line of source holds the keyword, outside of comments and names such as `unsafe_code`.
fn is_unsafe(line: &str) -> bool {
    let code = line.split("//").next().unwrap_or_default();
    let words: Vec<&str> = code
        .split(|c: char| !(c.is_alphanumeric() || c == '_'))
        .filter(|word| !word.is_empty())
        .collect();
    words.contains(&"unsafe") && !code.contains('"')
}

#[test]
fn unsafe_code_is_in_few_listed_places() {
    let root = root();
    let mut files = Vec::new();
    for part in SOURCES {
        rust_files(&root.join(part), &mut files);
    }
    assert!(files.len() > 20, "the sources are where this test looks");
    let mut holders = BTreeSet::new();
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        if text.lines().any(is_unsafe) {
            let name = file.strip_prefix(&root).unwrap().display().to_string();
            let module = UNSAFE.iter().find(|(listed, _)| name.starts_with(listed));
            let (module, _) =
                module.unwrap_or_else(|| panic!("{name} holds unsafe code and is not listed"));
            assert!(
                text.contains("SAFETY"),
                "{name}: unsafe code without its safety argument"
            );
            holders.insert(*module);
        }
    }
    assert!(
        holders.len() <= 3,
        "too many modules with unsafe code: {holders:?}"
    );
}

#[test]
fn no_file_is_endless() {
    let root = root();
    let mut files = Vec::new();
    for part in SOURCES {
        rust_files(&root.join(part), &mut files);
    }
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let name = file.strip_prefix(&root).unwrap().display().to_string();
        if name.contains("tests") {
            continue;
        }
        assert!(
            text.lines().count() <= 600,
            "{name} has {} lines",
            text.lines().count()
        );
        assert!(
            text.starts_with("//!"),
            "{name} does not begin with its purpose"
        );
    }
}
