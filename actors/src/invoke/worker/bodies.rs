//! Limits the total memory for request bodies, from HTTP and from other nodes. It is part of the memory budget that
//! bodies share with functions and compilers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use orama_proto::limits::KIB;
use orama_proto::{ApiError, ErrorCode, Namespace};
use prometheus::{IntCounter, IntGauge, Opts, Registry};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::budget::{Holder, MemoryBudget, Reservation, with_guard};
use crate::keyed_semaphore::KeyedSemaphore;

/// Bodies up to this size are not counted, because the number of connections limits them.
pub const UNCOUNTED_BYTES: usize = 16 * KIB;
/// How long a request may wait for memory.
const SHARE_TIMEOUT: Duration = Duration::from_secs(10);
/// Seconds after which a rejected client should try again.
const RETRY_AFTER_SECS: f64 = 5.0;

/// The memory for all bodies larger than [`UNCOUNTED_BYTES`]. Requests and uploads each have their own, so that
/// uploads leave room for requests.
pub struct BodyMemory {
    kib: Arc<Semaphore>,
    total_kib: usize,
    namespaces: KeyedSemaphore<Namespace>,
    budget: Arc<Holder>,
    used: IntGauge,
    rejected: IntCounter,
}

impl BodyMemory {
    /// Uses at most this many bytes of the budget. `of` is a label of the metrics.
    pub fn register(
        of: &str,
        bytes: usize,
        budget: &MemoryBudget,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let total_kib = (bytes / KIB).min(Semaphore::MAX_PERMITS);
        let named = |name, help| Opts::new(name, help).const_label("of", of);
        let memory = Self {
            kib: Arc::new(Semaphore::new(total_kib)),
            total_kib,
            namespaces: KeyedSemaphore::new(namespace_limit(total_kib)),
            budget: Arc::clone(&budget.bodies),
            used: IntGauge::with_opts(named(
                "orama_bodies_bytes",
                "Memory in use by request bodies. Bodies of up to 16 KiB are not counted.",
            ))?,
            rejected: IntCounter::with_opts(named(
                "orama_bodies_refused_total",
                "Requests rejected because the memory for request bodies was exhausted.",
            ))?,
        };
        registry.register(Box::new(memory.used.clone()))?;
        registry.register(Box::new(memory.rejected.clone()))?;
        Ok(memory)
    }

    /// The memory in use, relative to what one namespace may have.
    pub(crate) fn saturation(&self) -> f64 {
        (self.total_kib - self.kib.available_permits()) as f64
            / namespace_limit(self.total_kib) as f64
    }

    fn reject(&self, holders: &str) -> ApiError {
        self.rejected.inc();
        let text = format!(
            "the bodies of {holders} have reached their share of this node's memory for request bodies ({} MiB)",
            self.total_kib / KIB
        );
        ApiError::new(ErrorCode::ServiceUnavailable, text).after(RETRY_AFTER_SECS)
    }

    /// The share that one namespace may use, which leaves some memory for other namespaces.
    pub fn for_namespace<'a>(&'a self, namespace: &'a Namespace) -> Bodies<'a> {
        Bodies {
            memory: self,
            namespace,
        }
    }
}

/// The memory for the bodies of one namespace.
pub struct Bodies<'a> {
    memory: &'a BodyMemory,
    namespace: &'a Namespace,
}

