//! Applies the commands for namespaces.

use std::sync::Arc;

use orama_proto::command::MetaResponse;
use orama_proto::{Namespace, Timestamp};

use super::NamespaceEntry;
use super::apply::{Applier, Outcome, missing, put, remove};
use super::catalog::NamespaceContents;
use super::functions::remove_version;
use super::keys::{self, NamespaceValue};

impl Applier<'_> {
    /// The creation time for a new namespace: the proposer's time, but later than that of every deleted namespace. This
    /// distinguishes namespaces that reuse a name, even when clocks differ. Existing namespaces are ignored, so that
    /// one fast clock does not shift all later times.
    pub(super) fn creation_time(&self) -> Timestamp {
        let next = Timestamp(self.catalog.newest_deleted.0.saturating_add(1));
        self.at.max(next)
    }

    pub(super) fn put_namespace(
        &mut self,
        namespace: Namespace,
        data_key: orama_proto::sealed::WrappedKey,
        created_at: Timestamp,
    ) -> Outcome {
        let namespace = namespace.bound_to(created_at);
        let record = NamespaceValue {
            data_key: data_key.clone(),
            created_at,
        };
        put(self.changes, keys::namespace(&namespace), &record)?;
        let entry = NamespaceEntry {
            name: namespace.clone(),
            data_key,
            created_at,
        };
        match self.catalog.namespaces.get_mut(&namespace) {
            Some(contents) => contents.entry = Arc::new(entry),
            None => {
                let contents = NamespaceContents::new(entry);
                self.catalog.namespaces.insert(namespace, contents);
            }
        }
        Ok(MetaResponse::Done)
    }

    pub(super) fn delete_namespace(&mut self, namespace: &Namespace) -> Outcome {
        let contents = self
            .catalog
            .namespaces
            .remove(namespace)
            .ok_or_else(|| missing("namespace", namespace))?;
        remove(self.changes, keys::namespace(namespace));
        if contents.group.is_some() {
            remove(self.changes, keys::group(namespace));
        }
        if contents.entry.created_at > self.catalog.newest_deleted {
            let deleted = contents.entry.created_at;
            put(self.changes, keys::NEWEST_DELETED.to_vec(), &deleted)?;
            self.catalog.newest_deleted = deleted;
        }
        for (name, function) in &contents.functions {
            remove(self.changes, keys::name(namespace, name));
            for version in function.versions.values() {
                remove_version(version, self.changes);
            }
        }
        for name in contents.secrets.keys() {
            remove(self.changes, keys::secret(namespace, name));
        }
        for id in contents.triggers.keys() {
            remove(self.changes, keys::trigger(namespace, id));
        }
        for name in contents.settings.keys() {
            remove(self.changes, keys::setting(namespace, name));
            self.catalog.setting_changed(name);
        }
        for (id, key) in &contents.keys {
            self.catalog.keys_by_hash.remove(&key.hash);
            remove(self.changes, keys::api_key(namespace, id));
        }
        for id in contents.origins.keys() {
            remove(self.changes, keys::origin(namespace, id));
        }
        if contents.revocations.is_some() {
            remove(self.changes, keys::revocations(namespace));
        }
        Ok(MetaResponse::Done)
    }
}
