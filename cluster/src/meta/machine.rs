//! The metadata's Raft state machine. It decodes commands, applies them to the catalog, and encodes the responses.

use std::sync::Arc;

use orama_proto::command::{COMMAND_VERSION, MetaCommand, MetaEnvelope, MetaResponse};
use orama_proto::record;
use orama_proto::topology::Topology;
use parking_lot::RwLock;
use tokio::sync::watch;

use super::apply;
use super::catalog::Catalog;
use orama_raft::{Applied, Machine};

/// Version of a reply between machine and proposer; never stored.
const RESPONSE_VERSION: u8 = 1;

/// The catalog behind its lock, which is held for one lookup or one command.
#[derive(Debug, Default)]
pub(crate) struct MetaMachine {
    pub(super) catalog: RwLock<Catalog>,
    /// The catalog's topology, for tasks that wait for it to change.
    pub(super) topology: watch::Sender<Arc<Topology>>,
}

impl MetaMachine {
    fn publish_topology(&self) {
        let current = Arc::clone(&self.catalog.read().topology);
        if !Arc::ptr_eq(&self.topology.borrow(), &current) {
            self.topology.send_replace(current);
        }
    }
}

impl Machine for MetaMachine {
    fn load(&self, pairs: &mut dyn Iterator<Item = (&[u8], &[u8])>) -> Result<(), String> {
        let catalog = Catalog::load(pairs)?;
        *self.catalog.write() = catalog;
        self.publish_topology();
        Ok(())
    }

    fn apply(&self, command: &[u8]) -> Result<Applied, String> {
        let envelope: MetaEnvelope =
            record::decode(COMMAND_VERSION, command).map_err(|e| e.to_string())?;
        let mut changes = Vec::new();
        let reply = apply::apply(&mut self.catalog.write(), envelope, &mut changes)?;
        self.publish_topology();
        let reply = record::encode(RESPONSE_VERSION, &reply).map_err(|e| e.to_string())?;
        Ok(Applied { reply, changes })
    }

    fn may_use_reserve(&self, command: &[u8]) -> bool {
        record::decode::<MetaEnvelope>(COMMAND_VERSION, command)
            .is_ok_and(|it| deletes_namespace(&it.command))
    }
}

fn deletes_namespace(command: &MetaCommand) -> bool {
    match command {
        MetaCommand::Audited { command, .. } | MetaCommand::InNamespace { command, .. } => {
            deletes_namespace(command)
        }
        command => matches!(command, MetaCommand::DeleteNamespace { .. }),
    }
}

/// Decodes a response of [`MetaMachine::apply`].
pub(super) fn decode_response(bytes: &[u8]) -> Result<MetaResponse, String> {
    record::decode(RESPONSE_VERSION, bytes).map_err(|e| e.to_string())
}
