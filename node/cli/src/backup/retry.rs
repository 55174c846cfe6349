//! Repeats requests while a node restarts or a leader changes.

use std::time::Duration;

use crate::error::{CliError, Result};

pub const ATTEMPTS: u32 = 6;
pub const DELAY: Duration = Duration::from_secs(3);

pub fn has_status(error: &CliError, status: u16) -> bool {
    matches!(error, CliError::Api(failure) if failure.status == status)
}

pub fn is_temporary(error: &CliError) -> bool {
    match error {
        CliError::Api(failure) => matches!(failure.status, 429 | 502 | 503 | 504),
        CliError::Unreachable { .. } | CliError::BadResponse { .. } => true,
        _ => false,
    }
}

/// Runs `attempt` again after a temporary error. It must be safe to repeat after an unknown outcome.
pub async fn retrying<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    for _ in 1..ATTEMPTS {
        match attempt().await {
            Err(error) if is_temporary(&error) => tokio::time::sleep(DELAY).await,
            result => return result,
        }
    }
    attempt().await
}
