//! Decides whether a failed attempt is retried, and computes the backoff.

use std::time::Duration;

use orama_proto::function::FunctionSpec;
use orama_proto::limits::RETRY_BACKOFF_MAX_SECS;

use crate::runtime::GuestError;

/// The time that an invocation may take besides its attempts: for loading its module, and for the network.
const OVERHEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a retry could succeed. Deterministic errors and timeouts are not retried.
pub(super) fn is_retryable(error: &GuestError) -> bool {
    match error {
        GuestError::Exit { .. } => error.expected().is_none(),
        GuestError::Trap(_) | GuestError::HungCall | GuestError::Instance(_) => true,
        GuestError::Timeout { .. }
        | GuestError::LongRequest(_)
        | GuestError::Memory { .. }
        | GuestError::NodeMemory
        | GuestError::Connection(_)
        | GuestError::RequestBody(_)
        | GuestError::OutputTooLarge { .. } => false,
    }
}

/// The exponential backoff before retry number `retry` (0 for the first). A jitter of ±25 % keeps failed invocations
/// from retrying at the same moment. `random` is in 0..=1.
pub(super) fn pause(spec: &FunctionSpec, retry: u32, random: f64) -> Duration {
    let max = f64::from(RETRY_BACKOFF_MAX_SECS);
    let base_secs = f64::from(spec.retry_delay_seconds) * 2_f64.powi(retry.min(30) as i32);
    let jitter = 0.75 + 0.5 * random.clamp(0.0, 1.0);
    Duration::from_secs_f64((base_secs.min(max) * jitter).min(max))
}

/// The pause before retry number `retry` of an event, which stays in its queue meanwhile.
pub(crate) fn backoff_before(spec: &FunctionSpec, retry: u32) -> Duration {
    pause(spec, retry, random())
}

/// The worst-case duration of an invocation: every attempt lasts for `run_time`, every backoff has maximum jitter, and
/// every retry queues for `wait`.
pub(super) fn max_duration(spec: &FunctionSpec, run_time: Duration, wait: Duration) -> Duration {
    let attempt = run_time + cpu_wait(spec, wait);
    let pauses: Duration = (0..spec.retry_count)
        .map(|retry| pause(spec, retry, 1.0).saturating_add(wait))
        .sum();
    attempt * spec.retry_count.saturating_add(1) + pauses + OVERHEAD_TIMEOUT
}

/// How long an attempt may wait for the CPU. It is at least the function's timeout, so that a burst which the node can
/// finish within that time is not rejected.
pub(super) fn cpu_wait(spec: &FunctionSpec, wait: Duration) -> Duration {
    Duration::from_secs(u64::from(spec.timeout_seconds)).max(wait)
}

/// A random number in 0..=1.
pub(crate) fn random() -> f64 {
    crate::secrets::vault::random::number() as f64 / u64::MAX as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_with_jitter_up_to_the_cap() {
        let spec = |delay| FunctionSpec {
            retry_delay_seconds: delay,
            ..FunctionSpec::default()
        };
        for (delay, retry, base_secs) in [(5, 0, 5.0), (5, 1, 10.0), (5, 4, 80.0), (1, 2, 4.0)] {
            let secs = |r| pause(&spec(delay), retry, r).as_secs_f64();
            assert_eq!(secs(0.0), base_secs * 0.75);
            assert_eq!(secs(0.5), base_secs);
            assert_eq!(secs(1.0), base_secs * 1.25);
        }
        assert_eq!(pause(&spec(300), 4, 1.0), Duration::from_secs(300));
        assert_eq!(pause(&spec(300), u32::MAX, 0.0), Duration::from_secs(225));
        for _ in 0..1_000 {
            assert!((0.0..=1.0).contains(&random()));
        }
    }

    #[test]
    fn max_duration_includes_attempts_backoffs_and_waits() {
        let spec = FunctionSpec {
            timeout_seconds: 30,
            retry_count: 2,
            retry_delay_seconds: 4,
            ..FunctionSpec::default()
        };
        let wait = Duration::from_secs(3);
        // 3 × 30 s each of run time and CPU wait, backoffs of 4 s and 8 s plus 25 %, two queue waits, and the overhead.
        assert_eq!(
            max_duration(&spec, Duration::from_secs(30), wait),
            Duration::from_secs(180 + 5 + 10 + 6 + 10)
        );
    }

    #[test]
    fn only_transient_errors_are_retried() {
        let detail = String::new;
        let limit = Duration::from_secs(1);
        assert!(is_retryable(&GuestError::Exit {
            code: 1,
            detail: detail()
        }));
        assert!(is_retryable(&GuestError::Trap(detail())));
        assert!(is_retryable(&GuestError::Instance(detail())));
        assert!(!is_retryable(&GuestError::Timeout { after: limit }));
        assert!(!is_retryable(&GuestError::Memory {
            limit_mb: 1,
            detail: detail()
        }));
        assert!(!is_retryable(&GuestError::NodeMemory));
        assert!(!is_retryable(&GuestError::OutputTooLarge { limit: 1 }));
    }
}
