//! The erasure deadline, and which of this node's stores still hold deleted data.
//!
//! Each store erases independently, and reports the time of its oldest pending deletion here. A store is overdue once
//! that deletion is older than the deadline. `orama cluster status` and a metric show overdue stores.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, Registry};

/// A value of a group's replicated state that changes with every deletion. Zero before the first.
pub(crate) type Deletions = [u64; 2];

/// Handle of this node's erasure report. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Erasure {
    deadline: Duration,
    pending: Arc<Mutex<BTreeMap<String, Instant>>>,
}

impl Erasure {
    /// The default of `--erasure-deadline`.
    pub const DEFAULT_DEADLINE: Duration = Duration::from_secs(3600);

    pub fn new(deadline: Duration) -> Self {
        Self {
            deadline,
            pending: Arc::default(),
        }
    }

    /// How long deleted data may stay in this node's files.
    pub fn deadline(&self) -> Duration {
        self.deadline
    }

    /// Records the time of a store's oldest pending deletion, or `None` if it has none. `store` is shown to operators.
    pub fn set_pending(&self, store: &str, since: Option<Instant>) {
        let mut pending = self.pending.lock();
        match since {
            Some(since) => pending.insert(store.to_owned(), since),
            None => pending.remove(store),
        };
    }

    /// The stores that have held deleted data for longer than the deadline.
    pub fn overdue(&self) -> Vec<String> {
        let pending = self.pending.lock();
        let late = pending
            .iter()
            .filter(|(_, at)| at.elapsed() > self.deadline);
        late.map(|(store, _)| store.clone()).collect()
    }

    pub(crate) fn register(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        let stores = IntGauge::new(
            "orama_erasure_overdue",
            "Stores on this node that still hold deleted data after the erasure deadline.",
        )?;
        registry.register(Box::new(OverdueGauge(self.clone(), stores)))
    }
}

/// Computed when it is scraped, so that a store whose task is stuck is counted too.
struct OverdueGauge(Erasure, IntGauge);

impl Collector for OverdueGauge {
    fn desc(&self) -> Vec<&Desc> {
        self.1.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let count = self.0.overdue().len();
        self.1.set(i64::try_from(count).unwrap_or(i64::MAX));
        self.1.collect()
    }
}
