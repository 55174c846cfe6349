//! `orama workflow …`: starts, shows and controls workflow runs.

use std::time::Duration;

use clap::Subcommand;
use orama_proto::api::workflows::{
    RetryRunRequest, RunDetails, RunList, RunRetried, RunStarted, RunStatus, WorkflowRun,
    WorkflowStep,
};
use orama_proto::backoff::Backoff;
use orama_proto::limits::WORKFLOW_VALUE_MAX_BYTES;
use serde_json::Value;

use crate::App;
use crate::client::{CALL_TIMEOUT, Client, Response};
use crate::error::{CliError, Result};
use crate::function::{first_line, parse_versioned_name};
use crate::input::input;
use crate::output::{printable, seconds, short_time};
use crate::table::Table;

/// The poll interval of `--wait` doubles up to the maximum, because a run may take days.
const POLL_FIRST: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_secs(2);

/// `orama workflow …`
#[derive(Debug, Subcommand)]
pub enum WorkflowCommand {
    /// Start a run of a function's workflow
    Start {
        /// NAME, or NAME@VERSION
        function: String,
        /// The run's id; nothing is started if it already exists [default: a generated id]
        #[arg(long)]
        id: Option<String>,
        /// The input as JSON; @FILE reads a file, - reads stdin [default: {}]
        #[arg(long, short, value_name = "JSON", allow_hyphen_values = true)]
        data: Option<String>,
        /// Wait for the run to finish, and print its output
        #[arg(long)]
        wait: bool,
    },
    /// List runs, newest first
    #[command(visible_alias = "ls")]
    List {
        /// Only runs of this function
        #[arg(long, value_name = "NAME")]
        function: Option<String>,
        /// Only runs with this status
        #[arg(long, value_parser = ["running", "sleeping", "completed", "failed", "cancelled"])]
        status: Option<String>,
        /// Show the next page, with the cursor that the previous page printed
        #[arg(long, value_name = "CURSOR")]
        after: Option<u64>,
    },
    /// Show a run with its steps
    Show {
        /// The run's id
        id: String,
    },
    /// Send a signal to a run; it is kept until a step waits for it
    Signal {
        /// The run's id
        id: String,
        /// The signal's name
        name: String,
        /// The payload as JSON; @FILE reads a file, - reads stdin
        #[arg(
            long,
            short,
            value_name = "JSON",
            default_value = "true",
            allow_hyphen_values = true
        )]
        data: String,
    },
    /// Cancel a run; finished steps are not undone
    Cancel {
        /// The run's id
        id: String,
    },
    /// Continue failed runs after their finished steps
    Retry {
        /// The ids of the runs
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
        /// Continue on this version of the function; also moves a running or sleeping run
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        version: Option<u64>,
    },
    /// Delete a finished run before it expires
    #[command(visible_alias = "rm")]
    Delete {
        /// The run's id
        id: String,
    },
}

