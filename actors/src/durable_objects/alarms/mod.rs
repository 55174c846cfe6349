//! Runs the due alarms of the shards that this node owns or would claim, so that they need no request.

mod backoff;
mod metrics;
mod scanner;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use orama_cluster::Cluster;
use orama_proto::GroupId;
use orama_proto::api::NamespaceState;
use orama_proto::sql::DatabaseId;
use prometheus::Registry;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use super::instances::Instances;
use super::ownership::Ownership;
use super::store::Store;
use crate::metadata::NamespaceFlag;
use metrics::Metrics;
use scanner::Scanner;

/// How often the metadata is checked for namespaces whose alarms start or stop running.
const NAMESPACE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Alarms(Arc<Inner>);

struct Inner {
    cluster: Cluster,
    store: Store,
    ownership: Ownership,
    instances: Instances,
    metrics: Metrics,
    /// The alarms of all namespaces that are running, and do not wait.
    active: AtomicUsize,
}

/// Tells a scanner about the alarms that this node commits.
struct Wakeup {
    /// The earliest due time that the scanner has not taken yet.
    due_ms: AtomicI64,
    notify: Notify,
}

/// Stops the scanner of a namespace when it is dropped.
struct ScannerHandle {
    wakeup: Arc<Wakeup>,
    task: AbortHandle,
}

impl Drop for ScannerHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Alarms {
    pub(crate) fn new(
        cluster: &Cluster,
        store: Store,
        ownership: Ownership,
        instances: Instances,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self(Arc::new(Inner {
            cluster: cluster.clone(),
            store,
            ownership,
            instances,
            metrics: Metrics::register(registry)?,
            active: AtomicUsize::new(0),
        })))
    }

    /// Aborting the returned task stops all scanners.
    pub(crate) fn start(&self) -> AbortHandle {
        tokio::spawn(self.clone().run()).abort_handle()
    }

    /// Keeps one scanner for each namespace whose alarms may run here.
    async fn run(self) {
        let Some(mut notes) = self.0.ownership.take_alarm_notes() else {
            return;
        };
        let mut scanners: HashMap<DatabaseId, ScannerHandle> = HashMap::new();
        let mut checked_index = None;
        loop {
            let note = tokio::time::timeout(NAMESPACE_CHECK_INTERVAL, notes.recv()).await;
            let index = self.0.cluster.meta().applied_index();
            if checked_index.replace(index) != Some(index) {
                let databases = self.active_databases();
                scanners.retain(|database, _| databases.contains(database));
                for database in databases {
                    let entry = scanners.entry(database);
                    entry.or_insert_with_key(|database| self.start_scanner(database));
                }
            }
            if let Ok(Some(note)) = note
                && let Some(scanner) = scanners.get(&note.database)
            {
                let wakeup = &scanner.wakeup;
                wakeup.due_ms.fetch_min(note.due_ms, Ordering::AcqRel);
                wakeup.notify.notify_one();
            }
        }
    }

    /// The databases with classes of which this node is a replica, unless their namespace's alarms wait.
    fn active_databases(&self) -> HashSet<DatabaseId> {
        let cluster = &self.0.cluster;
        let meta = cluster.meta();
        let topology = cluster.topology();
        let placements = topology.groups.iter();
        let local = placements.filter(|(_, it)| it.replicas.contains(&cluster.node_id()));
        let groups: BTreeSet<GroupId> = local.map(|(group, _)| *group).collect();
        let is_active = |database: &DatabaseId| {
            meta.namespace_state(&database.namespace) == NamespaceState::Active
                && !meta.is_suspended(&database.namespace)
        };
        let databases = NamespaceFlag::DURABLE_OBJECTS.databases(meta, &groups);
        databases.into_iter().filter(is_active).collect()
    }

    fn start_scanner(&self, database: &DatabaseId) -> ScannerHandle {
        let wakeup = Arc::new(Wakeup {
            due_ms: AtomicI64::new(i64::MAX),
            notify: Notify::new(),
        });
        let scanner = Scanner::new(Arc::clone(&self.0), database.clone());
        let task = tokio::spawn(scanner.run(Arc::clone(&wakeup))).abort_handle();
        ScannerHandle { wakeup, task }
    }
}
