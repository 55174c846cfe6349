//! Errors for clients that all features share. A service's own errors are in its `errors.rs`.

mod cluster;
mod module;

use orama_cluster::{JournalError, ProposeError};
use orama_proto::command::MetaRejection;
use orama_proto::log_limiter::LogLimiter;
use orama_proto::{ApiError, ErrorCode, FunctionName, RequestId};

use crate::runtime::GuestError;

pub(crate) use cluster::{confirm, data, live, operation, publish, too_few};
pub(crate) use module::{LoadError, blob_at_deploy, module_at_deploy, module_at_invoke};

/// Seconds after which a client should repeat a request that this node could not serve now.
const RETRY_AFTER_SECS: f64 = 1.0;

pub(crate) fn internal() -> ApiError {
    ApiError::new(
        ErrorCode::Internal,
        "an internal error; the node's log has the cause",
    )
}

pub(crate) fn disk_full() -> ApiError {
    ApiError::new(
        ErrorCode::StorageQuotaExceeded,
        "the node's disk is full; nothing was stored",
    )
}

pub(crate) fn unavailable(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, message).after(RETRY_AFTER_SECS)
}

/// The error of a node that cannot unwrap the cluster's rotated keys.
pub(crate) fn no_signing_key() -> ApiError {
    unavailable("this node lacks the master key that wraps the signing keys")
}

fn unavailable_without_retry(message: String) -> ApiError {
    ApiError {
        retryable: false,
        ..ApiError::new(ErrorCode::ServiceUnavailable, message)
    }
}

/// Maps a guest's failure: 504 for a timeout, 503 if the node lacks memory or cannot create an instance, else 500.
pub(crate) fn guest(error: &GuestError, request_id: &RequestId, name: &FunctionName) -> ApiError {
    let describe = |cause: String| {
        format!("execution error for function '{name}' (request {request_id}): {cause}")
    };
    match error {
        GuestError::Timeout { after } => ApiError::new(
            ErrorCode::Timeout,
            describe(format!("{error} (limit {} s)", after.as_secs())),
        ),
        GuestError::LongRequest(_) => {
            ApiError::new(ErrorCode::Timeout, describe(error.to_string()))
        }
        GuestError::Exit { .. }
        | GuestError::Trap(_)
        | GuestError::HungCall
        | GuestError::Memory { .. }
        | GuestError::OutputTooLarge { .. } => ApiError::new(
            ErrorCode::FunctionExecutionFailed,
            describe(error.to_string()),
        ),
        GuestError::RequestBody(error) => error.clone().into(),
        // The function has already started, so a retry would run it twice.
        GuestError::Connection(limit) => ApiError {
            retryable: false,
            retry_after: None,
            ..(*limit).into()
        },
        GuestError::NodeMemory => {
            // Not retryable: the function has already started, so a retry would run it twice.
            unavailable_without_retry(describe(error.to_string()))
        }
        GuestError::Instance(cause) => {
            static LIMITER: LogLimiter = LogLimiter::new();
            if LIMITER.due() {
                tracing::warn!(%request_id, function = %name, cause, "failed to create an instance");
            }
            unavailable(describe(
                "failed to create an instance; try again".to_owned(),
            ))
        }
    }
}

/// A function is not known here, and the node could not confirm that its metadata is up to date.
pub(crate) fn unconfirmed(missing: &ApiError) -> ApiError {
    unavailable(format!(
        "{}; this could not be confirmed, because the cluster's leader does not respond",
        missing.message
    ))
}

/// A node stopped responding while it ran an invocation. This is not retryable, because the function could run twice.
pub(crate) fn node_lost(node: &str, request_id: &RequestId, name: &FunctionName) -> ApiError {
    unavailable_without_retry(format!(
        "node {node:?} stopped responding while it ran function '{name}' (request {request_id}); the function \
             may have run. With an Idempotency-Key it would have been retried"
    ))
}

/// It is not known whether a change was made. This is not retryable, because a second request may make it
/// twice.
fn outcome_unknown(reason: &str) -> ApiError {
    let message = format!("{reason}; whether this change was made is not known");
    unavailable_without_retry(message)
}

/// A change of the metadata was not made, or may not have been.
pub(crate) fn propose(error: ProposeError) -> ApiError {
    match error {
        ProposeError::Rejected(rejection) => rejected(&rejection),
        ProposeError::NoLeader => unavailable("the cluster has no leader now; nothing was changed"),
        ProposeError::Full => {
            tracing::error!("the disk that holds the Raft log is full");
            disk_full()
        }
        ProposeError::Stopped(cause) => {
            tracing::error!(cause, "the metadata group has stopped");
            outcome_unknown("the node cannot write its metadata")
        }
        ProposeError::Unknown(cause) => {
            tracing::warn!(cause, "the outcome of a change is unknown");
            outcome_unknown("the leader did not respond")
        }
        ProposeError::UpgradeRequired(_) => unavailable(
            "some nodes of this cluster still run an older release; this works once all are upgraded",
        ),
        ProposeError::AuditBacklog => unavailable(
            "too many changes wait for the audit log, whose database cannot be written now; nothing was changed",
        ),
        ProposeError::TooLarge { bytes, limit } => ApiError::new(
            ErrorCode::PayloadTooLarge,
            format!("the change has {bytes} bytes, the limit is {limit}"),
        ),
    }
}