pub async fn run(app: &mut App, command: WorkflowCommand) -> Result<()> {
    let client = app.client()?;
    match command {
        WorkflowCommand::Start {
            function,
            id,
            data,
            wait,
        } => {
            let path = ["functions", &parse_versioned_name(&function)?, "runs"];
            let query = id.as_deref().map(|id| ("id", id));
            let body = input(data.as_deref().unwrap_or("{}"), WORKFLOW_VALUE_MAX_BYTES)?;
            let response = client
                .bytes(&path, query.as_slice(), body.clone(), CALL_TIMEOUT)
                .await?;
            if data.is_some() {
                reject_other_input(&client, &response, &body).await?;
            }
            report_start(app, &client, &response, wait).await
        }
        WorkflowCommand::List {
            function,
            status,
            after,
        } => {
            let after = after.map(|cursor| cursor.to_string());
            let filters = [
                ("function", &function),
                ("status", &status),
                ("after", &after),
            ];
            let query: Vec<_> = filters
                .iter()
                .filter_map(|(name, value)| Some((*name, value.as_deref()?)))
                .collect();
            list(app, &client.get(&["runs"], &query).await?)
        }
        WorkflowCommand::Show { id } => show(app, &client.get(&["runs", &id], &[]).await?),
        WorkflowCommand::Signal { id, name, data } => {
            let path = ["runs", &id, "signals", &name];
            let body = input(&data, WORKFLOW_VALUE_MAX_BYTES)?;
            let response = client.bytes(&path, &[], body, CALL_TIMEOUT).await?;
            print_action(app, &response, "Signalled")
        }
        WorkflowCommand::Cancel { id } => {
            let path = ["runs", &id, "cancel"];
            let response = client.bytes(&path, &[], Vec::new(), CALL_TIMEOUT).await?;
            print_action(app, &response, "Cancelled")
        }
        WorkflowCommand::Retry { ids, version } => {
            for id in ids {
                let path = ["runs", &id, "retry"];
                let body = RetryRunRequest { version };
                let response = client.post(&path, &body).await?;
                print_action(app, &response, "Retrying")?;
                explain_retry(app, &response.parse()?);
            }
            if version.is_none() {
                app.out
                    .progress("The run stays on its version; --version N moves it to a fixed one");
            }
            Ok(())
        }
        WorkflowCommand::Delete { id } => {
            print_action(app, &client.delete(&["runs", &id]).await?, "Deleted")
        }
    }
}

/// Repeating a start is harmless, but with another input it would drop that input.
async fn reject_other_input(client: &Client, response: &Response, input: &[u8]) -> Result<()> {
    let RunStarted { id, duplicate, .. } = response.parse()?;
    if !duplicate {
        return Ok(());
    }
    let existing: RunDetails = client.get(&["runs", &id], &[]).await?.parse()?;
    let input = if input.is_empty() { b"{}" } else { input };
    if serde_json::from_slice(input).is_ok_and(|it: serde_json::Value| it == existing.input) {
        return Ok(());
    }
    Err(CliError::Failed(format!(
        "run {id} already exists with another input; nothing was started. Choose another --id"
    )))
}

async fn report_start(
    app: &mut App,
    client: &Client,
    response: &Response,
    wait: bool,
) -> Result<()> {
    let RunStarted {
        id,
        version,
        duplicate,
        existing_status,
    } = response.parse()?;
    let summary = if !duplicate {
        format!("Started run {id} on version {version}")
    } else if existing_status == Some(RunStatus::Failed) {
        format!(
            "Run {id} already exists and has failed; nothing was started. To continue it:  {} workflow retry {id}",
            app.orama()
        )
    } else {
        format!("Run {id} already exists; nothing was started")
    };
    if wait {
        app.out.progress(summary);
        return await_output(app, client, &id).await;
    }
    let orama = app.orama();
    let text = format!("{summary}\nIts steps:  {orama} workflow show {id}");
    app.out.body_or_line(response, text)
}

/// Prints the output of a run once it has finished.
///
/// # Errors
/// Also fails if the run has failed or was cancelled.
async fn await_output(app: &mut App, client: &Client, id: &str) -> Result<()> {
    let mut backoff = Backoff::new(POLL_FIRST, POLL_MAX);
    loop {
        tokio::time::sleep(backoff.next_delay()).await;
        let response = match client.get(&["runs", id], &[]).await {
            // Keep polling: a rate limit delays the run too, but does not fail it.
            Err(CliError::Api(failure)) if failure.code == "RATE_LIMITED" => continue,
            response => response?,
        };
        let RunDetails { run, output, .. } = response.parse()?;
        if !run.status.is_finished() {
            continue;
        }
        if app.out.json() {
            app.out.raw(&response.body)?;
        } else if run.status == RunStatus::Completed {
            app.out.value(&output.unwrap_or_default())?;
        }
        return match (run.status, run.error) {
            (RunStatus::Completed, _) => Ok(()),
            (_, Some(error)) => Err(CliError::Failed(format!("run {id} failed: {error}"))),
            (_, None) => Err(CliError::Failed(format!("run {id} was cancelled"))),
        };
    }
}

