//! `orama function logs`: shows records oldest first. `--follow` continues with new ones.

use std::time::Duration;

use orama_proto::api::LogsResponse;
use orama_proto::invocation::{InvocationRecord, LogLine};
use orama_proto::limits::LOGS_MAX;

use super::super::App;
use super::super::args::LogsArgs;
use super::super::client::{Client, Response};
use super::super::error::{CliError, Exit};
use super::super::logs::{Cursor, log_line, missing, print};
use super::super::output::Output;
use super::named;

/// The pause between two requests of `--follow`.
const POLL_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 1_000 });

pub async fn run(app: &mut App, args: LogsArgs) -> Result<(), CliError> {
    let name = named(&args.name)?.to_string();
    let client = app.client()?;
    if args.follow {
        return follow(app, &client, &name, &args).await;
    }
    let limit = args.limit as usize;
    if app.out.json() {
        let answer = ask(&client, &name, &args, limit, None, args.wasm_only).await?;
        return app.out.raw(&answer.body);
    }
    let answer = ask(&client, &name, &args, limit, None, false).await?;
    let answer = answer.parse::<LogsResponse>()?;
    if let Some(text) = missing(&answer.silent) {
        app.out.warn(text);
    }
    let mut records = answer.invocations;
    records.sort_by(|a, b| a.id.cmp(&b.id));
    if args.wasm_only {
        let lines: Vec<&LogLine> = records.iter().flat_map(|r| &r.wasm_logs).collect();
        if lines.is_empty() {
            return app
                .out
                .line(format!("No logs found for function \"{name}\"."));
        }
        let shown = &lines[lines.len().saturating_sub(limit)..];
        for line in shown {
            app.out.line(log_line(line))?;
        }
        return app.out.line(format!("\nShowing {} log(s)", shown.len()));
    }
    if records.is_empty() {
        return app
            .out
            .line(format!("No invocations found for function \"{name}\"."));
    }
    for one in &records {
        print(&mut app.out, one, false)?;
    }
    app.out
        .line(format!("\nShowing {} invocation(s)", records.len()))
}

async fn ask(
    client: &Client,
    name: &str,
    args: &LogsArgs,
    limit: usize,
    after: Option<&str>,
    wasm_only: bool,
) -> Result<Response, CliError> {
    let limit = limit.to_string();
    let mut query = vec![("limit", limit.as_str())];
    query.extend(after.map(|id| ("after", id)));
    query.extend(args.request_id.as_deref().map(|id| ("request_id", id)));
    query.extend(args.trace.as_deref().map(|id| ("trace", id)));
    query.extend(wasm_only.then_some(("wasm_only", "1")));
    client.get(&["functions", name, "logs"], &query).await
}

async fn follow(
    app: &mut App,
    client: &Client,
    name: &str,
    args: &LogsArgs,
) -> Result<(), CliError> {
    let mut cursor = Cursor::default();
    let mut limit = args.limit as usize;
    let mut lost = false;
    // Reported only when it changes.
    let mut silent = Vec::new();
    loop {
        match ask(client, name, args, limit, cursor.after(), false).await {
            Ok(answer) => {
                if lost {
                    app.out.progress("Reconnected.");
                    lost = false;
                }
                let answer = answer.parse::<LogsResponse>()?;
                if answer.silent != silent {
                    silent = answer.silent;
                    if let Some(text) = missing(&silent) {
                        app.out.warn(text);
                    }
                }
                let news = cursor.take(answer.invocations, limit);
                if news.gap {
                    app.out.warn(
                        "invocations arrive faster than they can be listed; some are not shown",
                    );
                }
                for one in &news.records {
                    show(&mut app.out, one, args.wasm_only)?;
                }
                limit = LOGS_MAX;
            }
            // A node that restarts comes back; what it logged meanwhile is
            // there then. Only the first question must succeed.
            Err(error) if limit == LOGS_MAX && error.exit() == Some(Exit::Unavailable) => {
                if !lost {
                    app.out.warn(format_args!("{error}; trying again"));
                    lost = true;
                }
            }
            Err(error) => return Err(error),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Shows one record of `--follow`; as JSON it is one line.
fn show(out: &mut Output, one: &InvocationRecord, wasm_only: bool) -> Result<(), CliError> {
    let encode = |e: serde_json::Error| CliError::Failed(e.to_string());
    match (out.json(), wasm_only) {
        (true, false) => out.value(&serde_json::to_value(one).map_err(encode)?),
        (json, true) => {
            for line in &one.wasm_logs {
                if json {
                    out.value(&serde_json::to_value(line).map_err(encode)?)?;
                } else {
                    out.line(log_line(line))?;
                }
            }
            Ok(())
        }
        (false, false) => print(out, one, false),
    }
}
