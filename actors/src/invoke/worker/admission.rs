//! Limits how many functions run at once: one limit for the node, one for each namespace, and bounded queues in
//! front of both. A concurrency slot comes with the memory that the function needs.
//!
//! The namespace's permit is acquired first, then the memory, then the node's permit. So a namespace has no more
//! invocations in the node's queue than it may run at once, which keeps that queue fair. An invocation that waits for
//! memory holds no node permit.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use orama_proto::Namespace;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout_at};

use super::metrics::Metrics;
use super::rejection::Rejection;
use crate::admission::queue::{Permit, Queue, Waiter};
use crate::budget::{Holder, MemoryBudget, Reservation};

/// The length of the node's queue, as a multiple of its concurrency limit.
const NODE_QUEUE_FACTOR: usize = 4;

/// Limits of running and queued invocations.
#[derive(Debug, Clone)]
pub(crate) struct Limits {
    pub(crate) running: usize,
    /// Functions of one namespace that may run at once on this node.
    pub(crate) per_namespace: usize,
    /// The maximum length of a namespace's queue.
    pub(crate) queued_per_namespace: usize,
    /// The maximum total time that an invocation waits in the queues.
    pub(crate) wait: Duration,
}

#[derive(Default)]
struct Tenants {
    closed: bool,
    /// Has only namespaces with an invocation that waits or runs.
    map: HashMap<Namespace, Tenant>,
}

struct Tenant {
    slots: Arc<Queue>,
    memory: Arc<Holder>,
    /// Chooses the one invocation that waits at the memory budget. Created when the first has to wait.
    memory_queue: Option<Arc<Queue>>,
    /// Invocations that wait or run.
    users: usize,
    queued: usize,
}

/// Decides which invocations may run on this node now.
pub(crate) struct Admission {
    limits: Limits,
    memory: Arc<MemoryBudget>,
    node: Arc<Queue>,
    node_waiting: AtomicUsize,
    tenants: Mutex<Tenants>,
    metrics: Arc<Metrics>,
    in_flight: AtomicUsize,
    all_done: Notify,
    /// Never has a permit. Closing it at the start of a drain wakes all waiters.
    drain: Semaphore,
}

