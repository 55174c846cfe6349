//! The error format of the API, with its codes.
//!
//! Every module has an error type of its own, which is converted to an [`ApiError`] for a response. Only the
//! gateway writes one to a socket, and only the CLI reads one.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The kind of an error, for programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ErrorCode {
    /// The request breaks a rule that the message names.
    ValidationFailed,
    /// The credential is missing or wrong.
    Unauthorized,
    /// The credential is valid but does not permit this.
    Forbidden,
    /// It does not exist, or this credential may not see it.
    NotFound,
    /// The path exists, but does not support the method.
    MethodNotAllowed,
    /// It exists already, or has changed meanwhile.
    Conflict,
    /// A body, module, list or quota is over its limit.
    PayloadTooLarge,
    /// There are too many requests or invocations. Try again later.
    RateLimited,
    /// The namespace's storage quota is used up, or the disk is full.
    StorageQuotaExceeded,
    /// The node failed.
    Internal,
    /// The function failed: it trapped, exited with an error, or exceeded its memory or output limit.
    FunctionExecutionFailed,
    /// The deploy failed for a reason that is not in the module.
    FunctionDeployFailed,
    /// The node cannot serve the request now. Try again.
    ServiceUnavailable,
    /// The function exists but cannot be loaded now. Try again.
    FunctionUnavailable,
    /// The function did not end in time.
    Timeout,
    /// A service outside of the cluster failed, for example one for push notifications.
    UpstreamFailed,
}

impl ErrorCode {
    pub fn status(self) -> u16 {
        match self {
            Self::ValidationFailed => 400,
            Self::Unauthorized => 401,
            Self::Forbidden => 403,
            Self::NotFound => 404,
            Self::MethodNotAllowed => 405,
            Self::Conflict => 409,
            Self::PayloadTooLarge => 413,
            Self::RateLimited => 429,
            Self::Internal | Self::FunctionExecutionFailed | Self::FunctionDeployFailed => 500,
            Self::UpstreamFailed => 502,
            Self::ServiceUnavailable | Self::FunctionUnavailable => 503,
            Self::Timeout => 504,
            Self::StorageQuotaExceeded => 507,
        }
    }

    /// The code of a failure to which a function gave this status, from 400 to 599.
    pub fn of_status(status: u16) -> Self {
        match status {
            401 => Self::Unauthorized,
            403 => Self::Forbidden,
            404 | 410 => Self::NotFound,
            405 => Self::MethodNotAllowed,
            409 => Self::Conflict,
            413 => Self::PayloadTooLarge,
            429 => Self::RateLimited,
            ..500 => Self::ValidationFailed,
            502 => Self::UpstreamFailed,
            503 => Self::ServiceUnavailable,
            504 => Self::Timeout,
            _ => Self::FunctionExecutionFailed,
        }
    }

    /// Whether the same request may succeed later.
    pub fn retryable(self) -> bool {
        matches!(
            self,
            Self::RateLimited
                | Self::ServiceUnavailable
                | Self::FunctionUnavailable
                | Self::Timeout
        )
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::ValidationFailed => "VALIDATION_FAILED",
            Self::Unauthorized => "UNAUTHORIZED",
            Self::Forbidden => "FORBIDDEN",
            Self::NotFound => "NOT_FOUND",
            Self::MethodNotAllowed => "METHOD_NOT_ALLOWED",
            Self::Conflict => "CONFLICT",
            Self::PayloadTooLarge => "PAYLOAD_TOO_LARGE",
            Self::RateLimited => "RATE_LIMITED",
            Self::StorageQuotaExceeded => "STORAGE_QUOTA_EXCEEDED",
            Self::Internal => "INTERNAL",
            Self::FunctionExecutionFailed => "FUNCTION_EXECUTION_FAILED",
            Self::FunctionDeployFailed => "FUNCTION_DEPLOY_FAILED",
            Self::ServiceUnavailable => "SERVICE_UNAVAILABLE",
            Self::FunctionUnavailable => "FUNCTION_UNAVAILABLE",
            Self::Timeout => "TIMEOUT",
            Self::UpstreamFailed => "UPSTREAM_FAILED",
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An error as clients see it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The kind of the error.
    pub code: ErrorCode,
    /// A text for people. It names the field and the limit where there is one.
    pub message: String,
    /// Whether the same request may succeed later.
    pub retryable: bool,
    /// The id of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// Seconds to wait before the next try; also sent as `Retry-After`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<f64>,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            retryable: code.retryable(),
            request_id: None,
            retry_after: None,
        }
    }
    /// A 400 that names what is wrong.
    pub fn validation(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::ValidationFailed, message)
    }
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::NotFound, message)
    }
    /// Adds when the client should try again.
    #[must_use]
    pub fn after(mut self, seconds: f64) -> Self {
        self.retry_after = Some(seconds);
        self
    }
}

impl From<crate::NameError> for ApiError {
    fn from(error: crate::NameError) -> Self {
        Self::validation(error.to_string())
    }
}

/// The body of every error response: `{"ok":false,"error":{…},"message":…,"request_id":…}`. The message and the
/// request id are repeated at the top level for clients that read a plain text.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ErrorEnvelope {
    /// Always false.
    pub ok: bool,
    /// The error.
    pub error: ApiError,
    /// The same as in `error`.
    #[serde(default)]
    pub message: String,
    /// The same as in `error`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
}

impl From<ApiError> for ErrorEnvelope {
    fn from(error: ApiError) -> Self {
        Self {
            ok: false,
            message: error.message.clone(),
            request_id: error.request_id.clone(),
            error,
        }
    }
}
