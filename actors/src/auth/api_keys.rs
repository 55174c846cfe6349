//! Creates API keys.

use orama_proto::command::{ApiKeyRecord, MetaCommand};
use orama_proto::credentials::{ApiKeyOrigin, CredentialCommand};
use orama_proto::{ApiError, KeyLimits, Namespace, RequestId, Timestamp};
use zeroize::Zeroizing;

use super::Auth;
use super::identity::{new_key, new_key_id};

/// Longest label of an API key, in characters.
const LABEL_MAX_CHARS: usize = 128;

impl Auth {
    /// Creates an API key with the given limits. Returns the record and the key.
    ///
    /// `created_by` is the actor, as in the audit log. `parent` is the id of the API key that creates this key.
    pub async fn create_key(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        label: &str,
        limits: KeyLimits,
        created_by: &str,
        parent: Option<&str>,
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
        let command = MetaCommand::Credentials(CredentialCommand::IssueApiKey {
            key: key.clone(),
            origin: ApiKeyOrigin {
                created_by: created_by.to_owned(),
                parent: parent.map(str::to_owned),
                last_chars: last_chars(&api_key).to_owned(),
            },
        });
        self.meta.change(request_id, command).await?;
        Ok((key, api_key))
    }
}

/// The last four characters of a key's random part.
fn last_chars(api_key: &str) -> &str {
    let secret = api_key.split(':').next().unwrap_or_default();
    let start = secret.len().saturating_sub(4);
    secret.get(start..).unwrap_or_default()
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
    fn only_four_characters_of_a_key_are_stored() {
        assert_eq!(last_chars("ak_ABCDEFGHIJKLMNOPQRSTUVWX:shop"), "UVWX");
    }

    #[test]
    fn long_labels_and_control_characters_are_rejected() {
        assert!(check_label("").is_ok() && check_label(&"é".repeat(128)).is_ok());
        assert!(check_label(&"x".repeat(129)).is_err() && check_label("a\nb").is_err());
    }
}
