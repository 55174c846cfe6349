//! `orama logs` and `orama trace`: search, follow and delete the invocation logs of a namespace.

mod follow;
mod show;
mod timing;
mod trace;

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use orama_proto::Timestamp;
use orama_proto::api::{LogsDeleted, LogsPage};
use orama_proto::invocation::InvocationRecord;
use orama_proto::limits::LOGS_MAX;

pub use self::follow::Cursor;
pub use self::show::{log_line, print, sort_by_start, warn_of_silent_nodes};
pub use self::trace::{TraceArgs, run as trace};
use super::App;
use super::client::Client;
use super::error::{CliError, Exit, Result};
use super::output::short_time;
use super::prompt;

/// How long a search runs before it stops and prints a cursor to continue from.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two requests of `--follow`.
const POLL_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 1_000 });
/// The most pages that `--follow` reads per poll. If there are more, it warns about the gap.
const PAGES_PER_POLL_MAX: usize = 20;

/// `orama logs`
#[derive(Debug, Args)]
pub struct LogsCommand {
    #[command(subcommand)]
    command: Option<LogsSubcommand>,
    #[command(flatten)]
    search: SearchArgs,
    /// Show at most the N most recent invocations
    #[arg(long, default_value_t = 50, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
    /// Keep printing new invocations until interrupted
    #[arg(long, short)]
    follow: bool,
    /// Print one line for each invocation, without its log
    #[arg(long)]
    oneline: bool,
}

/// `orama logs …`
#[derive(Debug, Subcommand)]
enum LogsSubcommand {
    /// Delete logs on all nodes, for example logs that contain sensitive data
    Delete {
        #[command(flatten)]
        range: RangeArgs,
        /// Delete all logs of the namespace
        #[arg(long, conflicts_with_all = ["function", "since", "before"])]
        all: bool,
        /// Skip the confirmation prompt
        #[arg(long, short)]
        force: bool,
    },
}

/// Filters by function and time range.
#[derive(Debug, Clone, Default, Args)]
pub struct RangeArgs {
    /// Only this function
    #[arg(long, value_name = "NAME")]
    function: Option<String>,
    /// Only invocations that ended since this time: 12h (ago), 2026-01-31 or 2026-01-31T18:00:00Z
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only invocations that ended before this time; also accepts the cursor that an unfinished search prints
    #[arg(long, value_name = "TIME")]
    before: Option<String>,
}

/// The filters of a search.
#[derive(Debug, Clone, Default, Args)]
pub struct SearchArgs {
    #[command(flatten)]
    range: RangeArgs,
    /// Only invocations with this text in a log line or in the error, or with this request ID
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    text: Option<String>,
    /// Only invocations with one of these comma-separated statuses: success, error, timeout, failed (error or
    /// timeout), or an HTTP status such as 404 or 5xx
    #[arg(long)]
    status: Option<String>,
    /// Only this HTTP method, or this method of an object or a service
    #[arg(long)]
    method: Option<String>,
    /// Only paths that start with this prefix. An object's path is CLASS/ID, and that of a service's method is its
    /// entrypoint
    #[arg(long, value_name = "PREFIX")]
    path: Option<String>,
    /// Only invocations that took at least this long, including their time in the queue: 500ms or 2s
    #[arg(long, value_name = "DURATION")]
    slower_than: Option<String>,
    /// Only invocations that ran on the node with this name
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Only invocations whose caller is this end user
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Only this version of a function
    #[arg(long, value_name = "N")]
    version: Option<u64>,
    /// Only this request, or this event
    #[arg(long, value_name = "ID", visible_alias = "event")]
    request_id: Option<String>,
}