impl Admission {
    pub(crate) fn new(
        limits: Limits,
        memory: Arc<MemoryBudget>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            memory,
            node: Arc::new(Queue::new(limits.running)),
            limits,
            node_waiting: AtomicUsize::new(0),
            tenants: Mutex::new(Tenants::default()),
            metrics,
            in_flight: AtomicUsize::new(0),
            all_done: Notify::new(),
            drain: Semaphore::new(0),
        })
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.limits
    }

    pub(crate) fn memory(&self) -> &MemoryBudget {
        &self.memory
    }

    /// A slot for one guest that needs this much memory, if it is free now. Nothing is queued or counted.
    pub(crate) fn try_acquire_slot(
        self: &Arc<Self>,
        namespace: &Namespace,
        bytes: usize,
    ) -> Option<Slot> {
        let (ticket, slots, memory) = self.enter(namespace).ok()?;
        let tenant = slots.try_acquire()?;
        let memory = memory.reserve(memory.startable(bytes))?;
        let node = Arc::clone(&self.node).try_acquire()?;
        Some(self.new_slot(node, tenant, memory, ticket))
    }

    fn new_slot(&self, node: Permit, tenant: Permit, memory: Reservation, ticket: Ticket) -> Slot {
        self.metrics.running.inc();
        Slot {
            memory: Arc::new(memory),
            permits: Some((node, tenant)),
            ticket,
        }
    }

    /// Reserves memory for a nested call that runs in its caller's slot. It never waits, because the caller holds
    /// memory and could deadlock. Returns `None` if the caller has just been stopped.
    ///
    /// # Errors
    /// [`Rejection`], which is counted here.
    pub(super) fn try_reserve_memory(
        &self,
        namespace: &Namespace,
        bytes: usize,
    ) -> Result<Option<Arc<Reservation>>, Rejection> {
        let tenants = self.tenants.lock();
        let Some(tenant) = tenants.map.get(namespace) else {
            return Ok(None);
        };
        let holder = Arc::clone(&tenant.memory);
        drop(tenants);
        let bytes = holder.startable(bytes);
        match holder.reserve(bytes) {
            Some(memory) => Ok(Some(Arc::new(memory))),
            None => {
                let rejection = no_memory(&holder, bytes);
                self.metrics.rejected(rejection);
                Err(rejection)
            }
        }
    }

    /// Keeps the namespace's entry alive for an instance that holds no slot.
    pub(super) fn pin_namespace(self: &Arc<Self>, namespace: &Namespace) -> Option<Ticket> {
        self.enter(namespace).ok().map(|(ticket, ..)| ticket)
    }

    /// The memory of a namespace, for its Durable Objects. They also start during a drain, because running invocations
    /// call them.
    pub(crate) fn namespace_memory(self: &Arc<Self>, namespace: &Namespace) -> NamespaceMemory {
        match self.enter(namespace) {
            Ok((ticket, _, holder)) => NamespaceMemory {
                holder,
                _ticket: Some(ticket),
            },
            Err(_) => NamespaceMemory {
                holder: self.memory.holder(),
                _ticket: None,
            },
        }
    }

    /// The numbers of guests that run and of invocations that wait.
    pub(crate) fn load(&self) -> (u32, u32) {
        let count = |gauge: i64| u32::try_from(gauge.max(0)).unwrap_or(u32::MAX);
        (
            count(self.metrics.running.get()),
            count(self.metrics.queued.get()),
        )
    }

    /// The highest value of `measure` for the slots in use and the memory of any namespace.
    pub(crate) fn highest(&self, measure: impl Fn(usize, &Holder) -> f64) -> f64 {
        let tenants = self.tenants.lock();
        let values = tenants
            .map
            .values()
            .map(|it| measure(it.slots.taken(), &it.memory));
        values.fold(0.0, f64::max)
    }

    /// The length of the node's queue. Namespace queues are not included, because they delay no other namespace.
    pub(crate) fn waiting_for_node(&self) -> u32 {
        u32::try_from(self.node_waiting.load(Ordering::Relaxed)).unwrap_or(u32::MAX)
    }

    /// Whether nothing queues or drains, and the namespace uses less than the half of its slots that events may have.
    pub(crate) fn has_spare_slots(&self, namespace: &Namespace) -> bool {
        let is_spare =
            |it: &Tenant| it.queued == 0 && it.slots.taken() < self.limits.per_namespace / 2;
        !self.is_closed()
            && self.waiting_for_node() == 0
            && self.tenants.lock().map.get(namespace).is_none_or(is_spare)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.drain.is_closed()
    }

    /// Resolves when the node begins to drain.
    pub(crate) async fn closing(&self) {
        // This never gets a permit, and returns when the semaphore is closed.
        let _ = self.drain.acquire().await;
    }

    /// Gets a slot for one guest that needs this much memory, and waits in the queues if necessary.
    ///
    /// # Errors
    /// [`Rejection`], which is counted here.
    pub(super) async fn acquire_slot(
        self: &Arc<Self>,
        namespace: &Namespace,
        bytes: usize,
        waiter: &Waiter<'_>,
    ) -> Result<Slot, Rejection> {
        let result = self.wait_for_slot(namespace, bytes, waiter).await;
        result.inspect_err(|rejection| self.metrics.rejected(*rejection))
    }

    async fn wait_for_slot(
        self: &Arc<Self>,
        namespace: &Namespace,
        bytes: usize,
        waiter: &Waiter<'_>,
    ) -> Result<Slot, Rejection> {
        let (ticket, slots, holder) = self.enter(namespace)?;
        let deadline = Instant::now() + self.limits.wait;
        let tenant = match Arc::clone(&slots).try_acquire() {
            Some(permit) => permit,
            None => {
                let _queued = ticket.queue()?;
                let acquire = slots.acquire(waiter, deadline.into_std());
                let permit = self.wait_until(deadline, acquire).await?;
                permit.ok_or(Rejection::NamespaceBusy)?
            }
        };
        let bytes = holder.startable(bytes);
        let memory = match holder.reserve(bytes) {
            Some(reservation) => reservation,
            None => {
                let _queued = ticket.queue()?;
                let queue = ticket.memory_queue()?;
                let reserve = async {
                    let _first = queue.acquire(waiter, deadline.into_std()).await;
                    holder.wait_for(bytes).await
                };
                let reservation = self.wait_until(deadline, reserve).await?;
                reservation.ok_or_else(|| no_memory(&holder, bytes))?
            }
        };
        let node = match Arc::clone(&self.node).try_acquire() {
            Some(permit) => permit,
            None => {
                let _queued = self.queue_for_node()?;
                let acquire = Arc::clone(&self.node).acquire(waiter, deadline.into_std());
                let permit = self.wait_until(deadline, acquire).await?;
                permit.ok_or(Rejection::NodeBusy)?
            }
        };
        Ok(self.new_slot(node, tenant, memory, ticket))
    }

    /// Returns `None` at the deadline, and an error when the node begins to drain.
    async fn wait_until<T>(
        &self,
        deadline: Instant,
        wait: impl Future<Output = T>,
    ) -> Result<Option<T>, Rejection> {
        tokio::select! {
            biased;
            () = self.closing() => Err(Rejection::Draining),
            waited = timeout_at(deadline, wait) => Ok(waited.ok()),
        }
    }

    fn enter(
        self: &Arc<Self>,
        namespace: &Namespace,
    ) -> Result<(Ticket, Arc<Queue>, Arc<Holder>), Rejection> {
        let mut tenants = self.tenants.lock();
        if tenants.closed {
            return Err(Rejection::Draining);
        }
        let (slots, memory) = match tenants.map.get_mut(namespace) {
            Some(tenant) => {
                tenant.users += 1;
                (Arc::clone(&tenant.slots), Arc::clone(&tenant.memory))
            }
            None => {
                let slots = Arc::new(Queue::new(self.limits.per_namespace));
                let memory = self.memory.holder();
                let tenant = Tenant {
                    slots: Arc::clone(&slots),
                    memory: Arc::clone(&memory),
                    memory_queue: None,
                    users: 1,
                    queued: 0,
                };
                tenants.map.insert(namespace.clone(), tenant);
                (slots, memory)
            }
        };
        let ticket = Ticket {
            admission: Arc::clone(self),
            namespace: namespace.clone(),
        };
        Ok((ticket, slots, memory))
    }

    fn queue_for_node(&self) -> Result<QueueGuard<'_>, Rejection> {
        let limit = self.limits.running.saturating_mul(NODE_QUEUE_FACTOR);
        if self.node_waiting.fetch_add(1, Ordering::Relaxed) >= limit {
            self.node_waiting.fetch_sub(1, Ordering::Relaxed);
            return Err(Rejection::NodeQueueFull);
        }
        self.metrics.queued.inc();
        Ok(QueueGuard {
            admission: self,
            namespace: None,
        })
    }

    /// Counts a request as being handled until the guard is dropped, including pauses between attempts.
    pub(crate) fn begin(self: &Arc<Self>) -> InFlight {
        self.in_flight.fetch_add(1, Ordering::SeqCst);
        InFlight(Arc::clone(self))
    }

    /// The number of requests that are being handled.
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Sleeps. Returns false when the node began to drain meanwhile.
    pub(super) async fn pause(&self, time: Duration) -> bool {
        tokio::select! {
            _ = self.drain.acquire() => false,
            () = tokio::time::sleep(time) => true,
        }
    }

    /// Rejects all new and queued invocations.
    pub(crate) fn close(&self) {
        self.drain.close();
        self.tenants.lock().closed = true;
    }

    /// Waits until no request is being handled, up to `limit`. Returns how many are left.
    pub(crate) async fn idle(&self, limit: Duration) -> usize {
        let wait = async {
            loop {
                let done = self.all_done.notified();
                tokio::pin!(done);
                // Registered before the check, so that the end of the last request is not missed.
                done.as_mut().enable();
                if self.in_flight.load(Ordering::SeqCst) == 0 {
                    return;
                }
                done.await;
            }
        };
        // After a timeout the returned count is above 0.
        let _ = tokio::time::timeout(limit, wait).await;
        self.in_flight.load(Ordering::SeqCst)
    }
}

