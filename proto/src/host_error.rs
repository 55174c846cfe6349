//! Why a host function has failed, as a guest reads it with `last_error`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sql::{SqlCode, SqlError};
use crate::{ApiError, ErrorCode, NameError};

/// The codes that functions get. They are those of SQL and of invocations in Orama Network.
// Nodes send these to each other by index, so append new ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum HostErrorCode {
    InvalidArgument,
    PayloadTooLarge,
    NotFound,
    AuthForbidden,
    Conflict,
    RateLimited,
    StorageQuotaExceeded,
    Unavailable,
    DeadlineExceeded,
    Unsupported,
    Internal,
    ConstraintViolation,
    TooManyStatements,
}

/// The failure of a host function.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, thiserror::Error)]
#[error("{message}")]
pub struct HostError {
    pub code: HostErrorCode,
    /// The cause, for the function's author.
    pub message: String,
    /// Whether the call may have had its effect nevertheless.
    pub outcome_unknown: bool,
}

impl HostError {
    pub fn new(code: HostErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            outcome_unknown: false,
        }
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(HostErrorCode::InvalidArgument, message)
    }

    pub fn too_large(message: impl Into<String>) -> Self {
        Self::new(HostErrorCode::PayloadTooLarge, message)
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(HostErrorCode::Unavailable, message)
    }

    #[must_use]
    pub fn with_unknown_outcome(mut self) -> Self {
        self.outcome_unknown = true;
        self
    }
}

impl From<ApiError> for HostError {
    fn from(error: ApiError) -> Self {
        let code = match error.code {
            ErrorCode::ValidationFailed
            | ErrorCode::MethodNotAllowed
            | ErrorCode::ConfirmationRequired => HostErrorCode::InvalidArgument,
            ErrorCode::PayloadTooLarge => HostErrorCode::PayloadTooLarge,
            ErrorCode::NotFound => HostErrorCode::NotFound,
            ErrorCode::Unauthorized
            | ErrorCode::Forbidden
            | ErrorCode::FunctionNotDirectlyInvocable => HostErrorCode::AuthForbidden,
            ErrorCode::Conflict => HostErrorCode::Conflict,
            ErrorCode::RateLimited => HostErrorCode::RateLimited,
            ErrorCode::StorageQuotaExceeded => HostErrorCode::StorageQuotaExceeded,
            ErrorCode::ServiceUnavailable
            | ErrorCode::FunctionUnavailable
            | ErrorCode::UpstreamFailed => HostErrorCode::Unavailable,
            ErrorCode::Timeout => HostErrorCode::DeadlineExceeded,
            ErrorCode::Internal
            | ErrorCode::FunctionExecutionFailed
            | ErrorCode::FunctionDeployFailed => HostErrorCode::Internal,
        };
        Self {
            code,
            message: error.message,
            // The API forbids a retry exactly if the first attempt may have succeeded.
            outcome_unknown: code == HostErrorCode::Unavailable && !error.retryable,
        }
    }
}

impl From<&SqlError> for HostError {
    fn from(error: &SqlError) -> Self {
        let code = match error.code {
            SqlCode::TooManyStatements => HostErrorCode::TooManyStatements,
            SqlCode::PayloadTooLarge => HostErrorCode::PayloadTooLarge,
            SqlCode::DeadlineExceeded => HostErrorCode::DeadlineExceeded,
            SqlCode::Unavailable | SqlCode::OutcomeUnknown | SqlCode::Stale => {
                HostErrorCode::Unavailable
            }
            SqlCode::ConstraintViolation => HostErrorCode::ConstraintViolation,
            SqlCode::InvalidArgument => HostErrorCode::InvalidArgument,
            SqlCode::StorageQuotaExceeded => HostErrorCode::StorageQuotaExceeded,
            SqlCode::Internal => HostErrorCode::Internal,
        };
        Self {
            code,
            message: error.message.clone(),
            outcome_unknown: error.code == SqlCode::OutcomeUnknown,
        }
    }
}

impl From<NameError> for HostError {
    fn from(error: NameError) -> Self {
        Self::invalid(error.to_string())
    }
}

/// For the results that have only a message, such as the last frame of an operation.
impl From<HostError> for String {
    fn from(error: HostError) -> Self {
        error.message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sql_errors_keep_the_codes_of_their_envelopes() {
        for code in [
            SqlCode::TooManyStatements,
            SqlCode::PayloadTooLarge,
            SqlCode::DeadlineExceeded,
            SqlCode::Unavailable,
            SqlCode::OutcomeUnknown,
            SqlCode::Stale,
            SqlCode::ConstraintViolation,
            SqlCode::InvalidArgument,
            SqlCode::StorageQuotaExceeded,
            SqlCode::Internal,
        ] {
            let error = HostError::from(&SqlError::new(code, "why"));
            assert_eq!(serde_json::json!(error.code), code.as_str());
            assert_eq!(error.outcome_unknown, code == SqlCode::OutcomeUnknown);
        }
    }

    #[test]
    fn an_outage_that_forbids_a_retry_has_an_unknown_outcome() {
        let mut error = ApiError::new(ErrorCode::ServiceUnavailable, "why");
        let expected = HostError::unavailable("why");
        assert_eq!(HostError::from(error.clone()), expected);
        error.retryable = false;
        assert_eq!(HostError::from(error), expected.with_unknown_outcome());
    }
}
