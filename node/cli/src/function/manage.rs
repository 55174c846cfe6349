//! `orama function list|get|delete|versions|rollback|enable|disable`.

use std::time::Duration;

use orama_proto::api::workflows::{RunList, WorkflowRun};
use orama_proto::api::{
    EnabledResponse, FunctionList, Message, RollbackRequest, RollbackResponse, TriggerChanges,
    VersionList,
};
use orama_proto::function::{FunctionInfo, FunctionStatus};
use orama_proto::limits::EVENTS_RETURNING_PER_SEC;
use orama_proto::topology::Release;
use serde_json::Value;

use super::super::App;
use super::super::client::{CALL_TIMEOUT, Client};
use super::super::error::{CliError, Result};
use super::super::logs::{delete_logs, warn_of_silent_nodes};
use super::super::output::{Output, last_used, printable, seconds};
use super::super::prompt::confirm;
use super::super::table::Table;
use super::advice;
use super::canary::is_released;
use super::deploy::report_rollout;
use super::{parse_name, parse_versioned_name, urls};

pub async fn list(app: &mut App) -> Result<()> {
    let query = [("calls", "1"), urls::QUERY];
    let response = app.client()?.get(&["functions"], &query).await?;
    app.out.response(&response, print_functions)
}

fn print_functions(out: &mut Output, list: FunctionList) -> Result<()> {
    warn_of_silent_nodes(out, &list.silent);
    // The columns from CALLS to SLOWEST cover the last 24 hours.
    let mut table = Table::new(&[
        "NAME",
        "VERSION",
        "STATUS",
        "MEMORY",
        "TIMEOUT",
        "PUBLIC",
        "CALLS",
        "ERRORS",
        "MEAN",
        "SLOWEST",
        "LAST USED",
    ]);
    for info in &list.functions {
        let calls = info.calls.unwrap_or_default();
        let time = |ms: u64| match calls.count {
            0 => "-".to_owned(),
            _ => seconds(Duration::from_millis(ms)),
        };
        table.row([
            info.name.clone(),
            match info.canary_version {
                Some(canary) => format!("{} (canary {canary})", info.version),
                None => info.version.to_string(),
            },
            status(info.status).to_owned(),
            format!("{}MB", info.memory_limit_mb),
            format!("{}s", info.timeout_seconds),
            if info.is_public { "yes" } else { "no" }.to_owned(),
            calls.count.to_string(),
            calls.errors.to_string(),
            time(calls.total_ms / calls.count.max(1)),
            time(calls.slowest_ms),
            last_used(info.last_used),
        ]);
    }
    out.table(&table, "No functions deployed.")?;
    if !table.is_empty() {
        out.line(format!(
            "\nTotal: {} function(s); calls are those of the last 24 hours",
            list.functions.len()
        ))?;
    }
    for function in &list.functions {
        for url in urls::of_site(function).unwrap_or_default() {
            out.line(printable(&format!("{} serves {url}", function.name)))?;
        }
    }
    for FunctionInfo { name, engine, .. } in &list.functions {
        let cli_version = env!("CARGO_PKG_VERSION");
        if let Some(engine) = engine
            && Release::from_version(engine) < Release::from_version(cli_version)
        {
            out.line(format!(
                "{name} runs on the JavaScript engine of release {}; redeploy it to use the engine of {cli_version}",
                printable(engine)
            ))?;
        }
    }
    Ok(())
}

pub async fn get(app: &mut App, name: &str) -> Result<()> {
    let name = parse_versioned_name(name)?;
    let response = app
        .client()?
        .get(&["functions", &name], &[urls::QUERY])
        .await?;
    app.out.response(&response, |out, value: Value| {
        out.line(format!("{value:#}"))
    })
}

