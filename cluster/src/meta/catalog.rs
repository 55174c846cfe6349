//! The decoded metadata in memory, which serves all reads.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use orama_proto::command::ApiKeyRecord;
use orama_proto::credentials::{ApiKeyOrigin, OperatorRecord, Revocations};
use orama_proto::function::{FunctionStatus, FunctionVersion};
use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::topology::Topology;
use orama_proto::trigger::{TriggerRecord, TriggerSource};
use orama_proto::{FunctionName, GroupId, Namespace, SecretName, Timestamp, TopicPattern};

use super::NamespaceEntry;
use super::audit_outbox::Outbox;
use super::keys::{self, Item, NameRecord};
use super::silent_workers::SilentWorker;

/// A function's name with the versions that are not deleted.
#[derive(Debug, Clone)]
pub(super) struct Function {
    pub(super) record: NameRecord,
    /// Empty when the function is deleted.
    pub(super) versions: BTreeMap<u64, Arc<FunctionVersion>>,
}

impl Function {
    /// The highest active version that is not a running canary.
    pub(super) fn latest_active(&self) -> Option<&Arc<FunctionVersion>> {
        self.versions
            .values()
            .rev()
            .find(|v| v.status == FunctionStatus::Active && !v.is_canary())
    }
    /// The stable version, whether it is active or not.
    pub(super) fn latest(&self) -> Option<&Arc<FunctionVersion>> {
        self.versions.values().rfind(|v| v.is_released())
    }
    /// Whether the function is paused: it is disabled, and its events stay queued.
    pub(super) fn is_paused(&self) -> bool {
        let latest = self.latest();
        latest.is_some_and(|v| v.status == FunctionStatus::Paused) && self.latest_active().is_none()
    }
}

/// A trigger with its topic pattern parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trigger {
    /// The trigger as it is stored.
    pub record: TriggerRecord,
    /// The topics that start the function. `None` for a schedule, and for a pattern that this
    /// release cannot read.
    pub topics: Option<TopicPattern>,
}

/// Which kinds of trigger a function has.
#[derive(Debug, Clone, Copy, Default)]
pub struct TriggerKinds {
    pub topic: bool,
    pub schedule: bool,
}

impl TriggerKinds {
    pub fn any(self) -> bool {
        self.topic || self.schedule
    }
}

impl From<TriggerRecord> for Trigger {
    fn from(record: TriggerRecord) -> Self {
        let topics = match &record.source {
            TriggerSource::Topic(text) => TopicPattern::parse(text).ok(),
            TriggerSource::Schedule(_) => None,
        };
        Self { record, topics }
    }
}

/// One namespace with everything in it.
#[derive(Debug, Clone)]
pub(super) struct NamespaceContents {
    pub(super) entry: Arc<NamespaceEntry>,
    /// The assigned data group, or `None` if the group is derived from a hash of the namespace's name.
    pub(super) group: Option<GroupId>,
    /// Includes deleted functions, which have no versions.
    pub(super) functions: BTreeMap<FunctionName, Function>,
    pub(super) secrets: BTreeMap<SecretName, Arc<SealedValue>>,
    pub(super) keys: BTreeMap<String, Arc<ApiKeyRecord>>,
    /// By key id. Keys from before release 0.3.1 have none.
    pub(super) origins: BTreeMap<String, Arc<ApiKeyOrigin>>,
    pub(super) revocations: Option<Arc<Revocations>>,
    pub(super) triggers: BTreeMap<String, Arc<Trigger>>,
    pub(super) settings: BTreeMap<SecretName, Arc<SealedValue>>,
}

impl NamespaceContents {
    pub(super) fn new(entry: NamespaceEntry) -> Self {
        Self {
            entry: Arc::new(entry),
            group: None,
            functions: BTreeMap::new(),
            secrets: BTreeMap::new(),
            keys: BTreeMap::new(),
            origins: BTreeMap::new(),
            revocations: None,
            triggers: BTreeMap::new(),
            settings: BTreeMap::new(),
        }
    }

    pub(super) fn bound_name(&self) -> Namespace {
        self.entry.name.clone()
    }

    pub(super) fn insert_trigger(&mut self, mut record: TriggerRecord) {
        record.namespace = self.bound_name();
        self.triggers
            .insert(record.id.clone(), Arc::new(record.into()));
    }

