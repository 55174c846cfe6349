//! `orama function versions`: who deployed what, and what each version has changed.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::api::VersionList;
use orama_proto::function::FunctionInfo;

use super::manage::status;
use super::named;
use crate::App;
use crate::error::CliError;
use crate::output::{printable, short_time};
use crate::table::Table;

/// # Errors
/// See [`CliError`].
pub async fn run(app: &mut App, name: &str, values: bool) -> Result<(), CliError> {
    let name = named(name)?;
    let path = ["functions", name.as_str(), "versions"];
    let query: &[_] = match app.out.json() && !values {
        true => &[],
        false => &[("settings", "1")],
    };
    let answer = app.client()?.get(&path, query).await?;
    if app.out.json() {
        return app.out.raw(&answer.body);
    }
    let list: VersionList = answer.parse()?;
    let mut table = Table::new(&["VERSION", "WASM CID", "STATUS", "CREATED", "BY", "NOTE"]);
    let before = list.versions.iter().skip(1).map(Some).chain([None]);
    for (one, before) in list.versions.iter().zip(before) {
        let copied = one.rolled_back_from;
        let mut note: Vec<_> = copied
            .map(|version| format!("copy of version {version}"))
            .into_iter()
            .collect();
        if let Some(before) = before {
            note.extend(changes(before, one, values));
        }
        table.row([
            one.version.to_string(),
            one.wasm_cid.clone(),
            status(one.status).to_owned(),
            short_time(one.created_at),
            printable(one.deployed_by.as_deref().unwrap_or("-")),
            printable(&note.join("; ")).replace('\n', "\\n"),
        ]);
    }
    app.out
        .table(&table, &format!("No versions of function \"{name}\"."))?;
    if !table.is_empty() {
        app.out
            .line(format!("\nTotal: {} version(s)", list.versions.len()))?;
    }
    Ok(())
}

/// What differs between two versions, by the names of `function.yaml`.
fn changes(before: &FunctionInfo, after: &FunctionInfo, values: bool) -> Vec<String> {
    let mut changes = Vec::new();
    if before.wasm_cid != after.wasm_cid {
        changes.push("code".to_owned());
    }
    if before.pages_cid != after.pages_cid {
        changes.push("pages".to_owned());
    }
    let (old, new) = (settings(before), settings(after));
    for name in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
        let (was, is) = (old.get(name), new.get(name));
        // Environment variables may have what is not for every screen.
        let hidden = name.starts_with("env ") && !values;
        changes.extend(match (was, is) {
            (was, is) if was == is => None,
            _ if hidden => Some(name.clone()),
            (was, is) => {
                let shown = |value: Option<&String>| value.map_or("-", String::as_str).to_owned();
                Some(format!("{name} {} → {}", shown(was), shown(is)))
            }
        });
    }
    changes
}

fn settings(of: &FunctionInfo) -> BTreeMap<String, String> {
    let more = of.settings.clone().unwrap_or_default();
    let sockets = &of.sockets;
    let list = |list: Option<Vec<String>>| list.map(|all| all.join(", "));
    let number = |number: u32| (number > 0).then(|| number.to_string());
    let flag = |flag: bool| Some(flag.to_string());
    let all = [
        ("public", flag(of.is_public)),
        ("internal", flag(of.is_internal)),
        ("memory", Some(of.memory_limit_mb.to_string())),
        ("timeout", Some(of.timeout_seconds.to_string())),
        ("retry.count", Some(of.retry_count.to_string())),
        ("retry.delay", Some(of.retry_delay_seconds.to_string())),
        ("dlq_topic", of.dlq_topic.clone()),
        ("concurrency", of.concurrency.and_then(number)),
        ("raw_http_response", flag(of.raw_http_response)),
        ("site", flag(of.site)),
        ("stream", flag(of.stream)),
        ("own_cors", flag(of.own_cors)),
        ("snapshot", flag(more.snapshot != Some(false))),
        ("ws_persistent", flag(sockets.ws_persistent)),
        ("ws_idle_timeout_sec", number(sockets.ws_idle_timeout_sec)),
        ("ws_max_frame_bytes", number(sockets.ws_max_frame_bytes)),
        (
            "ws_max_inflight_per_conn",
            number(sockets.ws_max_inflight_per_conn),
        ),
        (
            "ws_protocols",
            list(Some(sockets.ws_protocols.clone())).filter(|all| !all.is_empty()),
        ),
        ("topics", list(more.pubsub_topics)),
        ("schedules", list(more.cron_expressions)),
    ];
    let all = all.into_iter();
    let all = all.filter_map(|(name, value)| Some((name.to_owned(), value?)));
    let variables = more.env_vars.into_iter();
    all.chain(variables.map(|(name, value)| (format!("env {name}"), value)))
        .collect()
}
