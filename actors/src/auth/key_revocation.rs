//! Finds an API key by its id or its value, and revokes it.

use std::sync::Arc;

use orama_proto::api::KeyRevocation;
use orama_proto::command::{ApiKeyRecord, MetaCommand};
use orama_proto::credentials::CredentialCommand;
use orama_proto::limits::LEAKED_KEYS_PER_NAMESPACE;
use orama_proto::{ApiError, ErrorCode, KeyLimits, Namespace, RequestId, Scope};

use super::Auth;
use crate::errors;

/// Identifies an API key.
#[derive(Clone, Copy)]
pub enum KeySelector<'a> {
    /// Its public id, with or without the limits.
    Id(&'a str),
    /// The key itself.
    Value(&'a str),
}

/// A request to revoke an API key.
pub struct RevokeKey<'a> {
    pub key: KeySelector<'a>,
    /// The key's namespace. Only an operator may omit it.
    pub namespace: Option<&'a Namespace>,
    /// Whether the tokens and URLs that the key issued are invalidated too.
    pub leaked: bool,
    /// The limits of the API key that makes the request, or `None` for an operator.
    pub caller: Option<KeyLimits>,
}

impl Auth {
    /// Revokes an API key and its descendants. The caller fills in the result's message and unconfirmed nodes.
    pub async fn revoke_key(
        &self,
        request_id: &RequestId,
        request: RevokeKey<'_>,
    ) -> Result<KeyRevocation, ApiError> {
        let mut found = self.find_key(&request)?;
        if found.is_none() {
            self.meta.catch_up().await?;
            found = self.find_key(&request)?;
        }
        let (namespace, id) = match &found {
            Some(key) => {
                check_caller(request.caller, key)?;
                (&key.namespace, key.id.as_str())
            }
            None => self.missing_key(&request)?,
        };
        let has_origin = self.meta.api_key_origin(namespace, id).is_some();
        let descendants = self.meta.api_key_descendants(namespace, id);
        if request.leaked {
            self.revoke_leaked_key(request_id, namespace, id).await?;
        } else {
            self.remove_key(request_id, namespace, id).await?;
        }
        Ok(KeyRevocation {
            id: id.to_owned(),
            namespace: namespace.to_string(),
            descendants,
            existed: found.is_some(),
            may_have_untracked_credentials: request.leaked && !has_origin,
            ..KeyRevocation::default()
        })
    }

    async fn remove_key(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        id: &str,
    ) -> Result<(), ApiError> {
        let command = MetaCommand::RevokeApiKey {
            namespace: namespace.clone(),
            key_id: id.to_owned(),
        };
        self.meta.change(request_id, command).await
    }

    async fn revoke_leaked_key(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        id: &str,
    ) -> Result<(), ApiError> {
        let command = MetaCommand::Credentials(CredentialCommand::RevokeLeakedKey {
            namespace: namespace.clone(),
            key_id: id.to_owned(),
        });
        // The only conflict is a full list of leaked keys, which must not keep the key itself valid.
        match self.meta.change(request_id, command).await {
            Err(error) if error.code == ErrorCode::Conflict => {}
            result => return result,
        }
        let state = match self.key_with_id(namespace, id) {
            Some(key) => {
                self.remove_key(request_id, namespace, &key.id).await?;
                "is revoked"
            }
            None => "does not exist",
        };
        Err(ApiError::new(
            ErrorCode::Conflict,
            format!(
                "API key {id} {state}, but its user tokens and signed URLs remain valid, because the namespace has \
                 reached the limit of {LEAKED_KEYS_PER_NAMESPACE} leaked keys; to invalidate them, {}",
                revoke_all_advice(namespace.as_str())
            ),
        ))
    }

    fn find_key(&self, request: &RevokeKey<'_>) -> Result<Option<Arc<ApiKeyRecord>>, ApiError> {
        match (request.key, request.namespace) {
            (KeySelector::Value(value), namespace) => {
                let key = self.key_with_value(value);
                Ok(key.filter(|key| namespace.is_none_or(|name| *name == key.namespace)))
            }
            (KeySelector::Id(id), _) if id.starts_with("ak_") => Err(ApiError::validation(
                "this is an API key, not the id of one, and nothing was revoked; use `orama key revoke --stdin`",
            )),
            (KeySelector::Id(id), Some(namespace)) => Ok(self.key_with_id(namespace, id)),
            (KeySelector::Id(id), None) => {
                let mut keys = self.keys_with_id_anywhere(id);
                if keys.len() > 1 {
                    return Err(ApiError::validation(
                        "several namespaces have a key with this id; name the namespace",
                    ));
                }
                Ok(keys.pop())
            }
        }
    }

