//! Errors for callers when a database could not be reached. A failed write always says whether it may have
//! happened.

use std::time::Duration;

use orama_cluster::DataError;
use orama_proto::Namespace;
use orama_proto::log_limiter::LogLimiter;
use orama_proto::sql::{SqlCode, SqlError, SqlHint};

pub(super) const NOTHING_CHANGED: &str = "nothing was changed";
const OUTCOME_UNKNOWN: &str = "whether it was written is not known";

/// The error for a write that was not acknowledged.
pub(crate) fn write_failed(error: DataError) -> SqlError {
    let unavailable =
        |why: &str| SqlError::new(SqlCode::Unavailable, format!("{why}; {NOTHING_CHANGED}"));
    match error {
        DataError::Unavailable(_) => {
            unavailable("the database has no leader that can be reached now")
        }
        DataError::Unknown(_) => write_timeout(),
        DataError::Limit { .. } => SqlError::new(
            SqlCode::PayloadTooLarge,
            format!("{error}; {NOTHING_CHANGED}"),
        ),
        DataError::Fenced(why) => unavailable(&format!(
            "the database replica for this request is being rebuilt ({why})"
        )),
        DataError::Stale(why) => unavailable(&why),
        DataError::Busy(retry_after) => busy(unavailable(&error.to_string()), retry_after),
        DataError::Full(group) => {
            static LIMITER: LogLimiter = LogLimiter::new();
            if LIMITER.due() {
                tracing::error!(%group, "the disk of a data group's leader is full");
            }
            SqlError::new(
                SqlCode::StorageQuotaExceeded,
                format!("the disk of the database's leader is full; {NOTHING_CHANGED}"),
            )
        }
        DataError::NoGroup(_) | DataError::Differs(_) => unexpected(&error),
        DataError::Stopped { .. } => unavailable(stopped(&error)),
    }
}

/// The error message for a guest. Its hint names the host function to use instead.
pub(crate) fn guest_message(error: &SqlError) -> String {
    error.message_with_hint(|hint| match hint {
        SqlHint::Execute => "db_execute_v2",
        SqlHint::Query => "db_query_v2",
        SqlHint::Transaction => "db_transaction",
    })
}

/// The error for a failed read.
pub(crate) fn read_failed(error: DataError) -> SqlError {
    let unavailable = |why: &str| SqlError::new(SqlCode::Unavailable, why);
    match error {
        DataError::Unavailable(_) => {
            unavailable("no eligible replica of the database can be reached now")
        }
        DataError::Unknown(_) => read_timeout(),
        DataError::Limit { .. } => SqlError::new(SqlCode::PayloadTooLarge, error.to_string()),
        DataError::Fenced(_) => unavailable(&error.to_string()),
        DataError::Stale(_) => SqlError::new(SqlCode::Stale, error.to_string()),
        DataError::NoGroup(_) | DataError::Differs(_) => unexpected(&error),
        DataError::Busy(retry_after) => busy(unavailable(&error.to_string()), retry_after),
        DataError::Full(_) => unavailable("the disk of a node that serves the database is full"),
        DataError::Stopped { .. } => unavailable(stopped(&error)),
    }
}

/// Adds the time after which the caller should retry.
fn busy(error: SqlError, retry_after: Duration) -> SqlError {
    SqlError {
        retry_after: Some(retry_after.as_secs_f64().ceil() as u64),
        ..error
    }
}

/// A write timed out.
pub(super) fn write_timeout() -> SqlError {
    let message = format!("the database did not respond in time; {OUTCOME_UNKNOWN}");
    SqlError::new(SqlCode::OutcomeUnknown, message)
}

/// A read timed out.
pub(super) fn read_timeout() -> SqlError {
    SqlError::new(SqlCode::Unavailable, "the database did not respond in time")
}

/// It could not be confirmed whether the namespace exists.
pub(super) fn unconfirmed(namespace: &Namespace) -> SqlError {
    SqlError::new(
        SqlCode::Unavailable,
        format!(
            "namespace {:?} is not known here, and the cluster's leader does not respond; {NOTHING_CHANGED}",
            namespace.as_str()
        ),
    )
}

/// The namespace was deleted or never existed.
pub(super) fn no_namespace(namespace: &Namespace) -> SqlError {
    SqlError::invalid(format!("there is no namespace {:?}", namespace.as_str()))
}

/// Logs the cause and returns the message for the caller.
fn stopped(error: &DataError) -> &'static str {
    static LIMITER: LogLimiter = LogLimiter::new();
    if LIMITER.due() {
        tracing::error!(%error, "a data group has stopped");
    }
    "the database has stopped on this node; another node may serve it"
}

fn unexpected(error: &DataError) -> SqlError {
    static LIMITER: LogLimiter = LogLimiter::new();
    if LIMITER.due() {
        tracing::error!(%error, "the database returned an unexpected response");
    }
    SqlError::new(
        SqlCode::Internal,
        "an internal error; the node's log has the cause",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::GroupId;

    fn all() -> Vec<DataError> {
        let group = GroupId(3);
        vec![
            DataError::NoGroup(group),
            DataError::Differs(None),
            DataError::Unavailable(group),
            DataError::Unknown(group),
            DataError::Limit {
                cause: orama_cluster::data::LimitCause::EntrySize,
                limit: 7,
            },
            DataError::Stale("3 s behind".into()),
            DataError::Fenced("it differed".into()),
            DataError::Full(group),
            DataError::Busy(std::time::Duration::from_secs(7)),
            DataError::Stopped {
                group,
                why: "/secret/path".into(),
            },
        ]
    }

    #[test]
    fn write_errors_state_whether_the_write_may_have_happened() {
        for error in all() {
            let may_have_written = matches!(error, DataError::Unknown(_));
            let internal = matches!(error, DataError::NoGroup(_) | DataError::Differs(_));
            let converted = write_failed(error);
            assert_eq!(
                converted.code == SqlCode::OutcomeUnknown,
                may_have_written,
                "{converted:?}"
            );
            let ending = if may_have_written {
                OUTCOME_UNKNOWN
            } else {
                NOTHING_CHANGED
            };
            assert!(
                internal || converted.message.ends_with(ending),
                "{converted:?}"
            );
            assert!(!converted.message.contains("/secret"), "{converted:?}");
        }
        assert_eq!(write_timeout().code, SqlCode::OutcomeUnknown);
    }

    #[test]
    fn read_errors_mention_neither_writes_nor_paths() {
        for error in all() {
            let stale = matches!(error, DataError::Stale(_));
            let converted = read_failed(error);
            assert_eq!(converted.code == SqlCode::Stale, stale, "{converted:?}");
            assert!(!converted.message.contains("written"), "{converted:?}");
            assert!(!converted.message.contains("/secret"), "{converted:?}");
        }
        assert_eq!(read_timeout().code, SqlCode::Unavailable);
    }
}