fn rejected(rejection: &MetaRejection) -> ApiError {
    match rejection {
        MetaRejection::Missing { what, name } => not_found(what, name),
        MetaRejection::Exists { .. }
        | MetaRejection::Conflict { .. }
        | MetaRejection::Canary(_) => ApiError::new(ErrorCode::Conflict, rejection.to_string()),
        MetaRejection::ExceedsParent => ApiError::new(ErrorCode::Forbidden, rejection.to_string()),
        // A conflict rather than a rate limit, because retries keep failing until something is deleted.
        MetaRejection::LimitReached { .. } => {
            ApiError::new(ErrorCode::Conflict, format!("limit reached: {rejection}"))
        }
    }
}

/// For example `Function not found: "x"`.
pub(crate) fn not_found(what: &str, name: &str) -> ApiError {
    let mut chars = what.chars();
    let first = chars.next().map(|c| c.to_ascii_uppercase());
    let what: String = first.into_iter().chain(chars).collect();
    ApiError::not_found(format!("{what} not found: {name:?}"))
}

/// Records could not be read.
pub(crate) fn journal(error: &JournalError) -> ApiError {
    tracing::error!(%error, "the journal cannot be read");
    internal()
}

/// An internal fault; `what` is for the log.
pub(crate) fn unexpected(what: &str) -> ApiError {
    tracing::error!(what, "an internal error");
    internal()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use orama_cluster::BlobError;
    use orama_proto::ContentId;

    use super::*;
    use crate::runtime::ModuleError;

    #[test]
    fn guest_errors_have_the_documented_text_and_code() {
        let id = RequestId::from("r-1");
        let name = FunctionName::parse("hello").unwrap();
        let mapped = |error| guest(&error, &id, &name);
        let timeout = mapped(GuestError::Timeout {
            after: Duration::from_secs(2),
        });
        assert_eq!(
            timeout.message,
            "execution error for function 'hello' (request r-1): function execution timeout (limit 2 s)"
        );
        assert_eq!(
            (timeout.code, timeout.code.status()),
            (ErrorCode::Timeout, 504)
        );
        let memory = mapped(GuestError::Memory {
            limit_mb: 64,
            detail: String::new(),
        });
        assert_eq!(memory.code, ErrorCode::FunctionExecutionFailed);
        assert!(memory.message.ends_with("memory limit exceeded (64 MB)"));
        let node_memory = mapped(GuestError::NodeMemory);
        assert_eq!(node_memory.code, ErrorCode::ServiceUnavailable);
        assert!(!node_memory.retryable);
        let instance = mapped(GuestError::Instance("/var/lib/orama: mmap".into()));
        assert_eq!(instance.code, ErrorCode::ServiceUnavailable);
        assert!(!instance.message.contains("/var") && instance.retryable);
    }

    #[test]
    fn change_with_unknown_outcome_is_not_retryable() {
        let unknown = propose(ProposeError::Unknown("lost".into()));
        assert!(unknown.message.contains("not known") && !unknown.retryable);
        assert!(unknown.retry_after.is_none());
        let rejected = propose(ProposeError::NoLeader);
        assert!(rejected.retryable && rejected.retry_after.is_some());
    }

    #[test]
    fn metadata_rejections_map_to_their_codes() {
        let code = |rejection| propose(ProposeError::Rejected(rejection));
        let text = String::from;
        let missing = code(MetaRejection::Missing {
            what: text("secret"),
            name: text("A"),
        });
        assert_eq!(missing.code, ErrorCode::NotFound);
        assert_eq!(missing.message, "Secret not found: \"A\"");
        let exists = code(MetaRejection::Exists {
            what: text("namespace"),
            name: text("aa"),
        });
        assert_eq!(exists.code, ErrorCode::Conflict);
        let limit = code(MetaRejection::LimitReached {
            what: text("secrets"),
            limit: 1_000,
        });
        assert!(limit.code == ErrorCode::Conflict && limit.message.contains("1000"));
        assert_eq!(propose(ProposeError::Full).code.status(), 507);
        assert_eq!(propose(ProposeError::NoLeader).code.status(), 503);
        assert_eq!(
            propose(ProposeError::TooLarge { bytes: 2, limit: 1 })
                .code
                .status(),
            413
        );
    }

    #[test]
    fn internal_causes_are_hidden_from_clients() {
        let cid = ContentId::of(b"x");
        let io = || BlobError::Io {
            cid,
            source: std::io::Error::other("/secret/path"),
        };
        for error in [
            blob_at_deploy(&io()),
            propose(ProposeError::Stopped("/secret/path".into())),
            journal(&JournalError::Storage("/secret/path".into())),
            crate::secrets::api_error(&crate::secrets::VaultError::Unavailable(
                "/secret/path".into(),
            )),
            module_at_deploy(ModuleError::Unavailable("/secret/path".into())),
            unexpected("/secret/path"),
        ] {
            assert!(!error.message.contains("/secret"), "{error}");
            assert!(error.code.status() >= 500);
        }
        let invalid = module_at_deploy(ModuleError::Invalid("`module[x]`".into()));
        assert_eq!(
            (invalid.code.status(), &*invalid.message),
            (400, "`module[x]`")
        );
    }
}