pub async fn delete(app: &mut App, name: &str, logs: bool, force: bool) -> Result<()> {
    let name = parse_versioned_name(name)?;
    if logs && name.contains('@') {
        return Err(CliError::Usage(
            "--logs is for the whole function: its versions share their logs".to_owned(),
        ));
    }
    let client = app.client()?;
    let (function, version) = name.split_once('@').unwrap_or((name.as_str(), ""));
    let (versions, has_canary) = if version.is_empty() && force {
        Default::default()
    } else {
        existing(&client, function).await?
    };
    let effect = effect_of_deleting(&versions, version);
    let question = match (&effect, name.contains('@')) {
        (Some(effect), _) => {
            format!("{name} is the live version. Delete it, so that {effect}?")
        }
        (None, true) => format!("Delete {name}?"),
        (None, false) if logs => format!("Delete function {name} with all its versions and logs?"),
        (None, false) => format!("Delete function {name} with all its versions?"),
    };
    warn_of_runs(app, &client, &name).await;
    confirm(app, force, &question).await?;
    // The confirmation does not cover a later deploy. During a canary, the node rejects other deploys anyway.
    let current = versions
        .last()
        .filter(|_| !force && !has_canary)
        .map(|it| it.version.to_string());
    let query = Vec::from_iter(current.as_deref().map(|version| ("if_version", version)));
    let deleted = client
        .delete_with_query(&["functions", &name], &query)
        .await;
    let response = advice::on_conflict(&client, &[function], deleted).await?;
    if app.out.json() {
        // Scripts expect one JSON value, so only the last response is printed.
        if !logs {
            app.out.raw(&response.body)?;
        }
    } else {
        let message: Message = response.parse()?;
        app.out.line(message.message)?;
        if let Some(effect) = effect {
            app.out.line(format!("Now {effect}."))?;
        }
    }
    if logs {
        delete_logs(app, &client, &[("function", &name)]).await
    } else {
        Ok(())
    }
}

/// Warns about unfinished workflow runs that the deletion would fail. Does nothing if the runs cannot be listed.
async fn warn_of_runs(app: &mut App, client: &Client, name: &str) {
    let (function, version) = name.split_once('@').unwrap_or((name, ""));
    let is_affected = |run: &&WorkflowRun| version.is_empty() || run.version.to_string() == version;
    let mut count = 0;
    let mut has_more = false;
    for status in ["running", "sleeping"] {
        let query = [
            ("function", function),
            ("status", status),
            ("limit", "1000"),
        ];
        let response = client.get(&["runs"], &query).await;
        let Ok(RunList { runs, next }) = response.and_then(|response| response.parse()) else {
            return;
        };
        count += runs.iter().filter(is_affected).count();
        has_more |= next.is_some();
    }
    if count > 0 || has_more {
        let orama = app.orama();
        let effect = match (count, has_more) {
            (0, _) => "may fail".to_owned(),
            (_, true) => format!("fails {count} or more"),
            (_, false) => format!("fails {count}"),
        };
        app.out.warn(format_args!(
            "deleting {name} {effect} unfinished workflow run(s); \
             `{orama} workflow retry ID --version N` continues one on another version"
        ));
    }
}

/// Describes the effect of deleting the live version; `None` for any other version.
fn effect_of_deleting(versions: &[FunctionInfo], version: &str) -> Option<String> {
    let (newest, older) = versions.split_last()?;
    (newest.version.to_string() == version).then(|| match older.last() {
        Some(next) => format!("version {} is live", next.version),
        None => "no version is left".to_owned(),
    })
}

/// The released versions that are not deleted, the newest last, and whether a canary is running.
async fn existing(client: &Client, function: &str) -> Result<(Vec<FunctionInfo>, bool)> {
    let response = client
        .get(&["functions", function, "versions"], &[])
        .await?;
    let mut versions = response.parse::<VersionList>()?.versions;
    let mut canaries = versions.iter().filter_map(|info| info.canary);
    let has_canary = canaries.any(|canary| canary.ended_at.is_none());
    versions.retain(|info| info.status != FunctionStatus::Deleted && is_released(info));
    versions.sort_by_key(|info| info.version);
    Ok((versions, has_canary))
}