/// Counts a rejection for lack of memory, and attributes it to the namespace or the node.
fn no_memory(holder: &Holder, bytes: usize) -> Rejection {
    holder.count_rejection();
    if holder.is_blocked_by_own_usage(bytes) {
        Rejection::NamespaceMemory
    } else {
        Rejection::NodeMemory
    }
}

/// A concurrency slot: permission for one guest to run. Dropping it releases the slot.
pub(crate) struct Slot {
    pub(super) memory: Arc<Reservation>,
    // Fields are dropped in this order. The ticket comes last, because it may remove the namespace's entry.
    /// Those of the node and of the namespace.
    permits: Option<(Permit, Permit)>,
    ticket: Ticket,
}

impl Slot {
    /// Lets another invocation run, and keeps only the memory.
    pub(super) fn release(&mut self) {
        if self.permits.take().is_some() {
            self.ticket.admission.metrics.running.dec();
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if self.permits.is_some() {
            self.ticket.admission.metrics.running.dec();
        }
    }
}

/// A namespace's holder of memory, which its invocations share for as long as this exists.
pub(crate) struct NamespaceMemory {
    pub(crate) holder: Arc<Holder>,
    _ticket: Option<Ticket>,
}

#[cfg(test)]
impl NamespaceMemory {
    pub(crate) fn of(holder: Arc<Holder>) -> Self {
        Self {
            holder,
            _ticket: None,
        }
    }
}

/// Keeps a namespace's entry alive until dropped.
pub(super) struct Ticket {
    admission: Arc<Admission>,
    namespace: Namespace,
}

impl Ticket {
    fn memory_queue(&self) -> Result<Arc<Queue>, Rejection> {
        let mut tenants = self.admission.tenants.lock();
        let Some(tenant) = tenants.map.get_mut(&self.namespace) else {
            return Err(Rejection::Draining);
        };
        let new = || Arc::new(Queue::new(1));
        Ok(Arc::clone(tenant.memory_queue.get_or_insert_with(new)))
    }

