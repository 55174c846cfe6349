//! An object that has work or sockets on this node, and the task that runs its instances one after another.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use orama_proto::RequestId;
use orama_proto::durable_objects::ObjectKey;
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::sql::DatabaseId;
use parking_lot::Mutex;
use prometheus::IntGauge;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout_at};

use super::capacity::InstanceSlot;
use super::instance::{Events, Instance};
use super::lifetime::{self, StopReason};
use super::mailbox::{Mailbox, Replacement};
use super::metrics::Overload;
use super::program::Environment;
use super::records::Recorder;
use super::replies::Outgoing;
use super::sockets::{CloseCause, Table};
use super::{Inner, Rejected, ReplyPart, host};
use crate::admission::cpu::bill_polls;
use crate::budget::Reservation;
use crate::durable_objects::ownership::ShardLease;
use crate::durable_objects::state::ObjectState;
use crate::durable_objects::store::StagedObject;
use crate::errors;
use crate::invoke::Invoker;
use crate::invoke::nested::CallFailure;
use crate::invoke::worker::{Assignment, NamespaceMemory, Undelivered, WorkerMessage};
use crate::runtime::slices::Activity;
use crate::runtime::{Call, GUEST_BYTES, PreparedModule, Resident};

/// How long an object waits for an instance and its memory, before its calls fail as overloaded. It outlasts the
/// grace of an object that must be evicted first.
const START_TIMEOUT: Duration = lifetime::RETIRE_GRACE.saturating_add(Duration::from_secs(2));
/// Together these outlast an election, and the time after which an unconfirmed token closes the sockets.
const START_ATTEMPTS_MAX: usize = 100;
const START_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) struct Object {
    pub(super) database: DatabaseId,
    pub(super) key: ObjectKey,
    pub(super) memory: NamespaceMemory,
    pub(super) mailbox: Mutex<Mailbox>,
    pub(super) sockets: Mutex<Table>,
    /// Tells the guest to take events, or ends the hibernation.
    pub(super) doorbell: Notify,
    /// Tells the task that its instance may have to stop.
    pub(super) attention: Arc<Notify>,
    /// That of the live instance.
    pub(super) activity: Mutex<Weak<Activity>>,
}

impl Object {
    pub(super) fn new(database: DatabaseId, key: ObjectKey, memory: NamespaceMemory) -> Self {
        Self {
            database,
            key,
            memory,
            mailbox: Mutex::default(),
            sockets: Mutex::default(),
            doorbell: Notify::new(),
            attention: Arc::default(),
            activity: Mutex::default(),
        }
    }

    /// Adds work to the mailbox, and announces it.
    pub(super) fn post<T>(&self, change: impl FnOnce(&mut Mailbox) -> T) -> T {
        let mut mailbox = self.mailbox.lock();
        let was_empty = mailbox.queued() == 0;
        let result = change(&mut mailbox);
        if was_empty && mailbox.queued() > 0 {
            self.doorbell.notify_one();
        }
        if mailbox.has_replacements() {
            self.attention.notify_one();
        }
        result
    }
}

/// Serves an object until it has no instance, work or sockets. Dropping it earlier returns the queued calls to their
/// callers, and closes the sockets.
pub(super) struct ObjectTask {
    pub(super) node: Arc<Inner>,
    pub(super) invoker: Arc<Invoker>,
    pub(super) object: Arc<Object>,
}

impl WorkerMessage for ObjectTask {
    async fn run(self, assignment: Assignment) {
        let mut assignment = Some(assignment);
        loop {
            // A hibernating object is no load for its thread.
            assignment.take_if(|_| !self.object.mailbox.lock().has_work());
            // Only this task takes work and adds sockets, so an object never leaves with a socket.
            self.hibernate().await;
            if self.leave(|mailbox| !mailbox.has_work()) {
                return;
            }
            if assignment.is_none() {
                // It wakes on the thread that has the least load now.
                let router = self.invoker.router.clone();
                router.send_to_worker(self);
                return;
            }
            let replacements = self.object.mailbox.lock().take_replacements();
            if replacements.is_empty() {
                // Boxed, so that a hibernating object does not keep the memory of this future.
                if let Err(rejected) = Box::pin(self.run_instance()).await {
                    self.reject_messages(&rejected);
                    self.reject_queued(&rejected);
                }
                continue;
            }
            self.object
                .close_sockets(CloseCause::Deleted, &self.node.metrics);
            for Replacement { content, done } in replacements {
                let _ = done.send(Box::pin(self.replace(content)).await);
            }
        }
    }

