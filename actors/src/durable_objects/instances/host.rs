//! The host functions with which an object takes its events and replies to them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::limits::{DURABLE_MESSAGE_MAX_BYTES, KIB};
use serde_json::json;
use wasmtime::Caller;

use super::instance::Instance;
use crate::admission::quotas::Quotas;
use crate::budget::with_guard;
use crate::durable_objects::state::RunResult;
use crate::hostfn::bytes::{bytes, return_bytes};
use crate::invoke::nested::EventChains;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::{Stop, slices};
use crate::socket_pairs;

/// A larger reply is charged to the node's memory budget until it is sent.
const UNCOUNTED_MESSAGE_BYTES: usize = KIB;
/// How often a busy object checks its namespace's limits of CPU time and SQL time.
const QUOTA_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The engines of deployed scripts from before 0.4 use the operations of `durable_transaction` above 3 only with this.
const REVISION: u32 = 2;

pub(crate) const FAMILY: &[Import] = &[
    // The Durable Object that this instance runs, as `{"class":"Counter","id":"…","name":"…"}`. The name may be null.
    // With `"constructFirst":true`, the guest runs its constructor before it takes an event.
    import!([own_state, stops: go rust js_extended] bytes durable_self() = describe),
    // An operation that never ends, and sends an empty frame of kind 1 when the object's mailbox may have events.
    // A script also gets frames of kind 2, with a `u32` for each event whose caller has given up.
    import!([own_state, in_result: go rust js_extended] durable_mailbox_start() -> u32 = start_mailbox),
    // Starts the object's next event, if there is one: its number as a `u32`, a byte for its kind (1 call, 2 alarm,
    // 3 socket), a byte of flags (1 a streamed body, 2 a script's event has a call chain), and its message. That of a
    // socket is its id as a `u32`, a byte for the kind as in `websocket_accept_start`, and the payload.
    import!([own_state, stops: go rust js_extended] bytes durable_next_event() = next_event),
    // An operation that sends the streamed body of an event's request, in frames of kind 2.
    import!([ticket, in_result: go rust js_extended] durable_body_start(event: u32) -> u32 = start_body),
    // Ends an event. The caller gets the message once the object's writes are committed. The outcome is 0, 1 if the
    // handler threw, or 2 if the class has no handler for an alarm, which then waits.
    import!([ticket, stops: go rust js_extended] durable_reply(event: u32, outcome: u32, message: Slice) = reply),
    // Like `durable_reply`, and gives the caller an end of a WebSocket that the object holds and has not accepted.
    import!([ticket, stops: go rust js_extended] durable_reply_socket(event: u32, message: Slice, handle: u32) = reply_with_socket),
    // Like `durable_reply`, as an operation whose input is the body of the reply. The event ends with the operation.
    import!([ticket, in_result: js_extended] durable_reply_start(event: u32, message: Slice) -> u32 = start_reply),
    // Ends the object's turn, whose writes commit together. `idle` is 1 if the object has nothing left to do.
    import!([own_state, stops: go rust js_extended] async durable_seal(idle: u32) = seal),
    // Resets the object, and discards the writes of its open turn. All running and queued calls get the message.
    import!([ticket, stops: go rust js_extended] durable_abort(message: Slice) = abort),
];

#[derive(Debug, thiserror::Error)]
pub(super) enum HostError {
    #[error("only a Durable Object has events")]
    NotAnObject,
    #[error("the Durable Object has no memory for an event or the data of a WebSocket")]
    NoMemory,
    #[error("the reply of the Durable Object is not valid: {0}")]
    InvalidReply(String),
    #[error(
        "the WebSocket in the reply of the Durable Object has already been accepted or passed on"
    )]
    SocketNotHeld,
}

/// The host state of a guest that is an object.
struct Attached {
    instance: Arc<Instance>,
    quotas: Quotas,
    next_quota_check: Instant,
}

/// Makes the guest the instance of an object.
pub(super) fn attach(guest: &mut Guest, instance: &Arc<Instance>, quotas: Quotas) {
    let chains: Arc<dyn EventChains> = instance.clone();
    *guest.host_state.get_or_default() = Some(chains);
    *guest.host_state.get_or_default::<Option<Attached>>() = Some(Attached {
        instance: Arc::clone(instance),
        quotas,
        next_quota_check: Instant::now(),
    });
}

fn attached(guest: &mut Guest) -> Result<&mut Attached, HostError> {
    let attached: &mut Option<Attached> = guest.host_state.get_or_default();
    attached.as_mut().ok_or(HostError::NotAnObject)
}

pub(super) fn instance(caller: &mut Caller<'_, Guest>) -> Result<Arc<Instance>, HostError> {
    Ok(Arc::clone(&attached(caller.data_mut())?.instance))
}

