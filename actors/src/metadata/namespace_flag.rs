//! Flags on namespaces that say which databases hold events or files, so that a new leader opens only those.
//!
//! A flag is set when the namespace has a setting of that name in the metadata. The setting's value is empty.

use std::collections::BTreeSet;

use orama_cluster::{MetaStore, ProposeError};
use orama_proto::command::MetaCommand;
use orama_proto::sealed::SealedValue;
use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, Namespace, RequestId, SecretName};

#[derive(Debug, Clone, Copy)]
pub(crate) struct NamespaceFlag(&'static str);

impl NamespaceFlag {
    /// The database may hold events.
    pub(crate) const EVENTS: Self = Self("events");
    /// The database may hold records of files, or objects.
    pub(crate) const FILES: Self = Self("files");
    /// Objects may refer to files, which a backup must copy within their grace period.
    pub(crate) const OBJECT_PARTS: Self = Self(orama_proto::api::kv_and_r2::PARTS_FLAG);
    /// The database may hold classes of Durable Objects, with their alarms and rows to sweep.
    pub(crate) const DURABLE_OBJECTS: Self = Self(orama_proto::durable_objects::CLASSES_FLAG);
    /// Events do not start the namespace's functions; only direct invocations do.
    pub(crate) const PAUSED: Self = Self(orama_cluster::meta::PAUSED);
    /// The namespace was already paused when it was backed up.
    pub(crate) const PAUSED_IN_BACKUP: Self = Self(orama_cluster::meta::PAUSED_IN_BACKUP);
    /// The namespace is being restored, and is paused meanwhile.
    pub(crate) const RESTORING: Self = Self(orama_cluster::meta::RESTORING);
    /// The namespace is a restored copy, and accepts only its own API keys.
    pub(crate) const OFFLINE: Self = Self(orama_cluster::meta::OFFLINE);
    /// The flag's version is a time: see [`super::record_start`].
    pub(crate) const RECORD_START: Self = Self("record-start");

    /// Whether a setting is one of the two flags that pause a namespace.
    pub(crate) fn pauses(name: &SecretName) -> bool {
        [Self::PAUSED.0, Self::RESTORING.0].contains(&name.as_str())
    }

    pub(crate) fn name(self) -> Option<SecretName> {
        SecretName::parse(self.0).ok()
    }

    /// Sets the flag on a namespace. This comes before the first event or file is stored, so that no
    /// leader can miss one.
    pub(crate) async fn set(
        self,
        meta: &MetaStore,
        namespace: &Namespace,
    ) -> Result<(), ProposeError> {
        let is_missing = |name: &SecretName| meta.setting(namespace, name).is_none();
        let Some(name) = self.name().filter(is_missing) else {
            return Ok(());
        };
        let command = MetaCommand::PutSetting {
            namespace: namespace.clone(),
            name,
            value: SealedValue::flag(),
        };
        meta.propose(&RequestId::random(), command).await.map(drop)
    }

    /// The databases of these groups whose namespaces have the flag.
    pub(crate) fn databases(self, meta: &MetaStore, groups: &BTreeSet<GroupId>) -> Vec<DatabaseId> {
        let Some(name) = self.name() else {
            return Vec::new();
        };
        let entries = meta.namespace_entries();
        let flagged = entries
            .iter()
            .filter(|entry| meta.setting(&entry.name, &name).is_some());
        let databases = flagged.map(|entry| DatabaseId {
            namespace: entry.name.clone(),
            created_at: entry.created_at,
        });
        let is_in_groups =
            |id: &DatabaseId| meta.group_of(id).is_some_and(|it| groups.contains(&it));
        databases.filter(is_in_groups).collect()
    }
}
