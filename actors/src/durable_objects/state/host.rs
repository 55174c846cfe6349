//! The host functions of a Durable Object's storage. A guest that is not an object is stopped by any of them.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::limits::{DURABLE_KEY_MAX_BYTES, DURABLE_VALUE_MAX_BYTES, KIB};
use wasmtime::Caller;

use super::ObjectState;
use super::list::{Batch, Listing};
use super::overlay::{Overlay, TransactionKind};
use super::writes::Rejection;
use crate::hostfn::bytes::return_bytes;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::{Fault, Slice, split};
use crate::runtime::operations;
use crate::runtime::slices::wait_in_session;

const PAGE_BYTES: usize = KIB;
const PAGES_PER_READ_MAX: usize = 32;
/// Keys that are compared with a longer bound differ from it within this length, or are a prefix of it.
const BOUND_MAX_BYTES: usize = DURABLE_KEY_MAX_BYTES + 1;

pub(crate) const FAMILY: &[Import] = &[
    // The value of a key in a Durable Object's storage. Empty if the key does not exist.
    import!([own_state, stops: go rust js_extended] bytes durable_get(key: Slice) = get),
    // Sets a key to a value that is not empty. 0 on success, 1 if the namespace is full, 2 if the turn is too large, 3
    // if the key or the value is too large.
    import!([own_state, in_result: go rust js_extended] async durable_put(key: Slice, value: Slice) -> u32 = put),
    // Deletes a key. 1 if it existed.
    import!([own_state, stops: go rust js_extended] async durable_delete(key: Slice) -> u32 = delete),
    // Up to `limit` keys from `start` to before `end`, which is unbounded if empty. The first byte is 1 if there may be
    // more. Keys and values follow, each after its length as a little-endian `u32`.
    import!([own_state, stops: go rust js_extended] bytes durable_list(start: Slice, end: Slice, limit: u32, reverse: u32) = list),
    // Deletes the object's keys, its SQL database and its alarm. Not allowed in a transaction.
    import!([own_state, stops: go rust js_extended] async durable_delete_all() = delete_all),
    // 0 begins a synchronous transaction, 1 begins an asynchronous one, 2 commits and 3 rolls back. Transactions nest,
    // and cover keys, the alarm and `durable_commit_with`. Before `durable_abort`, 4 keeps the turn up to its last
    // `durable_delete_all`, and 5 cancels the retry of a running alarm. Calls between 6 and 7 belong to earlier turns,
    // and do not wait for the open one. Pages between 8 and 9 come from deletions, and may exceed the share.
    import!([own_state, stops: go rust js_extended] async durable_transaction(op: u32) = transaction),
    // The time of the object's alarm in milliseconds since 1970, or -1 if none is set.
    import!([own_state, stops: go rust js_extended] durable_get_alarm() -> i64 = get_alarm),
    // Sets the object's alarm. -1 deletes it.
    import!([own_state, stops: go rust js_extended] durable_set_alarm(time: i64) = set_alarm),
    // The descriptor of an operation that ends when the object's earlier writes are committed.
    import!([ticket, in_result: js_extended] durable_sync_start() -> u32 = sync_start),
    // Fills the buffer with up to 32 consecutive pages of the object's SQL database. A page has 1 KiB, and an absent
    // page reads as zeros.
    import!([own_state, stops] async durable_read_pages(first: u32, buffer: Slice) = read_pages),
    // Writes one page of the object's SQL database. The result is that of `durable_put`.
    import!([own_state, in_result] async durable_write_page(number: u32, data: Slice) -> u32 = write_page),
];

/// Stops the guest.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidCall {
    #[error("only a Durable Object can use the storage of one")]
    NotAnObject,
    #[error("an argument of a storage function is not within the guest's memory")]
    Fault,
    #[error("a stored value cannot be empty")]
    EmptyValue,
    #[error("{0} is not an operation of durable_transaction")]
    Operation(u32),
    #[error("{0} bytes are not a valid length of database pages")]
    PageLength(usize),
    #[error("there is no memory for {0} bytes from the Durable Object's storage")]
    NoMemory(usize),
}

