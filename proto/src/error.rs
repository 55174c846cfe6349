//! The error format of the API, with its codes.
//!
//! Every module has an error type of its own, which is converted to an [`ApiError`] for a response. Only the
//! gateway writes one to a socket, and only the CLI reads one.

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A machine-readable error code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema, Display)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[display("{}", self.as_str())]
pub enum ErrorCode {
    /// The request is invalid. The message says why.
    ValidationFailed,
    /// The credential is missing or invalid.
    Unauthorized,
    /// The credential is valid but does not permit this request.
    Forbidden,
    /// The resource does not exist, or is not visible to this credential.
    NotFound,
    /// The path exists, but does not support the method.
    MethodNotAllowed,
    /// The resource already exists, or was changed concurrently.
    Conflict,
    /// A body, module, list or quota exceeds its limit.
    PayloadTooLarge,
    /// A rate limit or concurrency limit was exceeded. Retry later.
    RateLimited,
    /// The namespace's storage quota is exhausted, or the disk is full.
    StorageQuotaExceeded,
    /// An internal error occurred on the node.
    Internal,
    /// The function failed: it trapped, exited with an error, or exceeded its memory or output limit.
    FunctionExecutionFailed,
    /// The deploy failed for a reason other than the module.
    FunctionDeployFailed,
    /// The node cannot serve the request now. Retry later.
    ServiceUnavailable,
    /// The function exists but cannot be loaded now. Retry later.
    FunctionUnavailable,
    /// The function exceeded its timeout.
    Timeout,
    /// An external service failed, such as a push service.
    UpstreamFailed,
    /// Only the functions that this function lists in `invocable_by` may invoke it.
    FunctionNotDirectlyInvocable,
    /// The request would delete data, and does not confirm that. The message says what would be lost.
    ConfirmationRequired,
}

impl ErrorCode {
    pub fn status(self) -> u16 {
        match self {
            Self::ValidationFailed | Self::ConfirmationRequired => 400,
            Self::Unauthorized => 401,
            Self::Forbidden | Self::FunctionNotDirectlyInvocable => 403,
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

    /// The error code for an HTTP status from 400 to 599 that a function returned.
    pub fn from_status(status: u16) -> Self {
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
            Self::FunctionNotDirectlyInvocable => "FUNCTION_NOT_DIRECTLY_INVOCABLE",
            Self::ConfirmationRequired => "CONFIRMATION_REQUIRED",
        }
    }
}

/// An error returned by the API.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The error code.
    pub code: ErrorCode,
    /// A human-readable message. It names the field and the limit, where they apply.
    pub message: String,
    /// Whether the same request may succeed later.
    pub retryable: bool,
    /// The id of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// Seconds to wait before retrying. Also sent as the `Retry-After` header.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<f64>,
    /// Whether an otherwise valid credential has expired. It is never sent: clients get `UNAUTHORIZED`.
    #[serde(skip)]
    pub credential_expired: bool,
    /// Whether a tenant has caused a 5xx, so that it pages no operator. It is never sent.
    #[serde(skip)]
    pub is_caused_by_tenant: bool,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            retryable: code.retryable(),
            request_id: None,
            retry_after: None,
            credential_expired: false,
            is_caused_by_tenant: false,
        }
    }
    /// A 400 error with this message.
    pub fn validation(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::ValidationFailed, message)
    }
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::NotFound, message)
    }
    /// Sets the seconds after which the client should retry.
    #[must_use]
    pub fn after(mut self, seconds: f64) -> Self {
        self.retry_after = Some(seconds);
        self
    }
    #[must_use]
    pub fn caused_by_tenant(mut self) -> Self {
        self.is_caused_by_tenant = true;
        self
    }
    /// Whether the platform has failed, and neither the client, a function nor a tenant's limit.
    pub fn is_platform_failure(&self) -> bool {
        let codes = [
            ErrorCode::Internal,
            ErrorCode::ServiceUnavailable,
            ErrorCode::FunctionUnavailable,
        ];
        codes.contains(&self.code) && !self.is_caused_by_tenant
    }
}

impl From<crate::NameError> for ApiError {
    fn from(error: crate::NameError) -> Self {
        Self::validation(error.to_string())
    }
}

/// The body of every error response: `{"ok":false,"error":{…},"message":…,"request_id":…}`. The message and the request
/// id are repeated at the top level for clients that expect plain strings there.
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

/// The message of an error's root cause.
pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut current = error;
    loop {
        // Unwrap an `io::Error` explicitly, because its `source` skips the wrapped error.
        let inner = current
            .downcast_ref::<std::io::Error>()
            .and_then(|io| io.get_ref())
            .map(|inner| inner as &(dyn std::error::Error + 'static));
        match inner.or_else(|| current.source()) {
            Some(next) => current = next,
            None => return current.to_string(),
        }
    }
}
