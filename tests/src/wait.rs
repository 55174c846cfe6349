//! Waits for a condition.

use std::time::{Duration, Instant};

use crate::PATIENCE;

/// Repeats an attempt until it succeeds. After [`PATIENCE`], the test fails with the attempt's last complaint.
pub async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(complaint) => assert!(began.elapsed() < PATIENCE, "timed out: {complaint}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The pause before the next poll of a wait. It grows with the wait, so that a long one takes little CPU time.
pub fn backoff(began: Instant) -> Duration {
    (began.elapsed() / 8).clamp(Duration::from_millis(10), Duration::from_millis(250))
}