pub(super) fn state(caller: &mut Caller<'_, Guest>) -> Result<Arc<ObjectState>, InvalidCall> {
    let state: &mut Option<Arc<ObjectState>> = caller.data_mut().host_state.get_or_default();
    state.clone().ok_or(InvalidCall::NotAnObject)
}

/// Copies an argument, or returns `None` if it is longer than `limit`.
fn copy(
    caller: &mut Caller<'_, Guest>,
    slice: Slice,
    limit: usize,
) -> Result<Option<Bytes>, InvalidCall> {
    let (memory, _) = split(caller);
    let bytes = memory.get(slice).map_err(|Fault| InvalidCall::Fault)?;
    Ok((bytes.len() <= limit).then(|| Bytes::copy_from_slice(bytes)))
}

/// Copies as much of a list's bound as can affect a comparison with a key.
fn bound(caller: &mut Caller<'_, Guest>, slice: Slice) -> Result<Bytes, InvalidCall> {
    let (memory, _) = split(caller);
    let bytes = memory.get(slice).map_err(|Fault| InvalidCall::Fault)?;
    Ok(Bytes::copy_from_slice(
        &bytes[..bytes.len().min(BOUND_MAX_BYTES)],
    ))
}

/// Returns bytes or stops the guest, which would take an empty result for a missing key.
pub(super) async fn return_all(caller: &mut Caller<'_, Guest>, bytes: &[u8]) -> HostResult {
    match return_bytes(caller, bytes).await? {
        0 => Err(InvalidCall::NoMemory(bytes.len()).into()),
        packed => Ok(packed),
    }
}

fn status(state: &ObjectState, rejection: Option<Rejection>) -> u32 {
    let Some(rejection) = rejection else {
        return 0;
    };
    let limit = match rejection {
        Rejection::NamespaceFull => "namespace",
        Rejection::TurnTooLarge => "turn",
        Rejection::ValueTooLarge => "value",
    };
    state
        .metrics
        .rejected_writes
        .with_label_values(&[limit])
        .inc();
    rejection as u32
}

async fn get(mut caller: Caller<'_, Guest>, key: Slice) -> HostResult {
    let state = state(&mut caller)?;
    let Some(key) = copy(&mut caller, key, DURABLE_KEY_MAX_BYTES)? else {
        return Ok(0);
    };
    let value = wait_in_session(&mut caller, state.get(&key)).await?;
    match value {
        Some(value) => return_all(&mut caller, &value).await,
        None => Ok(0),
    }
}

async fn put(mut caller: Caller<'_, Guest>, key: Slice, value: Slice) -> HostResult<u32> {
    let state = state(&mut caller)?;
    if value.len == 0 {
        return Err(InvalidCall::EmptyValue.into());
    }
    let key = copy(&mut caller, key, DURABLE_KEY_MAX_BYTES)?;
    let value = copy(&mut caller, value, DURABLE_VALUE_MAX_BYTES)?;
    let rejection = match key.zip(value) {
        Some((key, value)) => wait_in_session(&mut caller, state.put(key, value)).await?,
        None => Some(Rejection::ValueTooLarge),
    };
    Ok(status(&state, rejection))
}

async fn delete(mut caller: Caller<'_, Guest>, key: Slice) -> HostResult<u32> {
    let state = state(&mut caller)?;
    let Some(key) = copy(&mut caller, key, DURABLE_KEY_MAX_BYTES)? else {
        return Ok(0);
    };
    let existed = wait_in_session(&mut caller, state.delete(key)).await?;
    Ok(u32::from(existed))
}

async fn list(
    mut caller: Caller<'_, Guest>,
    start: Slice,
    end: Slice,
    limit: u32,
    reverse: u32,
) -> HostResult {
    let state = state(&mut caller)?;
    let listing = Listing {
        start: bound(&mut caller, start)?,
        end: Some(bound(&mut caller, end)?).filter(|end| !end.is_empty()),
        reverse: reverse != 0,
        limit: limit as usize,
    };
    let batch = wait_in_session(&mut caller, state.list(listing)).await?;
    return_all(&mut caller, &encode(batch)).await
}

