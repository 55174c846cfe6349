//! Alerts, dashboards and documents name metrics: each of them must be one that the
//! program has, or the alert would be silent for ever.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use orama_tests::Node;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Every word of the text that begins as our metrics do, but for the package for functions in Rust.
fn names(text: &str) -> BTreeSet<String> {
    text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'))
        .filter(|word| word.starts_with("orama_") && *word != "orama_fn")
        .map(str::to_owned)
        .collect()
}

fn sources(dir: &Path, text: &mut String) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, text);
        } else if path.extension().is_some_and(|e| e == "rs") {
            text.push_str(&std::fs::read_to_string(path).unwrap());
        }
    }
}

fn files() -> Vec<PathBuf> {
    let mut files = vec![root().join("deploy/prometheus/rules.yaml")];
    for dir in [
        "deploy/grafana",
        "docs/guides",
        "docs/operations",
        "docs/reference",
    ] {
        for entry in std::fs::read_dir(root().join(dir)).unwrap() {
            files.push(entry.unwrap().path());
        }
    }
    files
}

#[test]
fn metrics_that_are_named_exist() {
    let mut text = String::new();
    for part in [
        "cluster/sql/src",
        "cluster/mesh/src",
        "cluster/raft/src",
        "cluster/src",
        "actors/src",
        "node/cli/src",
        "node/src",
    ] {
        sources(&root().join(part), &mut text);
    }
    let known = names(&text);
    let mut seen = 0;
    for file in files() {
        for name in names(&std::fs::read_to_string(&file).unwrap()) {
            // What Prometheus makes of a histogram.
            let family = ["_bucket", "_sum", "_count"]
                .iter()
                .find_map(|end| name.strip_suffix(end))
                .unwrap_or(&name);
            assert!(
                known.contains(family),
                "{} names {family}, which no source has",
                file.display()
            );
            seen += 1;
        }
    }
    assert!(seen > 20, "{seen}");
}

/// What an expression asks of a metric: its name, and label, operator and value of each condition.
type Selector = (String, Vec<(String, &'static str, String)>);

fn selectors(text: &str) -> Vec<Selector> {
    const OURS: &[&str] = &["orama_", "process_", "up{"];
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    let begins = |at: &usize| {
        let ours = OURS.iter().any(|ours| text[*at..].starts_with(ours));
        ours && !text[..*at].ends_with(is_name)
    };
    let starts = text.char_indices().map(|(at, _)| at).filter(begins);
    let found = starts.map(|at| {
        let rest = &text[at..];
        let (name, rest) = rest.split_at(rest.find(|c| !is_name(c)).unwrap_or(rest.len()));
        let inner = rest
            .strip_prefix('{')
            .and_then(|rest| rest.split('}').next());
        let conditions = inner
            .unwrap_or_default()
            .split(',')
            .filter_map(|condition| {
                let operators = ["=~", "!~", "!=", "="];
                let operator = operators.into_iter().find(|o| condition.contains(o))?;
                let (label, value) = condition.split_once(operator)?;
                let value = value.trim().trim_matches('"').to_owned();
                Some((label.trim().to_owned(), operator, value))
            });
        (name.to_owned(), conditions.collect())
    });
    found.collect()
}

/// Whether the node has every series that is asked for. The conditions of Prometheus' own labels
/// and of the dashboards' variables are for Prometheus to meet.
fn missing(selector: &Selector, series: &[&str]) -> Option<String> {
    let (name, conditions) = selector;
    let of_name = |line: &&&str| {
        let rest = line.strip_prefix(name.as_str());
        rest.is_some_and(|rest| rest.starts_with(['{', ' ']))
    };
    let mut left: Vec<&str> = series.iter().filter(of_name).copied().collect();
    for (label, operator, value) in conditions {
        let foreign = label == "instance" || label == "cluster_id" || value.contains('$');
        let has = |line: &str, value: &str| line.contains(&format!("{label}=\"{value}\""));
        match *operator {
            _ if foreign => {}
            "=" => left.retain(|line| has(line, value)),
            "=~" => {
                for one in value.split('|') {
                    if !left.iter().any(|line| has(line, one)) {
                        return Some(format!("{name} with {label}={one}"));
                    }
                }
            }
            _ => left.retain(|line| line.contains(label) && !has(line, value)),
        }
    }
    left.is_empty().then(|| format!("{name} {conditions:?}"))
}

/// Metrics that have series only for namespaces with limits or data. `prometheus.rs` tests their panels and alerts.
const OF_TENANTS: [&str; 5] = [
    "orama_namespace_limit",
    "orama_namespace_limit_used",
    "orama_namespace_limited_total",
    "orama_namespace_storage_bytes",
    "orama_namespace_suspended",
];

/// A panel is empty, and a first fault is no increase, while its series is not there.
#[tokio::test(flavor = "multi_thread")]
async fn panels_and_alerts_have_their_series_from_the_start() {
    // As the chart starts one node.
    let node = Node::builder()
        .env("ORAMA_CLUSTER_SECRET", "cluster-secret-of-this-test-9a31")
        .env("ORAMA_MESH_LISTEN", "/ip4/127.0.0.1/tcp/0")
        .start()
        .await;
    let metrics = node.metrics_text().await;
    let series: Vec<&str> = metrics.lines().filter(|l| !l.starts_with('#')).collect();
    let (mut seen, mut wrong) = (0, Vec::new());
    for file in files() {
        let text = std::fs::read_to_string(&file).unwrap();
        let asked = match file.extension().and_then(|e| e.to_str()) {
            Some("json") => text.replace("\\\"", "\""),
            Some("yaml") => text,
            _ => continue,
        };
        for selector in selectors(&asked) {
            if OF_TENANTS.contains(&selector.0.as_str()) {
                continue;
            }
            seen += 1;
            let missing = missing(&selector, &series);
            wrong.extend(missing.map(|what| format!("{}: {what}", file.display())));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}\n{metrics}");
    assert!(seen > 100, "{seen}");
}

#[test]
fn dashboards_are_json_without_two_panels_of_one_id() {
    for file in files()
        .iter()
        .filter(|f| f.starts_with(root().join("deploy/grafana")))
    {
        let text = std::fs::read_to_string(file).unwrap();
        let board: serde_json::Value = serde_json::from_str(&text).unwrap();
        let panels = board["panels"].as_array().unwrap();
        let ids: BTreeSet<u64> = panels.iter().map(|p| p["id"].as_u64().unwrap()).collect();
        assert_eq!(ids.len(), panels.len(), "{}", file.display());
    }
}
