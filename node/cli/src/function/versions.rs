//! `orama function versions`: lists who deployed each version and what it changed.

use std::collections::{BTreeMap, BTreeSet};

use bytesize::ByteSize;
use orama_proto::api::VersionList;
use orama_proto::function::{CanaryState, FunctionInfo, FunctionStatus, KnownOptions};
use serde_json::{Value, json};

use super::canary::is_released;
use super::manage::status;
use super::parse_name;
use crate::App;
use crate::error::Result;
use crate::output::{printable, short_time};
use crate::table::Table;

pub async fn run(app: &mut App, name: &str, values: bool) -> Result<()> {
    let name = parse_name(name)?;
    let path = ["functions", name.as_str(), "versions"];
    let query: &[_] = if app.out.json() && !values {
        &[("sizes", "1")]
    } else {
        &[("sizes", "1"), ("settings", "1")]
    };
    let response = app.client()?.get(&path, query).await?;
    app.out.response(&response, |out, list: VersionList| {
        let mut table = Table::new(&["VERSION", "WASM CID", "STATUS", "CREATED", "BY", "NOTE"]);
        let released = || list.versions.iter().filter(|info| is_released(info));
        let existing = released().filter(|info| info.status != FunctionStatus::Deleted);
        let current = existing.map(|info| info.version).max();
        for info in &list.versions {
            let mut note = Vec::new();
            note.extend((Some(info.version) == current).then(|| "current".to_owned()));
            note.extend(info.canary.map(|canary| match canary.state {
                CanaryState::Running => format!("canary at {}%", canary.percent),
                CanaryState::Promoted => "promoted".to_owned(),
                CanaryState::Aborted => "aborted".to_owned(),
            }));
            if let Some(from) = info.rolled_back_from {
                note.push(format!("copy of version {from}"));
            }
            if let Some(before) = released().find(|before| before.version < info.version) {
                note.extend(changes(before, info, values));
            }
            let added = list.added_asset_bytes.get(&info.version.to_string());
            note.extend(
                added
                    .filter(|bytes| **bytes > 0)
                    .map(|bytes| format!("adds {} of assets", ByteSize(*bytes))),
            );
            table.row([
                info.version.to_string(),
                info.wasm_cid.clone(),
                status(info.status).to_owned(),
                short_time(info.created_at),
                printable(info.deployed_by.as_deref().unwrap_or("-")),
                printable(&note.join("; ")).replace('\n', "\\n"),
            ]);
        }
        out.table(&table, &format!("No versions of function \"{name}\"."))?;
        if !table.is_empty() {
            out.line(format!("\nTotal: {} version(s)", list.versions.len()))?;
        }
        if !list.added_asset_bytes.is_empty() {
            let total = ByteSize(list.added_asset_bytes.values().sum());
            out.line(format!("Their static assets take {total} on each member."))?;
        }
        Ok(())
    })
}

/// The differences between two versions, by their keys in `function.yaml`.
fn changes(before: &FunctionInfo, after: &FunctionInfo, values: bool) -> Vec<String> {
    let mut changes = Vec::new();
    if before.wasm_cid != after.wasm_cid {
        changes.push("code".to_owned());
    }
    if before.pages_cid != after.pages_cid {
        changes.push("static assets".to_owned());
    }
    let old = settings(before);
    let new = settings(after);
    for name in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
        let old_value = old.get(name);
        let new_value = new.get(name);
        // The values of environment variables may be sensitive.
        let hides_value = name.starts_with("env ") && !values;
        if old_value != new_value {
            let [from, to] = [old_value, new_value].map(|value| value.map_or("-", String::as_str));
            changes.push(if hides_value {
                name.clone()
            } else {
                format!("{name} {from} → {to}")
            });
        }
    }
    changes
}

fn settings(function: &FunctionInfo) -> BTreeMap<String, String> {
    let details = function.settings.clone().unwrap_or_default();
    let options = KnownOptions {
        snapshot: Some(details.snapshot != Some(false)),
        ..function.options.clone()
    };
    let options = options
        .entries()
        .into_iter()
        .map(|(key, value, is_default)| match value {
            // A flag is shown even when it has its default.
            Value::Bool(_) => (key, value),
            _ if is_default => (key, Value::Null),
            _ => (key, value),
        });
    let entries = [
        ("public", json!(function.is_public)),
        ("internal", json!(function.is_internal)),
        ("memory", json!(function.memory_limit_mb)),
        ("timeout", json!(function.timeout_seconds)),
        ("retry.count", json!(function.retry_count)),
        ("retry.delay", json!(function.retry_delay_seconds)),
        ("topics", json!(details.pubsub_topics)),
        ("schedules", json!(details.cron_expressions)),
    ]
    .into_iter()
    .chain(options)
    .filter_map(|(name, value)| Some((name.to_owned(), plain_text(value)?)));
    let variables = details.env_vars.into_iter();
    entries
        .chain(variables.map(|(name, value)| (format!("env {name}"), value)))
        .collect()
}

/// A value without quotes or brackets; `None` for null.
fn plain_text(value: Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text),
        Value::Array(items) => {
            let items: Vec<_> = items.into_iter().filter_map(plain_text).collect();
            Some(items.join(", "))
        }
        other => Some(other.to_string()),
    }
}