fn encode(batch: Batch) -> Vec<u8> {
    let mut encoded = vec![u8::from(batch.has_more)];
    for (key, value) in batch.entries {
        for part in [key, value] {
            // The limits of keys and values are far below this.
            let length = u32::try_from(part.len()).unwrap_or(u32::MAX);
            encoded.extend_from_slice(&length.to_le_bytes());
            encoded.extend_from_slice(&part);
        }
    }
    encoded
}

async fn delete_all(mut caller: Caller<'_, Guest>) -> HostResult<()> {
    state(&mut caller)?.clear()
}

async fn transaction(mut caller: Caller<'_, Guest>, op: u32) -> HostResult<()> {
    let state = state(&mut caller)?;
    match op {
        0 => wait_in_session(&mut caller, state.begin(TransactionKind::Sync)).await?,
        1 => wait_in_session(&mut caller, state.begin(TransactionKind::Async)).await?,
        2 => state.end_transaction(Overlay::release)?,
        3 => state.end_transaction(Overlay::roll_back)?,
        4 => state.discard_after_delete_all(),
        5 => state.inner.lock().retries_alarm = false,
        6 => {
            wait_in_session(&mut caller, Box::pin(state.confirm_sealed())).await?;
            caller.data_mut().gate = None;
        }
        7 => state.attach(caller.data_mut()),
        8 | 9 => state.inner.lock().is_deleting = op == 8,
        _ => return Err(InvalidCall::Operation(op).into()),
    }
    Ok(())
}

fn get_alarm(caller: &mut Caller<'_, Guest>) -> HostResult<i64> {
    Ok(state(caller)?.alarm_time().unwrap_or(-1))
}

fn set_alarm(caller: &mut Caller<'_, Guest>, time: i64) -> HostResult<()> {
    state(caller)?.set_alarm((time >= 0).then_some(time));
    Ok(())
}

fn sync_start(caller: &mut Caller<'_, Guest>) -> HostResult<u32> {
    state(caller)?;
    Ok(operations::start(caller.data_mut(), |_| async { Ok(()) }))
}

async fn read_pages(mut caller: Caller<'_, Guest>, first: u32, buffer: Slice) -> HostResult<()> {
    let state = state(&mut caller)?;
    let length = buffer.len as usize;
    if !length.is_multiple_of(PAGE_BYTES) || length > PAGES_PER_READ_MAX * PAGE_BYTES {
        return Err(InvalidCall::PageLength(length).into());
    }
    let count = buffer.len / PAGE_BYTES as u32;
    let pages = wait_in_session(&mut caller, state.pages(first, count)).await?;
    let (mut memory, _) = split(&mut caller);
    let buffer = memory
        .slice_mut(buffer.ptr, buffer.len)
        .map_err(|Fault| InvalidCall::Fault)?;
    buffer.fill(0);
    for (target, page) in buffer.chunks_exact_mut(PAGE_BYTES).zip(pages) {
        match page {
            Some(page) if page.len() == PAGE_BYTES => target.copy_from_slice(&page),
            Some(page) => return Err(InvalidCall::PageLength(page.len()).into()),
            None => {}
        }
    }
    Ok(())
}

async fn write_page(mut caller: Caller<'_, Guest>, number: u32, data: Slice) -> HostResult<u32> {
    let state = state(&mut caller)?;
    let page = copy(&mut caller, data, PAGE_BYTES)?
        .filter(|page| page.len() == PAGE_BYTES)
        .ok_or(InvalidCall::PageLength(data.len as usize))?;
    let page = page.iter().any(|byte| *byte != 0).then_some(page);
    let rejection = wait_in_session(&mut caller, state.write_page(number, page)).await?;
    Ok(status(&state, rejection))
}