impl Bodies<'_> {
    /// Takes memory for a body of this size, after a limited wait. Hold it as long as the body. `None` for a
    /// small body, which needs none.
    ///
    /// # Errors
    /// `SERVICE_UNAVAILABLE` if no memory became free in time.
    pub async fn take(&self, bytes: usize) -> Result<Option<Share>, ApiError> {
        let mut share = None;
        self.extend(&mut share, bytes).await?;
        Ok(share)
    }

    /// Extends a share for a body that has grown to this size.
    ///
    /// # Errors
    /// As [`Self::take`]; the share stays as it was.
    pub async fn extend(&self, share: &mut Option<Share>, bytes: usize) -> Result<(), ApiError> {
        let (namespace_kib, node_kib) = self.shortfall(share.as_ref(), bytes);
        if bytes <= UNCOUNTED_BYTES || node_kib == 0 {
            return Ok(());
        }
        let memory = self.memory;
        let deadline = Instant::now() + SHARE_TIMEOUT;
        let namespace_permit = memory
            .namespaces
            .for_key(self.namespace)
            .acquire_many_owned(namespace_kib);
        let Ok(Ok(namespace_permit)) = timeout_at(deadline, namespace_permit).await else {
            return Err(memory
                .reject("the namespace's other requests")
                .caused_by_tenant());
        };
        let node_permit = Arc::clone(&memory.kib).acquire_many_owned(node_kib);
        let Ok(Ok(node_permit)) = timeout_at(deadline, node_permit).await else {
            return Err(memory.reject("other requests"));
        };
        let reserved = memory.budget.wait_for(node_permit.num_permits() * KIB);
        let Ok(reserved) = timeout_at(deadline, reserved).await else {
            memory.budget.count_rejection();
            memory.rejected.inc();
            let text = "this node has no memory free for the body of this request now";
            let error = ApiError::new(ErrorCode::ServiceUnavailable, text);
            return Err(error.after(RETRY_AFTER_SECS));
        };
        self.add(share, namespace_permit, node_permit, reserved);
        Ok(())
    }

    /// Takes memory without waiting, for callers that have an alternative.
    pub(crate) fn try_take(&self, bytes: usize) -> Result<Option<Share>, BodyMemoryFull> {
        if bytes <= UNCOUNTED_BYTES {
            return Ok(None);
        }
        let (namespace_kib, node_kib) = self.shortfall(None, bytes);
        let namespaces = &self.memory.namespaces;
        let namespace_permit = namespaces
            .for_key(self.namespace)
            .try_acquire_many_owned(namespace_kib)
            .map_err(|_| BodyMemoryFull::Namespace)?;
        let node_permit = Arc::clone(&self.memory.kib)
            .try_acquire_many_owned(node_kib)
            .map_err(|_| BodyMemoryFull::Node)?;
        let reserved = self
            .memory
            .budget
            .reserve(node_permit.num_permits() * KIB)
            .ok_or(BodyMemoryFull::Node)?;
        let mut share = None;
        self.add(&mut share, namespace_permit, node_permit, reserved);
        Ok(share)
    }

    /// The additional KiB that a body of this size needs, from the namespace's limit and from the node's. Each is
    /// capped at that limit, since a single body has its own size limit.
    fn shortfall(&self, share: Option<&Share>, bytes: usize) -> (u32, u32) {
        let kib = bytes.div_ceil(KIB);
        let (namespace_kib, node_kib) = share.map_or((0, 0), |s| {
            (
                s.namespace_permit.num_permits(),
                s.node_permit.num_permits(),
            )
        });
        let missing = |limit: usize, held| {
            let missing = kib.min(limit).saturating_sub(held);
            u32::try_from(missing).unwrap_or(u32::MAX)
        };
        (
            missing(namespace_limit(self.memory.total_kib), namespace_kib),
            missing(self.memory.total_kib, node_kib),
        )
    }

    fn add(
        &self,
        share: &mut Option<Share>,
        namespace_permit: OwnedSemaphorePermit,
        node_permit: OwnedSemaphorePermit,
        reserved: Reservation,
    ) {
        self.memory.used.add(bytes_of(&node_permit));
        match share {
            Some(share) => {
                share.namespace_permit.merge(namespace_permit);
                share.node_permit.merge(node_permit);
                share.reserved.merge(reserved);
            }
            None => {
                *share = Some(Share {
                    namespace_permit,
                    node_permit,
                    reserved,
                    used: self.memory.used.clone(),
                });
            }
        }
    }
}

/// The part of the whole, in KiB, that one namespace may use.
fn namespace_limit(total_kib: usize) -> usize {
    total_kib - total_kib / 8
}

/// There is no memory for another body now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyMemoryFull {
    /// The namespace has used up its share.
    Namespace,
    Node,
}

/// The memory of one body, which is given back when this is dropped.
pub struct Share {
    namespace_permit: OwnedSemaphorePermit,
    node_permit: OwnedSemaphorePermit,
    reserved: Reservation,
    used: IntGauge,
}

impl Share {
    /// Keeps the share until the last copy or slice of `bytes` is dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        with_guard(bytes, self)
    }

    pub fn bytes(&self) -> usize {
        self.node_permit.num_permits() * KIB
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.used.sub(bytes_of(&self.node_permit));
    }
}

fn bytes_of(permit: &OwnedSemaphorePermit) -> i64 {
    i64::try_from(permit.num_permits() * KIB).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory(kib: usize) -> BodyMemory {
        let registry = Registry::new();
        let budget = MemoryBudget::register(64 * KIB * KIB, &registry).unwrap();
        BodyMemory::register("tests", kib * KIB, &budget, &registry).unwrap()
    }

    #[tokio::test]
    async fn body_memory_is_limited_per_namespace_and_node() {
        let memory = memory(100);
        let [first, second, third] =
            ["first", "second", "third"].map(|n| Namespace::parse(n).unwrap());
        let bodies = memory.for_namespace(&first);
        let held = bodies.take(50 * KIB).await.unwrap();
        assert_eq!(memory.used.get(), 50 * 1024);
        assert!(bodies.take(UNCOUNTED_BYTES).await.unwrap().is_none());
        assert!(bodies.try_take(40 * KIB).is_err());
        // Other namespaces still get memory.
        let other = memory.for_namespace(&second);
        let other_share = other.take(40 * KIB).await.unwrap();
        assert!(memory.for_namespace(&third).try_take(20 * KIB).is_err());
        drop((held, other_share));
        assert_eq!(memory.used.get(), 0);
        let mut grown = bodies.take(20 * KIB).await.unwrap();
        bodies.extend(&mut grown, 40 * KIB).await.unwrap();
        assert_eq!(memory.used.get(), 40 * 1024);
        assert!(bodies.extend(&mut grown, 70 * KIB).await.is_ok());
        assert!(bodies.try_take(20 * KIB).is_err());
        drop(grown);
        // A request above the limit is capped at the limit.
        assert!(bodies.take(1024 * KIB).await.unwrap().is_some());
    }
}
