//! Errors of the cluster, for clients.

use orama_cluster::blobs::TooFewCopies;
use orama_cluster::meta::ConfirmError;
use orama_cluster::pubsub::PublishError;
use orama_cluster::{DataError, LiveError, OperationError};
use orama_proto::log_limiter::LogLimiter;
use orama_proto::{ApiError, ErrorCode};

use super::{disk_full, unavailable};

/// The node could not confirm that its metadata is up to date.
pub(crate) fn confirm(error: &ConfirmError) -> ApiError {
    match error {
        ConfirmError::NoLeader => unavailable(
            "the cluster has no leader that can be reached now, so the response could be stale; try again",
        ),
        ConfirmError::Stopped(cause) => {
            static LIMITER: LogLimiter = LogLimiter::new();
            if LIMITER.due() {
                tracing::error!(cause, "the metadata group has stopped");
            }
            unavailable("the node cannot read its metadata; ask another node")
        }
    }
}

/// Too few nodes hold a module.
pub(crate) fn too_few(error: &TooFewCopies) -> ApiError {
    tracing::warn!(%error, "a module was not deployed");
    let TooFewCopies { held, needed, .. } = error;
    unavailable(format!(
        "the module reached {held} of the {needed} nodes that must hold it; nothing was published, try again"
    ))
}

pub(crate) fn operation(error: OperationError) -> ApiError {
    match error {
        OperationError::Missing(what) => ApiError::not_found(format!("there is no {what}")),
        OperationError::Rejected(why) => ApiError::new(ErrorCode::Conflict, why),
        OperationError::Unavailable(why) => unavailable(why),
    }
}

/// A message was not published.
pub(crate) fn publish(error: &PublishError) -> ApiError {
    match error {
        PublishError::NamespaceDeleted => ApiError::not_found(error.to_string()),
        PublishError::TooLarge { .. } => {
            ApiError::new(ErrorCode::PayloadTooLarge, error.to_string())
        }
    }
}

/// A register of a data group could not be read or written.
pub(crate) fn data(error: DataError) -> ApiError {
    match error {
        DataError::NoGroup(_) => ApiError::not_found(error.to_string()),
        DataError::Differs(None) => ApiError::new(ErrorCode::Conflict, "the register has no value"),
        DataError::Differs(Some(current)) => ApiError::new(
            ErrorCode::Conflict,
            format!("the register's value is {current:?}"),
        ),
        DataError::Unavailable(_) => unavailable(format!("{error}; nothing was changed")),
        DataError::Unknown(group) => unavailable(format!(
            "group {group} did not respond in time; whether this change was made is not known"
        )),
        DataError::Limit { cause, .. } if cause.is_value_size() => {
            ApiError::new(ErrorCode::PayloadTooLarge, error.to_string())
        }
        DataError::Limit { .. } => ApiError::validation(error.to_string()),
        DataError::Stale(_) | DataError::Fenced(_) => unavailable(error.to_string()),
        DataError::Busy(retry_after) => {
            unavailable(error.to_string()).after(retry_after.as_secs_f64().ceil())
        }
        DataError::Full(_) => disk_full(),
        DataError::Stopped { group, why } => {
            tracing::error!(%group, why, "a data group has stopped");
            unavailable(format!(
                "group {group} has stopped on this node; whether this change was made is not known"
            ))
        }
    }
}

/// Live state could not be read or changed.
pub(crate) fn live(error: &LiveError) -> ApiError {
    if *error == LiveError::TooLong {
        return ApiError::new(ErrorCode::PayloadTooLarge, error.to_string());
    }
    let mut api_error = unavailable(error.to_string());
    // An unknown outcome is not retryable, because an increment could be applied twice.
    api_error.retryable = *error != LiveError::Unknown;
    api_error
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_cluster::data::LimitCause;
    use orama_proto::{ContentId, GroupId};

    #[test]
    fn cluster_errors_map_to_their_status_and_message() {
        let status = |error: ApiError| error.code.status();
        let group = GroupId(2);
        assert_eq!(status(data(DataError::NoGroup(group))), 404);
        let differs = data(DataError::Differs(Some("a\"b".into())));
        assert_eq!(differs.message, "the register's value is \"a\\\"b\"");
        assert_eq!(status(differs), 409);
        assert_eq!(status(data(DataError::Differs(None))), 409);
        assert_eq!(status(data(DataError::Unavailable(group))), 503);
        let unknown = data(DataError::Unknown(group));
        assert!(unknown.message.contains("not known") && unknown.retryable);
        let limit = |cause| status(data(DataError::Limit { cause, limit: 1 }));
        assert_eq!(
            (limit(LimitCause::ValueSize), limit(LimitCause::KeySize)),
            (413, 400)
        );
        assert_eq!(status(data(DataError::Full(group))), 507);
        let stopped = data(DataError::Stopped {
            group,
            why: "/secret/path".into(),
        });
        assert!(!stopped.message.contains("/secret"));
        assert_eq!(status(confirm(&ConfirmError::NoLeader)), 503);
        let too_few = too_few(&TooFewCopies {
            cid: ContentId::of(b"x"),
            held: 1,
            needed: 2,
        });
        assert!(too_few.message.contains("1 of the 2"));
        assert_eq!((status(too_few.clone()), too_few.retryable), (503, true));
        let text = String::from;
        assert_eq!(
            status(operation(OperationError::Missing(text("node x")))),
            404
        );
        assert_eq!(status(operation(OperationError::Rejected(text("no")))), 409);
        assert_eq!(
            status(operation(OperationError::Unavailable(text("no")))),
            503
        );
    }
}
