//! What commands do to namespaces and their API keys.

use std::sync::Arc;

use orama_proto::command::{ApiKeyRecord, MetaResponse};
use orama_proto::{Namespace, Timestamp, limits};

use super::NamespaceEntry;
use super::apply::{Outcome, Step, exists, limit, missing, put, remove, remove_version};
use super::catalog::Space;
use super::keys::{self, SpaceRecord};

impl Step<'_> {
    /// The birth of the next namespace: the proposer's time, but later than that of every one that was
    /// deleted, because clocks of nodes differ and a birth tells a namespace from an older one of its name.
    /// (Not later than those that live: one clock that is far ahead shall not move all others.)
    pub(super) fn birth(&self) -> Timestamp {
        let next = Timestamp(self.catalog.newest_gone.0.saturating_add(1));
        self.at.max(next)
    }

    pub(super) fn put_space(
        &mut self,
        namespace: Namespace,
        data_key: orama_proto::sealed::WrappedKey,
        created_at: Timestamp,
    ) -> Outcome {
        let record = SpaceRecord {
            data_key: data_key.clone(),
            created_at,
        };
        put(self.changes, keys::space(&namespace), &record)?;
        let entry = NamespaceEntry {
            name: namespace.clone(),
            data_key,
            created_at,
        };
        match self.catalog.spaces.get_mut(&namespace) {
            Some(space) => space.entry = Arc::new(entry),
            None => drop(self.catalog.spaces.insert(namespace, Space::new(entry))),
        }
        Ok(MetaResponse::Done)
    }

    pub(super) fn delete_space(&mut self, namespace: &Namespace) -> Outcome {
        let space = self.catalog.spaces.remove(namespace);
        let space = space.ok_or_else(|| missing("namespace", namespace))?;
        remove(self.changes, keys::space(namespace));
        if space.group.is_some() {
            remove(self.changes, keys::group(namespace));
        }
        if space.entry.created_at > self.catalog.newest_gone {
            let gone = space.entry.created_at;
            put(self.changes, keys::GONE.to_vec(), &gone)?;
            self.catalog.newest_gone = gone;
        }
        for (name, function) in &space.functions {
            remove(self.changes, keys::name(namespace, name));
            for version in function.versions.values() {
                remove_version(version, self.changes);
            }
        }
        for name in space.secrets.keys() {
            remove(self.changes, keys::secret(namespace, name));
        }
        for id in space.triggers.keys() {
            remove(self.changes, keys::trigger(namespace, id));
        }
        for name in space.settings.keys() {
            remove(self.changes, keys::setting(namespace, name));
            self.catalog.setting_changed(name);
        }
        for (id, key) in &space.keys {
            self.catalog.keys_by_hash.remove(&key.hash);
            remove(self.changes, keys::api_key(namespace, id));
        }
        Ok(MetaResponse::Done)
    }

    pub(super) fn create_key(&mut self, key: ApiKeyRecord) -> Outcome {
        let taken = self.catalog.keys_by_hash.contains_key(&key.hash);
        let space = self.space(&key.namespace)?;
        if taken || space.keys.contains_key(&key.id) {
            return Err(exists("API key", &key.id));
        }
        let count = space.keys.len();
        limit("API keys of a namespace", count, limits::KEYS_PER_NAMESPACE)?;
        let stored = Arc::new(key.clone());
        space.keys.insert(key.id.clone(), Arc::clone(&stored));
        self.catalog.keys_by_hash.insert(key.hash, stored);
        put(self.changes, keys::api_key(&key.namespace, &key.id), &key)?;
        Ok(MetaResponse::Done)
    }
}