    fn queue(&self) -> Result<QueueGuard<'_>, Rejection> {
        let admission = &*self.admission;
        let mut tenants = admission.tenants.lock();
        let Some(tenant) = tenants.map.get_mut(&self.namespace) else {
            return Err(Rejection::Draining);
        };
        if tenant.queued >= admission.limits.queued_per_namespace {
            return Err(Rejection::NamespaceQueueFull);
        }
        tenant.queued += 1;
        admission.metrics.queued.inc();
        Ok(QueueGuard {
            admission,
            namespace: Some(&self.namespace),
        })
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut tenants = self.admission.tenants.lock();
        if let Some(tenant) = tenants.map.get_mut(&self.namespace) {
            tenant.users -= 1;
            if tenant.users == 0 {
                tenants.map.remove(&self.namespace);
            }
        }
    }
}

/// Counts as waiting until dropped, for the namespace's limit or the node's.
struct QueueGuard<'a> {
    admission: &'a Admission,
    namespace: Option<&'a Namespace>,
}

impl Drop for QueueGuard<'_> {
    fn drop(&mut self) {
        self.admission.metrics.queued.dec();
        match self.namespace {
            None => {
                self.admission.node_waiting.fetch_sub(1, Ordering::Relaxed);
            }
            Some(namespace) => {
                let mut tenants = self.admission.tenants.lock();
                if let Some(tenant) = tenants.map.get_mut(namespace) {
                    tenant.queued -= 1;
                }
            }
        }
    }
}

/// A request that is being handled.
pub(crate) struct InFlight(Arc<Admission>);

impl Drop for InFlight {
    fn drop(&mut self) {
        if self.0.in_flight.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.all_done.notify_waiters();
        }
    }
}

#[cfg(test)]
#[path = "admission_tests.rs"]
mod tests;
