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
/// Whether a namespace exists, or a function of it.
type Exists = Box<dyn Fn(&Namespace, Option<&FunctionName>) -> bool + Send + Sync>;
/// The usage that a cursor has not read yet.
type Unread = Mutex<HashMap<Namespace, Totals>>;

/// The counters of a node. Cheap to clone.
#[derive(Clone)]
pub struct Metering(Arc<Inner>);

struct Inner {
    exists: Exists,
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
        let metering = Self::with_lookup(Box::new(move |namespace, function| match function {
            Some(function) => meta.function(namespace, function, None).is_some(),
            None => meta.namespace(namespace).is_some(),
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

    fn with_lookup(exists: Exists) -> Self {
        Self(Arc::new(Inner {
            exists,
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
                (self.0.exists)(&namespace, None).then(|| Account {
                    tally: self.0.namespaces.entry(namespace.clone(), None),
                    namespace,
                })
            })
    }

    /// The account of a function that the caller has found in the metadata.
    pub(crate) fn function(&self, namespace: &Namespace, name: &FunctionName) -> FunctionAccount {
        if !(self.0.exists)(namespace, None) {
            return FunctionAccount::default();
        }
        // The tables go by name, so a later namespace may inherit a key.
        let owner = namespace.binding();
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

    /// The namespaces whose functions have just run on this node, with their creation times.
    pub(crate) fn active_namespaces(&self) -> Vec<(Namespace, Timestamp)> {
        self.0.namespaces.owners()
    }

    /// Removes a deleted namespace's traffic, except from the cluster's totals.
    pub(crate) fn remove_history(&self, namespace: &Namespace, created_at: Timestamp) {
        let mut readers = self.0.drain_all();
        self.0.namespaces.detach(|key| key == namespace, created_at);
        self.0
            .functions
            .detach(|(key, _)| key == namespace, created_at);
        readers.history.remove(namespace);
    }

    pub(crate) fn add_history(&self, record: MinuteRecord) {
        self.0.readers.lock().history.add(record, Timestamp::now());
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
        Self::with_lookup(Box::new(|_, _| true))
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
    /// Passes the usage of the namespaces to all readers.
    fn drain(&self) -> MutexGuard<'_, Readers> {
        let mut readers = self.readers.lock();
        readers.cursors.retain(|cursor| cursor.strong_count() > 0);
        let cursors: Vec<_> = readers.cursors.iter().filter_map(Weak::upgrade).collect();
        let now = Timestamp::now();
        self.namespaces.drain(|namespace, sample| {
            readers.history.at(now).add_namespace(namespace, sample);
            readers.namespaces.add(namespace, sample);
            if sample.totals != Totals::default() {
                for unread in &cursors {
                    *unread.lock().entry(namespace.clone()).or_default() += sample.totals;
                }
            }
        });
        readers
    }

    /// Like [`Self::drain`], but includes the usage of the functions.
    fn drain_all(&self) -> MutexGuard<'_, Readers> {
        let mut readers = self.drain();
        let now = Timestamp::now();
        self.functions.drain(|function, sample| {
            readers.history.at(now).add_function(function, sample);
            readers.functions.add(function, sample);
        });
        readers
    }

    /// Drains both tables, and then removes idle and deleted entries.
    fn prune(&self) -> MutexGuard<'_, Readers> {
        let mut readers = self.drain_all();
        let has_namespace = |namespace: &Namespace| (self.exists)(namespace, None);
        let has_function = |(namespace, name): &FunctionKey| (self.exists)(namespace, Some(name));
        self.namespaces.prune(has_namespace);
        self.functions.prune(has_function);
        readers.namespaces.retain(has_namespace);
        readers.functions.retain(has_function);
        readers
    }
}