/// The default rollback target. A version created by a rollback is treated as the version it copied, so that repeated
/// rollbacks keep going back instead of undoing each other.
fn previous(versions: &[FunctionInfo]) -> Option<u64> {
    let mut live = versions.last()?.version;
    for info in versions.iter().rev() {
        if info.version < live {
            return Some(info.version);
        } else if info.version == live {
            live = info.rolled_back_from.unwrap_or(live);
        }
    }
    None
}

pub async fn rollback(
    app: &mut App,
    name: &str,
    to: Option<u64>,
    widen_access: bool,
) -> Result<()> {
    let name = parse_name(name)?;
    let client = app.client()?;
    let mut if_version = None;
    let version = match to {
        Some(version) => version,
        None => {
            let (versions, has_canary) = existing(&client, name.as_str()).await?;
            if_version = versions.last().map(|it| it.version);
            // During a canary any target will do, because the node rejects the rollback and says why.
            let stable = versions.last().filter(|_| has_canary).map(|it| it.version);
            previous(&versions).or(stable).ok_or_else(|| {
                CliError::NotFound(format!(
                    "{name} is at its oldest version; to choose another, give its number from `orama function versions {name}`"
                ))
            })?
        }
    };
    let path = ["functions", name.as_str(), "rollback"];
    let body = RollbackRequest {
        version,
        widen_access,
        if_version,
    };
    let rolled_back = client.post(&path, &body).await;
    let response = advice::on_conflict(&client, &[name.as_str()], rolled_back).await?;
    if app.out.json() {
        return app.out.raw(&response.body);
    }
    let RollbackResponse { deployed, triggers } = response.parse()?;
    app.out.line(format!(
        "Rolled back: version {} of {name} is a copy of version {version}",
        deployed.function.version
    ))?;
    if deployed.function.status != FunctionStatus::Active {
        let orama = app.orama();
        app.out.line(format!(
            "  It stays disabled until `{orama} function enable {name}`"
        ))?;
    }
    let TriggerChanges { back, gone, stay } = triggers.unwrap_or_default();
    for (change, sources) in [("again", back), ("no longer", gone), ("as before", stay)] {
        if !sources.is_empty() {
            let sources = printable(&sources.join(", ")).to_string();
            app.out.line(format!("  Started {change} by: {sources}"))?;
        }
    }
    report_rollout(app, &deployed)
}

pub async fn enable(app: &mut App, name: &str) -> Result<()> {
    let Some(state) = set_enabled(app, name, "enable", &[]).await? else {
        return Ok(());
    };
    app.out
        .line(format!("Function {} is enabled.", state.function))?;
    match state.waiting {
        Some(waiting) if waiting > 0 => app.out.line(format!(
            "{waiting} events were queued. They are delivered now, at most {EVENTS_RETURNING_PER_SEC} per second."
        )),
        _ => Ok(()),
    }
}

pub async fn disable(app: &mut App, name: &str, discard: bool) -> Result<()> {
    let query: &[_] = if discard { &[("discard", "1")] } else { &[] };
    let Some(state) = set_enabled(app, name, "disable", query).await? else {
        return Ok(());
    };
    app.out
        .line(format!("Function {} is disabled.", state.function))?;
    app.out.line(match state.waiting {
        Some(waiting) => format!("Its events are queued until it is enabled: {waiting} now."),
        None => "Its events are discarded until it is enabled.".into(),
    })
}

/// Changes the state and returns it, unless it was printed as JSON.
async fn set_enabled(
    app: &mut App,
    name: &str,
    action: &str,
    query: &[(&str, &str)],
) -> Result<Option<EnabledResponse>> {
    let name = parse_name(name)?;
    let path = ["functions", name.as_str(), action];
    let client = app.client()?;
    let response = client
        .bytes(&path, query, b"{}".to_vec(), CALL_TIMEOUT)
        .await?;
    if app.out.json() {
        return app.out.raw(&response.body).map(|()| None);
    }
    response.parse().map(Some)
}

pub(super) fn status(status: FunctionStatus) -> &'static str {
    match status {
        FunctionStatus::Active => "active",
        FunctionStatus::Inactive | FunctionStatus::Paused => "inactive",
        FunctionStatus::Deleted => "deleted",
    }
}
