//! Periodically deletes expired results, invocation ids and workflow runs.

use std::sync::{Arc, Weak};
use std::time::Duration;

use orama_proto::api::NamespaceState;
use orama_proto::sql::DatabaseId;

use super::Dispatcher;

/// How often the leader of a database deletes its expired results.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_secs(300);

/// Deletes expired results and runs, one database at a time.
pub(super) async fn delete_expired_in(dispatcher: Weak<Dispatcher>, databases: Vec<DatabaseId>) {
    for database in databases {
        if let Some(dispatcher) = dispatcher.upgrade()
            && dispatcher.should_sweep(&database)
        {
            let sources = &dispatcher.sources;
            sources.invocations.delete_expired(&database).await;
            sources.workflows.sweep_runs(&database).await;
        }
    }
}

impl Dispatcher {
    /// Whether this node deletes the expired results of a database. They expire in a paused namespace too, but nothing
    /// is deleted during a restore.
    fn should_sweep(&self, database: &DatabaseId) -> bool {
        self.leads(database)
            && self.meta.namespace_state(&database.namespace) != NamespaceState::Restoring
    }

    /// Periodically deletes expired results and runs in the databases that this node leads, until the dispatcher is
    /// dropped.
    pub(crate) fn sweep(self: &Arc<Self>, interval: Duration) -> impl Future<Output = ()> + use<> {
        let dispatcher = Arc::downgrade(self);
        async move {
            loop {
                tokio::time::sleep(interval).await;
                let Some(databases) = dispatcher
                    .upgrade()
                    .map(|dispatcher| dispatcher.led_databases())
                else {
                    return;
                };
                delete_expired_in(Weak::clone(&dispatcher), databases).await;
            }
        }
    }
}
