//! A damaged or full disk causes a clear error, and never a silent loss of acknowledged data.

mod caches;
mod full_disk;
mod log;

use std::path::{Path, PathBuf};

use orama_proto::function::FunctionInfo;
use orama_tests::{Deploy, Node, Rng, StartFailure, Tenant, guests};

/// A tenant's acknowledged data.
#[derive(Debug, PartialEq)]
struct State {
    functions: Vec<FunctionInfo>,
    versions: Vec<FunctionInfo>,
    secrets: Vec<String>,
    outputs: Vec<String>,
}

async fn state(tenant: &Tenant) -> State {
    let mut outputs = Vec::new();
    for (name, input) in [
        ("one", ""),
        ("one@1", ""),
        ("two", ""),
        ("reader", "KEY"),
        ("reader", "OTHER"),
    ] {
        outputs
            .push(String::from_utf8_lossy(&tenant.invoke(name, input).await.output()).into_owned());
    }
    // Strip the request id and duration from wrapped outputs.
    let outputs = outputs
        .into_iter()
        .map(
            |text| match serde_json::from_str::<serde_json::Value>(&text) {
                Ok(body) if body.get("output").is_some() => body["output"].to_string(),
                _ => text,
            },
        )
        .collect();
    State {
        functions: tenant.functions().await,
        versions: tenant.versions("one").await,
        secrets: tenant.secrets().await,
        outputs,
    }
}

async fn populate(node: &Node, namespace: &str) -> Tenant {
    let tenant = node.tenant(namespace).await;
    tenant
        .deploy(Deploy::new("reader", &guests::secret_reader(&["malloc"])))
        .await;
    tenant
        .deploy(Deploy::new("one", &guests::constant("1")))
        .await;
    tenant
        .deploy(Deploy::new("one", &guests::constant("11")))
        .await;
    tenant
        .deploy(Deploy::new("two", &guests::constant("2")))
        .await;
    tenant.set_secret("KEY", "value").await;
    tenant.set_secret("OTHER", "gone").await;
    tenant.set_secret("OTHER", "changed").await;
    tenant
}

fn files_under(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display())) {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files_under(&path));
        } else {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Corrupts `count` random non-zero bytes, and returns their offsets.
fn corrupt_bytes(file: &Path, rng: &mut Rng, count: usize) -> Vec<usize> {
    let mut bytes = std::fs::read(file).unwrap();
    let non_zero: Vec<usize> = (0..bytes.len()).filter(|&i| bytes[i] != 0).collect();
    assert!(!non_zero.is_empty(), "{} holds nothing", file.display());
    let offsets: Vec<usize> = (0..count)
        .map(|_| non_zero[rng.below(non_zero.len() as u64) as usize])
        .collect();
    for &i in &offsets {
        bytes[i] ^= 0x5a;
    }
    std::fs::write(file, bytes).unwrap();
    offsets
}

/// Asserts a clean startup failure: exit code 1 and one of `words`, without a panic or a hang.
fn assert_clean_failure(failure: &StartFailure, words: &[&str]) {
    let status = failure
        .status
        .unwrap_or_else(|| panic!("the node neither started nor exited: {}", failure.stderr));
    assert_eq!(status.code(), Some(1), "{failure:?}");
    assert!(!failure.stderr.contains("panicked"), "{}", failure.stderr);
    let stderr = failure.stderr.to_lowercase();
    assert!(
        words.iter().any(|word| stderr.contains(word)),
        "should contain one of {words:?}: {}",
        failure.stderr
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn second_process_cannot_use_the_same_data_directory() {
    let node = Node::start().await;
    let tenant = populate(&node, "locked").await;
    let before = state(&tenant).await;
    let failure = node.start_second_process().await;
    assert_clean_failure(&failure, &["in use"]);
    assert!(
        failure
            .stderr
            .contains(&node.data_dir().display().to_string()),
        "{}",
        failure.stderr
    );
    assert_eq!(state(&tenant).await, before);
}
