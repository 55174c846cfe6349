//! `orama cluster status --wait`: polls until the cluster is healthy or the timeout expires. Nodes that have just
//! started listen first and form a cluster afterwards. Without the admin token, as in a deploy pipeline, only the
//! gateway's health endpoint is polled.

use std::time::Duration;

use orama_proto::api::ClusterStatus;
use orama_proto::cluster_health::Verdict;
use tokio::time::Instant;

use crate::App;
use crate::client::{Client, Response};
use crate::error::{CliError, ConnectionFault, Exit, Result};

/// The pause between two requests.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Returns the first status that is healthy, or the last status when the timeout expires.
///
/// # Errors
/// The last error when the timeout expires. Returns at once on a permanent error, such as a wrong credential.
pub(super) async fn until_healthy(
    app: &mut App,
    client: &Client,
    timeout: Duration,
) -> Result<(Response, ClusterStatus)> {
    let deadline = Instant::now() + timeout;
    let mut last_reason = String::new();
    loop {
        let result = tokio::time::timeout_at(deadline, super::read_status(client)).await;
        let is_last_attempt = Instant::now() + POLL_INTERVAL >= deadline;
        let reason = match result {
            Ok(Ok((response, status))) => match Verdict::new(&status).into_problem() {
                Some(problem) if !is_last_attempt => problem,
                _ => return Ok((response, status)),
            },
            Ok(Err(error)) if error.exit() != Some(Exit::Unavailable) => return Err(error),
            Ok(Err(error)) if is_last_attempt => return Err(error.at(waited(timeout))),
            Ok(Err(error)) => error.to_string(),
            Err(_) => {
                return Err(CliError::Unreachable {
                    url: client.url(),
                    reason: format!("no response ({})", waited(timeout)),
                    fault: ConnectionFault::Network,
                });
            }
        };
        if reason != last_reason {
            app.out.progress(format_args!("Waiting: {reason}"));
            last_reason = reason;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns when the gateway says that it is healthy.
///
/// # Errors
/// The last error when the timeout expires.
pub(super) async fn until_gateway_ready(app: &mut App, timeout: Duration) -> Result<()> {
    let client = app.target()?.client(None)?.for_maintenance();
    let deadline = Instant::now() + timeout;
    let mut last_reason = String::new();
    loop {
        match client.get(&["health"], &[]).await {
            Ok(response) => return app.out.body_or_line(&response, "The gateway is ready."),
            Err(error) if error.exit() != Some(Exit::Unavailable) => return Err(error),
            Err(error) if Instant::now() + POLL_INTERVAL >= deadline => {
                return Err(error.at(waited(timeout)));
            }
            Err(error) => {
                let reason = error.to_string();
                if reason != last_reason {
                    app.out.progress(format_args!("Waiting: {reason}"));
                    last_reason = reason;
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn waited(timeout: Duration) -> String {
    format!("waited {timeout:?}")
}
