//! One reusable instance: a command that is suspended in `next_invocation` between its invocations.
//!
//! The future that runs the command owns the store. It is not spawned: each invocation polls it in its own task, and
//! exchanges the call and the outcome with it through a mailbox.

use std::future::{pending, poll_fn};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use orama_proto::function::FunctionVersion;
use parking_lot::Mutex;
use wasmtime::{AsContextMut, Caller, Store};

use super::metrics::Discard;
use crate::runtime::call::{BoxFuture, Call, EXPECTED_FAILURES, GuestError, Outcome};
use crate::runtime::failure::{Failure, Stop};
use crate::runtime::guest::{Allocator, Guest};
use crate::runtime::prepared::PreparedModule;
use crate::runtime::run::{self, finish};
use crate::runtime::warm_memory;

/// An invocation's outcome, with the idle instance's memory in bytes or the reason for discarding it.
type InvocationEnd = (Outcome, Result<usize, Discard>);

#[derive(Default)]
pub(crate) struct Mailbox(Mutex<Mail>);

#[derive(Default)]
struct Mail {
    call: Option<Call>,
    invocation_end: Option<InvocationEnd>,
    is_idle: bool,
    /// Why the host ends the instance.
    stop_reason: Option<Discard>,
    /// The time limit for which the host ends it.
    failure: Option<Failure>,
}

pub(super) struct Reusable {
    command: BoxFuture<'static, ()>,
    mailbox: Arc<Mailbox>,
    pub(super) function: Arc<FunctionVersion>,
    pub(super) module: Weak<PreparedModule>,
    /// The version of the namespace's secrets when the instance was created.
    pub(super) secrets: u64,
}

impl Reusable {
    pub(super) fn new(
        module: &Arc<PreparedModule>,
        start: Arc<PreparedModule>,
        call: Call,
        secrets: u64,
    ) -> Self {
        let function = Arc::clone(&call.function);
        let mailbox = Arc::<Mailbox>::default();
        let mut store = run::store(&start, call);
        store.data_mut().mailbox = Some(Arc::clone(&mailbox));
        let command = Command {
            store,
            mailbox: Arc::clone(&mailbox),
            run_result: None,
        };
        Self {
            command: Box::pin(command.run(start)),
            mailbox,
            function,
            module: Arc::downgrade(module),
            secrets,
        }
    }

    /// Gives an idle instance its next invocation. It must be polled before it is stopped.
    pub(super) fn with_call(self, call: Call) -> Self {
        let mut mail = self.mailbox.0.lock();
        mail.call = Some(call);
        mail.is_idle = false;
        drop(mail);
        self
    }

    /// Runs the guest until its invocation has ended.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<InvocationEnd> {
        // Ignore the poll result: the outcome arrives in the mailbox even if the command exits.
        let _ = self.command.as_mut().poll(cx);
        let invocation_end = self.mailbox.0.lock().invocation_end.take();
        invocation_end.map_or(Poll::Pending, Poll::Ready)
    }

    /// Ends the instance because its invocation has reached a time limit.
    pub(super) fn time_out(&mut self, failure: Failure) -> InvocationEnd {
        self.mailbox.0.lock().failure = Some(failure);
        self.stop(Discard::Timeout)
    }

    /// Ends the instance during an invocation.
    pub(super) fn stop(&mut self, reason: Discard) -> InvocationEnd {
        self.mailbox.0.lock().stop_reason = Some(reason);
        self.command = Box::pin(pending());
        match self.mailbox.0.lock().invocation_end.take() {
            Some(invocation_end) => invocation_end,
            None => unreachable!("a command that is dropped leaves an outcome"),
        }
    }
}

struct Command {
    store: Store<Guest>,
    mailbox: Arc<Mailbox>,
    run_result: Option<Result<(), Failure>>,
}

impl Command {
    async fn run(mut self, module: Arc<PreparedModule>) {
        let start = run::entry_point(&module, &mut self.store).await;
        // An idle instance must not keep its module loaded.
        drop(module);
        self.run_result = Some(match start {
            Ok(start) => run::call(&start, &mut self.store, ()).await,
            Err(failure) => Err(failure),
        });
    }
}

impl Drop for Command {
    fn drop(&mut self) {
        let mut mail = self.mailbox.0.lock();
        if !mail.is_idle {
            if self.run_result.is_none() {
                run::give_up(self.store.data_mut());
            }
            let stopped = mail.failure.take().map_or(Ok(()), Err);
            let run_result = self.run_result.take().unwrap_or(stopped);
            let outcome = run::finish_in(&mut self.store, run_result.map(|()| None));
            let reason = mail.stop_reason.unwrap_or(match &outcome.result {
                Err(GuestError::Timeout { .. } | GuestError::HungCall) => Discard::Timeout,
                Err(error) if error.expected().is_none() => Discard::Failure,
                _ => Discard::Exit,
            });
            mail.invocation_end = Some((outcome, Err(reason)));
        }
        drop(mail);
        warm_memory::release_pages(&mut self.store);
    }
}

/// Ends the invocation as if the guest had exited with `code`, and returns 1 when the next one has begun. Returns 0,
/// and does nothing, in an instance that is not reusable.
pub(crate) async fn next_invocation(
    mut caller: Caller<'_, Guest>,
    code: u32,
) -> wasmtime::Result<u32> {
    let guest = caller.data_mut();
    let Some(mailbox) = guest.mailbox.clone() else {
        return Ok(0);
    };
    let code = code.cast_signed();
    if let Some(reason) = discard_reason(guest, code) {
        mailbox.0.lock().stop_reason = Some(reason);
        return Err(Stop::Exit(code).into());
    }
    let run_result = match code {
        0 => Ok(None),
        _ => Err(Failure::Run(Stop::Exit(code).into())),
    };
    let invocation_end = (finish(guest, run_result), Ok(guest.account.bytes()));
    guest.become_idle();
    {
        let mut mail = mailbox.0.lock();
        mail.invocation_end = Some(invocation_end);
        mail.is_idle = true;
    }
    // No waker is needed, because the invocation that posts a call also polls the command.
    let next = poll_fn(|_| {
        let call = mailbox.0.lock().call.take();
        call.map_or(Poll::Pending, Poll::Ready)
    });
    let call = next.await;
    caller.data_mut().resume(call);
    caller.as_context_mut().set_epoch_deadline(1);
    Ok(1)
}

/// Why the instance cannot be reused after it ends an invocation with this code.
fn discard_reason(guest: &Guest, code: i32) -> Option<Discard> {
    let http = guest.http_request.as_ref();
    let only_growth = guest.function.spec.options.reuse_counts_only_growth();
    if code != 0 && !EXPECTED_FAILURES.contains(&code) {
        Some(Discard::Failure)
    } else if guest.operations.any_open() || http.is_some_and(|http| http.client_has_left()) {
        Some(Discard::Cancelled)
    } else if guest.files.as_ref().is_some_and(|files| files.are_left()) {
        Some(Discard::Files)
    } else if guest.account.is_over_half(only_growth) {
        Some(Discard::Growth)
    } else if matches!(guest.allocator, Allocator::Busy) || guest.stacks.is_nested() {
        // Another host function is still running, with data of this invocation.
        Some(Discard::Exit)
    } else {
        None
    }
}