    /// Functions that have a version.
    pub(super) fn deployed_functions(&self) -> impl Iterator<Item = &Function> {
        self.functions.values().filter(|f| !f.versions.is_empty())
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Catalog {
    pub(super) platform: Option<Arc<WrappedKey>>,
    pub(super) namespaces: BTreeMap<Namespace, NamespaceContents>,
    /// The latest creation time of any deleted namespace. It only grows, so that a new namespace is never mistaken for
    /// a deleted namespace of the same name.
    pub(super) newest_deleted: Timestamp,
    pub(super) default_limits: Option<String>,
    pub(super) keys_by_hash: HashMap<[u8; 32], Arc<ApiKeyRecord>>,
    pub(super) operators: BTreeMap<String, Arc<OperatorRecord>>,
    pub(super) operators_by_hash: HashMap<[u8; 32], Arc<OperatorRecord>>,
    /// The namespace of each custom domain. This index is derived from the settings.
    pub(super) domains: BTreeMap<String, Namespace>,
    /// Replaced as a whole when it changes, so that readers share one value.
    pub(super) topology: Arc<Topology>,
    pub(super) silent_workers: Vec<SilentWorker>,
    pub(super) outbox: Outbox,
}

impl Catalog {
    /// A namespace's contents. A name that is bound to another creation finds nothing, so work that was admitted for a
    /// deleted namespace never reaches its successor.
    pub(super) fn contents(&self, namespace: &Namespace) -> Option<&NamespaceContents> {
        let contents = self.namespaces.get(namespace)?;
        namespace
            .matches_creation(contents.entry.created_at)
            .then_some(contents)
    }

    /// Reads a stored state.
    pub(super) fn load(pairs: &mut dyn Iterator<Item = (&[u8], &[u8])>) -> Result<Self, String> {
        let mut catalog = Self::default();
        let mut deferred = Vec::new();
        let mut topology = Topology::default();
        for (key, value) in pairs {
            match keys::decode(key, value)? {
                Item::Platform(key) => catalog.platform = Some(Arc::new(key)),
                Item::DefaultLimits(text) => catalog.default_limits = Some(text),
                Item::Operator(operator) => catalog.insert_operator(operator),
                Item::NewestDeleted(newest) => catalog.newest_deleted = newest,
                Item::Namespace(name, record) => {
                    let name = name.bound_to(record.created_at);
                    let entry = NamespaceEntry {
                        name: name.clone(),
                        data_key: record.data_key,
                        created_at: record.created_at,
                    };
                    catalog
                        .namespaces
                        .insert(name, NamespaceContents::new(entry));
                }
                Item::Topology(record) => {
                    topology.cluster = record.cluster;
                    topology.data_groups = record.data_groups;
                    topology.first_voters = record.first_voters;
                    topology.epoch = record.epoch;
                }
                Item::AddedGroups(added) => topology.added_groups = Some(added),
                Item::Member(member) => drop(topology.nodes.insert(member.id, member)),
                Item::Worker(worker) => drop(topology.workers.insert(worker.id, worker)),
                Item::SilentWorkers(workers) => catalog.silent_workers = workers,
                Item::Placement(group, placement) => {
                    topology.groups.insert(group, placement);
                }
                Item::AuditRecord(position, record) => {
                    catalog.outbox.records.insert(position, record.into());
                }
                Item::AuditDrained(position) => catalog.outbox.drained = position,
                other => deferred.push(other),
            }
        }
        catalog.topology = Arc::new(topology);
        // All namespaces are loaded by now. In key order, names precede their versions, and versions precede their
        // options.
        for item in deferred {
            catalog.insert_into_namespace(item)?;
        }
        catalog.index_domains();
        Ok(catalog)
    }

    fn loaded_namespace(&mut self, name: &Namespace) -> Result<&mut NamespaceContents, String> {
        let orphan = || format!("namespace {name} is missing and has contents");
        self.namespaces.get_mut(name).ok_or_else(orphan)
    }

    fn insert_into_namespace(&mut self, item: Item) -> Result<(), String> {
        match item {
            Item::Platform(_)
            | Item::Namespace(..)
            | Item::NewestDeleted(_)
            | Item::DefaultLimits(_)
            | Item::Operator(_)
            | Item::Topology(_)
            | Item::AddedGroups(_)
            | Item::Member(_)
            | Item::Worker(_)
            | Item::SilentWorkers(_)
            | Item::AuditRecord(..)
            | Item::AuditDrained(_)
            | Item::Placement(..) => {}
            Item::Group(namespace, group) => self.loaded_namespace(&namespace)?.group = Some(group),
            Item::Name(namespace, name, record) => {
                let contents = self.loaded_namespace(&namespace)?;
                let versions = BTreeMap::new();
                contents
                    .functions
                    .insert(name, Function { record, versions });
            }
            Item::Version(mut version) => {
                let contents = self.loaded_namespace(&version.namespace)?;
                version.namespace = contents.bound_name();
                let name = &version.name;
                let function = contents
                    .functions
                    .get_mut(name)
                    .ok_or_else(|| format!("function {name} has versions and no counter"))?;
                function
                    .versions
                    .insert(version.version, Arc::from(version));
            }
            Item::Key(mut key) => {
                let contents = self.loaded_namespace(&key.namespace)?;
                key.namespace = contents.bound_name();
                let key = Arc::new(key);
                contents.keys.insert(key.id.clone(), Arc::clone(&key));
                self.keys_by_hash.insert(key.hash, key);
            }
            Item::Origin(namespace, id, origin) => {
                let contents = self.loaded_namespace(&namespace)?;
                contents.origins.insert(id, Arc::new(origin));
            }
            Item::Revocations(namespace, revocations) => {
                self.loaded_namespace(&namespace)?.revocations = Some(Arc::new(revocations));
            }
            Item::Secret(namespace, name, value) => {
                let contents = self.loaded_namespace(&namespace)?;
                contents.secrets.insert(name, Arc::new(value));
            }
            Item::Options(namespace, name, version, options) => {
                let contents = self.loaded_namespace(&namespace)?;
                let function = contents.functions.get_mut(&name);
                let version = function
                    .and_then(|f| f.versions.get_mut(&version))
                    .ok_or_else(|| format!("function {name} has options of no version"))?;
                Arc::make_mut(version).spec.options = options;
            }
            Item::Trigger(record) => {
                let contents = self.loaded_namespace(&record.namespace)?;
                contents.insert_trigger(record);
            }
            Item::Setting(namespace, name, value) => {
                let contents = self.loaded_namespace(&namespace)?;
                contents.settings.insert(name, Arc::new(value));
            }
        }
        Ok(())
    }
}
