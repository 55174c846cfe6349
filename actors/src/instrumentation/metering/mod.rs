//! Counts what each namespace and function uses on this node. Limits, usage and Prometheus read these counters. See
//! `OVERVIEW.md`.

mod account;
mod busiest;
pub(crate) mod canaries;
pub(crate) mod history;
mod metrics;
mod quantity;
mod tally;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use orama_cluster::Cluster;
use orama_proto::{FunctionName, Namespace, Timestamp};
use parking_lot::{Mutex, MutexGuard};
use prometheus::Registry;
use tokio::task::AbortHandle;

pub use account::Account;
pub(crate) use account::FunctionAccount;
pub use quantity::{Quantity, Totals};

use busiest::Busiest;
use canaries::Canaries;
pub use history::HISTORY_MINUTES;
use history::{Excerpt, History, MinuteRecord, Selection};
use tally::Table;

/// How often idle and deleted entries are removed, and the ranking of the busiest decays.
const PRUNE_INTERVAL: Duration = Duration::from_secs(10);

type FunctionKey = (Namespace, FunctionName);
/// The creation time of a namespace, if it exists and has the function.
type Lookup = Box<dyn Fn(&Namespace, Option<&FunctionName>) -> Option<Timestamp> + Send + Sync>;
/// The usage that a cursor has not read yet.
type Unread = Mutex<HashMap<Namespace, Totals>>;

/// The counters of a node. Cheap to clone.
#[derive(Clone)]
pub struct Metering(Arc<Inner>);

struct Inner {
    lookup: Lookup,
    namespaces: Table<Namespace>,
    functions: Table<FunctionKey>,
    canaries: Canaries,
    /// Locked while the tables are drained. Recording usage never takes this lock.
    readers: Mutex<Readers>,
}

/// The consumers of the drained counters.
struct Readers {
    cursors: Vec<Weak<Unread>>,
    namespaces: Busiest<Namespace>,
    functions: Busiest<FunctionKey>,
    history: History,
}

/// One reader's position in the counters. Cursors do not affect each other.
pub struct Cursor {
    metering: Metering,
    unread: Arc<Unread>,
}

impl Metering {
    /// Registers the metrics, and starts to count the time of the node's databases.
    pub(crate) fn new(cluster: &Cluster, registry: &Registry) -> Result<Self, prometheus::Error> {
        let meta = cluster.meta().clone();
        let metering = Self::with_lookup(Box::new(move |namespace, function| {
            let created_at = meta.namespace(namespace)?.created_at;
            let has_function = |name| meta.function(namespace, name, None).is_some();
            function.is_none_or(has_function).then_some(created_at)
        }));
        metrics::register(&metering, registry)?;
        let listener = metering.clone();
        cluster.data().on_sql_time(move |database, time| {
            if !database.is_platform()
                && let Some(account) = listener.account(database.namespace.as_str())
            {
                account.add_time(Quantity::SqlMicros, time);
            }
        });
        Ok(metering)
    }

    fn with_lookup(lookup: Lookup) -> Self {
        Self(Arc::new(Inner {
            lookup,
            namespaces: Table::new(),
            functions: Table::new(),
            canaries: Canaries::default(),
            readers: Mutex::new(Readers {
                cursors: Vec::new(),
                namespaces: Busiest::new(),
                functions: Busiest::new(),
                history: History::default(),
            }),
        }))
    }

    /// Starts the task that prunes the tables.
    pub(crate) fn start(&self) -> AbortHandle {
        let inner = Arc::clone(&self.0);
        let task = tokio::spawn(async move {
            loop {
                tokio::time::sleep(PRUNE_INTERVAL).await;
                let mut readers = inner.prune();
                readers.namespaces.decay();
                readers.functions.decay();
            }
        });
        task.abort_handle()
    }

    /// Records usage for a namespace. Does nothing if the namespace does not exist.
    pub fn add(&self, namespace: &Namespace, quantity: Quantity, amount: u64) {
        if let Some(account) = self.account(namespace.as_str()) {
            account.add(quantity, amount);
        }
    }

    /// The account of an existing namespace.
    pub fn account(&self, name: &str) -> Option<Account> {
        let existing = self
            .0
            .namespaces
            .get(name)
            .map(|(namespace, tally)| Account { namespace, tally });
        existing
            .filter(|account| account.belongs_to(name))
            .or_else(|| {
                let namespace = Namespace::parse(name).ok()?;
                let owner = self.0.created_at(&namespace)?;
                Some(Account {
                    tally: self.0.namespaces.entry(namespace.clone(), owner),
                    namespace,
                })
            })
    }

