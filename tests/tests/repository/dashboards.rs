//! Every metric that an alert, dashboard or document names must exist. An alert on a missing metric would never fire.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use orama_tests::Node;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// The words of a text that start with `orama_`, except the name of the Rust SDK.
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
fn referenced_metrics_exist() {
    let mut text = String::new();
    for part in [
        "cluster/sql/src",
        "cluster/mesh/src",
        "cluster/raft/src",
        "cluster/src",
        "actors/src",
        "node/cli/src",
        "node/src",
        "proto/src",
    ] {
        sources(&root().join(part), &mut text);
    }
    let known = names(&text);
    let mut checked = 0;
    for file in files() {
        for name in names(&std::fs::read_to_string(&file).unwrap()) {
            // Strip the suffixes of a histogram's series.
            let family = ["_bucket", "_sum", "_count"]
                .iter()
                .find_map(|end| name.strip_suffix(end))
                .unwrap_or(&name);
            assert!(
                known.contains(family),
                "{} names {family}, which no source has",
                file.display()
            );
            checked += 1;
        }
    }
    assert!(checked > 20, "{checked}");
}

/// A PromQL selector: the metric's name, and the label, operator and value of each matcher.
type Selector = (String, Vec<(String, &'static str, String)>);

fn selectors(text: &str) -> Vec<Selector> {
    const PREFIXES: &[&str] = &["orama_", "process_", "up{"];
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    let starts_metric = |at: &usize| {
        let has_prefix = PREFIXES
            .iter()
            .any(|prefix| text[*at..].starts_with(prefix));
        has_prefix && !text[..*at].ends_with(is_name)
    };
    let starts = text.char_indices().map(|(at, _)| at).filter(starts_metric);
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

/// Describes the selector if the node has no series for it. Matchers on labels that Prometheus adds, or on dashboard
/// variables, are ignored.
fn missing(selector: &Selector, series: &[&str]) -> Option<String> {
    let (name, conditions) = selector;
    let has_name = |line: &&&str| {
        let rest = line.strip_prefix(name.as_str());
        rest.is_some_and(|rest| rest.starts_with(['{', ' ']))
    };
    let mut matching: Vec<&str> = series.iter().filter(has_name).copied().collect();
    for (label, operator, value) in conditions {
        let is_ignored = label == "instance" || label == "cluster_id" || value.contains('$');
        let has_label = |line: &str, value: &str| line.contains(&format!("{label}=\"{value}\""));
        match *operator {
            _ if is_ignored => {}
            "=" => matching.retain(|line| has_label(line, value)),
            "=~" => {
                for alternative in value.split('|') {
                    if !matching.iter().any(|line| has_label(line, alternative)) {
                        return Some(format!("{name} with {label}={alternative}"));
                    }
                }
            }
            _ => matching.retain(|line| line.contains(label) && !has_label(line, value)),
        }
    }
    matching
        .is_empty()
        .then(|| format!("{name} {conditions:?}"))
}

/// Metrics that have series only for namespaces with limits or data. `prometheus.rs` tests their panels and alerts.
const TENANT_METRICS: [&str; 8] = [
    "orama_durable_object_storage_ratio",
    "orama_event_queue_usage_ratio",
    "orama_namespace_limit",
    "orama_namespace_limit_used",
    "orama_namespace_limited_total",
    "orama_namespace_storage_bytes",
    "orama_namespace_storage_ratio",
    "orama_namespace_suspended",
];

/// Without an initial series, a panel is empty and `increase()` misses the first fault.
#[tokio::test(flavor = "multi_thread")]
async fn panels_and_alerts_have_their_series_from_the_start() {
    // These are the Helm chart's settings for a single node.
    let node = Node::builder()
        .env("ORAMA_CLUSTER_SECRET", "cluster-secret-of-this-test-9a31")
        .env("ORAMA_MESH_LISTEN", "/ip4/127.0.0.1/tcp/0")
        .start()
        .await;
    let metrics = node.metrics_text().await;
    let series: Vec<&str> = metrics.lines().filter(|l| !l.starts_with('#')).collect();
    assert!(
        series.len() < 2_500,
        "an idle node has {} series",
        series.len()
    );
    let mut checked = 0;
    let mut problems = Vec::new();
    for file in files() {
        let text = std::fs::read_to_string(&file).unwrap();
        let queries = match file.extension().and_then(|e| e.to_str()) {
            Some("json") => text.replace("\\\"", "\""),
            Some("yaml") => text,
            _ => continue,
        };
        for selector in selectors(&queries) {
            if TENANT_METRICS.contains(&selector.0.as_str()) {
                continue;
            }
            checked += 1;
            let missing = missing(&selector, &series);
            problems
                .extend(missing.map(|description| format!("{}: {description}", file.display())));
        }
    }
    assert!(problems.is_empty(), "{problems:#?}\n{metrics}");
    assert!(checked > 100, "{checked}");
}

#[test]
fn dashboards_are_valid_json_with_unique_panel_ids() {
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
