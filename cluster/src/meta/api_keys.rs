//! API keys, and the tree that they form when keys create keys.

use std::iter::successors;
use std::sync::Arc;

use orama_proto::command::{ApiKeyRecord, MetaRejection, MetaResponse};
use orama_proto::credentials::ApiKeyOrigin;
use orama_proto::{Namespace, Scope, limits};

use super::MetaStore;
use super::apply::{Applier, Outcome, check_limit, exists, missing, put, remove};
use super::catalog::NamespaceContents;
use super::keys;

impl NamespaceContents {
    /// The ids of a key, its parent, and so on.
    fn lineage<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a str> {
        let ids = successors(Some(id), move |id| self.origins.get(*id)?.parent.as_deref());
        ids.take(limits::KEY_LINEAGE_MAX)
    }

    /// The ids of a key's children, their children, and so on, sorted.
    pub(super) fn descendants(&self, id: &str) -> Vec<String> {
        let mut descendants = Vec::new();
        for other in self.origins.keys() {
            if self.lineage(other).skip(1).any(|ancestor| ancestor == id) {
                descendants.push(other.clone());
            }
        }
        descendants
    }
}

impl Applier<'_> {
    pub(super) fn create_key(&mut self, mut key: ApiKeyRecord) -> Outcome {
        let is_hash_taken = self.catalog.keys_by_hash.contains_key(&key.hash);
        let contents = self.catalog.namespace_mut(&key.namespace)?;
        if is_hash_taken || contents.keys.contains_key(&key.id) {
            return Err(exists("API key", &key.id));
        }
        let count = contents.keys.len();
        check_limit("API keys of a namespace", count, limits::KEYS_PER_NAMESPACE)?;
        key.namespace = contents.bound_name();
        let stored = Arc::new(key.clone());
        contents.keys.insert(key.id.clone(), Arc::clone(&stored));
        self.catalog.keys_by_hash.insert(key.hash, stored);
        put(self.changes, keys::api_key(&key.namespace, &key.id), &key)?;
        Ok(MetaResponse::Done)
    }

    pub(super) fn issue_key(&mut self, key: ApiKeyRecord, origin: ApiKeyOrigin) -> Outcome {
        let contents = self.catalog.namespace_mut(&key.namespace)?;
        if let Some(parent_id) = &origin.parent {
            let parent = contents
                .keys
                .get(parent_id)
                .ok_or_else(|| missing("API key", parent_id))?;
            let allowed = parent.limits();
            if !allowed.allow(Scope::Keys) || !allowed.include(key.limits()) {
                return Err(MetaRejection::ExceedsParent.into());
            }
            check_limit(
                "API keys in a chain of keys that created each other",
                contents.lineage(parent_id).count(),
                limits::KEY_LINEAGE_MAX,
            )?;
        }
        let namespace = key.namespace.clone();
        let id = key.id.clone();
        self.create_key(key)?;
        put(self.changes, keys::origin(&namespace, &id), &origin)?;
        let contents = self.catalog.namespace_mut(&namespace)?;
        contents.origins.insert(id, Arc::new(origin));
        Ok(MetaResponse::Done)
    }

    /// Removes a key with its descendants, so every stored key's parent exists.
    pub(super) fn revoke_key(&mut self, namespace: &Namespace, key_id: &str) -> Outcome {
        let contents = self.catalog.namespace_mut(namespace)?;
        if !contents.keys.contains_key(key_id) {
            return Err(missing("API key", key_id));
        }
        let mut ids = contents.descendants(key_id);
        ids.push(key_id.to_owned());
        let mut hashes = Vec::new();
        for id in &ids {
            hashes.extend(contents.keys.remove(id).map(|key| key.hash));
            remove(self.changes, keys::api_key(namespace, id));
            if contents.origins.remove(id).is_some() {
                remove(self.changes, keys::origin(namespace, id));
            }
        }
        for hash in &hashes {
            self.catalog.keys_by_hash.remove(hash);
        }
        Ok(MetaResponse::Done)
    }
}

impl MetaStore {
    /// The API key with this hash.
    pub fn api_key(&self, hash: &[u8; 32]) -> Option<Arc<ApiKeyRecord>> {
        self.read(|c| c.keys_by_hash.get(hash).cloned())
    }

    pub fn api_key_by_id(&self, namespace: &Namespace, id: &str) -> Option<Arc<ApiKeyRecord>> {
        self.read_namespace(namespace, |contents| contents.keys.get(id).cloned())
    }

    /// Whether a namespace has an API key with this id.
    pub fn has_api_key(&self, namespace: &Namespace, id: &str) -> bool {
        self.read_namespace(namespace, |contents| contents.keys.contains_key(id))
    }

    /// The label of an API key.
    pub fn api_key_label(&self, namespace: &Namespace, id: &str) -> Option<String> {
        self.read(|c| Some(c.contents(namespace)?.keys.get(id)?.label.clone()))
    }

    /// A namespace's API keys, oldest first.
    pub fn api_keys(&self, namespace: &Namespace) -> Vec<Arc<ApiKeyRecord>> {
        let mut keys: Vec<_> = self.read_namespace(namespace, |contents| {
            contents.keys.values().cloned().collect()
        });
        keys.sort_by(|a, b| (a.created_at, &a.id).cmp(&(b.created_at, &b.id)));
        keys
    }

    /// Who created an API key. `None` if the key is gone, or older than release 0.3.1.
    pub fn api_key_origin(&self, namespace: &Namespace, id: &str) -> Option<Arc<ApiKeyOrigin>> {
        self.read_namespace(namespace, |contents| contents.origins.get(id).cloned())
    }

    /// The ids of an API key, its parent, and so on. `None` if the key is gone.
    pub fn api_key_lineage(&self, namespace: &Namespace, id: &str) -> Option<Vec<String>> {
        self.read_namespace(namespace, |contents| {
            let is_stored = contents.keys.contains_key(id);
            is_stored.then(|| contents.lineage(id).map(str::to_owned).collect())
        })
    }

    /// The ids of the API keys that are revoked together with this key, sorted.
    pub fn api_key_descendants(&self, namespace: &Namespace, id: &str) -> Vec<String> {
        self.read_namespace(namespace, |contents| contents.descendants(id))
    }
}
