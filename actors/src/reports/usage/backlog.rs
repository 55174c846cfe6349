//! The counts that this node has not written yet, by hour and namespace.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use orama_cluster::MetaStore;
use orama_proto::topology::NodeState;
use orama_proto::{Namespace, Timestamp};

use super::Usage;
use super::tables::current_hour;
use crate::instrumentation::metering::{Cursor, Totals};

/// Beyond this, the oldest rows are dropped. They take about 10 MB.
pub(super) const BACKLOG_ROWS_MAX: usize = 50_000;

pub(super) struct Backlog {
    cursor: Cursor,
    /// The namespaces' creation times when the cursor was last read. Metering knows only names, and the namespace
    /// that caused a count may have been deleted or replaced since.
    created_at: HashMap<Namespace, Timestamp>,
    /// By hour, name and creation time.
    pub(super) rows: BTreeMap<(u64, Namespace, Timestamp), Totals>,
}

impl Backlog {
    pub(super) fn new(cursor: Cursor, meta: &MetaStore) -> Self {
        Self {
            cursor,
            created_at: creation_times(meta),
            rows: BTreeMap::new(),
        }
    }
}

fn creation_times(meta: &MetaStore) -> HashMap<Namespace, Timestamp> {
    let entries = meta.namespace_entries().into_iter();
    entries.map(|e| (e.name.clone(), e.created_at)).collect()
}

impl Usage {
    /// Moves the newest counts into the backlog.
    pub(super) fn collect(&self) {
        let hour = current_hour();
        let backlog = &mut *self.backlog.lock();
        let new_counts = backlog.cursor.take();
        let previous_created_at =
            std::mem::replace(&mut backlog.created_at, creation_times(&self.meta));
        for (namespace, totals) in new_counts {
            if let Some(created_at) = previous_created_at
                .get(&namespace)
                .or(backlog.created_at.get(&namespace))
            {
                let key = (hour, namespace, *created_at);
                *backlog.rows.entry(key).or_default() += totals;
            }
        }
        while backlog.rows.len() > BACKLOG_ROWS_MAX {
            backlog.rows.pop_first();
            self.metrics.dropped.inc();
        }
        self.metrics.backlog.set(backlog.rows.len() as i64);
    }

    /// Collects after each change of the metadata, so that a recreated namespace gets no counts of its predecessor.
    pub(super) async fn follow_namespaces(self: Arc<Self>) {
        let mut changes = self.meta.changes();
        loop {
            self.collect();
            // A leaving member flushes now, because it cannot write once it has been removed.
            let topology = self.cluster.topology();
            let this_node = topology.nodes.get(&self.cluster.node_id());
            if this_node.is_some_and(|member| member.state == NodeState::Leaving) {
                let _ = self.flush().await;
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}
