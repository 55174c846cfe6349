//! Checks the options of invocations, runs and steps, and keeps the quota and the ids that they use.

use std::time::Duration;

use orama_proto::limits::{
    DELAY_MAX_DAYS, DURABLE_NAME_MAX_BYTES, DURABLE_SHARE, INVOCATION_ID_KEPT_HOURS,
};
use orama_proto::quantities::parse_duration;
use orama_proto::sql::{SqlError, SqlOp};
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, Timestamp};
use serde::Deserialize;

use super::Inner;
use super::outcome::after;
use super::queue::{integer, text};
use crate::database::{self, platform_op};

pub(super) const DELAY_MAX: Duration = Duration::from_secs(DELAY_MAX_DAYS * 86_400);
const OVER_QUOTA: &str = "NOT NULL constraint failed: _orama_dispatch.bytes";
const OVER_QUOTA_RETRY_SECS: f64 = 60.0;
const ID_TAKEN: &str = "UNIQUE constraint failed: _orama_invocation_ids";

/// Checks an id, a key, or the name of a step or signal.
pub(super) fn check_name(what: &str, name: &str) -> Result<(), ApiError> {
    let is_valid =
        (1..=DURABLE_NAME_MAX_BYTES).contains(&name.len()) && !name.contains(char::is_control);
    match is_valid {
        true => Ok(()),
        false => Err(ApiError::validation(format!(
            "{what} must have 1 to {DURABLE_NAME_MAX_BYTES} bytes, and no control characters"
        ))),
    }
}

pub(super) fn duration(what: &str, text: &str) -> Result<Duration, ApiError> {
    let duration = parse_duration(text).filter(|duration| *duration <= DELAY_MAX);
    duration.ok_or_else(|| {
        ApiError::validation(format!(
            "{what} must be a duration such as 500ms, 30s, 1m30s, 2h or 3d, and at most {DELAY_MAX_DAYS}d"
        ))
    })
}

/// The time that `delay` or `at` names, if it is in the future.
pub(super) fn due_time(
    delay: Option<&str>,
    at: Option<Timestamp>,
    now: Timestamp,
) -> Result<Option<Timestamp>, ApiError> {
    let due = match (delay, at) {
        (Some(_), Some(_)) => return Err(ApiError::validation("set either delay or at, not both")),
        (Some(delay), None) => Some(after(now, duration("delay", delay)?)),
        (None, Some(at)) if at > after(now, DELAY_MAX) => {
            let message = format!("{at} is more than {DELAY_MAX_DAYS} days from now");
            return Err(ApiError::validation(message));
        }
        (None, at) => at,
    };
    Ok(due.filter(|due| *due > now))
}

/// The statements that fail if the function has had an invocation with this id lately.
pub(super) fn take_id(
    function: &FunctionName,
    id: &str,
    event: &str,
    now: Timestamp,
    due: Timestamp,
) -> [SqlOp; 2] {
    let expires = after(due, Duration::from_secs(INVOCATION_ID_KEPT_HOURS * 3_600));
    let (function, id) = (text(function.as_str()), text(id));
    [
        platform_op(
            "DELETE FROM _orama_invocation_ids WHERE function = ?1 AND id = ?2 AND expires < ?3",
            vec![function.clone(), id.clone(), integer(now.0)],
        ),
        platform_op(
            "INSERT INTO _orama_invocation_ids (function, id, event, expires) VALUES (?1, ?2, ?3, ?4)",
            vec![function, id, text(event), integer(expires.0)],
        ),
    ]
}

pub(super) fn is_id_taken(error: &SqlError) -> bool {
    error.message.contains(ID_TAKEN)
}

/// The statement that fails if delayed invocations, ids and runs use more than `quota` bytes.
pub(super) fn check_durable_bytes(quota: u64) -> SqlOp {
    let sql = "UPDATE _orama_dispatch SET bytes = NULL WHERE bytes > ?1";
    platform_op(sql, vec![integer(quota)])
}

pub(super) fn is_over_quota(error: &SqlError) -> bool {
    error.message.contains(OVER_QUOTA)
}

impl Inner {
    /// The invocation that has taken an id.
    pub(super) async fn holder_of(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        id: &str,
    ) -> Result<String, ApiError> {
        #[derive(Deserialize)]
        struct Row {
            event: String,
        }
        let sql = "SELECT event FROM _orama_invocation_ids WHERE function = ?1 AND id = ?2";
        let found = self
            .queue
            .rows::<Row>(namespace, sql, vec![text(function.as_str()), text(id)]);
        let found = found
            .await
            .map_err(|error| database::api_error(&error))?
            .pop();
        let expired =
            || crate::errors::unavailable("the id has just expired; nothing was queued".to_owned());
        found.map(|row| row.event).ok_or_else(expired)
    }

    /// The statement that fails if delayed invocations, ids and runs exceed their quota.
    pub(super) fn check_quota(&self, namespace: &Namespace) -> SqlOp {
        check_durable_bytes(self.queue.sql.max_bytes_of(namespace) / DURABLE_SHARE)
    }

    /// The error for the client if that statement has failed.
    pub(super) fn over_quota(&self, error: &SqlError) -> Option<ApiError> {
        is_over_quota(error).then(|| {
            self.metrics.durable_over_quota.inc();
            let message = "delayed invocations, invocation ids and workflow runs have used up their quota, a quarter \
                of the database's size limit; cancel or delete some";
            ApiError::new(ErrorCode::RateLimited, message).after(OVER_QUOTA_RETRY_SECS)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_due_time_is_in_the_next_year_and_a_past_one_means_now() {
        let now = Timestamp(5_000_000);
        let due =
            |delay, at: Option<u64>| due_time(delay, at.map(Timestamp), now).map_err(|e| e.code);
        assert_eq!(due(Some("1500ms"), None), Ok(Some(Timestamp(6_500_000))));
        assert_eq!(due(Some("366d"), None), Ok(Some(after(now, DELAY_MAX))));
        for immediate in [due(None, None), due(Some("0s"), None), due(None, Some(1))] {
            assert_eq!(immediate, Ok(None));
        }
        let too_late = Some(after(now, DELAY_MAX).0 + 1);
        for (delay, at) in [
            (Some("367d"), None),
            (Some("-1s"), None),
            (None, too_late),
            (Some("1s"), Some(1)),
        ] {
            assert_eq!(due(delay, at), Err(ErrorCode::ValidationFailed));
        }
    }
}
