//! Creates and revokes API keys, and exchanges them for tokens.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_proto::command::{ApiKeyRecord, MetaCommand};
use orama_proto::invocation::KEY_CLAIM;
use orama_proto::{ApiError, KeyLimits, Namespace, RequestId, Timestamp};
use zeroize::Zeroizing;

use super::Auth;
use super::identity::{TokenBinding, new_key, new_key_id};

/// Longest label of an API key, in characters.
const LABEL_MAX_CHARS: usize = 128;

impl Auth {
    /// Creates an API key with the given limits. Returns the record and the key.
    pub async fn create_key(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        label: &str,
        limits: KeyLimits,
    ) -> Result<(ApiKeyRecord, Zeroizing<String>), ApiError> {
        check_label(label)?;
        let api_key = new_key(namespace);
        let key = ApiKeyRecord {
            id: new_key_id(limits),
            namespace: namespace.clone(),
            hash: self.credentials.current().key_hash(&api_key, limits),
            label: label.to_owned(),
            created_at: Timestamp::now(),
        };
        let command = MetaCommand::CreateApiKey { key: key.clone() };
        self.meta.change(request_id, command).await?;
        Ok((key, api_key))
    }

    /// Signs a token for an API key. It is invalid once the key is revoked.
    pub fn token_of_key(
        &self,
        namespace: &Namespace,
        key_id: &str,
        ttl: Duration,
    ) -> Result<Zeroizing<String>, ApiError> {
        let binding = TokenBinding {
            born: self.meta.existing_namespace(namespace)?.created_at,
            key_id: Some(key_id.to_owned()),
        };
        let subject = namespace.as_str();
        let mut claims = BTreeMap::new();
        if KeyLimits::from_id(key_id) != KeyLimits::NONE {
            claims.insert(KEY_CLAIM.to_owned(), key_id.to_owned());
        }
        let identity = self.credentials.current();
        identity.mint(namespace, binding, subject, claims, ttl)
    }

    pub async fn revoke_key(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        key_id: &str,
    ) -> Result<(), ApiError> {
        let command = MetaCommand::RevokeApiKey {
            namespace: namespace.clone(),
            key_id: key_id.to_owned(),
        };
        self.meta.change(request_id, command).await
    }
}

fn check_label(label: &str) -> Result<(), ApiError> {
    let chars = label.chars().count();
    if chars > LABEL_MAX_CHARS || label.chars().any(char::is_control) {
        return Err(ApiError::validation(format!(
            "label must have at most {LABEL_MAX_CHARS} characters and no control characters (got {chars})"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_labels_and_control_characters_are_rejected() {
        assert!(check_label("").is_ok() && check_label(&"é".repeat(128)).is_ok());
        assert!(check_label(&"x".repeat(129)).is_err() && check_label("a\nb").is_err());
    }
}
