//! Keeps the Helm chart, the manual and the libraries' defaults consistent with the settings table.

use std::collections::BTreeSet;
use std::fs;

use orama_cluster::{ClusterOptions, HEARTBEAT_MAX, HistoryOptions};
use orama_proto::limits;
use orama_proto::node_settings::{SETTINGS, variable};

use super::*;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Settings that the chart derives from its other values, and therefore rejects under `settings`.
const SET_BY_CHART: &[&str] = &[
    "admin_token",
    "base_domain",
    "bootstrap_expect",
    "cluster_secret",
    "console_addr",
    "data_dir",
    "data_groups",
    "drain_delay",
    "drain_timeout",
    "http_addr",
    "join",
    "log",
    "log_format",
    "machine",
    "master_key",
    "mesh_advertise",
    "mesh_listen",
    "metrics_addr",
    "metrics_token",
    "node_name",
    "public_addr",
    "replace_after",
    "statefulset",
    "tls_cert",
    "tls_key",
    "trusted_proxies",
    "worker",
    "zone",
];

#[test]
fn chart_schema_lists_every_setting() {
    let mut names = BTreeSet::new();
    for setting in SETTINGS {
        // A secret may also be given directly instead of in a file.
        let direct = setting.name.trim_end_matches("_file");
        if !SET_BY_CHART.contains(&direct) {
            names.extend([setting.name, direct]);
        }
    }
    let lines = Vec::from_iter(names.iter().map(|name| format!("\n          {name:?}")));
    let list = lines.join(",") + "\n        ";

    let path = format!("{ROOT}/charts/orama/values.schema.json");
    let mut schema = fs::read_to_string(&path).unwrap();
    let section = schema.find("\n    \"settings\": {").unwrap();
    let start = section + schema[section..].find('[').unwrap() + 1;
    let end = start + schema[start..].find(']').unwrap();
    if schema[start..end] != list {
        schema.replace_range(start..end, &list);
        fs::write(&path, schema).unwrap();
        panic!("{path} was out of date. It has been regenerated: review and commit it.");
    }
}

#[test]
fn manual_lists_every_setting() {
    let page = fs::read_to_string(format!("{ROOT}/docs/reference/configuration.md")).unwrap();
    for setting in SETTINGS {
        let variable = variable(setting.name.trim_end_matches("_file"));
        assert!(page.contains(&format!("`{variable}`")), "{variable}");
    }
}

#[test]
fn library_defaults_match_the_settings_table() {
    let settings = Config::for_node(&with(&[]), &environment).unwrap().settings;
    let cluster = ClusterOptions::default();
    let history = HistoryOptions::default();
    assert_eq!(settings.raft_heartbeat, cluster.raft_heartbeat);
    assert_eq!(settings.erasure_deadline, cluster.erasure_deadline);
    assert_eq!(settings.cache_memory, cluster.live_bytes);
    assert_eq!(settings.database_history_max_age, history.max_age);
    assert_eq!(settings.database_history_max_bytes, history.max_bytes);
    assert_eq!(settings.body_memory_bytes, limits::BODY_MEMORY_BYTES);
}

#[test]
fn body_limit_applies_to_both_kinds_of_body_but_a_buffered_one_stays_bounded() {
    for (size, buffered, streamed) in [("2MiB", 2 << 20, 2 << 20), ("2GiB", 128 << 20, 2 << 30)] {
        let flags = with(&[("body_max_bytes", size)]);
        let settings = Config::for_node(&flags, &environment).unwrap().settings;
        assert_eq!(settings.buffered_body_max_bytes(), buffered);
        assert_eq!(settings.streamed_body_max_bytes(), streamed);
    }
}

#[test]
fn heartbeat_setting_has_the_same_maximum_as_raft() {
    let is_accepted = |millis: u128| {
        let flags = with(&[("raft_heartbeat", &format!("{millis}ms"))]);
        Config::for_node(&flags, &environment).is_ok()
    };
    assert!(is_accepted(HEARTBEAT_MAX.as_millis()));
    assert!(!is_accepted(HEARTBEAT_MAX.as_millis() + 1));
}
