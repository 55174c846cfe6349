//! The requests and responses of the host function `workflow_step`.

use std::time::Duration;

use orama_proto::sql::SqlError;
use orama_proto::{ApiError, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::events::options::duration;

const RETRIES_DEFAULT: u32 = 3;
const RETRIES_MAX: u32 = 100;
const BACKOFF_DEFAULT: Duration = Duration::from_secs(1);
/// The backoff doubles up to this, unless it starts higher.
const BACKOFF_MAX: Duration = Duration::from_secs(3_600);

/// `failures` is the number of failed steps that the workflow had seen when it called the step.
#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum Request {
    Load {
        /// The SDK runs steps in parallel, delivers their results in the recorded order, and polls waiting steps.
        #[serde(default)]
        ordered: bool,
    },
    Poll {},
    /// Asks whether the instance may wait for the next step, instead of suspending the run.
    Stay {},
    Begin {
        name: String,
        retries: Option<u32>,
        backoff: Option<String>,
        timeout: Option<String>,
        failures: Option<usize>,
    },
    End {
        name: String,
    },
    Fail {
        name: String,
        error: String,
        retries: Option<u32>,
        backoff: Option<String>,
    },
    Transaction {
        name: String,
        failures: Option<usize>,
    },
    Sleep {
        name: String,
        delay: Option<String>,
        at: Option<Timestamp>,
        failures: Option<usize>,
    },
    Wait {
        name: String,
        signal: Option<String>,
        timeout: Option<String>,
        failures: Option<usize>,
    },
}

/// Times are in microseconds since the Unix epoch.
#[derive(Serialize)]
#[serde(tag = "state", rename_all = "lowercase")]
pub(in crate::events) enum StepResponse {
    Loaded {
        id: String,
        input: Box<RawValue>,
        /// With `ordered`: the finished steps, in the order in which they finished.
        order: Vec<String>,
        /// The time after which no step is admitted in this invocation.
        yield_ms: u128,
    },
    Done {
        output: Box<RawValue>,
    },
    /// The step has failed and has no retries left. The workflow may handle the failure.
    Failed {
        error: String,
        /// The payload of `fail`.
        #[serde(skip_serializing_if = "Option::is_none")]
        details: Option<Box<RawValue>>,
    },
    /// The SDK must run the step's code, and report its result.
    Run {
        attempt: u32,
        key: String,
        timeout_ms: u128,
    },
    /// With `ordered`: the step waits, or no waiting step is due. The SDK must poll after `poll_ms`, or suspend the run
    /// until `until`.
    Waiting {
        until: u64,
        poll_ms: u128,
    },
    /// The SDK must repeat the request of this waiting step.
    Due {
        name: String,
    },
    /// The invocation must end. The run continues at this time.
    Suspended {
        until: u64,
    },
    /// The workflow has broken a rule, and its run fails.
    Aborted {
        error: String,
    },
}

/// Why a step has no result.
pub(super) enum Interruption {
    /// A failure of the platform, which the workflow must not mistake for a failure of its step.
    Database(SqlError),
    Rule(String),
}

pub(super) type Response = Result<StepResponse, Interruption>;

impl From<SqlError> for Interruption {
    fn from(error: SqlError) -> Self {
        Self::Database(error)
    }
}

impl From<ApiError> for Interruption {
    fn from(error: ApiError) -> Self {
        Self::Rule(error.message)
    }
}

pub(super) fn raw(json: String) -> Result<Box<RawValue>, Interruption> {
    RawValue::from_string(json).map_err(|_| Interruption::Rule("a stored value is not JSON".into()))
}

/// The pause between this attempt and the next, if there is one.
pub(super) fn retry_pause(
    attempt: u32,
    retries: Option<u32>,
    backoff: Option<&str>,
) -> Result<Option<Duration>, ApiError> {
    let retries = retries.unwrap_or(RETRIES_DEFAULT);
    if retries > RETRIES_MAX {
        let message = format!("a step may have at most {RETRIES_MAX} retries");
        return Err(ApiError::validation(message));
    }
    let initial = backoff.map_or(Ok(BACKOFF_DEFAULT), |text| duration("backoff", text))?;
    let doubled = initial.saturating_mul(2_u32.saturating_pow(attempt.saturating_sub(1)));
    Ok((attempt <= retries).then(|| doubled.min(BACKOFF_MAX.max(initial))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_doubles_up_to_an_hour_until_the_retries_are_used_up() {
        let pause = |attempt, retries, backoff| {
            retry_pause(attempt, retries, backoff)
                .ok()
                .map(|p| p.map(|p| p.as_secs()))
        };
        let defaults = [1, 2, 3, 4].map(|attempt| pause(attempt, None, None).flatten());
        assert_eq!(defaults, [Some(1), Some(2), Some(4), None]);
        assert_eq!(pause(100, Some(100), Some("1m")), Some(Some(3_600)));
        assert_eq!(pause(2, Some(5), Some("1d")), Some(Some(86_400)));
        assert_eq!(pause(1, Some(0), None), Some(None));
        assert_eq!(
            (pause(1, Some(101), None), pause(1, None, Some("soon"))),
            (None, None)
        );
    }
}