/// Stops a guest that cannot take the bytes, because it would mistake 0 for an empty mailbox or list.
pub(super) async fn hand_over(caller: &mut Caller<'_, Guest>, bytes: &[u8]) -> HostResult {
    match return_bytes(caller, bytes).await? {
        0 => Err(HostError::NoMemory.into()),
        packed => Ok(packed),
    }
}

/// Copies a message that waits at the output gate.
fn read_message(caller: &mut Caller<'_, Guest>, message: Slice) -> HostResult<Bytes> {
    let message = bytes(caller, message, DURABLE_MESSAGE_MAX_BYTES)
        .map_err(|error| HostError::InvalidReply(error.message))?;
    if message.len() <= UNCOUNTED_MESSAGE_BYTES {
        return Ok(message);
    }
    let memory = caller.data().account.separate_reservation();
    if memory
        .as_ref()
        .is_some_and(|memory| !memory.grow_to(message.len()))
    {
        return Err(Stop::NodeMemory.into());
    }
    Ok(with_guard(message, memory))
}

async fn describe(mut caller: Caller<'_, Guest>) -> HostResult {
    let instance = instance(&mut caller)?;
    let constructs_first = instance.begin_constructor(caller.data_mut());
    let description = json!({
        "class": &*instance.program.class_name,
        "id": instance.object.key.id.to_string(),
        "name": instance.state.name(),
        "revision": REVISION,
        "constructFirst": constructs_first,
    });
    hand_over(&mut caller, description.to_string().as_bytes()).await
}

fn start_mailbox(caller: &mut Caller<'_, Guest>) -> HostResult<u32> {
    Ok(instance(caller)?.start_doorbell(caller.data_mut()))
}

async fn next_event(mut caller: Caller<'_, Guest>) -> HostResult {
    let event = instance(&mut caller)?.next_event(caller.data_mut());
    match event {
        Some(event) => hand_over(&mut caller, &event).await,
        None => Ok(0),
    }
}

fn start_body(caller: &mut Caller<'_, Guest>, event: u32) -> HostResult<u32> {
    Ok(instance(caller)?.start_request_body(caller.data_mut(), event))
}

fn reply(
    caller: &mut Caller<'_, Guest>,
    event: u32,
    outcome: u32,
    message: Slice,
) -> HostResult<()> {
    let instance = instance(caller)?;
    let message = read_message(caller, message)?;
    let result = match outcome {
        0 => RunResult::Succeeded,
        2 => RunResult::NotStarted,
        _ => RunResult::Failed,
    };
    Ok(instance.reply(caller.data_mut(), event, result, message, None)?)
}

fn reply_with_socket(
    caller: &mut Caller<'_, Guest>,
    event: u32,
    message: Slice,
    handle: u32,
) -> HostResult<()> {
    let instance = instance(caller)?;
    let message = read_message(caller, message)?;
    let guest = caller.data_mut();
    let end = socket_pairs::take(guest, handle).ok_or(HostError::SocketNotHeld)?;
    Ok(instance.reply(guest, event, RunResult::Succeeded, message, Some(end))?)
}

fn start_reply(caller: &mut Caller<'_, Guest>, event: u32, message: Slice) -> HostResult<u32> {
    let instance = instance(caller)?;
    let message = read_message(caller, message)?;
    Ok(instance.start_reply(caller.data_mut(), event, message)?)
}

async fn seal(mut caller: Caller<'_, Guest>, idle: u32) -> HostResult<()> {
    let instance = instance(&mut caller)?;
    slices::wait_in_session(&mut caller, instance.state.seal()).await;
    // While commits stall, further broadcasts would use up the memory, which closes their sockets.
    let backlog = socket_pairs::backlog(caller.data_mut());
    if let Some(backlog) = backlog {
        caller.data_mut().suspend_deadline();
        slices::wait_in_session(&mut caller, backlog.flushed()).await;
        caller.data_mut().renew_deadline();
    }
    let now = Instant::now();
    instance.turn_ended(caller.data_mut(), idle != 0, now);
    let attached = attached(caller.data_mut())?;
    if now >= attached.next_quota_check {
        attached.next_quota_check = now + QUOTA_CHECK_INTERVAL;
        let quotas = attached.quotas.clone();
        // Timers and calls between objects pass no other check, so an object pauses while its namespace is over a limit.
        while let Some(pause) = quotas.time_pause(instance.object.database.namespace.as_str()) {
            caller.data_mut().suspend_deadline();
            slices::wait(&mut caller, tokio::time::sleep(pause)).await;
            caller.data_mut().renew_deadline();
        }
    }
    Ok(())
}

fn abort(caller: &mut Caller<'_, Guest>, message: Slice) -> HostResult<()> {
    let instance = instance(caller)?;
    // A script says so itself, because only it knows whether the call was awaited. A failed constructor keeps nothing.
    if !instance.is_script && instance.events.lock().has_sealed {
        instance.state.discard_after_delete_all();
    }
    let message = read_message(caller, message)?;
    instance.events.lock().abort_message = Some(message);
    Err(Stop::Exit(0).into())
}
