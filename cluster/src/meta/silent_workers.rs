//! Workers that were removed for silence. They may still serve, so revocations and new triggers name them for a while.

use std::time::Duration;

use orama_proto::command::{MetaCommand, MetaResponse};
use orama_proto::{NodeId, Timestamp, limits};
use serde::{Deserialize, Serialize};

use super::apply::{Applier, ApplyError, Outcome, put};
use super::{MetaStore, keys, topology};

const NAMED_FOR: Duration = Duration::from_secs(30 * 60);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SilentWorker {
    pub(super) id: NodeId,
    pub(super) name: String,
    pub(super) removed_at: Timestamp,
}

impl SilentWorker {
    fn is_recent(&self, now: Timestamp) -> bool {
        Duration::from_micros(now.0.saturating_sub(self.removed_at.0)) < NAMED_FOR
    }
}

impl Applier<'_> {
    pub(super) fn remove_silent_worker(&mut self, node: NodeId) -> Outcome {
        let Some(worker) = self.catalog.topology.workers.get(&node) else {
            return Ok(MetaResponse::Unchanged);
        };
        let removed = SilentWorker {
            id: node,
            name: worker.name.clone(),
            removed_at: self.at,
        };
        let command = MetaCommand::RemoveWorker { node };
        let response = topology::apply(&mut self.catalog.topology, command, self.changes)?;
        let silent = &mut self.catalog.silent_workers;
        silent.retain(|earlier| earlier.is_recent(self.at));
        silent.insert(0, removed);
        silent.truncate(limits::WORKERS_MAX);
        put(self.changes, keys::SILENT_WORKERS.to_vec(), silent)?;
        Ok(response)
    }

    /// Forgets the workers that have joined again.
    pub(super) fn forget_rejoined_workers(&mut self) -> Result<(), ApplyError> {
        let silent = &mut self.catalog.silent_workers;
        let count = silent.len();
        silent.retain(|worker| !self.catalog.topology.knows(worker.id));
        if silent.len() < count {
            put(self.changes, keys::SILENT_WORKERS.to_vec(), silent)?;
        }
        Ok(())
    }
}

impl MetaStore {
    /// The names of the workers that were removed for silence in the last 30 minutes, and have not returned.
    pub fn silent_workers(&self) -> Vec<String> {
        let now = Timestamp::now();
        self.read(|catalog| {
            catalog
                .silent_workers
                .iter()
                .filter(|it| it.is_recent(now))
                .map(|it| it.name.clone())
                .collect()
        })
    }
}
