//! Limits the outbound requests and sockets that are open at once.

use orama_proto::Namespace;
use orama_proto::limits::{FETCHES_MAX, FETCHES_PER_NAMESPACE};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use crate::keyed_semaphore::KeyedSemaphore;

/// The requests that each namespace may have in progress beyond [`FETCHES_MAX`].
const FETCHES_RESERVED: usize = 8;

pub(super) struct SlotPool {
    pub(super) namespaces: KeyedSemaphore<Namespace>,
    node: Semaphore,
    /// Used while the node's slots are taken, because other namespaces' streams may hold those for an hour.
    reserved: KeyedSemaphore<Namespace>,
}

/// A slot of the namespace, and either one of the node or a reserved one.
pub(super) struct Slots<'a> {
    _namespace: Option<OwnedSemaphorePermit>,
    _node: Option<SemaphorePermit<'a>>,
    _reserved: Option<OwnedSemaphorePermit>,
}

impl SlotPool {
    pub(super) fn new() -> Self {
        Self {
            namespaces: KeyedSemaphore::new(FETCHES_PER_NAMESPACE),
            node: Semaphore::new(FETCHES_MAX),
            reserved: KeyedSemaphore::new(FETCHES_RESERVED),
        }
    }

    /// Whether the namespace's next request would wait.
    pub(super) fn is_exhausted(&self, namespace: &Namespace) -> bool {
        self.namespaces.for_key(namespace).available_permits() == 0
            || self.node.available_permits() + self.reserved.for_key(namespace).available_permits()
                == 0
    }

    pub(super) async fn acquire(&self, namespace: &Namespace) -> Slots<'_> {
        // The semaphores are never closed.
        let own = self.namespaces.for_key(namespace).acquire_owned().await;
        let mut slots = Slots {
            _namespace: own.ok(),
            _node: self.node.try_acquire().ok(),
            _reserved: None,
        };
        if slots._node.is_none() {
            let reserved = self.reserved.for_key(namespace);
            tokio::select! {
                biased;
                permit = self.node.acquire() => slots._node = permit.ok(),
                permit = reserved.acquire_owned() => slots._reserved = permit.ok(),
            }
        }
        slots
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// Takes the namespace's slots until it would have to wait.
    fn take_all<'a>(pool: &'a SlotPool, name: &str) -> Vec<Slots<'a>> {
        let namespace = Namespace::parse(name).unwrap();
        std::iter::from_fn(|| pool.acquire(&namespace).now_or_never()).collect()
    }

    #[test]
    fn a_namespace_gets_slots_while_others_hold_all_of_the_node() {
        let pool = SlotPool::new();
        let busy = ["aa", "bb", "cc", "dd"].map(|name| take_all(&pool, name));
        assert!(busy.iter().all(|it| it.len() == FETCHES_PER_NAMESPACE));
        let quiet = take_all(&pool, "quiet");
        assert_eq!(quiet.len(), FETCHES_RESERVED);
        assert_eq!(take_all(&pool, "other").len(), FETCHES_RESERVED);
        drop(busy);
        let rest = take_all(&pool, "quiet");
        assert_eq!(quiet.len() + rest.len(), FETCHES_PER_NAMESPACE);
    }
}