/// Parameters of a request.
type Parameters = Vec<(&'static str, String)>;

impl LogsCommand {
    fn print(&self, app: &mut App, record: &InvocationRecord) -> Result<()> {
        if self.oneline {
            app.out.line(show::summary(record))
        } else {
            print(&mut app.out, record, true)
        }
    }
}

impl RangeArgs {
    fn parameters(&self) -> Parameters {
        query_parameters(&[
            ("function", &self.function),
            ("since", &self.since),
            ("before", &self.before),
        ])
    }
}

impl SearchArgs {
    fn parameters(&self) -> Parameters {
        let mut all = self.range.parameters();
        all.extend(query_parameters(&[
            ("text", &self.text),
            ("status", &self.status),
            ("method", &self.method),
            ("path", &self.path),
            ("slower_than", &self.slower_than),
            ("node", &self.node),
            ("user", &self.user),
            ("request_id", &self.request_id),
        ]));
        all.extend(self.version.map(|version| ("version", version.to_string())));
        all
    }
}

fn query_parameters(filters: &[(&'static str, &Option<String>)]) -> Parameters {
    let if_set = |(name, value): &(&'static str, &Option<String>)| Some((*name, (*value).clone()?));
    filters.iter().filter_map(if_set).collect()
}

fn borrowed(parameters: &Parameters) -> Vec<(&str, &str)> {
    let pairs = parameters.iter();
    pairs.map(|(name, value)| (*name, value.as_str())).collect()
}

pub async fn run(app: &mut App, command: LogsCommand) -> Result<()> {
    match command.command {
        Some(LogsSubcommand::Delete { range, all, force }) => delete(app, &range, all, force).await,
        None if command.follow => follow(app, &command).await,
        None => search(app, &command).await,
    }
}

async fn search(app: &mut App, command: &LogsCommand) -> Result<()> {
    let client = app.client()?;
    let parameters = command.search.parameters();
    let mut page = collect(&client, parameters, command.limit as usize).await?;
    if app.out.json() {
        return app.out.value(&serde_json::json!(page));
    }
    warn_of_silent_nodes(&mut app.out, &page.silent);
    sort_by_start(&mut page.invocations);
    for record in &page.invocations {
        command.print(app, record)?;
    }
    // The node reports when its oldest invocation ended.
    let first_start = page.invocations.first().map(|record| record.started_at);
    let since = match page.since.into_iter().chain(first_start).min() {
        Some(since) => format!("there are logs since {}", short_time(since)),
        None => "there are no logs".to_owned(),
    };
    app.out
        .line(format!("\nShowing {} invocation(s); {since}", page.count))?;
    if let Some(text) = incomplete_search_warning(&page) {
        app.out.line(text)?;
    }
    Ok(())
}

/// Says how to continue a search that stopped before the oldest log.
fn incomplete_search_warning(page: &LogsPage) -> Option<String> {
    let next = page.next.as_ref()?;
    let at = follow::time_of(next)
        .map(|millis| short_time(Timestamp(millis * 1_000)))
        .unwrap_or_default();
    Some(format!(
        "Searched back to {at}; continue with --before {next}"
    ))
}

/// Reads pages until it has `limit` invocations, reaches the oldest log, or times out.
async fn collect(client: &Client, mut parameters: Parameters, limit: usize) -> Result<LogsPage> {
    let began = Instant::now();
    let mut merged = LogsPage::default();
    loop {
        let remaining = limit - merged.invocations.len();
        let page = fetch_page(client, &parameters, remaining.min(LOGS_MAX)).await?;
        merged.invocations.extend(page.invocations);
        merged.silent.extend(page.silent);
        merged.since = page.since.or(merged.since);
        merged.next = page.next;
        let Some(next) = &merged.next else { break };
        if merged.invocations.len() >= limit || began.elapsed() > SEARCH_TIMEOUT {
            break;
        }
        parameters.retain(|(name, _)| *name != "before");
        parameters.push(("before", next.clone()));
    }
    merged.silent.sort();
    merged.silent.dedup();
    merged.count = merged.invocations.len();
    Ok(merged)
}

async fn fetch_page(client: &Client, parameters: &Parameters, limit: usize) -> Result<LogsPage> {
    let limit = limit.to_string();
    let mut query = borrowed(parameters);
    query.push(("limit", &limit));
    client.get(&["logs"], &query).await?.parse()
}

async fn follow(app: &mut App, command: &LogsCommand) -> Result<()> {
    let client = app.client()?;
    let parameters = command.search.parameters();
    let mut cursor = Cursor::default();
    let first = collect(&client, parameters.clone(), command.limit as usize).await?;
    if first.invocations.is_empty() {
        // A search that timed out must not deliver older records later.
        cursor.start_after(first.next);
    }
    let mut update = (first.invocations, false);
    let mut silent = Vec::new();
    let mut is_disconnected = false;
    warn_if_silent_changed(app, first.silent, &mut silent);
    loop {
        if update.1 {
            app.out
                .warn("invocations arrive faster than they can be listed; some are not shown");
        }
        for record in &cursor.take(update.0, usize::MAX).records {
            if app.out.json() {
                app.out.value(&serde_json::json!(record))?;
            } else {
                command.print(app, record)?;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        update = match fetch_newer(&client, &parameters, &cursor).await {
            Ok((page, is_truncated)) => {
                if std::mem::take(&mut is_disconnected) {
                    app.out.progress("Reconnected.");
                }
                warn_if_silent_changed(app, page.silent, &mut silent);
                (page.invocations, is_truncated)
            }
            // Keep polling while a node restarts, because its logs are available afterwards.
            Err(error) if error.exit() == Some(Exit::Unavailable) => {
                if !std::mem::replace(&mut is_disconnected, true) {
                    app.out.warn(format_args!("{error}; trying again"));
                }
                (Vec::new(), false)
            }
            Err(error) => return Err(error),
        };
    }
}

/// Warns about unresponsive nodes whenever that set changes.
pub fn warn_if_silent_changed(
    app: &mut App,
    silent_nodes: Vec<String>,
    reported: &mut Vec<String>,
) {
    if silent_nodes != *reported {
        *reported = silent_nodes;
        warn_of_silent_nodes(&mut app.out, reported);
    }
}

/// Fetches the records since the last poll. Also returns whether the result is truncated.
async fn fetch_newer(
    client: &Client,
    parameters: &Parameters,
    cursor: &Cursor,
) -> Result<(LogsPage, bool)> {
    let mut parameters = parameters.clone();
    parameters.extend(cursor.after().map(|after| ("after", after.to_owned())));
    let mut merged = LogsPage::default();
    for _ in 0..PAGES_PER_POLL_MAX {
        let page = fetch_page(client, &parameters, LOGS_MAX).await?;
        merged.silent = page.silent;
        merged.invocations.extend(page.invocations);
        let Some(next) = page.next else {
            return Ok((merged, false));
        };
        parameters.retain(|(name, _)| *name != "before");
        parameters.push(("before", next));
    }
    Ok((merged, true))
}

async fn delete(app: &mut App, range: &RangeArgs, all: bool, force: bool) -> Result<()> {
    let mut parameters = range.parameters();
    if parameters.is_empty() && !all {
        return Err(CliError::Usage(
            "say which logs to delete with --function, --since or --before, or --all".to_owned(),
        ));
    }
    let client = app.client()?;
    let clause = |word: &str, value: &Option<String>| match value {
        Some(value) => format!(" {word} {value:?}"),
        None => String::new(),
    };
    let question = format!(
        "Permanently delete the logs{}{}{}?",
        clause("of", &range.function),
        clause("since", &range.since),
        clause("before", &range.before)
    );
    prompt::confirm(app, force, &question).await?;
    if all {
        parameters.push(("all", "1".to_owned()));
    }
    delete_logs(app, &client, &borrowed(&parameters)).await
}

/// Deletes the logs that the parameters choose.
///
/// # Errors
/// Fails if a node did not respond.
pub async fn delete_logs(
    app: &mut App,
    client: &Client,
    parameters: &[(&str, &str)],
) -> Result<()> {
    let response = client.delete_with_query(&["logs"], parameters).await?;
    let deleted = response.parse::<LogsDeleted>()?;
    let text = format!("{} invocation(s) deleted.", deleted.deleted);
    app.out.body_or_line(&response, text)?;
    if deleted.silent.is_empty() {
        Ok(())
    } else {
        // A user who deletes a leaked secret must learn that copies remain.
        Err(CliError::Failed(format!(
            "these nodes did not respond and may still hold matching logs: {}; repeat the command when they are back",
            deleted.silent.join(", ")
        )))
    }
}

/// The invocations of a trace, or of a search.
type Records = Vec<InvocationRecord>;
