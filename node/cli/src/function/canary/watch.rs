//! `deploy --watch`: polls the canaries of a deploy, then promotes all of them or aborts all of them.
//!
//! Every request names the canary's version, so that a watch never ends a later canary of the same function.

use std::time::{Duration, Instant};

use orama_proto::api::NewVersion;
use orama_proto::api::canary::CanaryStatus;
use orama_proto::function::FunctionInfo;
use serde_json::json;
use tokio::time::sleep;

use super::{comparison, verdict};
use crate::App;
use crate::client::Client;
use crate::error::{CliError, Exit, Result};
use crate::interrupt::Interrupt;

const POLL_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 2000 });
const POLLS_PER_REPORT: u32 = 15;
/// The attempts at the final check, at promoting and at aborting, while nodes are unavailable.
const ATTEMPTS: u32 = 15;
/// The traffic that each version needs for a promotion.
const REQUESTS_MIN: u64 = 100;
const CLIENTS_MIN: u64 = 20;

/// Succeeds if all canaries were promoted, and updates them.
pub async fn run(
    app: &mut App,
    client: &Client,
    canaries: &mut [NewVersion],
    duration: Duration,
    interrupt: &mut Interrupt,
) -> Result<()> {
    let name = |it: &NewVersion| format!("{}@{}", it.function.name, it.function.version);
    let names: Vec<_> = canaries.iter().map(name).collect();
    let list = names.join(", ");
    let seconds = duration.as_secs();
    let line = format!("Watching {list} for {seconds} s; an interrupt aborts the canary");
    app.out.progress(line);
    let watching = async {
        reject_untested(canaries)?;
        observe(app, client, &names, duration).await
    };
    let mut result = interrupt.run_until_signal(watching).await;
    for (name, canary) in names.iter().zip(canaries) {
        if result.is_ok() {
            let promoted = interrupt.run_until_signal(end(client, name, "promote"));
            let urls = canary.function.urls.take();
            result = promoted
                .await
                .map(|function| canary.function = FunctionInfo { urls, ..function });
        }
        if let Err(error) = result {
            let note = match interrupt.run_until_signal(end(client, name, "abort")).await {
                Ok(_) => format!("{name} was aborted"),
                Err(cause) => format!("{name} could not be aborted: {cause}"),
            };
            result = Err(error.and(note));
        }
    }
    result
}

/// Objects always run the stable version, so no traffic reaches a canary's classes.
fn reject_untested(canaries: &[NewVersion]) -> Result<()> {
    let mut functions = canaries.iter().map(|it| &it.function);
    let Some(function) = functions.find(|it| !it.options.durable_objects.is_empty()) else {
        return Ok(());
    };
    let name = &function.name;
    let classes = function.options.durable_objects.join(", ");
    Err(CliError::Failed(format!(
        "a watch cannot test the Durable Object classes of {name} ({classes}), because objects run the stable version \
         until the promotion. Deploy without --watch, and then run `orama function promote {name}`"
    )))
}

/// Returns once all canaries have passed their final check, or one has failed.
async fn observe(app: &mut App, client: &Client, names: &[String], time: Duration) -> Result<()> {
    let started_at = Instant::now();
    let mut polls = 0;
    let mut final_polls = 0;
    loop {
        sleep(POLL_INTERVAL).await;
        let is_final = started_at.elapsed() >= time;
        polls += 1;
        final_polls += u32::from(is_final);
        let mut missing = None;
        for name in names {
            let status: CanaryStatus = match client.get(&["functions", name, "canary"], &[]).await {
                Err(error) if error.exit() == Some(Exit::Unavailable) => {
                    missing = Some(error.to_string());
                    continue;
                }
                Err(error) if error.exit() == Some(Exit::NotFound) => {
                    return Err(CliError::Failed("someone else ended the canary".into()));
                }
                response => response?.parse()?,
            };
            if !status.silent.is_empty() {
                missing = Some(format!("no response from {}", status.silent.join(", ")));
            }
            let is_final = is_final && missing.is_none();
            let checked = check(name, &status, is_final);
            if is_final || checked.is_err() || polls % POLLS_PER_REPORT == 0 {
                app.out.progress(comparison(name, &status));
            }
            checked?;
        }
        match missing.map(|reason| format!("the counters are incomplete: {reason}")) {
            Some(problem) if final_polls >= ATTEMPTS => return Err(CliError::Failed(problem)),
            Some(problem) => app.out.warn(problem),
            None if is_final => return Ok(()),
            None => {}
        }
    }
}

fn check(name: &str, status: &CanaryStatus, is_final: bool) -> Result<()> {
    let CanaryStatus { stable, canary, .. } = status;
    let is_too_little = stable.requests.min(canary.requests) < REQUESTS_MIN
        || stable.clients.min(canary.clients) < CLIENTS_MIN;
    let problem = if verdict::loses_clients(stable, canary, is_final) {
        format!(
            "far more clients give up on {name} than on the stable version: it hangs, or its streams stall"
        )
    } else if verdict::is_worse(stable, canary, is_final) {
        format!(
            "the error rate of {name} is clearly worse than the stable version's (see `orama logs --status failed,5xx`)"
        )
    } else if is_final && is_too_little {
        format!(
            "too little traffic to judge {name}: each version needs {REQUESTS_MIN} requests from {CLIENTS_MIN} clients"
        )
    } else {
        return Ok(());
    };
    Err(CliError::Failed(problem))
}

/// Promotes or aborts, with retries: both are idempotent.
async fn end(client: &Client, name: &str, action: &str) -> Result<FunctionInfo> {
    let send = async || client.post(&["functions", name, action], &json!({})).await;
    for _ in 1..ATTEMPTS {
        match send().await {
            Err(error) if error.exit() == Some(Exit::Unavailable) => sleep(POLL_INTERVAL).await,
            response => return response?.parse(),
        }
    }
    send().await?.parse()
}

#[cfg(test)]
#[path = "watch_tests.rs"]
mod tests;