    fn reject(self, _: Undelivered) {}
}

impl Drop for ObjectTask {
    fn drop(&mut self) {
        self.object
            .close_sockets(CloseCause::Reset, &self.node.metrics);
        self.leave(|_| true);
        self.reject_queued(&Rejected::NotOwner);
    }
}

/// An instance whose guest has not run yet.
struct Prepared {
    instance: Arc<Instance>,
    resident: Resident,
    outbox: mpsc::UnboundedReceiver<Outgoing>,
    slot: InstanceSlot,
}

impl ObjectTask {
    /// Removes the object's entry if `is_done`, and returns that.
    fn leave(&self, is_done: impl FnOnce(&Mailbox) -> bool) -> bool {
        let mut objects = self.node.objects.lock();
        if !is_done(&self.object.mailbox.lock()) {
            return false;
        }
        let key = (self.object.database.clone(), self.object.key);
        if objects
            .get(&key)
            .is_some_and(|entry| Arc::ptr_eq(entry, &self.object))
        {
            objects.remove(&key);
        }
        if objects.is_empty() {
            self.node.emptied.notify_waiters();
        }
        true
    }

    /// Fails the queued calls, and postpones the alarm.
    fn reject_queued(&self, rejected: &Rejected) {
        let mut mailbox = self.object.mailbox.lock();
        drop(mailbox.take_alarm());
        let calls = mailbox.take_calls();
        drop(mailbox);
        for call in calls {
            let part = match rejected {
                // The next try gets the rejection that makes the caller look the class up again.
                Rejected::NotOwner | Rejected::UnknownClass => ReplyPart::NotStarted,
                Rejected::Failed(failure) => ReplyPart::Failed(failure.clone()),
            };
            // The first part always has room, but the caller may have left.
            let _ = call.reply.try_send(part);
        }
    }

    /// Runs one instance, until its last commit has ended.
    async fn run_instance(&self) -> Result<(), Rejected> {
        // Boxed, so that a live object does not keep the memory of this future.
        let Prepared {
            instance,
            mut resident,
            outbox,
            slot,
        } = Box::pin(self.watching_sockets(self.prepare_with_retries())).await?;
        instance.inherit_sockets();
        // Its only work may have been the messages of sockets that have closed since.
        if self.object.mailbox.lock().queued() == 0 {
            return Ok(());
        }
        self.node.metrics.starts.inc();
        let live = Live::new(&self.node.metrics.live);
        let mut outputs = pin!(instance.send_outputs(outbox));
        let reason = {
            let guest = pin!(resident.run());
            // Each branch is polled once for each poll of the task, so a guest that yields really does.
            tokio::select! {
                biased;
                reason = lifetime::until_stopped(&instance) => reason,
                // It ends only after `Instance::end` has closed the outbox.
                never = async { outputs.as_mut().await; std::future::pending().await } => never,
                () = bill_polls(&instance.recorder.account, guest) => StopReason::Failed,
            }
        };
        let outcome = resident.finish();
        drop((live, slot));
        instance.end(reason, outcome, outputs).await;
        Ok(())
    }

    /// A caller repeats a call that a stall of the database has rejected, but nobody can repeat a socket's message.
    async fn prepare_with_retries(&self) -> Result<Prepared, Rejected> {
        let has_messages = || self.object.mailbox.lock().has_messages();
        for _ in 0..START_ATTEMPTS_MAX {
            match self.prepare().await {
                Err(Rejected::NotOwner) if has_messages() => {}
                result => return result,
            }
            sleep(START_RETRY_DELAY).await;
            if !has_messages() {
                break;
            }
        }
        Err(Rejected::NotOwner)
    }

