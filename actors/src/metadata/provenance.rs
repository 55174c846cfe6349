//! What tokens and signed URLs say about their origin, so that a namespace can revoke them without storing them.

use orama_cluster::MetaStore;
use orama_proto::credentials::{Revocations, Signed};
use orama_proto::{ApiError, ErrorCode, KeyLimits, Namespace};
use serde::{Deserialize, Serialize};

/// The default describes everything that was issued before release 0.3.1.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Provenance {
    /// The namespace's epoch at the time of issue.
    pub(crate) epoch: u64,
    /// The unique parts of the ids of the issuing API key and its ancestors. Empty for a function or an operator.
    pub(crate) keys: Vec<String>,
}

/// Whether a namespace accepts a token or URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    Valid,
    Revoked,
    /// It is from a later epoch, so this node may lag behind the node that issued it.
    Ahead,
}

impl Provenance {
    /// The provenance of a token or URL that is issued now, by the API key `issuer` if there is one.
    ///
    /// # Errors
    /// `UNAUTHORIZED` if the key was revoked after the request had been authenticated.
    pub(crate) fn now(
        meta: &MetaStore,
        namespace: &Namespace,
        kind: Signed,
        issuer: Option<&str>,
    ) -> Result<Self, ApiError> {
        // The epoch is read first. A leaked key is forgotten in later epochs, which must not accept what it issued.
        let epoch = meta.revocations(namespace).epoch(kind).0;
        let lineage = match issuer {
            Some(id) => meta.api_key_lineage(namespace, id),
            None => Some(Vec::new()),
        };
        let lineage = lineage
            .ok_or_else(|| ApiError::new(ErrorCode::Unauthorized, "the API key was revoked"))?;
        let keys = lineage
            .iter()
            .map(|id| KeyLimits::unique_part(id).to_owned());
        Ok(Self {
            epoch,
            keys: keys.collect(),
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.epoch == 0 && self.keys.is_empty()
    }

    pub(crate) fn standing(&self, revocations: &Revocations, kind: Signed) -> Standing {
        let epoch = revocations.epoch(kind).0;
        let has_leaked = |key: &String| revocations.leaked_keys.contains_key(key);
        if self.epoch < epoch || self.keys.iter().any(has_leaked) {
            Standing::Revoked
        } else if self.epoch > epoch {
            Standing::Ahead
        } else {
            Standing::Valid
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::Timestamp;

    use super::*;

    #[test]
    fn only_the_current_epoch_without_a_leaked_key_is_valid() {
        let revocations = Revocations {
            tokens_epoch: Timestamp(5),
            urls_epoch: Timestamp(0),
            leaked_keys: [("key_bad".to_owned(), Timestamp(6))].into(),
        };
        for (kind, epoch, keys, expected) in [
            (Signed::Tokens, 5, "key_a key_b", Standing::Valid),
            (Signed::Tokens, 5, "key_a key_bad", Standing::Revoked),
            (Signed::Tokens, 0, "", Standing::Revoked),
            (Signed::Tokens, 6, "key_a", Standing::Ahead),
            (Signed::Tokens, 6, "key_bad", Standing::Revoked),
            (Signed::Urls, 0, "", Standing::Valid),
            (Signed::Urls, 0, "key_bad", Standing::Revoked),
        ] {
            let provenance = Provenance {
                epoch,
                keys: keys.split_whitespace().map(str::to_owned).collect(),
            };
            let standing = provenance.standing(&revocations, kind);
            assert_eq!(standing, expected, "{kind} {epoch} {keys}");
        }
    }
}