    /// Also finds an expired key, whose tokens and URLs may still be valid.
    fn key_with_value(&self, value: &str) -> Option<Arc<ApiKeyRecord>> {
        let identity = self.credentials.current();
        let find = |limits| self.meta.api_key(&identity.key_hash(value, limits));
        // All keys with limits are hashed in the same way.
        find(KeyLimits::NONE).or_else(|| find(KeyLimits::new(&[Scope::Read], None)))
    }

    /// Ignores the limits in `id`, so that a caller cannot pass a key off as one with fewer scopes.
    fn key_with_id(&self, namespace: &Namespace, id: &str) -> Option<Arc<ApiKeyRecord>> {
        let unique = KeyLimits::unique_part(id);
        let mut keys = self.meta.api_keys(namespace).into_iter();
        keys.find(|key| KeyLimits::unique_part(&key.id) == unique)
    }

    fn keys_with_id_anywhere(&self, id: &str) -> Vec<Arc<ApiKeyRecord>> {
        self.meta
            .namespace_entries()
            .iter()
            .filter_map(|entry| self.key_with_id(&entry.name, id))
            .collect()
    }

    /// The namespace and id to revoke when no key matches. Only the leak of a key that was revoked earlier is no error.
    fn missing_key<'a>(
        &self,
        request: &RevokeKey<'a>,
    ) -> Result<(&'a Namespace, &'a str), ApiError> {
        let KeySelector::Id(id) = request.key else {
            return Err(ApiError::not_found(
                "no API key has this value: it is mistyped, belongs elsewhere, or was revoked earlier. \
                 The audit log has the ids of revoked keys, which can still be revoked as leaked",
            ));
        };
        if request.caller.is_none()
            && let Some(key) = self.keys_with_id_anywhere(id).first()
        {
            return Err(ApiError::not_found(format!(
                "API key {id:?} belongs to namespace \"{}\"; nothing was revoked",
                key.namespace
            )));
        }
        if !request.leaked || !is_key_id(id) {
            return Err(errors::not_found("API key", id));
        }
        // The scopes of a missing key are unknown, and invented ids would fill the list of leaked keys.
        if request.caller.is_some_and(|key| !key.allow(Scope::Admin)) {
            return Err(ApiError::new(
                ErrorCode::Forbidden,
                "no key has this id; revoking it as leaked also needs the scope admin",
            ));
        }
        let namespace = request.namespace.ok_or_else(|| {
            ApiError::validation(
                "no key has this id; if it was revoked earlier, name its namespace",
            )
        })?;
        Ok((namespace, id))
    }
}

/// Tells a user how to invalidate all tokens and signed URLs of a namespace.
pub fn revoke_all_advice(namespace: &str) -> String {
    format!(
        "run `orama auth revoke-tokens --namespace {namespace}` and `orama storage revoke-urls --namespace {namespace}` \
         with an API key of that namespace (an operator creates one with `orama key create --namespace {namespace}`)"
    )
}

/// An API key may revoke only keys whose scopes it has itself.
fn check_caller(caller: Option<KeyLimits>, key: &ApiKeyRecord) -> Result<(), ApiError> {
    if caller.is_some_and(|limits| !limits.include_scopes_of(key.limits())) {
        return Err(ApiError::new(
            ErrorCode::Forbidden,
            format!("API key {} has a scope that this key lacks", key.id),
        ));
    }
    Ok(())
}

/// Whether a text has the form of a key's id: `key_` and 12 hex digits, with or without limits.
fn is_key_id(id: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let digits = KeyLimits::unique_part(id).strip_prefix("key_");
    digits.is_some_and(|digits| digits.len() == 12 && digits.bytes().all(is_digit))
        && !KeyLimits::from_id(id).scopes().is_empty()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::identity::new_key_id;
    use super::*;

    proptest! {
        #[test]
        fn key_ids_are_recognised(
            scopes in prop::sample::subsequence(Scope::ALL.to_vec(), 1..=6),
            expires_at in prop::option::of(0..u64::MAX / 2),
        ) {
            let id = new_key_id(KeyLimits::new(&scopes, expires_at.map(orama_proto::Timestamp)));
            let unique = KeyLimits::unique_part(&id);
            prop_assert!(is_key_id(&id) && is_key_id(unique));
            let with_unknown_word = [id.as_str(), "-x"].concat();
            for malformed in [&id[1..], &unique[..15], with_unknown_word.as_str(), ""] {
                prop_assert!(!is_key_id(malformed), "{}", malformed);
            }
        }
    }
}
