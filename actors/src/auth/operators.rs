//! Creates and revokes named operators.

use orama_proto::api::operators::{CreateOperatorRequest, check_name};
use orama_proto::command::MetaCommand;
use orama_proto::credentials::{CredentialCommand, OperatorRecord, OperatorScope};
use orama_proto::{ApiError, RequestId, Timestamp};
use zeroize::Zeroizing;

use super::Auth;
use super::identity::operator_token;

/// The longest TTL of a token that expires: ten years.
const TTL_MAX_SECS: u64 = 3650 * 24 * 60 * 60;
/// How much of a token is stored in plain text, so that lists can identify it.
const LAST_CHARS: usize = 4;

impl Auth {
    /// Creates an operator. Returns the record and the token.
    pub async fn create_operator(
        &self,
        request_id: &RequestId,
        request: CreateOperatorRequest,
        created_by: String,
    ) -> Result<(OperatorRecord, Zeroizing<String>), ApiError> {
        check_name(&request.name)?;
        let token = operator_token::new_token();
        let created_at = Timestamp::now();
        let record = OperatorRecord {
            name: request.name,
            hash: operator_token::hash(&token),
            scopes: distinct_scopes(&request.scopes)?,
            expires_at: expiry(created_at, request.expires_in)?,
            created_at,
            created_by,
            last_chars: token[token.len() - LAST_CHARS..].to_owned(),
        };
        let command = CredentialCommand::CreateOperator(record.clone());
        self.change_operators(request_id, command).await?;
        Ok((record, token))
    }

    pub async fn revoke_operator(
        &self,
        request_id: &RequestId,
        name: &str,
    ) -> Result<(), ApiError> {
        check_name(name)?;
        let command = CredentialCommand::RevokeOperator {
            name: name.to_owned(),
        };
        self.change_operators(request_id, command).await
    }

    async fn change_operators(
        &self,
        request_id: &RequestId,
        command: CredentialCommand,
    ) -> Result<(), ApiError> {
        let command = MetaCommand::Credentials(command);
        self.meta.change(request_id, command).await
    }
}

fn distinct_scopes(requested: &[OperatorScope]) -> Result<Vec<OperatorScope>, ApiError> {
    if requested.is_empty() {
        return Err(ApiError::validation("scopes must name at least one scope"));
    }
    let mut scopes = OperatorScope::ALL.to_vec();
    scopes.retain(|scope| requested.contains(scope));
    Ok(scopes)
}

fn expiry(now: Timestamp, expires_in: Option<u64>) -> Result<Option<Timestamp>, ApiError> {
    match expires_in {
        None => Ok(None),
        Some(seconds @ 1..=TTL_MAX_SECS) => Ok(Some(Timestamp(now.0 + seconds * 1_000_000))),
        Some(seconds) => Err(ApiError::validation(format!(
            "expires_in must be between 1 and {TTL_MAX_SECS} seconds (got {seconds})"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scopes_are_sorted_and_stored_once() {
        use OperatorScope::{Backup, Read};
        let scopes = distinct_scopes(&[Backup, Read, Backup]).unwrap();
        assert_eq!(scopes, [Read, Backup]);
        assert!(distinct_scopes(&[]).is_err());
    }

    #[test]
    fn the_ttl_is_bounded() {
        let now = Timestamp(5);
        assert_eq!(expiry(now, None).unwrap(), None);
        assert_eq!(expiry(now, Some(2)).unwrap(), Some(Timestamp(2_000_005)));
        for seconds in [0, TTL_MAX_SECS + 1, u64::MAX] {
            assert!(expiry(now, Some(seconds)).is_err(), "{seconds}");
        }
    }
}
