//! Dependencies run one way, files stay short, and `unsafe` is confined to a few listed modules.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// Crate, and the crates of this workspace it may use.
const EDGES: &[(&str, &[&str])] = &[
    ("orama-proto", &[]),
    // The Rust SDK for functions.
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
    ("mime_guess", &["orama-actors", "orama-cli"]),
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

/// The source folders of the binary.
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

/// Each module of `orama-actors`, and the modules that it may use. A module may use only earlier entries, which rules
/// out cycles.
const ACTORS: &str = "
    block_on:
    budget:
    keyed_semaphore:
    last_uses:
    media_type:
    tenant_limit: keyed_semaphore
    runtime: block_on budget keyed_semaphore tenant_limit
    errors: runtime
    hostfn: runtime
    metadata: budget errors
    instrumentation: block_on errors keyed_semaphore last_uses metadata
    admission: instrumentation runtime
    assets: budget errors hostfn keyed_semaphore media_type runtime
    database: errors hostfn instrumentation runtime
    outbound: hostfn instrumentation runtime tenant_limit
    cache: database errors hostfn metadata runtime
    secrets: errors hostfn last_uses metadata runtime
    storage: database errors hostfn last_uses media_type metadata runtime tenant_limit
    invoke: admission budget errors hostfn instrumentation keyed_semaphore outbound runtime secrets tenant_limit
    socket_pairs: budget hostfn invoke runtime
    push: database errors hostfn metadata outbound runtime secrets
    sockets: budget admission cache database errors hostfn instrumentation runtime
    auth: admission database errors hostfn instrumentation invoke keyed_semaphore metadata outbound runtime secrets storage
    events: admission database errors hostfn instrumentation invoke metadata runtime secrets tenant_limit
    durable_objects: block_on admission budget database errors events hostfn instrumentation invoke keyed_semaphore metadata runtime socket_pairs tenant_limit
    services: assets errors hostfn invoke runtime socket_pairs
    reports: database instrumentation invoke metadata storage
    admin: admission auth database durable_objects errors instrumentation invoke metadata reports runtime secrets storage
    deploy: auth budget database durable_objects errors events invoke keyed_semaphore metadata reports runtime secrets
    platform: *";

const EVENTS: &str = "
    metrics:
    time:
    options: time
    queue: metrics
    messages: options queue
    detached:
    gaps: queue
    publish: detached gaps metrics queue
    schedules: metrics queue time
    triggers: queue schedules
    invocations: metrics options queue time
    workflows: metrics options queue time
    dispatcher: invocations metrics publish queue schedules time triggers workflows
    host: *";

const CLUSTER: &str = "
    data_dir:
    erasure:
    journal:
    meta: data_dir
    pubsub: meta
    data: data_dir erasure meta
    live: data meta
    membership: data data_dir erasure live meta pubsub
    blobs: membership
    files: membership
    recovery: data data_dir membership meta";

/// The modules that may hold unsafe code, with the reason. At most three.
const UNSAFE: &[(&str, &str)] = &[
    (
        "actors/src/runtime/cache.rs",
        "loading compiled code that this node or a member wrote and checksummed",
    ),
    (
        "actors/src/runtime/warm_memory.rs",
        "giving the pages of a finished guest, of a stack or of the heap back to the kernel",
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
    let mut violations = Vec::new();
    let mut checked_crates = BTreeSet::new();
    for package in packages() {
        let name = package["name"].as_str().unwrap().to_owned();
        let Some((_, allowed)) = EDGES.iter().find(|(crate_name, _)| *crate_name == name) else {
            violations.push(format!("{name} is not in the list of crates"));
            continue;
        };
        checked_crates.insert(name.clone());
        for dependency in package["dependencies"].as_array().unwrap() {
            let dependency_name = dependency["name"].as_str().unwrap();
            // Development dependencies are not part of the binary.
            let is_shipped = dependency["kind"] != "dev";
            // Unit tests run the platform's statements on the real SQL engine.
            let is_engine_for_tests =
                name == "orama-actors" && dependency_name == "orama-sql" && !is_shipped;
            if dependency_name.starts_with("orama-")
                && !allowed.contains(&dependency_name)
                && !is_engine_for_tests
            {
                violations.push(format!("{name} must not depend on {dependency_name}"));
            }
            let is_test_or_bench = ["orama-tests", "orama-benches"].contains(&name.as_str());
            if let Some((_, owners)) = OWNERS
                .iter()
                .find(|(library, _)| *library == dependency_name)
                && !is_test_or_bench
                && is_shipped
                && !owners.contains(&name.as_str())
            {
                violations.push(format!(
                    "{name} must not depend on {dependency_name}, only {owners:?} may"
                ));
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    assert_eq!(
        checked_crates.len(),
        EDGES.len(),
        "crates are missing: {checked_crates:?}"
    );
}

/// The modules that a source file names after `prefix`, outside of its tests.
fn used_modules<'a>(text: &'a str, prefix: &str) -> Vec<&'a str> {
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let paths = product
        .split(prefix)
        .skip(1)
        .flat_map(|path| match path.strip_prefix('{') {
            Some(list) => list.split('}').next().unwrap().split(',').collect(),
            None => vec![path],
        });
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    let names = paths.filter_map(|path| path.trim_start().split(is_separator).next());
    names.filter(|name| !name.is_empty()).collect()
}

/// Checks the imports between the modules in `folder`, whose paths start with `prefix`.
fn assert_layers(folder: &str, prefix: &str, layers: &str) {
    let mut modules = BTreeMap::new();
    for line in layers.trim().lines() {
        let (module, allowed) = line.trim().split_once(':').unwrap();
        let allowed: Vec<&str> = allowed.split_whitespace().collect();
        for used in allowed.iter().filter(|used| **used != "*") {
            assert!(
                modules.contains_key(used),
                "{used} must be listed before {module}"
            );
        }
        modules.insert(module, allowed);
    }
    let source = root().join(folder);
    let mut files = Vec::new();
    let mut violations = Vec::new();
    rust_files(&source, &mut files);
    assert!(files.len() > modules.len(), "{folder} has too few files");
    for file in files {
        let name = file.strip_prefix(&source).unwrap().to_str().unwrap();
        // Tests may use anything.
        if ["lib.rs", "mod.rs"].contains(&name) || name.contains("tests") {
            continue;
        }
        let module = name.split(['/', '.']).next().unwrap();
        let allowed = modules
            .get(module)
            .unwrap_or_else(|| panic!("{module} is not listed"));
        let text = std::fs::read_to_string(&file).unwrap();
        let code: Vec<&str> = text
            .lines()
            .filter(|line| !line.trim().starts_with("//"))
            .collect();
        let code = code.join("\n");
        let relative = "super::".repeat(name.trim_end_matches("/mod.rs").split('/').count());
        for used in [prefix, &relative]
            .into_iter()
            .flat_map(|prefix| used_modules(&code, prefix))
        {
            if used != module && !allowed.contains(&used) && allowed != &["*"] {
                violations.push(format!("{name} must not use {used}"));
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn modules_of_actors_have_no_cycles() {
    assert_layers("actors/src", "crate::", ACTORS);
}

#[test]
fn modules_of_events_have_no_cycles() {
    assert_layers("actors/src/events", "crate::events::", EVENTS);
}

#[test]
fn modules_of_cluster_have_no_cycles() {
    assert_layers("cluster/src", "crate::", CLUSTER);
}

#[test]
fn gateway_does_not_import_the_cli() {
    let mut files = Vec::new();
    rust_files(&root().join("node/src/gateway"), &mut files);
    files.retain(|file| std::fs::read_to_string(file).unwrap().contains("orama_cli"));
    assert!(files.is_empty(), "{files:?}");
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
fn unsafe_code_is_confined_to_listed_modules() {
    let root = root();
    let mut files = Vec::new();
    for part in SOURCES {
        rust_files(&root.join(part), &mut files);
    }
    assert!(files.len() > 20, "too few source files were found");
    let mut unsafe_modules = BTreeSet::new();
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
            unsafe_modules.insert(*module);
        }
    }
    assert!(
        unsafe_modules.len() <= 3,
        "too many modules with unsafe code: {unsafe_modules:?}"
    );
}

#[test]
fn source_files_are_short_and_state_their_purpose() {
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