    /// The account of a function that the caller has found in the metadata.
    pub(crate) fn function(&self, namespace: &Namespace, name: &FunctionName) -> FunctionAccount {
        // The tables go by name, so a later namespace may inherit a key.
        let Some(owner) = self.0.created_at(namespace) else {
            return FunctionAccount::default();
        };
        FunctionAccount {
            namespace: self.0.namespaces.entry(namespace.unbound(), owner),
            function: self
                .0
                .functions
                .entry((namespace.unbound(), name.clone()), owner),
        }
    }

    /// This node's traffic of the last hour, up to now.
    pub(crate) fn history(&self, selection: &Selection) -> Excerpt {
        self.0.drain_all().history.select(selection)
    }

    /// Removes this node's traffic of the last hour, for another node's [`Self::add_history`].
    pub(crate) fn take_history(&self) -> Vec<MinuteRecord> {
        self.0.drain_all().history.take()
    }

    /// The namespaces that have just been used on this node, with their creation times.
    pub(crate) fn active_namespaces(&self) -> Vec<(Namespace, Timestamp)> {
        self.0.namespaces.owners()
    }

    /// Stops counting for a deleted namespace, whose functions may still run.
    pub(crate) fn close_accounts(&self, namespace: &Namespace, created_at: Timestamp) {
        let _readers = self.0.drain_all();
        self.0.namespaces.detach(|key| key == namespace, created_at);
        self.0
            .functions
            .detach(|(key, _)| key == namespace, created_at);
    }

    pub(crate) fn add_history(&self, record: MinuteRecord) {
        let mut readers = self.0.readers.lock();
        let created_at = |namespace: &Namespace| self.0.created_at(namespace);
        readers.history.add(record, Timestamp::now(), created_at);
    }

    pub(crate) fn canaries(&self) -> &Canaries {
        &self.0.canaries
    }

    /// A cursor that starts now.
    pub fn cursor(&self) -> Cursor {
        let unread = Arc::default();
        self.0.drain().cursors.push(Arc::downgrade(&unread));
        Cursor {
            metering: self.clone(),
            unread,
        }
    }
}

/// Metering without a cluster, in which every namespace exists.
#[cfg(test)]
impl Default for Metering {
    fn default() -> Self {
        Self::with_lookup(Box::new(|namespace, _| {
            Some(namespace.binding().unwrap_or(Timestamp(1)))
        }))
    }
}

impl Cursor {
    /// The usage since the last call, without idle namespaces. A namespace may have been deleted since.
    pub fn take(&mut self) -> Vec<(Namespace, Totals)> {
        drop(self.metering.0.drain());
        self.unread.lock().drain().collect()
    }
}

impl Inner {
    fn created_at(&self, namespace: &Namespace) -> Option<Timestamp> {
        (self.lookup)(namespace, None)
    }

    /// Passes the usage of the namespaces to all readers.
    fn drain(&self) -> MutexGuard<'_, Readers> {
        let mut readers = self.readers.lock();
        readers.cursors.retain(|cursor| cursor.strong_count() > 0);
        let cursors: Vec<_> = readers.cursors.iter().filter_map(Weak::upgrade).collect();
        let now = Timestamp::now();
        self.namespaces.drain(|namespace, owner, sample| {
            readers.history.at(now).add_to_total(sample);
            if self.created_at(namespace) == Some(owner) {
                readers.history.claim(namespace, owner);
                readers.history.at(now).add_namespace(namespace, sample);
            }
            readers.namespaces.add(namespace, sample);
            if sample.totals != Totals::default() {
                for unread in &cursors {
                    *unread.lock().entry(namespace.clone()).or_default() += sample.totals;
                }
            }
        });
        readers
    }

    /// Like [`Self::drain`], but includes the usage of the functions, and removes the history of deleted namespaces.
    fn drain_all(&self) -> MutexGuard<'_, Readers> {
        let mut readers = self.drain();
        let now = Timestamp::now();
        self.functions.drain(|function, owner, sample| {
            let (namespace, _) = function;
            if self.created_at(namespace) == Some(owner) {
                readers.history.claim(namespace, owner);
                readers.history.at(now).add_function(function, sample);
            }
            readers.functions.add(function, sample);
        });
        readers
            .history
            .remove_deleted(|namespace| self.created_at(namespace));
        readers
    }

    /// Drains both tables, and then removes idle and deleted entries.
    fn prune(&self) -> MutexGuard<'_, Readers> {
        let mut readers = self.drain_all();
        let has_namespace = |namespace: &Namespace| self.created_at(namespace).is_some();
        let has_function =
            |(namespace, name): &FunctionKey| (self.lookup)(namespace, Some(name)).is_some();
        self.namespaces.prune(has_namespace);
        self.functions.prune(has_function);
        readers.namespaces.retain(has_namespace);
        readers.functions.retain(has_function);
        readers
    }
}
