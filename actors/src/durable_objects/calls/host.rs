//! The host functions with which any function finds and calls Durable Objects.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use orama_proto::FunctionName;
use orama_proto::durable_objects::ObjectId;
use orama_proto::limits::{DURABLE_CLASS_NAME_MAX_BYTES, DURABLE_MESSAGE_MAX_BYTES, KIB, MIB};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use wasmtime::Caller;

use super::Calls;
use super::error::RequestError;
use super::order::CallOrder;
use super::outgoing::OutgoingCall;
use crate::durable_objects::classes::{Binding, BoundClass};
use crate::durable_objects::instances::{Chain, Depth};
use crate::hostfn::bytes::{bytes, return_bytes, text};
use crate::invoke::nested::{CallFailure, CalleeId, chain_of, reply};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::operations::{self, Failed};
use crate::runtime::slices;
use crate::socket_pairs::SocketOffer;

/// The longest name from which an id is derived.
const NAME_MAX_BYTES: usize = 64 * KIB;
/// The longest JSON argument. Escapes make a name up to six times as long.
const JSON_MAX_BYTES: usize = MIB;
/// A longer label is cut off.
const LABEL_MAX_BYTES: usize = 256;

// The kinds of `durable_id`.
const UNIQUE: u32 = 0;
const FROM_NAME: u32 = 1;
const FROM_TEXT: u32 = 2;

pub(crate) const FAMILY: &[Import<Arc<Calls>>] = &[
    // Creates a Durable Object's id (`kind` 0), derives it from a name (1), or checks its text (2). Returns the byte 0 and the id, 2 and the id if the class takes only JSON, or 1 and an error.
    import!([no_effect, in_result: go rust js_extended] bytes durable_id(binding: Slice, kind: u32, input: Slice) = durable_id(calls)),
    // Starts a call to a Durable Object, and returns its descriptor.
    import!([ticket, in_result: go rust js_extended] async durable_call_start(request: Slice, message: Slice) -> u32 = durable_call_start(calls)),
];

/// A class. Without `function`, it belongs to the caller's own function.
#[derive(Deserialize)]
struct BindingJson {
    function: Option<String>,
    class: String,
}

#[derive(Deserialize)]
struct RequestJson {
    function: Option<String>,
    class: String,
    id: String,
    name: Option<String>,
    label: String,
    /// The 8 bytes that began the stub's last reply, in hexadecimal.
    instance: Option<String>,
    #[serde(default)]
    body: bool,
    /// Whether the reply may bring a WebSocket.
    #[serde(default)]
    upgrade: bool,
    /// The event from which the call descends, if the caller is a script and the event has a chain.
    event: Option<u32>,
}

fn read_json<T: DeserializeOwned>(
    caller: &mut Caller<'_, Guest>,
    json: Slice,
) -> Result<T, RequestError> {
    let json = text(caller, "the JSON argument", json, JSON_MAX_BYTES).map_err(Failed::from)?;
    serde_json::from_str(&json).map_err(|error| RequestError::InvalidJson(error.column()))
}

fn binding(guest: &Guest, function: Option<&str>, class: String) -> Result<Binding, RequestError> {
    if !guest.in_call {
        return Err(RequestError::NoCaller);
    }
    if class.len() > DURABLE_CLASS_NAME_MAX_BYTES {
        return Err(RequestError::ClassNameTooLong);
    }
    let function = match function {
        Some(name) => FunctionName::parse(name)?,
        None => guest.function.name.clone(),
    };
    Ok(Binding {
        caller: Arc::clone(&guest.function),
        principal: Arc::clone(&guest.principal),
        function,
        class,
    })
}

async fn durable_id(
    mut caller: Caller<'_, Guest>,
    calls: Arc<Calls>,
    binding: Slice,
    kind: u32,
    input: Slice,
) -> HostResult {
    let result = match find_id(&mut caller, &calls, binding, kind, input).await {
        Ok((id, class)) if class.takes_json => format!("\u{2}{id}"),
        Ok((id, _)) => format!("\0{id}"),
        Err(error) => format!("\u{1}{error}"),
    };
    return_bytes(&mut caller, result.as_bytes()).await
}

