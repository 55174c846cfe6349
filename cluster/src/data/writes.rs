//! Limits in-flight transactions per namespace, so that one namespace cannot fill the log's queue.

use std::collections::HashMap;
use std::sync::Arc;

use orama_proto::Namespace;
use parking_lot::Mutex;

use super::metrics::Metrics;

/// The limit of one namespace's in-flight transactions on a node. Further transactions are rejected before they are
/// proposed.
pub(super) const WRITES_PER_NAMESPACE: usize = 1024;

/// Counts in-flight transactions.
pub(super) struct Writes {
    in_flight: Mutex<HashMap<Namespace, usize>>,
    pub(super) metrics: Metrics,
}

/// Counts as an in-flight transaction until it is dropped.
pub(super) struct InFlight {
    writes: Arc<Writes>,
    namespace: Namespace,
}

impl Writes {
    pub(super) fn new(metrics: Metrics) -> Self {
        Self {
            in_flight: Mutex::default(),
            metrics,
        }
    }

    /// Admits a transaction; `None` if its namespace is at the limit.
    pub(super) fn enter(self: &Arc<Self>, namespace: &Namespace) -> Option<InFlight> {
        let mut in_flight = self.in_flight.lock();
        match in_flight.get_mut(namespace) {
            Some(count) if *count >= WRITES_PER_NAMESPACE => return None,
            Some(count) => *count += 1,
            None => {
                in_flight.insert(namespace.clone(), 1);
            }
        }
        self.metrics.writes_in_flight.inc();
        Some(InFlight {
            writes: Arc::clone(self),
            namespace: namespace.clone(),
        })
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.writes.metrics.writes_in_flight.dec();
        let mut in_flight = self.writes.in_flight.lock();
        if let Some(count) = in_flight.get_mut(&self.namespace) {
            *count -= 1;
            if *count == 0 {
                in_flight.remove(&self.namespace);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_flight_writes_are_limited_per_namespace() {
        let metrics = Metrics::register(&prometheus::Registry::new()).unwrap();
        let writes = Arc::new(Writes::new(metrics));
        let name = Namespace::parse("first").unwrap();
        let mut all: Vec<_> = (0..WRITES_PER_NAMESPACE)
            .map(|_| writes.enter(&name))
            .collect();
        assert!(all.iter().all(Option::is_some));
        assert!(writes.enter(&name).is_none());
        let other = Namespace::parse("second").unwrap();
        assert!(writes.enter(&other).is_some());
        all.pop();
        assert!(writes.enter(&name).is_some());
        drop(all);
        assert!(writes.in_flight.lock().is_empty());
    }
}
