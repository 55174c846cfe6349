//! `orama function invoke` and `orama function result`: synchronous and asynchronous invocations.

use std::time::Duration;

use orama_proto::Timestamp;
use orama_proto::api::events::{InvocationAccepted, InvocationState, ResultsDeleted};
use orama_proto::api::{CreateTokenRequest, TokenResponse};
use orama_proto::limits::INVOKE_BODY_LARGEST_BYTES;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;

use super::super::App;
use super::super::args::InvokeArgs;
use super::super::client::CALL_TIMEOUT;
use super::super::error::{CliError, Result};
use super::super::input::input;
use super::super::output::short_time;
use super::parse_versioned_name;

/// Longer than the largest `--max-request-duration`, so that the gateway times out first.
pub(super) const INVOKE_TIMEOUT: Duration = Duration::from_secs(25 * 3600);

/// The pause between two requests for the status of a call.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The longest poll interval for a delayed invocation, so that a cancellation is noticed before it is due.
const SCHEDULED_POLL_MAX: Duration = Duration::from_secs(5);

/// # Errors
/// A failed invocation is [`CliError::Api`].
pub async fn run(app: &mut App, args: InvokeArgs) -> Result<()> {
    let name = parse_versioned_name(&args.name)?;
    let input = input(&args.data, INVOKE_BODY_LARGEST_BYTES)?;
    let target = app.target()?;
    let credential = match args.user {
        Some(subject) => {
            let request = CreateTokenRequest {
                subject,
                custom: args.claims.into_iter().collect(),
                expires_in: None,
            };
            let issued = app.client()?.post(&["auth", "tokens"], &request).await?;
            Some(issued.parse::<TokenResponse>()?.access_token.into())
        }
        // Without a credential a public function can still be called.
        None => target.credential(),
    };
    let client = target.client(credential)?;
    app.out
        .progress(format_args!("Invoking function \"{name}\"..."));
    let path: Vec<&str> = match target.named_namespace() {
        Some(namespace) => vec!["invoke", namespace, &name],
        None => vec!["functions", &name, "invoke"],
    };
    let query: &[(&str, &str)] = if args.later { &[("async", "1")] } else { &[] };
    let mut request = client.build_request(Method::POST, &path, query)?;
    for (header, value) in [
        ("orama-delay", args.delay),
        ("orama-at", args.at),
        ("orama-invocation-id", args.id),
        ("orama-key", args.key),
    ] {
        if let Some(value) = value {
            // Pass the value as bytes, because it may contain non-ASCII characters.
            request = request.header(header, value.as_bytes());
        }
    }
    let request = request.header(CONTENT_TYPE, "application/json");
    let orama = app.orama();
    let response = client
        .send(request.body(input).timeout(INVOKE_TIMEOUT))
        .await
        .map_err(|error| with_advice(error, &orama, &name))?;
    app.out.json_or(&response.body, |out| {
        if args.later {
            let accepted: InvocationAccepted = response.parse()?;
            let id = accepted.invocation_id;
            out.line(format!("Invocation:  {id}"))?;
            if accepted.duplicate {
                out.line("Duplicate:   this id was accepted before; nothing was queued")?;
            }
            return out.line(format!("Its result:  {orama} function result {id}"));
        }
        out.line(format!("Request ID:  {}", response.header("x-request-id")))?;
        let duration = response.header("x-duration-ms");
        out.line(format!("Duration:    {duration} ms"))?;
        out.line("Output:")?;
        out.raw(&response.body)
    })
}

/// `orama function result`: shows the output of a finished invocation, or else its status. With `wait`, polls until it
/// finishes.
///
/// # Errors
/// Also fails if the function failed.
pub async fn result(app: &mut App, id: &str, wait: bool) -> Result<()> {
    let client = app.client()?;
    let (response, state) = loop {
        let response = client.get(&["invocations", id], &[]).await?;
        let state: InvocationState = response.parse()?;
        if !wait || !matches!(state.status.as_str(), "pending" | "scheduled") {
            break (response, state);
        }
        let due_in = state
            .run_at
            .map_or(0, |at| at.0.saturating_sub(Timestamp::now().0));
        let pause = Duration::from_micros(due_in).clamp(POLL_INTERVAL, SCHEDULED_POLL_MAX);
        tokio::time::sleep(pause).await;
    };
    app.out.json_or(&response.body, |out| {
        let duration = state
            .duration_ms
            .map_or(String::new(), |ms| format!(" in {ms} ms"));
        let due = state
            .run_at
            .map_or(String::new(), |at| format!(" for {}", short_time(at)));
        out.progress(format_args!(
            "{}: {}{due}{duration}",
            state.function, state.status
        ));
        if state.status == "cancelled" {
            return Err(CliError::Failed("the invocation was cancelled".into()));
        }
        if let Some(error) = state.error {
            return Err(CliError::Failed(error));
        }
        match (state.output, state.output_base64) {
            (Some(output), _) => out.raw(output.as_bytes()),
            (None, Some(base64)) => out.line(base64),
            (None, None) => Ok(()),
        }
    })
}

/// `orama function cancel`
pub async fn cancel(app: &mut App, id: &str) -> Result<()> {
    let client = app.client()?;
    let path = ["invocations", id, "cancel"];
    let response = client.bytes(&path, &[], Vec::new(), CALL_TIMEOUT).await?;
    let text = format!("Cancelled invocation {id}");
    app.out.body_or_line(&response, text)
}

/// Deletes the results of asynchronous invocations at an API path.
pub async fn delete_results(app: &mut App, path: &[&str]) -> Result<()> {
    let response = app.client()?.delete(path).await?;
    let out = &mut app.out;
    out.response(&response, |out, ResultsDeleted { count }| {
        out.line(format!("Deleted {count} result(s)"))
    })
}

/// Adds a hint to read the log, which has the function's own messages.
fn with_advice(mut error: CliError, orama: &str, name: &str) -> CliError {
    if let CliError::Api(failure) = &mut error
        && matches!(&*failure.code, "FUNCTION_EXECUTION_FAILED" | "TIMEOUT")
    {
        let name = name.split('@').next().unwrap_or(name);
        let advice = |id| format!("its log: {orama} function logs {name} --request-id {id}");
        failure.advice = failure.request_id.as_ref().map(advice);
    }
    error
}
