//! Call chains, which turn a deadlock into an error.
//!
//! An object that is not a script takes one event at a time, so a call back into it could never start. Its calls
//! therefore carry its id, and the ids of the objects of that kind that wait for it. Scripts only pass a chain on.

use std::collections::HashMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use orama_proto::durable_objects::ObjectId;
use orama_proto::invocation::ChainId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::event;
use super::instance::Instance;
use crate::invoke::nested::EventChains;
use crate::runtime::guest::Guest;

/// A longer chain forgets its first objects. A call back into those times out like any other deadlock.
const CHAIN_OBJECTS_MAX: usize = 32;

/// The objects that take no event until a call ends, the outermost first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Chain(Vec<ObjectId>);

impl Chain {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, object: ObjectId) -> bool {
        self.0.contains(&object)
    }

    pub(crate) fn followed_by(mut self, object: ObjectId) -> Self {
        self.0.push(object);
        self.0
            .drain(..self.0.len().saturating_sub(CHAIN_OBJECTS_MAX));
        self
    }
}

type Table = Arc<Mutex<HashMap<ChainId, Chain>>>;

/// The chains of this node's running events. A lineage has only a chain's id, so work that outlives the event is not
/// in its chain.
#[derive(Default)]
pub(super) struct Chains {
    table: Table,
    count: AtomicU64,
}

impl Chains {
    /// `None` for an empty chain.
    pub(super) fn register(&self, chain: Chain) -> Option<EventChain> {
        if chain.is_empty() {
            return None;
        }
        let earlier = self.count.fetch_add(1, Ordering::Relaxed);
        let id = ChainId(NonZeroU64::MIN.saturating_add(earlier));
        self.table.lock().insert(id, chain);
        let table = Arc::clone(&self.table);
        Some(EventChain { id, table })
    }

    /// Empty once the chain's event has ended.
    pub(super) fn get(&self, id: ChainId) -> Chain {
        self.table.lock().get(&id).cloned().unwrap_or_default()
    }
}

/// Keeps the chain of an event registered.
pub(super) struct EventChain {
    pub(super) id: ChainId,
    table: Table,
}

impl Drop for EventChain {
    fn drop(&mut self) {
        self.table.lock().remove(&self.id);
    }
}

impl Instance {
    /// Continues the chain of an event that starts.
    pub(super) fn begin_chain(
        &self,
        waiting: Chain,
        encoded: &mut [u8],
        guest: &mut Guest,
    ) -> Option<EventChain> {
        let chains = &self.node.chains;
        if self.is_script {
            // Its events overlap, so only the script knows to which a call belongs.
            return chains
                .register(waiting)
                .inspect(|_| event::mark_chained(encoded));
        }
        let chain = chains.register(waiting.followed_by(self.object.key.id));
        guest.lineage.chain = chain.as_ref().map(|chain| chain.id);
        chain
    }
}

impl EventChains for Instance {
    /// The chain of a running event whose caller still waits.
    fn chain_of(&self, number: u32) -> Option<ChainId> {
        let events = self.events.lock();
        let event = events.running.get(&number)?;
        let chain = event.chain.as_ref()?;
        event.is_awaited().then_some(chain.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_chain_keeps_its_last_objects() {
        let objects = (0..=CHAIN_OBJECTS_MAX as u8).map(|byte| ObjectId([byte; 32]));
        let chain = objects.fold(Chain::default(), Chain::followed_by);
        assert_eq!(chain.0.len(), CHAIN_OBJECTS_MAX);
        assert!(!chain.contains(ObjectId([0; 32])));
        assert!(chain.contains(ObjectId([1; 32])));
    }

    #[test]
    fn chain_ends_with_its_event() {
        let chains = Chains::default();
        assert!(chains.register(Chain::default()).is_none());
        let chain = Chain::default().followed_by(ObjectId([1; 32]));
        let first = chains.register(chain.clone()).unwrap();
        let id = first.id;
        assert_eq!(chains.get(id), chain);
        drop(first);
        let _second = chains.register(chain);
        assert!(chains.get(id).is_empty());
    }
}
