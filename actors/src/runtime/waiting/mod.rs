//! Instances that mostly wait: those of sockets, event streams and long polls. See `OVERVIEW.md`.

mod pages;
mod sleeper;

use std::sync::Arc;

use orama_proto::{ApiError, Namespace};
use prometheus::{Histogram, IntCounter, IntGauge, Registry};

use super::guest::Guest;
use crate::budget::Reservation;
use crate::tenant_limit::{Full, Permit, TenantLimit};

pub(crate) use sleeper::PACKED_MIN_BYTES;
pub(super) use sleeper::{Sleeper, packing_cpu_time};

const WAKE_BUCKETS: &[f64] = &[
    0.000_5, 0.001, 0.002_5, 0.005, 0.025, 0.1, 0.5, 2.5, 10.0, 30.0,
];

orama_proto::metrics! {
    struct Metrics {
        /// Waiting instances that are packed now.
        packed: IntGauge("orama_runtime_packed_instances"),
        /// Part of the memory budget that is charged to waiting instances, including those that do not compress.
        bytes: IntGauge("orama_runtime_waiting_memory_bytes"),
        /// Times that a waiting instance was packed.
        packs: IntCounter("orama_runtime_packs_total"),
        /// Time until a packed instance continued, including its wait for memory.
        wake_seconds: Histogram("orama_runtime_wake_seconds", WAKE_BUCKETS),
        /// Connections that were rejected or ended because waiting instances had used up their memory.
        no_memory: IntCounter("orama_runtime_waiting_memory_refused_total"),
    }
}

/// Why a connection cannot keep its instance. The texts fit into a WebSocket's Close frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ConnectionLimit {
    #[error("{0} is at its limit of open streams and sockets, which grows with --max-running")]
    Count(Full),
    #[error("the namespace's open streams and sockets have used up their share of --memory-limit")]
    Memory,
}

impl ConnectionLimit {
    pub fn scope(self) -> Full {
        match self {
            Self::Count(full) => full,
            Self::Memory => Full::Namespace,
        }
    }
}

impl From<ConnectionLimit> for ApiError {
    fn from(limit: ConnectionLimit) -> Self {
        limit.scope().error(limit.to_string())
    }
}

/// The connections of a node that have an instance.
pub struct Connections {
    pub(crate) limit: Arc<TenantLimit>,
    metrics: Metrics,
    /// For tests: packs at every wait, and compares the memory before and after.
    verifies: bool,
}

impl Connections {
    pub(crate) fn register(max: usize, registry: &Registry) -> prometheus::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            limit: TenantLimit::register("waiting_instances", max, max - max / 4, registry)?,
            metrics: Metrics::register(registry)?,
            verifies: std::env::var_os("TEST_ORAMA_PACK_ALWAYS").is_some(),
        }))
    }

    /// `memory` is any reservation of the namespace.
    pub(crate) fn admit(
        &self,
        namespace: &Namespace,
        memory: Option<&Reservation>,
    ) -> Result<Permit, ConnectionLimit> {
        if !memory.is_none_or(Reservation::admits_connection) {
            self.metrics.no_memory.inc();
            return Err(ConnectionLimit::Memory);
        }
        self.limit
            .try_acquire(namespace)
            .map_err(ConnectionLimit::Count)
    }
}

impl Guest {
    /// Counts the request as a connection from now on, which frees its concurrency slot.
    pub(crate) fn become_connection(&self) -> Result<(), ConnectionLimit> {
        if let (Some(connections), Some(http)) = (&self.connections, &self.http_request)
            && !http.is_connection()
        {
            let memory = self.account.reservation().map(Arc::as_ref);
            http.begin_connection(connections.admit(&self.function.namespace, memory)?);
        }
        Ok(())
    }
}
