//! The live objects of this node: their mailboxes, instances and replies.
//!
//! An object with work or sockets has one entry here, and one task on a background thread. The task runs one instance
//! after another, and ends when the last has stopped, the mailbox is empty and no socket is open.

mod call;
mod callers;
mod capacity;
mod chain;
mod depth;
mod ending;
mod event;
pub(crate) mod host;
mod instance;
mod lifetime;
mod mailbox;
mod metrics;
mod object;
mod program;
mod records;
mod replies;
pub(crate) mod sockets;
mod streams;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use hashlink::LinkedHashSet;
use orama_proto::api::{ActorInfo, NamespaceState};
use orama_proto::durable_objects::ObjectKey;
use orama_proto::invocation::ChainId;
use orama_proto::limits::{KIB, MIB};
use orama_proto::sql::DatabaseId;
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::sync::{Notify, oneshot};

use super::ownership::{Ownership, ShardLease};
use super::state::StateMetrics;
use super::store::Store;
use crate::invoke::Invoker;
use crate::invoke::nested::CallFailure;
use crate::invoke::worker::NamespaceMemory;
use crate::metadata::Metadata;
pub(crate) use call::{BodyPart, Maintenance, ObjectCall, Rejected, ReplyPart};
pub(crate) use callers::CallerState;
use capacity::Capacity;
pub(crate) use capacity::live_objects_max;
pub(crate) use chain::Chain;
use chain::Chains;
pub(crate) use depth::Depth;
pub(crate) use mailbox::Generation;
use mailbox::{AlarmAction, Mailbox, QueuedCall, Replacement};
use metrics::{Metrics, Overload};
use object::{Object, ObjectTask};
use program::Programs;

/// The memory of a queued call besides its message, including the entry of an object that has no instance yet.
const CALL_OVERHEAD_BYTES: usize = 4 * KIB;
/// The memory of a namespace that waiting alarms leave to its calls.
const CALLS_RESERVE_BYTES: usize = 64 * MIB;
/// How many reset instances are remembered. A stub of a forgotten one reaches the next instance.
const RESET_INSTANCES_MAX: usize = 4096;
/// How long a node that stops waits for the running events and the last commits.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether an alarm could be run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AlarmOutcome {
    /// The run has ended and its result is committed, or no alarm was due.
    Done,
    /// The alarm cannot run now, and stays due. Its function may be disabled, its namespace paused or over a quota, its
    /// shard moving, or the node full.
    Postponed,
}

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Instances(Arc<Inner>);

struct Inner {
    store: Store,
    ownership: Ownership,
    meta: Metadata,
    programs: Programs,
    /// Weak, because the invoker's host functions hold this.
    invoker: OnceLock<Weak<Invoker>>,
    objects: Mutex<HashMap<(DatabaseId, ObjectKey), Arc<Object>>>,
    /// Notified when the last object has left.
    emptied: Notify,
    is_stopping: AtomicBool,
    capacity: Arc<Capacity>,
    chains: Chains,
    /// The instances whose stubs are broken, the oldest first.
    reset_instances: Mutex<LinkedHashSet<u64>>,
    metrics: Metrics,
    state_metrics: Arc<StateMetrics>,
}

