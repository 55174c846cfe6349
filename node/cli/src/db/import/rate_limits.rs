//! Lets an import wait for its namespace's rate limits, which a large file reaches.

use std::time::Duration;

use crate::error::{CliError, Result};

/// The longest `Retry-After` that is waited for.
const PAUSE_MAX_SECS: u16 = 60;

/// Sends a request again while it gets 429, which means that it has changed nothing.
pub(super) async fn within_rate_limits<T, F>(send: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    loop {
        let result = send().await;
        let pause = match &result {
            Err(CliError::Api(failure)) if failure.status == 429 => failure.retry_after,
            _ => None,
        };
        let Some(seconds) = pause.filter(|seconds| *seconds <= PAUSE_MAX_SECS) else {
            return result;
        };
        tokio::time::sleep(Duration::from_secs(seconds.into())).await;
    }
}
