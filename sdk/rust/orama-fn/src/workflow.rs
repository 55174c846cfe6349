//! Runs a function as a workflow.

use std::cell::Cell;
use std::fmt::{self, Display};
use std::io::Write;
use std::time::Duration;

use crate::durable::{milliseconds, non_empty, text};
use crate::error::causes;
use crate::host::{call, take_json};
use crate::{db, fail, log_error, object, Error, Json, Result};

const TRIGGER_WORKFLOW: u32 = 5;

type AnyError = Box<dyn std::error::Error>;

thread_local! {
    /// Whether a step's code is running.
    static IS_IN_STEP: Cell<bool> = const { Cell::new(false) };
}

/// Like [`handle`](crate::handle), for a function that runs as a workflow. After each sleep, wait or retry, `handler`
/// runs again from the top, and finished steps return their stored results. So everything that has an effect, or that
/// may give another result next time, belongs in a step.
///
/// A step that has to wait ends the program without running destructors.
pub fn workflow<E: Display>(handler: impl FnOnce(Json, &Step) -> std::result::Result<Json, E>) {
    crate::run(|_| {
        if call!(get_trigger()) != TRIGGER_WORKFLOW {
            let message = "this function is a workflow; `orama workflow start` starts it";
            return Err(fail(400, message));
        }
        crate::log_stdout_on_panic();
        let run = send(object! { "op": "load" }, "").map_err(String::from);
        let output = run
            .and_then(|run| {
                let step = Step::new(text(&run["id"]));
                let output = handler(run["input"].clone(), &step).map_err(|e| format!("{e:#}"))?;
                output.check_exact("output")?;
                Ok(output)
            })
            .map(|output| report(object! { "output": output }));
        Ok(output.unwrap_or_else(|error| failed_report(&error)))
    });
}

/// Runs the steps of a workflow. Each step of a run needs its own name.
#[derive(Debug, Clone)]
pub struct Step {
    /// The id of the run.
    pub id: String,
    retry: Option<(u32, Duration)>,
    timeout: Option<Duration>,
}

/// One attempt of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempt {
    /// The attempt number, starting at 1.
    pub number: i64,
    /// An idempotency key, which is the same in all attempts of the step.
    pub key: String,
}

/// The options of [`Step::wait_for`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Wait<'a> {
    /// The signal's name. The default is the step's name.
    pub signal: &'a str,
    /// How long to wait. The default is a year.
    pub timeout: Option<Duration>,
}

impl Step {
    pub(crate) fn new(id: String) -> Self {
        Self {
            id,
            retry: None,
            timeout: None,
        }
    }

    /// Returns a copy with this retry policy for [`run`](Self::run). The delay starts at `backoff` and doubles. The
    /// default is 3 retries and one second.
    pub fn retry(&self, retries: u32, backoff: Duration) -> Self {
        let mut step = self.clone();
        step.retry = Some((retries, backoff));
        step
    }

    /// Returns a copy with this timeout for each attempt of [`run`](Self::run). The function's timeout is both the
    /// default and the maximum.
    pub fn timeout(&self, timeout: Duration) -> Self {
        let mut step = self.clone();
        step.timeout = Some(timeout);
        step
    }

    /// Runs `code` at least once and stores its result. Returns an error once the retries are used up.
    pub fn run<T: Into<Json>>(
        &self,
        name: &str,
        code: impl FnOnce(Attempt) -> std::result::Result<T, AnyError>,
    ) -> Result<Json> {
        let (retries, backoff) = self.retry.unzip();
        let backoff = backoff.map(milliseconds);
        let timeout = self.timeout.map(milliseconds);
        let begin = object! {
            "op": "begin", "name": name, "retries": retries, "backoff": &backoff, "timeout": timeout
        };
        let mut response = send(begin, "")?;
        if let Some(number) = response["attempt"].as_i64() {
            let key = text(&response["key"]);
            IS_IN_STEP.set(true);
            let result = code(Attempt { number, key });
            IS_IN_STEP.set(false);
            let result = result.map(|value| value.into().encode_for("output"));
            // Another attempt would return the same kind of value.
            let is_invalid = matches!(result, Ok(Err(_)));
            let result = result.and_then(|encoded| Ok(encoded?));
            response = match result {
                Ok(value) => {
                    let end = object! { "op": "end", "name": name };
                    send(end, &value)?
                }
                Err(error) => {
                    let is_final =
                        is_invalid || causes(&*error).any(|cause| cause.is::<NonRetryable>());
                    let retries = is_final.then_some(0).or(retries);
                    let from_host = causes(&*error).find_map(|cause| cause.downcast_ref::<Error>());
                    let details = from_host.map(|cause| {
                        object! { "code": &cause.code, "outcome_unknown": cause.outcome_unknown }.to_string()
                    });
                    let request = object! {
                        "op": "fail", "name": name, "error": format!("{error:#}"),
                        "retries": retries, "backoff": backoff
                    };
                    send(request, &details.unwrap_or_default())?
                }
            };
        }
        Ok(response["output"].clone())
    }

