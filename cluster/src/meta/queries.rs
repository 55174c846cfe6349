//! Reads of functions, namespaces, secrets and triggers from the catalog in local memory.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use orama_proto::api::NamespaceInfo;
use orama_proto::function::{FunctionStatus, FunctionVersion};
use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::trigger::TriggerSource;
use orama_proto::{ContentId, FunctionName, Namespace, SecretName, Timestamp, Topic};

use super::catalog::{Catalog, Function, NamespaceContents, Trigger, TriggerKinds};
use super::{MetaStore, NamespaceEntry};

impl MetaStore {
    /// Reads the contents of a namespace. Returns the default if the namespace does not exist.
    pub(super) fn read_namespace<T: Default>(
        &self,
        namespace: &Namespace,
        read: impl FnOnce(&NamespaceContents) -> T,
    ) -> T {
        self.read(|c| c.contents(namespace).map(read).unwrap_or_default())
    }

    pub(super) fn read_function<T>(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        read: impl FnOnce(&Function) -> Option<T>,
    ) -> Option<T> {
        self.read_namespace(namespace, |contents| read(contents.functions.get(name)?))
    }

    /// The version to run: the given version, or by default the active stable version. Returns `None` if the given
    /// version is not active.
    pub fn resolve(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Option<Arc<FunctionVersion>> {
        self.read_function(namespace, name, |f| match version {
            None => f.latest_active().cloned(),
            Some(v) => f
                .versions
                .get(&v)
                .filter(|v| v.status == FunctionStatus::Active)
                .cloned(),
        })
    }

    /// The given version, or by default the stable version, whether it is active or not.
    pub fn function(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Option<Arc<FunctionVersion>> {
        self.read_function(namespace, name, |f| match version {
            None => f.latest().cloned(),
            Some(v) => f.versions.get(&v).cloned(),
        })
    }

    /// The versions that are not deleted, newest first; `None` when there is no such function.
    pub fn versions(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
    ) -> Option<Vec<Arc<FunctionVersion>>> {
        self.read_function(namespace, name, |f| {
            let versions: Vec<_> = f.versions.values().rev().cloned().collect();
            (!versions.is_empty()).then_some(versions)
        })
    }

    /// The stable version of each function, by name.
    pub fn functions(&self, namespace: &Namespace) -> Vec<Arc<FunctionVersion>> {
        self.read_namespace(namespace, |contents| {
            let functions = contents.functions.values();
            functions.filter_map(|f| f.latest().cloned()).collect()
        })
    }

    /// The function that serves a namespace's own host. If there are several, the most recently deployed function wins.
    pub fn site(&self, namespace: &Namespace) -> Option<FunctionName> {
        self.read(|c| {
            let functions = c.contents(namespace)?.functions.values();
            let active = functions.filter_map(|function| function.latest_active());
            let sites = active.filter(|version| version.spec.options.site);
            let last = sites.max_by_key(|version| version.created_at)?;
            Some(last.name.clone())
        })
    }

    /// A namespace's paused functions: they are disabled, and their events stay queued.
    pub fn paused_functions(&self, namespace: &Namespace) -> Vec<FunctionName> {
        self.read_namespace(namespace, |contents| {
            let functions = contents.functions.iter();
            let paused = functions.filter(|(_, function)| function.is_paused());
            paused.map(|(name, _)| name.clone()).collect()
        })
    }

    /// Every active version of every namespace, for warming up.
    pub fn active_functions(&self) -> Vec<Arc<FunctionVersion>> {
        self.read(|c| {
            all_versions(c)
                .filter(|v| v.status == FunctionStatus::Active)
                .cloned()
                .collect()
        })
    }

    pub fn namespace(&self, namespace: &Namespace) -> Option<Arc<NamespaceEntry>> {
        self.read(|c| c.contents(namespace).map(|s| Arc::clone(&s.entry)))
    }

    /// Binds a name to the namespace that has it now. A name that is bound or unknown stays as it is.
    pub fn bind(&self, namespace: Namespace) -> Namespace {
        self.read(|c| {
            c.contents(&namespace)
                .map_or(namespace, NamespaceContents::bound_name)
        })
    }

    /// Whether the name is bound to a namespace that was deleted. One that this node has yet to learn of was not.
    pub fn is_deleted(&self, namespace: &Namespace) -> bool {
        namespace.binding().is_some_and(|created_at| {
            self.read(|c| created_at <= c.newest_deleted && c.contents(namespace).is_none())
        })
    }

    /// All namespaces with counts, by name.
    pub fn namespaces(&self) -> Vec<NamespaceInfo> {
        self.read(|c| {
            c.namespaces
                .values()
                .map(|contents| NamespaceInfo {
                    name: contents.entry.name.to_string(),
                    created_at: contents.entry.created_at,
                    functions: contents.deployed_functions().count() as u64,
                    secrets: contents.secrets.len() as u64,
                    api_keys: contents.keys.len() as u64,
                    state: contents.state(),
                    paused_in_backup: contents.settings.contains_key(super::PAUSED_IN_BACKUP),
                    suspended: contents.is_suspended(),
                    data_group: Some(c.group_of(contents).0),
                })
                .collect()
        })
    }

    /// All namespaces' entries, by name.
    pub fn namespace_entries(&self) -> Vec<Arc<NamespaceEntry>> {
        self.read(|c| {
            c.namespaces
                .values()
                .map(|s| Arc::clone(&s.entry))
                .collect()
        })
    }

    /// A marker that changes exactly when a namespace is deleted: the latest creation time of any deleted namespace,
    /// and the number of existing namespaces created up to that time. New namespaces are always newer, so they do not
    /// affect it.
    pub(crate) fn deleted_up_to(&self) -> (Timestamp, usize) {
        self.read(|c| {
            let created_at = c.namespaces.values().map(|s| s.entry.created_at);
            let older = created_at.filter(|at| *at <= c.newest_deleted);
            (c.newest_deleted, older.count())
        })
    }

    pub fn secret(&self, namespace: &Namespace, name: &SecretName) -> Option<Arc<SealedValue>> {
        self.read(|c| c.contents(namespace)?.secrets.get(name).cloned())
    }

    /// A setting that the platform keeps for a namespace.
    pub fn setting(&self, namespace: &Namespace, name: &SecretName) -> Option<Arc<SealedValue>> {
        self.read(|c| c.contents(namespace)?.settings.get(name).cloned())
    }

    /// The settings of a namespace whose names begin with a prefix.
    pub fn settings_with_prefix(
        &self,
        namespace: &Namespace,
        prefix: &str,
    ) -> Vec<Arc<SealedValue>> {
        self.read_namespace(namespace, |contents| {
            let all = contents.settings.iter();
            let wanted = all.filter(|(name, _)| name.as_str().starts_with(prefix));
            wanted.map(|(_, value)| Arc::clone(value)).collect()
        })
    }

    /// The triggers of a namespace, or of one of its functions, oldest first.
    pub fn triggers(
        &self,
        namespace: &Namespace,
        function: Option<&FunctionName>,
    ) -> Vec<Arc<Trigger>> {
        let mut triggers = self.read_namespace(namespace, |contents| {
            let all = contents.triggers.values();
            let wanted = all.filter(|t| function.is_none_or(|f| t.record.function == *f));
            wanted.cloned().collect::<Vec<_>>()
        });
        triggers.sort_by_key(|t| (t.record.created_at, t.record.id.clone()));
        triggers
    }

    pub fn trigger_kinds(&self, namespace: &Namespace, function: &FunctionName) -> TriggerKinds {
        self.read_namespace(namespace, |contents| {
            let all = contents.triggers.values();
            let mut kinds = TriggerKinds::default();
            for trigger in all.filter(|it| it.record.function == *function) {
                match trigger.record.source {
                    TriggerSource::Topic(_) => kinds.topic = true,
                    TriggerSource::Schedule(_) => kinds.schedule = true,
                }
            }
            kinds
        })
    }

    /// The triggers whose pattern matches a topic.
    pub fn triggers_on(&self, namespace: &Namespace, topic: &Topic) -> Vec<Arc<Trigger>> {
        self.read_namespace(namespace, |contents| {
            let all = contents.triggers.values();
            let matches = |t: &&Arc<Trigger>| {
                let topics = t.topics.as_ref();
                topics.is_some_and(|pattern| pattern.matches(topic.as_str()))
            };
            all.filter(matches).cloned().collect()
        })
    }

    /// The cron triggers of all namespaces.
    pub fn schedules(&self) -> Vec<Arc<Trigger>> {
        self.read(|c| {
            let all = c.namespaces.values().flat_map(|s| s.triggers.values());
            let is_schedule =
                |t: &&Arc<Trigger>| matches!(t.record.source, TriggerSource::Schedule(_));
            all.filter(is_schedule).cloned().collect()
        })
    }

    /// Names of a namespace's secrets, sorted.
    pub fn secrets(&self, namespace: &Namespace) -> Vec<SecretName> {
        self.read_namespace(namespace, |contents| {
            contents.secrets.keys().cloned().collect()
        })
    }

    /// A number that changes when a secret of the namespace is set or deleted: each value has a random version.
    pub fn secrets_version(&self, namespace: &Namespace) -> u64 {
        self.read_namespace(namespace, |contents| {
            let secrets = contents.secrets.values();
            secrets.fold(0, |all, secret| all ^ secret.version)
        })
    }

    /// The cluster's own sealed keys.
    pub fn platform_keys(&self) -> Option<Arc<WrappedKey>> {
        self.read(|c| c.platform.clone())
    }

    /// Whether any function version of a namespace uses this module or archive of static assets.
    pub fn has_module(&self, namespace: &Namespace, module: ContentId) -> bool {
        self.read_namespace(namespace, |contents| {
            let mut functions = contents.functions.values();
            let uses_module = |v: &Arc<FunctionVersion>| v.blobs().any(|(cid, _)| cid == module);
            functions.any(|f| f.versions.values().any(uses_module))
        })
    }

    /// The versions that refer to any of these blobs.
    pub(crate) fn versions_with_blobs(
        &self,
        blobs: &BTreeSet<ContentId>,
    ) -> Vec<Arc<FunctionVersion>> {
        self.read(|catalog| {
            let versions =
                all_versions(catalog).filter(|it| it.blobs().any(|(cid, _)| blobs.contains(&cid)));
            versions.cloned().collect()
        })
    }

    /// Every blob a version refers to.
    pub fn referenced_blobs(&self) -> HashSet<ContentId> {
        self.read(|c| {
            all_versions(c)
                .flat_map(|v| v.blobs().map(|(cid, _)| cid))
                .collect()
        })
    }
}

fn all_versions(catalog: &Catalog) -> impl Iterator<Item = &Arc<FunctionVersion>> {
    let namespaces = catalog.namespaces.values();
    let functions = namespaces.flat_map(|s| s.functions.values());
    functions.flat_map(|f| f.versions.values())
}
