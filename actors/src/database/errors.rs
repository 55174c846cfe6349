//! Errors of SQL, for clients of the HTTP API.

use orama_proto::log_limiter::LogLimiter;
use orama_proto::sql::{SqlCode, SqlError};
use orama_proto::{ApiError, ErrorCode};

use crate::errors::{internal, unavailable};

/// Whether an entry ran out of steps or memory, so that a smaller one may succeed.
pub(crate) fn is_too_expensive(error: &SqlError) -> bool {
    matches!(
        error.code,
        SqlCode::DeadlineExceeded | SqlCode::PayloadTooLarge
    )
}

/// Converts the error of a failed statement or an unreachable database.
///
/// A statement that ran out of time or steps will do so again, so this error is not retryable. Neither is a
/// write that may have happened.
pub fn api_error(error: &SqlError) -> ApiError {
    let converted = |code| ApiError::new(code, error.message.clone());
    match error.code {
        SqlCode::InvalidArgument | SqlCode::TooManyStatements => {
            converted(ErrorCode::ValidationFailed)
        }
        SqlCode::PayloadTooLarge => converted(ErrorCode::PayloadTooLarge),
        SqlCode::ConstraintViolation => converted(ErrorCode::Conflict),
        SqlCode::DeadlineExceeded => ApiError {
            retryable: false,
            ..converted(ErrorCode::Timeout)
        },
        SqlCode::Unavailable | SqlCode::Stale => {
            let converted = unavailable(error.message.clone());
            match error.retry_after {
                Some(seconds) => converted.after(seconds as f64),
                None => converted,
            }
        }
        SqlCode::OutcomeUnknown => ApiError {
            retryable: false,
            ..converted(ErrorCode::ServiceUnavailable)
        },
        SqlCode::StorageQuotaExceeded => converted(ErrorCode::StorageQuotaExceeded),
        SqlCode::Internal => {
            static LIMITER: LogLimiter = LogLimiter::new();
            if LIMITER.due() {
                tracing::error!(error = error.message, "an SQL database failed");
            }
            internal()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_has_its_status() {
        for (code, status, retryable) in [
            (SqlCode::InvalidArgument, 400, false),
            (SqlCode::TooManyStatements, 400, false),
            (SqlCode::PayloadTooLarge, 413, false),
            (SqlCode::ConstraintViolation, 409, false),
            (SqlCode::DeadlineExceeded, 504, false),
            (SqlCode::Unavailable, 503, true),
            (SqlCode::Stale, 503, true),
            (SqlCode::OutcomeUnknown, 503, false),
            (SqlCode::StorageQuotaExceeded, 507, false),
            (SqlCode::Internal, 500, false),
        ] {
            let error = api_error(&SqlError::new(code, "/why"));
            assert_eq!(
                (error.code.status(), error.retryable),
                (status, retryable),
                "{code:?}"
            );
            assert_eq!(error.message.contains("/why"), status != 500, "{code:?}");
            assert_eq!(error.retry_after.is_some(), retryable);
        }
    }
}
