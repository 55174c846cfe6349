//! Bodies for named operators.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::credentials::{OperatorRecord, OperatorScope};
use crate::{ApiError, Timestamp};

const NAME_MAX_CHARS: usize = 64;

/// Checks an operator's name. A name has no underscore, so a token or an API key is never one.
///
/// # Errors
/// `VALIDATION_FAILED`, without the name, which may be a credential in the wrong place.
pub fn check_name(name: &str) -> Result<(), ApiError> {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_allowed = |c: char| is_alphanumeric(c) || matches!(c, '-' | '.' | '@');
    if name.starts_with(is_alphanumeric)
        && name.len() <= NAME_MAX_CHARS
        && name.chars().all(is_allowed)
    {
        return Ok(());
    }
    Err(ApiError::validation(format!(
        "an operator's name must have 1 to {NAME_MAX_CHARS} lower-case letters, digits, hyphens, dots and @, and \
         start with a letter or digit"
    )))
}

/// The body of `POST /v1/admin/operators`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateOperatorRequest {
    /// 1 to 64 lower-case letters, digits, hyphens, dots and `@`, starting with a letter or digit.
    pub name: String,
    /// At least one scope.
    pub scopes: Vec<OperatorScope>,
    /// The token's TTL in seconds, at most ten years. By default it does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<u64>,
}

/// The response to `POST /v1/admin/operators`. It omits `Debug` to keep the token out of logs.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct CreateOperatorResponse {
    /// The new operator.
    pub operator: OperatorInfo,
    /// The operator's token. It cannot be read again.
    pub token: String,
}

/// A named operator, without its token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OperatorInfo {
    /// The name. The audit log shows it as `operator:NAME`.
    pub name: String,
    /// What the operator may do.
    #[serde(deserialize_with = "crate::unknown_values::skip")]
    pub scopes: Vec<OperatorScope>,
    /// The last four characters of the token.
    pub last_chars: String,
    /// When the operator was created.
    pub created_at: Timestamp,
    /// Who created the operator: `operator:NAME`, or `operator` for the admin token.
    pub created_by: String,
    /// When the token expires; null if it does not.
    pub expires_at: Option<Timestamp>,
}

impl From<&OperatorRecord> for OperatorInfo {
    fn from(record: &OperatorRecord) -> Self {
        Self {
            name: record.name.clone(),
            scopes: record.scopes.clone(),
            last_chars: record.last_chars.clone(),
            created_at: record.created_at,
            created_by: record.created_by.clone(),
            expires_at: record.expires_at,
        }
    }
}

/// The response to `GET /v1/admin/operators`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct OperatorList {
    /// The operators by name, including expired ones.
    pub operators: Vec<OperatorInfo>,
    /// The number of operators in this response.
    pub count: usize,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_are_checked() {
        for name in [
            "a",
            "7",
            "ada@example.com",
            "nightly-backup",
            &"a".repeat(64),
        ] {
            assert!(check_name(name).is_ok(), "{name}");
        }
        for name in [
            "",
            "Ada",
            "..",
            "-a",
            "a b",
            "a:b",
            "a/b",
            "é",
            &"a".repeat(65),
        ] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }

    proptest! {
        #[test]
        fn a_credential_is_rejected_without_being_quoted(credential in "(op|ak)_[a-z0-9-]{43}") {
            let error = check_name(&credential).unwrap_err();
            prop_assert!(!error.message.contains(&credential));
        }
    }
}