fn explain_retry(app: &mut App, retried: &RunRetried) {
    let repeated = retried.repeated_failures;
    let handled = retried.handled_failures;
    app.out.progress(match repeated {
        0 => "No failed step is repeated".to_owned(),
        _ => format!("Failed steps that are repeated: {repeated}"),
    });
    if handled > 0 {
        app.out.progress(format!(
            "Failed steps that throw their stored error again, because the workflow has begun to handle it: {handled}"
        ));
    }
}

fn print_action(app: &mut App, response: &Response, action: &str) -> Result<()> {
    app.out.response(response, |out, run: WorkflowRun| {
        let id = run.id;
        let function = run.function;
        let version = run.version;
        out.line(format!("{action} run {id} of {function}@{version}"))
    })
}

fn list(app: &mut App, response: &Response) -> Result<()> {
    app.out.response(response, |out, RunList { runs, next }| {
        let mut table = Table::new(&["RUN", "FUNCTION", "STATUS", "STARTED", "DETAILS"]);
        for run in runs {
            let wakes = run.wakes_at.map(|at| format!("until {}", short_time(at)));
            table.row([
                run.id,
                format!("{}@{}", run.function, run.version),
                run.status.as_str().to_owned(),
                short_time(run.created_at),
                run.error
                    .as_deref()
                    .map(first_line)
                    .or(wakes)
                    .unwrap_or_default(),
            ]);
        }
        out.table(&table, "No runs found.")?;
        match next {
            Some(next) => out.line(format!("There are more: add --after {next}")),
            None => Ok(()),
        }
    })
}

fn show(app: &mut App, response: &Response) -> Result<()> {
    let orama = app.orama();
    app.out.response(response, |out, details: RunDetails| {
        let run = details.run;
        let signals: Vec<_> = details
            .signals
            .into_iter()
            .map(|signal| signal.name)
            .collect();
        let signals = (!signals.is_empty())
            .then(|| format!("{} (kept until a step waits for them)", signals.join(", ")));
        let fields = [
            ("Run:", Some(run.id)),
            (
                "Function:",
                Some(format!("{}@{}", run.function, run.version)),
            ),
            ("Status:", Some(run.status.as_str().to_owned())),
            ("Started:", Some(short_time(run.created_at))),
            ("Wakes:", run.wakes_at.map(short_time)),
            ("Ended:", run.ended_at.map(short_time)),
            ("Input:", Some(abridged(&details.input))),
            ("Output:", details.output.as_ref().map(abridged)),
            ("Error:", run.error),
            ("Signals:", signals),
            ("Trace:", Some(format!("{orama} trace {}", run.request_id))),
        ];
        for (label, value) in fields {
            if let Some(value) = value {
                out.line(format!("{label:<11}{}", printable(&value)))?;
            }
        }
        let mut table = Table::new(&[
            "STEP", "KIND", "STATUS", "ATTEMPTS", "STARTED", "TOOK", "RESULT",
        ]);
        for step in details.steps {
            table.row(step_cells(step));
        }
        out.line("")?;
        out.table(&table, "No steps have been recorded.")
    })
}

fn step_cells(step: WorkflowStep) -> [String; 7] {
    let duration_micros = step
        .ended_at
        .map(|at| at.0.saturating_sub(step.started_at.0));
    let result: Vec<_> = [
        step.due_at.map(|at| format!("until {}", short_time(at))),
        step.output.as_ref().map(abridged),
        step.error.as_deref().map(first_line),
    ]
    .into_iter()
    .flatten()
    .collect();
    [
        step.name,
        step.kind,
        step.status,
        step.attempts.to_string(),
        short_time(step.started_at),
        duration_micros.map_or_else(
            || "-".to_owned(),
            |micros| seconds(Duration::from_micros(micros)),
        ),
        result.join("; "),
    ]
}

/// The beginning of a value; `--json` shows all of it.
fn abridged(value: &Value) -> String {
    first_line(&value.to_string())
}
