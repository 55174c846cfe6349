//! `orama function logs`: shows records oldest first. `--follow` continues with new ones.

use std::time::Duration;

use orama_proto::api::LogsResponse;
use orama_proto::invocation::{InvocationRecord, LogLine};
use orama_proto::limits::LOGS_MAX;

use super::super::App;
use super::super::args::LogsArgs;
use super::super::client::{Client, Response};
use super::super::error::{Exit, Result};
use super::super::logs::{
    Cursor, log_line, print, sort_by_start, warn_if_silent_changed, warn_of_silent_nodes,
};
use super::super::output::Output;
use super::parse_name;

/// The pause between two requests of `--follow`.
const POLL_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 1_000 });

pub async fn run(app: &mut App, args: LogsArgs) -> Result<()> {
    let name = parse_name(&args.name)?.to_string();
    let client = app.client()?;
    if args.follow {
        return follow(app, &client, &name, &args).await;
    }
    let limit = args.limit as usize;
    if app.out.json() {
        let response = fetch(&client, &name, &args, limit, None, args.wasm_only).await?;
        return app.out.raw(&response.body);
    }
    let response = fetch(&client, &name, &args, limit, None, false)
        .await?
        .parse::<LogsResponse>()?;
    warn_of_silent_nodes(&mut app.out, &response.silent);
    let mut records = response.invocations;
    sort_by_start(&mut records);
    let out = &mut app.out;
    if args.wasm_only {
        let mut lines: Vec<&LogLine> = records.iter().flat_map(|r| &r.wasm_logs).collect();
        lines.sort_by_key(|line| line.timestamp);
        if lines.is_empty() {
            return out.line(format!("No logs found for function \"{name}\"."));
        }
        let newest_lines = &lines[lines.len().saturating_sub(limit)..];
        for line in newest_lines {
            out.line(log_line(line))?;
        }
        return out.line(format!("\nShowing {} log(s)", newest_lines.len()));
    }
    if records.is_empty() {
        return out.line(format!("No invocations found for function \"{name}\"."));
    }
    for record in &records {
        print(out, record, false)?;
    }
    out.line(format!("\nShowing {} invocation(s)", records.len()))
}

async fn fetch(
    client: &Client,
    name: &str,
    args: &LogsArgs,
    limit: usize,
    after: Option<&str>,
    wasm_only: bool,
) -> Result<Response> {
    let limit = limit.to_string();
    let mut query = vec![("limit", limit.as_str())];
    query.extend(after.map(|id| ("after", id)));
    query.extend(args.request_id.as_deref().map(|id| ("request_id", id)));
    query.extend(args.trace.as_deref().map(|id| ("trace", id)));
    query.extend(wasm_only.then_some(("wasm_only", "1")));
    client.get(&["functions", name, "logs"], &query).await
}

async fn follow(app: &mut App, client: &Client, name: &str, args: &LogsArgs) -> Result<()> {
    let mut cursor = Cursor::default();
    let mut limit = args.limit as usize;
    let mut is_disconnected = false;
    // The unresponsive nodes. The warning is repeated only when this list changes.
    let mut silent = Vec::new();
    loop {
        match fetch(client, name, args, limit, cursor.after(), false).await {
            Ok(response) => {
                if is_disconnected {
                    app.out.progress("Reconnected.");
                    is_disconnected = false;
                }
                let response = response.parse::<LogsResponse>()?;
                warn_if_silent_changed(app, response.silent, &mut silent);
                let update = cursor.take(response.invocations, limit);
                if update.gap {
                    app.out.warn(
                        "invocations arrive faster than they can be listed; some are not shown",
                    );
                }
                for record in &update.records {
                    show(&mut app.out, record, args.wasm_only)?;
                }
                limit = LOGS_MAX;
            }
            // Keep polling while a node restarts, because its logs are available afterwards. Only the first request
            // must succeed.
            Err(error) if limit == LOGS_MAX && error.exit() == Some(Exit::Unavailable) => {
                if !is_disconnected {
                    app.out.warn(format_args!("{error}; trying again"));
                    is_disconnected = true;
                }
            }
            Err(error) => return Err(error),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Shows one record of `--follow`; as JSON it is one line.
fn show(out: &mut Output, record: &InvocationRecord, wasm_only: bool) -> Result<()> {
    let mut lines = record.wasm_logs.iter();
    match (out.json(), wasm_only) {
        (true, true) => lines.try_for_each(|line| out.value(&serde_json::json!(line))),
        (false, true) => lines.try_for_each(|line| out.line(log_line(line))),
        (true, false) => out.value(&serde_json::json!(record)),
        (false, false) => print(out, record, false),
    }
}