    /// Runs the statements atomically and exactly once. It returns no rows.
    pub fn transaction<A: AsRef<[db::Arg]>>(
        &self,
        name: &str,
        statements: &[(&str, A)],
    ) -> Result<()> {
        let ops = db::operations(&format!("step {name}"), db::WRITES, statements)?;
        let response = send(object! { "op": "transaction", "name": name }, &ops);
        response.map(drop).map_err(|mut error| {
            if let Some((code, message)) = error.message.clone().split_once(": ") {
                error.code = code.into();
                error.message = message.into();
            }
            error
        })
    }

    /// Continues the run after a duration.
    pub fn sleep(&self, name: &str, duration: Duration) -> Result<()> {
        let delay = milliseconds(duration);
        send(object! { "op": "sleep", "name": name, "delay": delay }, "").map(drop)
    }

    /// Continues the run at a time in RFC 3339, such as `2030-01-01T09:00:00Z`.
    pub fn sleep_until(&self, name: &str, at: &str) -> Result<()> {
        send(object! { "op": "sleep", "name": name, "at": at }, "").map(drop)
    }

    /// Waits for a signal. Returns its payload (`true` without one), or `None` after the timeout.
    pub fn wait_for(&self, name: &str, wait: Wait<'_>) -> Result<Option<Json>> {
        let signal = non_empty(wait.signal);
        let timeout = wait.timeout.map(milliseconds);
        let request = object! { "op": "wait", "name": name, "signal": signal, "timeout": timeout };
        let payload = send(request, "")?["output"].clone();
        Ok((payload != Json::Null).then_some(payload))
    }
}

/// Wraps an error so that [`Step::run`] fails without retrying.
pub fn non_retryable(error: impl Display) -> AnyError {
    Box::new(NonRetryable(format!("{error:#}")))
}

#[derive(Debug)]
struct NonRetryable(String);

impl Display for NonRetryable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NonRetryable {}

/// Sends a step request to the host. If the run is suspended or aborted, exits the process, because workflow code could
/// ignore a returned error.
fn send(request: Json, payload: &str) -> Result<Json> {
    let call = format!("step {}", text(&request["name"]));
    if IS_IN_STEP.get() {
        exit_with(&failed_report(&format!(
            "{call} was started inside another step; steps cannot be nested"
        )));
    }
    let request = request.to_string();
    let response = take_json(&call, call!(workflow_step(request, payload)))?;
    match response["state"].as_str() {
        Some("failed") => {
            let code = text(&response["details"]["code"]);
            let message = text(&response["error"]);
            // `Display` appends the code again.
            let message = message.trim_end_matches(&format!(" ({code})"));
            Err(Error {
                code,
                outcome_unknown: response["details"]["outcome_unknown"] == Json::Bool(true),
                ..Error::new(&call, message)
            })
        }
        Some("suspended") => exit_with(&report(object! { "suspend": &response["until"] })),
        Some("aborted") => exit_with(&failed_report(&text(&response["error"]))),
        _ => Ok(response),
    }
}

fn exit_with(report: &[u8]) -> ! {
    // A unit test that exits with 0 would pass.
    if cfg!(not(target_family = "wasm")) {
        panic!("{}", String::from_utf8_lossy(&report[1..]));
    }
    let mut stdout = std::io::stdout();
    let written = stdout.write_all(report).and_then(|()| stdout.flush());
    #[allow(clippy::disallowed_methods)]
    std::process::exit(written.is_err().into())
}

/// The output that tells the platform how the invocation ended. What was printed before it goes to the log.
fn report(outcome: Json) -> Vec<u8> {
    crate::log_stdout();
    format!("\x1e{outcome}").into_bytes()
}

fn failed_report(error: &str) -> Vec<u8> {
    log_error(error);
    report(object! { "error": error })
}
