//! A namespace's access rules for end users: topics, wallet sign-in and OIDC providers.
//!
//! Each rule is a separate setting in the metadata, so concurrent changes cannot undo each other. Rules are not secret,
//! and are stored as plain JSON so that a request reads them without waiting for a vault.

use orama_cluster::MetaStore;
use orama_proto::command::MetaCommand;
use orama_proto::sealed::SealedValue;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId, SecretName};
use ring::digest::{SHA256, digest};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Auth;
use crate::errors;
use crate::secrets::vault::hex;

/// A kind of rule.
pub(super) trait Rule: Serialize + DeserializeOwned {
    /// The prefix of its settings' names.
    const PREFIX: &str;
    /// The name of these rules in error messages.
    const PLURAL: &str;
    /// The maximum number of these rules in a namespace.
    const MAX: usize;

    /// Identifies the rule among the rules of its kind.
    fn key(&self) -> &str;
}

/// The rules of one kind, sorted by key. A rule that this release cannot parse is skipped, and so grants nothing.
pub(super) fn rules<R: Rule>(meta: &MetaStore, namespace: &Namespace) -> Vec<R> {
    let values = meta.settings_with_prefix(namespace, R::PREFIX);
    let parsed = values
        .iter()
        .filter_map(|value| serde_json::from_slice(&value.ciphertext).ok());
    let mut rules: Vec<R> = parsed.collect();
    rules.sort_by(|a, b| a.key().cmp(b.key()));
    rules
}

fn setting_name<R: Rule>(key: &str) -> Result<SecretName, ApiError> {
    let hash = hex(digest(&SHA256, key.as_bytes()).as_ref());
    Ok(SecretName::parse(&format!("{}{hash}", R::PREFIX))?)
}

impl Auth {
    /// Adds a rule, or replaces the one with its key.
    pub(super) async fn put_rule<R: Rule>(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        rule: &R,
    ) -> Result<(), ApiError> {
        let existing = rules::<R>(&self.meta, namespace);
        let others = existing.iter().filter(|other| other.key() != rule.key());
        if others.count() >= R::MAX {
            let text = format!("a namespace may have {} {}", R::MAX, R::PLURAL);
            return Err(ApiError::new(ErrorCode::PayloadTooLarge, text));
        }
        let json = serde_json::to_vec(rule)
            .map_err(|error| errors::unexpected(&format!("a rule cannot be written: {error}")))?;
        let command = MetaCommand::PutSetting {
            namespace: namespace.clone(),
            name: setting_name::<R>(rule.key())?,
            // A value without a nonce is not encrypted, so a restore copies it unchanged.
            value: SealedValue {
                ciphertext: json,
                ..SealedValue::flag()
            },
        };
        self.meta.change(request_id, command).await
    }

    /// Removes a rule. An unknown key is an error, so that a typo does not look like revoked access.
    pub(super) async fn delete_rule<R: Rule>(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        key: &str,
    ) -> Result<(), ApiError> {
        let name = setting_name::<R>(key)?;
        self.meta.catch_up().await?;
        if self.meta.setting(namespace, &name).is_none() {
            let text = format!("{key:?} is not among the {}", R::PLURAL);
            return Err(ApiError::not_found(text));
        }
        let namespace = namespace.clone();
        let command = MetaCommand::DeleteSetting { namespace, name };
        self.meta.change(request_id, command).await
    }
}