    async fn prepare(&self) -> Result<Prepared, Rejected> {
        let node = &self.node;
        let object = &self.object;
        if node.is_stopping() {
            return Err(Rejected::NotOwner);
        }
        let changes = node.meta.changes();
        let environment = Environment::read(&node.meta, &object.database.namespace);
        let program = node
            .programs
            .resolve(&object.database, object.key.class)
            .await?;
        let function = Arc::clone(&program.function);
        let request_id = RequestId::random();
        let module = self
            .invoker
            .modules
            .get(function.wasm_cid)
            .await
            .map_err(|error| {
                CallFailure::retryable(
                    errors::module_at_invoke(&error, &request_id, &function).message,
                )
            })?;
        let (slot, memory) = self.reserve(&module).await?;
        // The lease comes after all long waits, because it holds up a handover.
        let lease = node.acquire(&object.database, object.key).await?;
        let state = self.open(&lease, &memory).await?;

        let activity = Arc::default();
        *object.activity.lock() = Arc::downgrade(&activity);
        let call = Call {
            request_id,
            function,
            // An object serves many callers, and has the rights of none.
            principal: Arc::new(Principal::Anonymous),
            kind: InvocationKind::ObjectCall,
            trigger: Trigger::Object,
            lineage: Lineage {
                hides_caller: true,
                ..Lineage::ROOT
            },
            http_request: None,
            client: None,
            input: Bytes::new(),
            memory: Some(Arc::clone(&memory)),
            slow_lane: self.invoker.slow_lane(),
            event_guard: Default::default(),
            activity: Some(activity),
            long_requests: None,
            connections: None,
        };
        let mut resident = self.invoker.runtime.resident(&module, call);
        state.attach(resident.guest());
        let (sender, outbox) = mpsc::unbounded_channel();
        let instance = Arc::new(Instance {
            // 0 may stand for no instance.
            id: rand::random::<u64>().max(1),
            node: Arc::clone(node),
            object: Arc::clone(object),
            recorder: Recorder::new(&self.invoker, &program, object.key.id),
            program,
            is_script: module.script.is_some(),
            environment,
            lease,
            state,
            memory,
            events: Mutex::new(Events::new(sender, changes)),
        });
        host::attach(resident.guest(), &instance, self.invoker.quotas.clone());
        Ok(Prepared {
            instance,
            resident,
            outbox,
            slot,
        })
    }

    async fn reserve(
        &self,
        module: &PreparedModule,
    ) -> Result<(InstanceSlot, Arc<Reservation>), Rejected> {
        let metrics = &self.node.metrics;
        let deadline = Instant::now() + START_TIMEOUT;
        let slot = self.node.capacity.acquire(&self.object.database.namespace);
        let slot = timeout_at(deadline, slot)
            .await
            .map_err(|_| metrics.reject(Overload::Instances))?;
        let holder = &self.object.memory.holder;
        let memory = holder.wait_for(module.initial_memory_bytes() + GUEST_BYTES);
        let memory = self
            .node
            .capacity
            .make_room_for(&self.object.database.namespace, memory);
        let memory = timeout_at(deadline, memory).await.map_err(|_| {
            holder.count_rejection();
            metrics.reject(Overload::Memory)
        })?;
        Ok((slot, Arc::new(memory)))
    }

    async fn open(
        &self,
        lease: &ShardLease,
        memory: &Arc<Reservation>,
    ) -> Result<Arc<ObjectState>, Rejected> {
        let name = self.object.mailbox.lock().name.clone();
        let opened = ObjectState::open(
            self.node.store.clone(),
            lease.clone(),
            self.object.key,
            name,
            Arc::clone(memory),
            Arc::clone(&self.node.state_metrics),
        );
        opened.await.map_err(|error| storage_failed(lease, &error))
    }

    /// Replaces or deletes the storage, while no instance runs. Returns whether there was any.
    async fn replace(&self, content: Option<StagedObject>) -> Result<bool, Rejected> {
        let object = &self.object;
        let lease = self.node.acquire(&object.database, object.key).await?;
        let row = self
            .node
            .store
            .load(&object.database, object.key, lease.high_water())
            .await
            .map_err(|error| storage_failed(&lease, &error))?;
        if let Some(name) = content.as_ref().and_then(|it| it.name.clone()) {
            object.mailbox.lock().name = Some(name);
        }
        let memory = object.memory.holder.wait_for(0).await;
        let state = self.open(&lease, &Arc::new(memory)).await?;
        state.delete_all();
        if let Some(content) = content {
            state.import(&content);
        }
        let ticket = state.ticket();
        state.close().await;
        if ticket.await.is_err() {
            return Err(storage_failed(&lease, &state.broken().await));
        }
        Ok(row.is_some())
    }
}

/// The rejection of work that can be repeated, here or at the shard's next owner.
fn storage_failed(lease: &ShardLease, error: &impl ToString) -> Rejected {
    if lease.is_stopping() {
        Rejected::NotOwner
    } else {
        CallFailure::retryable(error.to_string()).into()
    }
}

/// Counts a live instance until it is dropped.
struct Live<'a>(&'a IntGauge);

impl<'a> Live<'a> {
    fn new(gauge: &'a IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for Live<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