async fn find_id(
    caller: &mut Caller<'_, Guest>,
    calls: &Calls,
    json: Slice,
    kind: u32,
    input: Slice,
) -> Result<(ObjectId, Arc<BoundClass>), RequestError> {
    let BindingJson { function, class } = read_json(caller, json)?;
    let binding = binding(caller.data(), function.as_deref(), class)?;
    let input = bytes(caller, input, NAME_MAX_BYTES).map_err(Failed::from)?;
    let class = slices::wait_in_session(caller, calls.classes.resolve(&binding)).await?;

    let id = match kind {
        UNIQUE => class.ids.unique(),
        FROM_NAME => class.ids.named(&input),
        FROM_TEXT => {
            let id: ObjectId = String::from_utf8_lossy(&input).parse()?;
            class.ids.check(id, None)?;
            id
        }
        _ => return Err(RequestError::UnknownIdKind),
    };
    Ok((id, class))
}

async fn durable_call_start(
    mut caller: Caller<'_, Guest>,
    calls: Arc<Calls>,
    request: Slice,
    message: Slice,
) -> HostResult<u32> {
    let call = read_call(&mut caller, &calls, request, message);
    let guest = caller.data_mut();
    let offer = call.as_ref().ok().and_then(|(call, _)| call.offer.clone());
    let descriptor = match call {
        Ok((call, true)) => {
            operations::start_with_input(guest, Bytes::new(), None, |frames, input| {
                call.run(frames, Some(input))
            })
        }
        Ok((call, false)) => {
            let descriptor = operations::start(guest, |frames| call.run(frames, None));
            guest.operations.let_outlive_guest(descriptor);
            descriptor
        }
        Err(error) => {
            let failure = CallFailure::permanent(error.to_string());
            calls.metrics.count_failure(&failure);
            reply::reject(guest, failure)
        }
    };
    if let Some(offer) = offer {
        offer.register(guest, descriptor);
    }
    Ok(descriptor)
}

/// Returns the call, and whether it has a streamed body.
fn read_call(
    caller: &mut Caller<'_, Guest>,
    calls: &Arc<Calls>,
    json: Slice,
    message: Slice,
) -> Result<(OutgoingCall, bool), RequestError> {
    let size = message.len as usize;
    if size > DURABLE_MESSAGE_MAX_BYTES {
        return Err(RequestError::MessageTooLarge(size));
    }
    let request: RequestJson = read_json(caller, json)?;
    let binding = binding(caller.data(), request.function.as_deref(), request.class)?;
    let id: ObjectId = request.id.parse()?;
    if request.upgrade && request.body {
        return Err(RequestError::UpgradeWithBody);
    }
    let chain = read_chain(caller.data_mut(), calls, request.event, id)?;
    let instance = request
        .instance
        .as_deref()
        .map(parse_instance)
        .transpose()?;
    let memory = operations::hold(caller.data_mut(), size + json.len as usize)?;
    let message = memory.attach(bytes(caller, message, size).map_err(Failed::from)?);
    let label = &request.label[..request.label.floor_char_boundary(LABEL_MAX_BYTES)];
    let guest = caller.data_mut();
    // Only an object that takes one event at a time has a chain of its own. Nothing else would end its wait.
    let blocks_object = guest.kind.is_in_object() && guest.lineage.chain.is_some();
    guest.outlast_call();
    let call = OutgoingCall {
        calls: Arc::clone(calls),
        binding,
        id,
        name: request.name,
        label: label.to_owned(),
        request_id: CalleeId::Own.derive(&guest.request_id, &guest.function.name),
        depth: Depth::of(&guest.lineage),
        chain,
        timeout: blocks_object.then_some(guest.deadline.after),
        offer: request.upgrade.then(SocketOffer::new),
        received: Cell::default(),
        instance,
        message,
        callers_body: guest.request_body().cloned(),
        position: guest.host_state.get_or_default::<CallOrder>().enter(id),
    };
    Ok((call, request.body))
}

/// The objects that wait for a call to `target`. Fails if that is one of them.
fn read_chain(
    guest: &mut Guest,
    calls: &Calls,
    event: Option<u32>,
    target: ObjectId,
) -> Result<Chain, RequestError> {
    let Some(id) = chain_of(guest, event) else {
        return Ok(Chain::default());
    };
    let chain = calls.instances.chain(id);
    if chain.contains(target) {
        calls.metrics.cycles.inc();
        return Err(RequestError::Deadlock);
    }
    Ok(chain)
}

fn parse_instance(hex: &str) -> Result<u64, RequestError> {
    let number = u64::from_str_radix(hex, 16).map_err(|_| RequestError::InvalidInstance)?;
    // The text has the bytes in the order of the reply, which is little-endian.
    Ok(number.swap_bytes())
}
