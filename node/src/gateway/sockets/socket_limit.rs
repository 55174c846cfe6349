//! Limits the number of sockets.

use std::collections::HashMap;
use std::sync::Arc;

use orama_proto::metrics::Counters;
use orama_proto::{ApiError, ErrorCode, Namespace};
use parking_lot::Mutex;
use prometheus::{IntCounter, IntGauge, Registry};

/// Seconds after which a refused client may try again.
const RETRY_AFTER_SECS: f64 = 5.0;

pub(super) struct SocketLimit(Arc<Shared>);

/// The names of a limit in errors and metrics.
pub(super) struct LimitNames {
    pub(super) what: &'static str,
    /// Name and help of the gauge for open sockets.
    pub(super) open: (&'static str, &'static str),
    /// Name and help of the counter for refused ones.
    pub(super) refused: (&'static str, &'static str),
}

struct Shared {
    what: &'static str,
    /// The limit of the node.
    limit: usize,
    /// The limit of one namespace, which leaves room for others.
    limit_of_namespace: usize,
    taken: Mutex<HashMap<Namespace, usize>>,
    open: IntGauge,
    refused: [IntCounter; 2],
}

/// Permission for one socket, until dropped.
pub(crate) struct SocketPermit {
    namespace: Namespace,
    places: Arc<Shared>,
}

impl SocketLimit {
    pub(super) fn register(
        named: &LimitNames,
        limit: usize,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let open = IntGauge::new(named.open.0, named.open.1)?;
        registry.register(Box::new(open.clone()))?;
        let (name, help) = named.refused;
        let limits: (&str, &[&str]) = ("limit", &["namespace", "node"]);
        let refused = Counters::register(registry, name, help, &[limits])?;
        Ok(Self(Arc::new(Shared {
            what: named.what,
            limit,
            limit_of_namespace: (limit / 2).max(1),
            taken: Mutex::default(),
            open,
            refused: ["namespace", "node"].map(|limit| refused.with_label_values(&[limit])),
        })))
    }

    /// The number of open sockets, for tests.
    #[cfg(test)]
    pub(super) fn open(&self) -> i64 {
        self.0.open.get()
    }

    pub(super) fn take(&self, namespace: &Namespace) -> Result<SocketPermit, ApiError> {
        let Shared {
            what,
            limit,
            limit_of_namespace,
            ..
        } = *self.0;
        let [of_namespace, of_node] = &self.0.refused;
        let mut taken = self.0.taken.lock();
        if taken.values().sum::<usize>() >= limit {
            of_node.inc();
            let text = format!("this node has {limit} {what}, the limit");
            return Err(ApiError::new(ErrorCode::ServiceUnavailable, text).after(RETRY_AFTER_SECS));
        }
        let own = taken.entry(namespace.clone()).or_default();
        if *own >= limit_of_namespace {
            of_namespace.inc();
            let text = format!("the namespace has {own} {what} on this node, the limit");
            return Err(ApiError::new(ErrorCode::RateLimited, text).after(RETRY_AFTER_SECS));
        }
        *own += 1;
        self.0.open.inc();
        Ok(SocketPermit {
            namespace: namespace.clone(),
            places: Arc::clone(&self.0),
        })
    }
}

impl Drop for SocketPermit {
    fn drop(&mut self) {
        let mut taken = self.places.taken.lock();
        if let Some(own) = taken.get_mut(&self.namespace) {
            *own -= 1;
            if *own == 0 {
                taken.remove(&self.namespace);
            }
        }
        self.places.open.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespaces_and_the_node_have_limits_and_places_come_back() {
        let places = SocketLimit::register(&super::super::SOCKETS, 12, &Registry::new()).unwrap();
        let take = |name: &str| places.take(&Namespace::parse(name).unwrap());
        let mut held = Vec::new();
        for name in ["n1", "n2"] {
            for _ in 0..6 {
                held.push(take(name).map_err(|e| e.message).unwrap());
            }
            if name == "n1" {
                assert_eq!(take("n1").err().unwrap().code, ErrorCode::RateLimited);
            }
        }
        assert_eq!(
            take("n3").err().unwrap().code,
            ErrorCode::ServiceUnavailable
        );
        held.pop();
        held.push(take("n3").map_err(|e| e.message).unwrap());
        let refused = places.0.refused.each_ref().map(IntCounter::get);
        assert_eq!((refused, places.0.open.get()), ([1, 1], 12));
        drop(held);
        assert!(places.0.taken.lock().is_empty());
        assert_eq!(places.0.open.get(), 0);
    }
}
