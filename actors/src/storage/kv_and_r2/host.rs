//! The host function behind the KV and R2 bindings, and behind streaming uploads of files. Each request runs as an
//! operation.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use orama_proto::api::kv_and_r2::{ObjectInfo, Store, StoreKind};
use orama_proto::limits::{FILE_CALL_MAX_BYTES, MIB};
use serde::Deserialize;
use serde_json::json;
use wasmtime::Caller;

use super::multipart::Complete;
use super::{ListObjects, PutObject};
use crate::database::SqlCaller;
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{bytes, text};
use crate::runtime::guest::Guest;
use crate::runtime::import::HostResult;
use crate::runtime::memory::Slice;
use crate::runtime::operations::{self, BufferReservation, Failed, Frames, Input};
use crate::storage::host::caller as sql_caller;
use crate::storage::{Storage, StorageError, check_name};

/// The kinds of frames: a JSON result, and bytes of an object.
const RESULT: u8 = 1;
const CONTENT: u8 = 2;
/// Enough for a delete of the most and longest keys.
const REQUEST_MAX_BYTES: usize = 2 * MIB;
/// The memory of a request's data besides its bytes, while it waits in the input of a put.
const DATA_OVERHEAD: usize = 256;

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
#[rustfmt::skip]
enum Request {
    Head { store: Store, key: String },
    /// Like `Head`, followed by the value if it is stored inline. `cache_ttl` is KV's `cacheTtl`, in seconds.
    Get { store: Store, key: String, cache_ttl: Option<u64> },
    Read { version: String, offset: u64, length: u64 },
    /// With `stream`, the content continues in the operation's input.
    Put { #[serde(flatten)] put: PutObject, #[serde(default)] stream: bool },
    /// Stores a file, whose content continues in the operation's input, and has `length` bytes if that is given.
    File { name: String, length: Option<u64> },
    /// Appends to the input of the put `to`, as `fd_write` does. The result is false if the put has ended.
    Write { to: u32, #[serde(default)] last: bool },
    Delete { store: Store, keys: Vec<String> },
    List(ListObjects),
    Complete(Complete),
    Abort { store: Store, upload: String },
}

impl Request {
    /// How old the result may be, if the function has `kv_local_reads`.
    fn max_age(&self) -> Option<Duration> {
        match self {
            Self::Get {
                store, cache_ttl, ..
            } if store.kind == StoreKind::Kv => cache_ttl.map(Duration::from_secs),
            _ => None,
        }
    }
}

impl From<StorageError> for Failed {
    fn from(error: StorageError) -> Self {
        Self(error.to_string())
    }
}

pub(in crate::storage) async fn start(
    mut caller: Caller<'_, Guest>,
    storage: Arc<Storage>,
    request: Slice,
    data: Slice,
) -> HostResult<u32> {
    let started = try_start(&mut caller, storage, request, data);
    Ok(started.unwrap_or_else(|failed| operations::fail(caller.data_mut(), failed)))
}

fn try_start(
    caller: &mut Caller<'_, Guest>,
    storage: Arc<Storage>,
    request: Slice,
    data: Slice,
) -> Result<u32, Failed> {
    let context = CallerContext::from_guest(caller.data())
        .ok_or_else(|| "KV and R2 are only available in a handler".to_owned())?;
    let held = operations::hold(caller.data_mut(), request.len as usize)?;
    let data_held = operations::hold(caller.data_mut(), data.len as usize + DATA_OVERHEAD)?;
    let request: Request =
        serde_json::from_str(&text(caller, "the request", request, REQUEST_MAX_BYTES)?)
            .map_err(|error| format!("invalid request: {error}"))?;
    let data = data_held.attach(bytes(caller, data, FILE_CALL_MAX_BYTES)?);
    let guest = caller.data_mut();
    Ok(match request {
        Request::Put { put, stream: true } => {
            operations::start_with_input(guest, data, None, |frames, input| async move {
                let _held = held;
                let info = put_stream(&storage, sql_caller(&context), put, &frames, input).await?;
                frames.send(RESULT, json!(info).to_string()).await
            })
        }
        Request::File { name, length } => {
            operations::start_with_input(guest, data, length, |frames, input| async move {
                let _held = held;
                let cid = put_file(&storage, sql_caller(&context), &name, &frames, input).await?;
                frames.send(RESULT, json!(cid).to_string()).await
            })
        }
        Request::Write { to, last } => write(guest, to, data, last),
        request => operations::start(guest, |frames| async move {
            let _held = held;
            run(&storage, &context, &frames, request, data).await
        }),
    })
}

/// Appends to the input of the operation `to`. The result is true once that has taken the bytes.
fn write(guest: &mut Guest, to: u32, data: Bytes, is_last: bool) -> u32 {
    let taken = guest.operations.input(to).map(|input| {
        let taken = input.push(data);
        if is_last {
            input.end();
        }
        taken
    });
    operations::start(guest, |frames| async move {
        let is_taken = match taken {
            Some(taken) => taken.await.is_ok(),
            None => false,
        };
        frames.send(RESULT, json!(is_taken).to_string()).await
    })
}

/// Runs a request that came with all of its data.
async fn run(
    storage: &Storage,
    context: &CallerContext,
    frames: &Frames,
    request: Request,
    data: Bytes,
) -> Result<(), Failed> {
    let caller = sql_caller(context);
    let has_local_reads = context.function.spec.options.kv_local_reads;
    let max_age = request.max_age().filter(|_| has_local_reads);
    let mut slot = frames.slot().await;
    let with_value = matches!(request, Request::Get { .. });
    let mut value = None;
    let result = match request {
        Request::Head { store, key } | Request::Get { store, key, .. } => {
            let found = storage.find_recent_object(caller, &store, &key, with_value, max_age);
            let (info, inline) = found.await?.unzip();
            value = inline.filter(|bytes| !bytes.is_empty());
            json!(info)
        }
        Request::Read {
            version,
            offset,
            length,
        } => {
            let range = offset..offset.saturating_add(length);
            let mut chunks = pin!(storage.read_object(caller, version, range));
            while let Some(chunk) = chunks.try_next().await? {
                drop(slot);
                frames.send(CONTENT, chunk).await?;
                slot = frames.slot().await;
            }
            return Ok(());
        }
        Request::Put { put, .. } => {
            let mut writer = storage.put_object(caller, put)?;
            writer.write(data).await?;
            json!(writer.finish().await?)
        }
        Request::File { .. } | Request::Write { .. } => {
            return Err(Failed("internal error".into()));
        }
        Request::Delete { store, keys } => {
            storage.delete_objects(caller, &store, &keys).await?;
            json!(null)
        }
        Request::List(list) => json!(storage.list_objects(caller, &list).await?),
        Request::Complete(request) => json!(storage.0.complete_upload(caller, request).await?),
        Request::Abort { store, upload } => {
            storage.0.abort_upload(caller, &store, &upload).await?;
            json!(null)
        }
    };
    drop(slot);
    frames.send(RESULT, result.to_string()).await?;
    match value {
        Some(value) => frames.send(CONTENT, value).await,
        None => Ok(()),
    }
}

/// Counts the buffers of a file of which `size` bytes are written. A slow stream must not occupy one of the node's
/// upload slots, so the function's memory limits the number of streams instead.
fn hold_buffers(frames: &Frames, size: u64) -> Result<BufferReservation, Failed> {
    frames.hold((size as usize).clamp(MIB / 2, 2 * MIB))
}

async fn put_stream(
    storage: &Storage,
    caller: SqlCaller<'_>,
    put: PutObject,
    frames: &Frames,
    mut input: Input,
) -> Result<Option<ObjectInfo>, Failed> {
    let mut share = storage.0.unfinished.share(caller.namespace);
    let mut writer = storage.put_object(caller, put)?;
    let mut buffers = None;
    while let Some(bytes) = input.try_next().await? {
        drop(buffers.take());
        buffers = Some(hold_buffers(frames, writer.size + bytes.len() as u64)?);
        writer.write(bytes).await?;
        writer.count_in(&mut share)?;
    }
    let _slot = frames.slot().await;
    Ok(writer.finish().await?)
}

/// Stores a file, and returns its content id.
async fn put_file(
    storage: &Storage,
    caller: SqlCaller<'_>,
    name: &str,
    frames: &Frames,
    mut input: Input,
) -> Result<String, Failed> {
    check_name(name)?;
    let mut share = storage.0.unfinished.share(caller.namespace);
    let mut buffers = hold_buffers(frames, 0)?;
    let slot = frames.slot().await;
    let mut upload = storage.begin_without_slot(caller, input.length()).await?;
    drop(slot);
    while let Some(bytes) = input.try_next().await? {
        drop(buffers);
        buffers = hold_buffers(frames, upload.writer.bytes() + bytes.len() as u64)?;
        upload.write(bytes).await?;
        if !share.grow_to(upload.writer.bytes(), upload.room) {
            let limit = upload.room.quota;
            return Err(StorageError::Quota { limit }.into());
        }
    }
    let _slot = frames.slot().await;
    Ok(upload.finish(caller, name, true).await?.cid)
}
