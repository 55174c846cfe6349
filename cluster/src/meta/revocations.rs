//! The tokens and signed URLs that a namespace has invalidated: all of a kind, or those of a leaked API key.

use std::sync::{Arc, LazyLock};

use orama_proto::command::{ApiKeyRecord, MetaResponse};
use orama_proto::credentials::{Revocations, Signed};
use orama_proto::{KeyLimits, Namespace, Timestamp, limits};

use super::MetaStore;
use super::apply::{Applier, ApplyError, Outcome, check_limit, missing, put};
use super::catalog::NamespaceContents;
use super::keys;

/// Bounds what is stored for a key that no longer exists, whose id only the request vouches for.
const UNIQUE_PART_MAX_BYTES: usize = 32;

static NOTHING_REVOKED: LazyLock<Arc<Revocations>> = LazyLock::new(Arc::default);

impl NamespaceContents {
    fn revoked(&self) -> &Arc<Revocations> {
        self.revocations.as_ref().unwrap_or(&*NOTHING_REVOKED)
    }

    /// The API key that an id names, whichever limits the id has. Tokens and URLs name keys in the same way.
    pub(super) fn key_like(&self, id: &str) -> Option<&Arc<ApiKeyRecord>> {
        let unique = KeyLimits::unique_part(id);
        let mut keys = self.keys.values();
        keys.find(|key| KeyLimits::unique_part(&key.id) == unique)
    }
}

/// The proposer's time, but later than every earlier revocation, even when clocks differ.
fn next_time(revocations: &Revocations, at: Timestamp) -> Timestamp {
    let epoch = revocations.tokens_epoch.max(revocations.urls_epoch);
    let times = revocations.leaked_keys.values().copied();
    let latest = times.fold(epoch, Timestamp::max);
    at.max(Timestamp(latest.0.saturating_add(1)))
}

fn check_room(other_leaked_keys: usize) -> Result<(), ApplyError> {
    check_limit(
        "leaked API keys of a namespace (revoke all its tokens and all its URLs to clear the list)",
        other_leaked_keys,
        limits::LEAKED_KEYS_PER_NAMESPACE,
    )
}

impl Applier<'_> {
    pub(super) fn revoke_leaked_key(&mut self, namespace: &Namespace, key_id: &str) -> Outcome {
        let contents = self.catalog.namespace_mut(namespace)?;
        let unique = KeyLimits::unique_part(key_id);
        let stored_id = contents.key_like(key_id).map(|key| key.id.clone());
        let mut revocations = Revocations::clone(contents.revoked());
        let is_listed = revocations.leaked_keys.contains_key(unique);
        if stored_id.is_none() {
            if is_listed {
                return Ok(MetaResponse::Unchanged);
            }
            if !unique.starts_with("key_") || unique.len() > UNIQUE_PART_MAX_BYTES {
                return Err(missing("API key", key_id));
            }
        }
        if !is_listed {
            check_room(revocations.leaked_keys.len())?;
        }
        if let Some(id) = stored_id {
            self.revoke_key(namespace, &id)?;
        }
        let at = next_time(&revocations, self.at);
        revocations.leaked_keys.insert(unique.to_owned(), at);
        self.put_revocations(namespace, revocations)
    }

    pub(super) fn revoke_issued(&mut self, namespace: &Namespace, kind: Signed) -> Outcome {
        let contents = self.catalog.namespace_mut(namespace)?;
        let mut revocations = Revocations::clone(contents.revoked());
        let at = next_time(&revocations, self.at);
        match kind {
            Signed::Tokens => revocations.tokens_epoch = at,
            Signed::Urls => revocations.urls_epoch = at,
        }
        // Whatever a key issued before both epochs is invalid without its entry.
        let covered = revocations.tokens_epoch.min(revocations.urls_epoch);
        revocations.leaked_keys.retain(|_, at| *at > covered);
        self.put_revocations(namespace, revocations)
    }

    pub(super) fn restore_revocations(
        &mut self,
        namespace: &Namespace,
        revocations: Revocations,
    ) -> Outcome {
        let contents = self.catalog.namespace_mut(namespace)?;
        if **contents.revoked() == revocations {
            return Ok(MetaResponse::Unchanged);
        }
        check_room(revocations.leaked_keys.len().saturating_sub(1))?;
        self.put_revocations(namespace, revocations)
    }

    fn put_revocations(&mut self, namespace: &Namespace, revocations: Revocations) -> Outcome {
        let contents = self.catalog.namespace_mut(namespace)?;
        put(self.changes, keys::revocations(namespace), &revocations)?;
        contents.revocations = Some(Arc::new(revocations));
        Ok(MetaResponse::Done)
    }
}

impl MetaStore {
    /// What a namespace has revoked. It is empty if the namespace does not exist.
    pub fn revocations(&self, namespace: &Namespace) -> Arc<Revocations> {
        let stored = self.read_namespace(namespace, |contents| contents.revocations.clone());
        stored.unwrap_or_else(|| Arc::clone(&NOTHING_REVOKED))
    }

    /// The length of the longest list of leaked keys that any namespace has.
    pub(crate) fn most_leaked_keys(&self) -> usize {
        self.read(|catalog| {
            let namespaces = catalog.namespaces.values();
            let counts = namespaces.map(|contents| contents.revoked().leaked_keys.len());
            counts.max().unwrap_or(0)
        })
    }

    /// Reads a namespace's creation time and revocations, which decide whether its tokens and URLs are valid. `read`
    /// runs under the metadata's lock, so it must not read the metadata itself.
    pub fn read_issuer<T>(
        &self,
        namespace: &Namespace,
        read: impl FnOnce(Timestamp, &Revocations) -> T,
    ) -> Option<T> {
        self.read_namespace(namespace, |contents| {
            let revocations: &Revocations = contents.revoked();
            Some(read(contents.entry.created_at, revocations))
        })
    }
}
