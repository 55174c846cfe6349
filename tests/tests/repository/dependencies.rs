//! Dependencies run one way, files stay short, and `unsafe` is confined to a few listed modules.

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
    ("orama-web", &[]),
    ("orama-sql", &["orama-proto"]),
    ("orama-mesh", &["orama-proto"]),
    ("orama-raft", &["orama-proto", "orama-sql", "orama-mesh"]),
    (
        "orama-cluster",
        &["orama-proto", "orama-sql", "orama-mesh", "orama-raft"],
    ),
    (
        "orama-actors",
        &["orama-proto", "orama-cluster", "orama-web"],
    ),
    ("orama-cli", &["orama-proto", "orama-sql", "orama-js"]),
    (
        "orama-node",
        &["orama-proto", "orama-cluster", "orama-actors", "orama-cli"],
    ),
    (
        "orama-tests",
        &[
            "orama-proto",
            "orama-cluster",
            "orama-actors",
            "orama-js",
            "orama-raft",
        ],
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
    ("opentelemetry-proto", &["orama-actors"]),
    ("clap", &["orama-cli"]),
    ("tar", &["orama-proto"]),
    ("mime_guess", &["orama-actors"]),
    ("wasmtime", &["orama-actors"]),
    ("oxc_parser", &["orama-js"]),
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
const SOURCES: [&str; 10] = [
    "proto/src",
    "cluster/sql/src",
    "cluster/mesh/src",
    "cluster/raft/src",
    "cluster/src",
    "actors/web/src",
    "actors/src",
    "node/cli/src",
    "node/src",
    "sdk/js/src",
];

/// The modules of `orama-actors`, and the others that each may use. These must come earlier in the list, which rules
/// out cycles.
const MODULES: &[(&str, &[&str])] = &[
    ("budget", &[]),
    ("keyed_semaphore", &[]),
    ("last_uses", &[]),
    ("log_limiter", &[]),
    ("media_type", &[]),
    ("rate_limit", &["log_limiter"]),
    ("telemetry", &["log_limiter"]),
    ("metering", &[]),
    ("quotas", &["metering"]),
    ("runtime", &["budget", "keyed_semaphore"]),
    ("cpu", &["metering", "runtime"]),
    ("errors", &["log_limiter", "runtime"]),
    ("hostfn", &["runtime"]),
    (
        "assets",
        &["budget", "errors", "keyed_semaphore", "media_type"],
    ),
    (
        "database",
        &["errors", "hostfn", "log_limiter", "runtime", "telemetry"],
    ),
    ("metadata", &["errors"]),
    ("platform_db", &["database"]),
    (
        "audit",
        &["database", "log_limiter", "metadata", "platform_db"],
    ),
    (
        "outbound",
        &["hostfn", "keyed_semaphore", "runtime", "telemetry"],
    ),
    ("cache", &["database", "errors", "hostfn", "runtime"]),
    ("journal", &["errors", "last_uses", "metadata"]),
    (
        "secrets",
        &[
            "errors",
            "hostfn",
            "last_uses",
            "log_limiter",
            "metadata",
            "runtime",
        ],
    ),
    (
        "storage",
        &[
            "database",
            "errors",
            "hostfn",
            "last_uses",
            "log_limiter",
            "media_type",
            "metadata",
            "runtime",
        ],
    ),
    (
        "invoke",
        &[
            "budget",
            "cpu",
            "errors",
            "hostfn",
            "journal",
            "keyed_semaphore",
            "log_limiter",
            "metering",
            "outbound",
            "quotas",
            "runtime",
            "secrets",
            "telemetry",
        ],
    ),
    (
        "push",
        &[
            "database", "errors", "hostfn", "metadata", "outbound", "runtime", "secrets",
        ],
    ),
    (
        "sockets",
        &[
            "cache",
            "database",
            "errors",
            "hostfn",
            "log_limiter",
            "metering",
            "quotas",
            "runtime",
        ],
    ),
    (
        "auth",
        &[
            "cpu",
            "database",
            "errors",
            "hostfn",
            "invoke",
            "keyed_semaphore",
            "log_limiter",
            "metadata",
            "metering",
            "outbound",
            "runtime",
            "secrets",
        ],
    ),
    (
        "events",
        &[
            "database",
            "errors",
            "hostfn",
            "invoke",
            "log_limiter",
            "metadata",
            "metering",
            "quotas",
            "runtime",
            "telemetry",
        ],
    ),
    (
        "admin",
        &[
            "auth",
            "database",
            "errors",
            "invoke",
            "journal",
            "metadata",
            "platform_db",
            "quotas",
            "runtime",
            "secrets",
            "storage",
        ],
    ),
    (
        "usage",
        &["admin", "database", "metadata", "metering", "platform_db"],
    ),
    ("stats", &["invoke", "metering"]),
    (
        "deploy",
        &[
            "auth",
            "errors",
            "events",
            "invoke",
            "keyed_semaphore",
            "metadata",
            "runtime",
            "secrets",
        ],
    ),
    (
        "platform",
        &[
            "admin",
            "assets",
            "audit",
            "auth",
            "budget",
            "cache",
            "cpu",
            "database",
            "deploy",
            "events",
            "hostfn",
            "invoke",
            "journal",
            "last_uses",
            "metadata",
            "metering",
            "outbound",
            "platform_db",
            "push",
            "quotas",
            "rate_limit",
            "runtime",
            "secrets",
            "sockets",
            "stats",
            "storage",
            "telemetry",
            "usage",
        ],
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
        "giving the pages of a finished guest or of a stack back to the kernel",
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

/// The modules that a source file names after `crate::`, outside of its tests.
fn used_modules(text: &str) -> Vec<&str> {
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let paths = product
        .split("crate::")
        .skip(1)
        .flat_map(|path| match path.strip_prefix('{') {
            Some(list) => list.split('}').next().unwrap().split(',').collect(),
            None => vec![path],
        });
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    let names = paths.filter_map(|path| path.trim_start().split(is_separator).next());
    names.filter(|name| !name.is_empty()).collect()
}

#[test]
fn the_modules_of_actors_have_no_cycles() {
    let mut wrong = Vec::new();
    for (at, (module, allowed)) in MODULES.iter().enumerate() {
        let is_later = |used: &&&str| MODULES[..at].iter().all(|(earlier, _)| earlier != *used);
        let later = allowed.iter().filter(is_later);
        wrong.extend(later.map(|used| format!("{used} must be listed before {module}")));
    }
    let (source, mut files) = (root().join("actors/src"), Vec::new());
    rust_files(&source, &mut files);
    assert!(files.len() > 100, "the sources are where this test looks");
    for file in files {
        let name = file.strip_prefix(&source).unwrap().to_str().unwrap();
        // Tests may use anything.
        if name == "lib.rs" || name.contains("tests") {
            continue;
        }
        let module = name.split(['/', '.']).next().unwrap();
        let listed = MODULES.iter().find(|(listed, _)| *listed == module);
        let (_, allowed) = listed.unwrap_or_else(|| panic!("{module} is not listed"));
        for used in used_modules(&std::fs::read_to_string(&file).unwrap()) {
            if used != module && !allowed.contains(&used) {
                wrong.push(format!("{name} must not use {used}"));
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
