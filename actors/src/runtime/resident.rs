//! A command that stays for many events: the instance of a Durable Object.
//!
//! Its timeout limits only the time between two rests. It rests while it waits in `poll_oneoff`, and when it takes an
//! event. An object that takes one event at a time does not rest during a call or a message, because all others wait.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::RequestId;
use orama_proto::invocation::{LogLevel, LogLine};
use orama_proto::invocation_kind::{InvocationKind, Timeout};
use wasmtime::Store;

use super::call::{Call, Outcome};
use super::failure::Failure;
use super::guest::{Guest, Stdout};
use super::output::LineStream;
use super::prepared::PreparedModule;
use super::{Runtime, extensible, run, warm_memory};

/// The distance of a suspended deadline.
const SUSPENDED_FOR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// The time that an event has left after a call has timed out.
const AFTER_CALL: Duration = Duration::from_secs(2);

/// An instance that its owner runs, and may stop at any time.
pub(crate) struct Resident {
    runtime: Runtime,
    module: Arc<PreparedModule>,
    store: Store<Guest>,
    failure: Option<Failure>,
}

impl Runtime {
    /// Prepares the instance of an object.
    pub(crate) fn resident(&self, module: &Arc<PreparedModule>, call: Call) -> Resident {
        let snapshot = self.snapshot_for(module, &call.function);
        let module = snapshot.unwrap_or_else(|| Arc::clone(module));
        let mut store = run::store(&module, call);
        let guest = store.data_mut();
        guest.stdout = Stdout::Log(LineStream::new(LogLevel::Info));
        guest.lane.make_resident(&guest.function.namespace);
        Resident {
            runtime: self.clone(),
            module,
            store,
            failure: None,
        }
    }
}

impl Resident {
    pub(crate) fn guest(&mut self) -> &mut Guest {
        self.store.data_mut()
    }

    /// Runs the guest until it exits or fails. Dropping the future stops it. Call it only once.
    pub(crate) async fn run(&mut self) {
        let _running = self.runtime.inner.ticker.enter();
        self.runtime.inner.idle.make_room();
        let deadline = self.store.data_mut().extend();
        let command = async {
            let start = run::entry_point(&self.module, &mut self.store).await?;
            run::call(&start, &mut self.store, ()).await
        };
        let result = extensible::until(&deadline, command).await;
        self.failure = result.unwrap_or(Err(Failure::Timeout)).err();
    }

    /// Cancels the guest's operations and frees its instance. The outcome has the log lines that were not taken.
    pub(crate) fn finish(mut self) -> Outcome {
        let result = self.failure.take().map_or(Ok(None), Err);
        let outcome = run::finish_in(&mut self.store, result);
        if run::lacked_instance(&outcome) {
            self.runtime.inner.metrics.rejected.inc();
        }
        warm_memory::release_pages(&mut self.store);
        outcome
    }
}

impl Guest {
    /// Stops the clock of an object that is about to wait. Does nothing for other guests.
    pub(crate) fn suspend_deadline(&mut self) {
        if self.kind.is_in_object() {
            self.move_deadline(Instant::now() + SUSPENDED_FOR);
        }
    }

    /// Gives an object its whole timeout again. Does nothing for other guests.
    pub(crate) fn renew_deadline(&mut self) {
        if self.kind.is_in_object() {
            self.move_deadline(Instant::now() + self.deadline.after);
        }
    }

    /// Starts an object's next event. Whatever the guest calls or publishes from now on belongs to that request.
    pub(crate) fn begin_event(
        &mut self,
        request_id: RequestId,
        kind: InvocationKind,
        is_exclusive: bool,
    ) {
        if let Some(extension) = &mut self.extension {
            extension.exclusive_since = is_exclusive.then(Instant::now);
            extension.background_lineage = None;
        }
        self.kind = kind;
        self.request_id = request_id;
        self.account.hit_limit = false;
        self.restarts_read_session = true;
        self.renew_deadline();
    }

    pub(crate) fn end_event(&mut self) {
        self.abandon_transaction();
        if let Some(extension) = &mut self.extension {
            extension.exclusive_since = None;
        }
    }

    /// Ends the lineage of an object's last event. Until the guest waits, it may still make that event's calls.
    pub(super) fn enter_background(&mut self) {
        if let Some(lineage) = self
            .extension
            .as_mut()
            .and_then(|it| it.background_lineage.take())
        {
            self.lineage = lineage;
        }
    }

    fn exclusive_since(&self) -> Option<Instant> {
        self.extension.as_ref()?.exclusive_since
    }

    /// Whether an object's clock restarts after each wait, or each wait that has brought something.
    pub(super) fn has_timeout_per_turn(&self) -> bool {
        match self.kind.timeout() {
            Timeout::Turn => true,
            Timeout::Event => self.exclusive_since().is_none(),
            Timeout::Run | Timeout::Request | Timeout::Step => false,
        }
    }

    /// Whether a wait stops the guest's clock. An event that blocks its object may sleep, but not wait for a silent peer.
    pub(super) fn may_rest(&self, is_sleep: bool) -> bool {
        self.has_timeout_per_turn() && (is_sleep || self.exclusive_since().is_none())
    }

    /// Leaves an event time to handle the timeout of its call to another object, so that a deadlock resets neither.
    pub(crate) fn outlast_call(&mut self) {
        if let Some(since) = self.exclusive_since() {
            let timeout = self.deadline.after;
            let now = Instant::now();
            let counts_from = if self.has_timeout_per_turn() {
                now
            } else {
                now.min(since + timeout)
            };
            let call_ends = counts_from + timeout;
            self.move_deadline(self.deadline.at.max(call_ends + AFTER_CALL));
        }
    }

    /// Takes the log lines and the number of dropped ones, which resets the log's limits.
    pub(crate) fn take_log(&mut self) -> (Vec<LogLine>, u64) {
        let log = std::mem::take(&mut self.log);
        (log.lines, log.dropped)
    }
}