impl Instances {
    /// Also registers the metrics of the objects' storage.
    pub(crate) fn new(
        store: Store,
        ownership: Ownership,
        meta: Metadata,
        live_max: usize,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self(Arc::new(Inner {
            programs: Programs::new(store.clone(), meta.clone()),
            store,
            ownership,
            meta,
            invoker: OnceLock::new(),
            objects: Mutex::default(),
            emptied: Notify::new(),
            is_stopping: AtomicBool::new(false),
            capacity: Capacity::register(live_max, registry)?,
            chains: Chains::default(),
            reset_instances: Mutex::default(),
            metrics: Metrics::register(registry)?,
            state_metrics: Arc::new(StateMetrics::register(registry)?),
        })))
    }

    /// Lets objects run. The invoker is created after the host functions that call objects.
    pub(crate) fn start(&self, invoker: &Arc<Invoker>) {
        if self.0.invoker.set(Arc::downgrade(invoker)).is_ok() {
            let capacity = Arc::downgrade(&self.0.capacity);
            let evict = move || capacity.upgrade().is_some_and(|it| it.evict());
            invoker.memory().evict_with(evict);
        }
    }

    /// The objects in the chain of a lineage.
    pub(crate) fn chain(&self, id: ChainId) -> Chain {
        self.0.chains.get(id)
    }

    /// Returns once the call is in the object's mailbox.
    pub(crate) async fn deliver(&self, call: ObjectCall) -> Result<Generation, Rejected> {
        let inner = &self.0;
        let invoker = self.admit(&call.database, call.key).await?;
        let programs = &inner.programs;
        programs.resolve(&call.database, call.key.class).await?;
        let memory = invoker.admission.namespace_memory(&call.database.namespace);
        let bytes = call.message.len() + CALL_OVERHEAD_BYTES;
        let Some(reservation) = memory.holder.reserve_message(bytes) else {
            memory.holder.count_rejection();
            return Err(inner.metrics.reject(Overload::Memory));
        };
        let queued = QueuedCall {
            label: call.label,
            request_id: call.request_id,
            depth: call.depth,
            chain: call.chain,
            message: call.message,
            body: call.body,
            reply: call.reply,
            caller: call.caller,
            has_predecessor: call.follows.is_some(),
            _memory: Some(reservation),
        };
        let instance = call.instance;
        let name = call.name;
        let follows = call.follows;
        self.post(invoker, &call.database, call.key, memory, |mailbox| {
            // An abort marks its instance before it empties the mailbox, so checking under its lock misses no call.
            if instance.is_some_and(|id| inner.reset_instances.lock().contains(&id)) {
                let message = "Durable Object was reset. Create a new stub to call it again";
                return Err(CallFailure::retryable(message).with_reset().into());
            }
            // The earlier call may be on its way back to the caller, which then sends both again in order.
            if follows.is_some_and(|generation| !mailbox.is_in(generation)) {
                return Err(Rejected::NotOwner);
            }
            if !mailbox.has_room(queued.message.len()) {
                return Err(inner.metrics.reject(Overload::Mailbox));
            }
            Ok(mailbox.push_call(queued, name))
        })
    }

    /// Runs the object's alarm if it is due, and returns when the result is committed.
    pub(crate) async fn run_alarm(&self, database: &DatabaseId, key: ObjectKey) -> AlarmOutcome {
        match self.try_alarm(database, key).await {
            Some(()) => AlarmOutcome::Done,
            None => AlarmOutcome::Postponed,
        }
    }

    /// Whether the object's guest waits for I/O or a timer, and not for the CPU.
    pub(crate) fn is_waiting(&self, database: &DatabaseId, key: ObjectKey) -> bool {
        let objects = self.0.objects.lock();
        let object = objects.get(&(database.clone(), key));
        let activity = object.and_then(|it| it.activity.lock().upgrade());
        activity.is_some_and(|it| it.is_waiting())
    }

    /// Whether one more object beside these running alarms would leave instances and memory for the namespace's calls.
    pub(crate) fn has_room_for_alarm(&self, database: &DatabaseId, running: usize) -> bool {
        self.0
            .invoker
            .get()
            .and_then(Weak::upgrade)
            .is_some_and(|invoker| {
                let admission = &invoker.admission;
                let memory = admission.namespace_memory(&database.namespace);
                running < live_objects_max(admission.limits().running) / 2
                    && memory.holder.has_room_for(CALLS_RESERVE_BYTES)
            })
    }

    async fn try_alarm(&self, database: &DatabaseId, key: ObjectKey) -> Option<()> {
        let namespace = &database.namespace;
        if self.0.meta.namespace_state(namespace) != NamespaceState::Active {
            return None;
        }
        let invoker = self.admit(database, key).await.ok()?;
        if invoker.admission.is_closed() {
            return None;
        }
        // An alarm has no caller that has passed the quotas. It takes no slot, because it may run for minutes.
        if invoker.quotas.is_out_of_time(namespace.as_str()) {
            return None;
        }
        self.0.programs.resolve(database, key.class).await.ok()?;
        let memory = invoker.admission.namespace_memory(namespace);
        let push = |mailbox: &mut Mailbox| Ok(mailbox.push_alarm(AlarmAction::Run));
        let done = self.post(invoker, database, key, memory, push).ok()??;
        done.await.ok()
    }

    /// Carries out an administrator's change. Returns whether the object had any storage.
    pub(crate) async fn maintain(
        &self,
        database: &DatabaseId,
        key: ObjectKey,
        change: Maintenance,
    ) -> Result<bool, Rejected> {
        let content = match change {
            Maintenance::Delete => None,
            Maintenance::Import(content) => Some(content),
            Maintenance::RetryAlarm => return self.retry_alarm(database, key).await,
        };
        let invoker = self.admit(database, key).await?;
        let memory = invoker.admission.namespace_memory(&database.namespace);
        let (done, replaced) = oneshot::channel();
        self.post(invoker, database, key, memory, |mailbox| {
            if !mailbox.push_replacement(Replacement { content, done }) {
                return Err(self.0.metrics.reject(Overload::Mailbox));
            }
            Ok(())
        })?;
        replaced.await.unwrap_or(Err(Rejected::NotOwner))
    }

    async fn retry_alarm(&self, database: &DatabaseId, key: ObjectKey) -> Result<bool, Rejected> {
        let invoker = self.admit(database, key).await?;
        self.0.programs.resolve(database, key.class).await?;
        let memory = invoker.admission.namespace_memory(&database.namespace);
        let push = |mailbox: &mut Mailbox| Ok(mailbox.push_alarm(AlarmAction::Retry));
        // With `NotOwner`, the caller tries again.
        let done = self
            .post(invoker, database, key, memory, push)?
            .ok_or(Rejected::NotOwner)?;
        done.await.map(|()| true).map_err(|_| Rejected::NotOwner)
    }

    /// Takes no more calls, retires all objects, and waits for their last commits. Call it after running invocations
    /// have ended, because they call objects, and before the background threads stop.
    pub(crate) async fn stop(&self) {
        let inner = &self.0;
        inner.is_stopping.store(true, Ordering::SeqCst);
        let mut emptied = pin!(inner.emptied.notified());
        emptied.as_mut().enable();
        let objects = Vec::from_iter(inner.objects.lock().values().cloned());
        if objects.is_empty() {
            return;
        }
        for object in objects {
            object.attention.notify_one();
        }
        if tokio::time::timeout(STOP_TIMEOUT, emptied).await.is_err() {
            let left = inner.objects.lock().len();
            tracing::warn!(
                left,
                "Durable Objects had not stopped at the end of the drain"
            );
        }
    }

    /// The state of all objects together.
    pub(crate) fn info(&self) -> ActorInfo {
        let objects = Vec::from_iter(self.0.objects.lock().values().cloned());
        let queued = objects.iter().map(|object| object.mailbox.lock().queued());
        let state = if self.0.is_stopping() {
            "stopped"
        } else if objects.is_empty() {
            "idle"
        } else {
            "running"
        };
        ActorInfo {
            name: "durable-objects".to_owned(),
            state: state.to_owned(),
            mailbox: queued.sum::<usize>() as u64,
            handled: self.0.metrics.events_handled(),
            restarts: self.0.metrics.failed_instances(),
        }
    }

    /// Checks that this node runs the object.
    async fn admit(&self, database: &DatabaseId, key: ObjectKey) -> Result<Arc<Invoker>, Rejected> {
        self.0.acquire(database, key).await?;
        let invoker = self.0.invoker.get().and_then(Weak::upgrade);
        invoker.ok_or(Rejected::NotOwner)
    }

    /// Changes the mailbox of an object, and starts its task if it has none.
    fn post<T>(
        &self,
        invoker: Arc<Invoker>,
        database: &DatabaseId,
        key: ObjectKey,
        memory: NamespaceMemory,
        change: impl FnOnce(&mut Mailbox) -> Result<T, Rejected>,
    ) -> Result<T, Rejected> {
        // A task removes its entry under this lock, and only while its mailbox is empty.
        let mut objects = self.0.objects.lock();
        if self.0.is_stopping() {
            return Err(Rejected::NotOwner);
        }
        let vacant = match objects.entry((database.clone(), key)) {
            Entry::Occupied(entry) => return entry.get().post(change),
            Entry::Vacant(vacant) => vacant,
        };
        let object = Arc::new(Object::new(database.clone(), key, memory));
        let posted = object.post(change)?;
        vacant.insert(Arc::clone(&object));
        drop(objects);
        let router = invoker.router.clone();
        router.send_to_worker(ObjectTask {
            node: Arc::clone(&self.0),
            invoker,
            object,
        });
        Ok(posted)
    }
}

impl Inner {
    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// The lease of an object's shard, unless the shard or the node is stopping.
    async fn acquire(&self, database: &DatabaseId, key: ObjectKey) -> Result<ShardLease, Rejected> {
        if self.is_stopping() {
            return Err(Rejected::NotOwner);
        }
        let lease = self.ownership.acquire(database, key.id.shard()).await;
        lease.map_err(|_| Rejected::NotOwner)
    }

    /// Makes later calls fail if their stub has used this instance.
    fn break_stubs(&self, instance: u64) {
        let mut instances = self.reset_instances.lock();
        instances.insert(instance);
        if instances.len() > RESET_INSTANCES_MAX {
            instances.pop_front();
        }
    }
}
