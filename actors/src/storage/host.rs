//! Host functions for the files of a namespace.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use orama_cluster::files::Verification;
use orama_proto::api::storage::FileUrlRequest;
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::FILE_CALL_MAX_BYTES;
use orama_proto::topology::Release;
use wasmtime::Caller;

use super::kv_and_r2::host::start as object_start;
use super::{Storage, StorageError};
use crate::database::SqlCaller;
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{bytes, name, return_bytes};
use crate::hostfn::last_error::{or_fail, require_context};
use crate::hostfn::native::{self, NativeCall, NativeResult};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::slices;

type Store = Arc<Storage>;

pub(crate) const FAMILY: &[Import<Store>] = &[
    // Stores a [file](../guides/file-storage.md) and returns its content ID.
    import!([waits, last_error: go rust js] bytes storage_put(name: Slice, content: Slice) = put(files)),
    // A byte range of a file. Length 0 reads to the end.
    import!([waits, last_error: go rust js] bytes storage_get(cid: Slice, from: i64, length: i64) = get(files)),
    // The size of a file. -1 if it does not exist, and after a failure.
    import!([waits, last_error: go rust js] async storage_size(cid: Slice) -> i64 = size(files)),
    // A [public URL](../guides/file-storage.md) for a file, without the host. `kind` is its content type; if empty, it
    // is inferred from the file name. 0 seconds means no expiry.
    import!([waits, last_error: go rust js] bytes storage_url(cid: Slice, kind: Slice, seconds: i64) = url(files)),
    // Like `storage_delete`, but it fails with `CONFLICT` if several uploads have stored the file.
    import!([waits, last_error: go rust js] async storage_delete_unshared(cid: Slice) -> u32 = delete_unshared(files))
        .since(Release::V0_4),
    // Deletes a file for all who have stored it. 1 if the file no longer exists.
    import!([waits, last_error: go rust js] async storage_delete(cid: Slice) -> u32 = delete(files)),
    // Starts a request of the [KV and R2 bindings](../guides/kv-and-r2.md) as an operation, or
    // [stores a file from a stream](#streaming-a-file).
    import!([ticket, in_result: go rust js] async object_start(request: Slice, data: Slice) -> u32 = object_start(files)),
];

async fn put(
    mut caller: Caller<'_, Guest>,
    files: Store,
    file_name: Slice,
    content: Slice,
) -> HostResult {
    let file_name = name(&mut caller, "storage_put", file_name);
    let (Some(file_name), Some(context)) = (file_name, require_context(&mut caller)) else {
        return Ok(0);
    };
    let stored = match bytes(&mut caller, content, FILE_CALL_MAX_BYTES) {
        Ok(content) => {
            let put = Box::pin(files.put_bytes(&context, &file_name, content));
            slices::wait(&mut caller, put).await
        }
        Err(error) => Err(error),
    };
    let cid = or_fail(&mut caller, "storage_put", stored);
    return_bytes(&mut caller, cid.unwrap_or_default().as_bytes()).await
}

async fn get(
    mut caller: Caller<'_, Guest>,
    files: Store,
    cid: Slice,
    from: i64,
    length: i64,
) -> HostResult {
    let cid = name(&mut caller, "storage_get", cid);
    let (Some(cid), Some(context)) = (cid, require_context(&mut caller)) else {
        return Ok(0);
    };
    let found = match parse_range(from, length) {
        Ok((from, length)) => {
            let get = Box::pin(files.read_range(&context, &cid, from, length));
            slices::wait(&mut caller, get).await
        }
        Err(error) => Err(error),
    };
    let content = or_fail(&mut caller, "storage_get", found).flatten();
    return_bytes(&mut caller, &content.unwrap_or_default()).await
}

async fn size(mut caller: Caller<'_, Guest>, files: Store, cid: Slice) -> HostResult<i64> {
    const NONE: i64 = -1;
    let cid = name(&mut caller, "storage_size", cid);
    let (Some(cid), Some(context)) = (cid, require_context(&mut caller)) else {
        return Ok(NONE);
    };
    let size = slices::wait(&mut caller, Box::pin(files.file_size(&context, &cid))).await;
    let size = or_fail(&mut caller, "storage_size", size).flatten();
    Ok(size.map_or(NONE, u64::cast_signed))
}

async fn url(
    mut caller: Caller<'_, Guest>,
    files: Store,
    cid: Slice,
    kind: Slice,
    seconds: i64,
) -> HostResult {
    let cid = name(&mut caller, "storage_url", cid);
    let kind = name(&mut caller, "storage_url", kind);
    let (Some(cid), Some(kind), Some(context)) = (cid, kind, require_context(&mut caller)) else {
        return Ok(0);
    };
    let result = match parse_expiry(seconds) {
        Ok(seconds) => {
            let request = FileUrlRequest {
                cid,
                content_type: Some(kind),
                expires_in: Some(seconds),
            };
            slices::wait(
                &mut caller,
                Box::pin(files.url_path(&context, None, request)),
            )
            .await
        }
        Err(error) => Err(error),
    };
    let path = or_fail(&mut caller, "storage_url", result);
    return_bytes(&mut caller, path.unwrap_or_default().as_bytes()).await
}

async fn delete(mut caller: Caller<'_, Guest>, files: Store, cid: Slice) -> HostResult<u32> {
    let cid = name(&mut caller, "storage_delete", cid);
    let (Some(cid), Some(context)) = (cid, require_context(&mut caller)) else {
        return Ok(0);
    };
    let result = slices::wait(&mut caller, Box::pin(files.delete_file(&context, &cid))).await;
    Ok(or_fail(&mut caller, "storage_delete", result).map_or(0, |()| 1))
}

async fn delete_unshared(
    mut caller: Caller<'_, Guest>,
    files: Store,
    cid: Slice,
) -> HostResult<u32> {
    let function = "storage_delete_unshared";
    let cid = name(&mut caller, function, cid);
    let (Some(cid), Some(context)) = (cid, require_context(&mut caller)) else {
        return Ok(0);
    };
    let result = slices::wait(&mut caller, Box::pin(files.delete_unshared(&context, &cid))).await;
    Ok(or_fail(&mut caller, function, result).map_or(0, |()| 1))
}

fn parse_range(from: i64, length: i64) -> Result<(u64, u64), HostError> {
    match (u64::try_from(from), u64::try_from(length)) {
        (Ok(from), Ok(length)) => Ok((from, length)),
        _ => Err(HostError::invalid(
            "the offset and the length must not be negative",
        )),
    }
}

fn parse_expiry(seconds: i64) -> Result<u64, HostError> {
    u64::try_from(seconds).map_err(|_| HostError::invalid("the expiry must not be negative"))
}

pub(super) fn caller(context: &CallerContext) -> SqlCaller<'_> {
    SqlCaller::new(context.namespace(), &context.request_id)
}

impl Storage {
    /// Stores a file and returns its content id.
    async fn put_bytes(
        &self,
        context: &CallerContext,
        name: &str,
        content: Bytes,
    ) -> Result<String, HostError> {
        let store = async {
            let length = content.len() as u64;
            let mut upload = self.begin(caller(context), Some(length)).await?;
            upload.write(content).await?;
            upload.finish(caller(context), name, true).await
        };
        let stored: Result<_, StorageError> = store.await;
        Ok(stored?.cid)
    }

    /// Reads a part of a file, if it exists; with length 0 the rest of it.
    async fn read_range(
        &self,
        context: &CallerContext,
        cid: &str,
        from: u64,
        length: u64,
    ) -> Result<Option<Bytes>, HostError> {
        let opened = self.open(caller(context), cid).await;
        let (record, file) = match opened {
            Err(StorageError::NotFound(_)) => return Ok(None),
            opened => opened?,
        };
        self.record_read(caller(context).namespace, &record);
        let rest = file.bytes().saturating_sub(from);
        let length = if length == 0 { rest } else { length.min(rest) };
        if length > FILE_CALL_MAX_BYTES as u64 {
            return Err(HostError::too_large(format!(
                "{length} bytes were requested, one call returns at most {FILE_CALL_MAX_BYTES}: read the file in parts"
            )));
        }
        let mut content = BytesMut::new();
        for (chunk, begin, end) in file.range(from, from + length) {
            let part = file.part(chunk, begin..end, Verification::Fast).await;
            content.extend_from_slice(&part.map_err(StorageError::from)?);
        }
        Ok(Some(content.freeze()))
    }

    /// The length of a file, if it exists.
    async fn file_size(
        &self,
        context: &CallerContext,
        cid: &str,
    ) -> Result<Option<u64>, HostError> {
        match self.status(caller(context), cid).await {
            Ok(record) => Ok(Some(record.bytes)),
            Err(StorageError::NotFound(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// The path of a file's public URL.
    async fn url_path(
        &self,
        context: &CallerContext,
        issuer: Option<&str>,
        request: FileUrlRequest,
    ) -> Result<String, HostError> {
        let result = self.public_url(caller(context), issuer, request).await;
        result.map(|url| url.path).map_err(HostError::from)
    }

    /// Removes a file, if it exists.
    async fn delete_file(&self, context: &CallerContext, cid: &str) -> Result<(), HostError> {
        let removed = self.remove(caller(context), cid).await;
        removed.map(drop).map_err(HostError::from)
    }

    async fn delete_unshared(&self, context: &CallerContext, cid: &str) -> Result<(), HostError> {
        if self.remove_unshared(caller(context), cid).await? {
            return Ok(());
        }
        Err(HostError::new(
            HostErrorCode::Conflict,
            "these bytes were stored more than once, and another upload may still need them, so nothing was deleted. \
             Once no row refers to the file, delete it as shared: `{ shared: true }`, StorageDeleteShared or \
             storage_delete_shared",
        ))
    }
}

/// Serves the calls that the SDKs forward from native tests.
pub(crate) async fn call_natively(files: &Storage, call: NativeCall<'_>) -> NativeResult {
    let context = call.context;
    match (call.function, call.bytes, call.numbers) {
        ("storage_put", [name, content], []) => files
            .put_bytes(context, native::text(name)?, content.clone())
            .await
            .map(native::bytes),
        ("storage_get", [cid], [from, length]) => {
            let (from, length) = parse_range(*from, *length)?;
            let content = files.read_range(context, native::text(cid)?, from, length);
            content.await.map(native::optional)
        }
        ("storage_size", [cid], []) => {
            let size = files.file_size(context, native::text(cid)?).await?;
            Ok(native::number(size.map_or(-1, u64::cast_signed)))
        }
        ("storage_url", [cid, kind], [seconds]) => {
            let request = FileUrlRequest {
                cid: native::text(cid)?.to_owned(),
                content_type: Some(native::text(kind)?.to_owned()),
                expires_in: Some(parse_expiry(*seconds)?),
            };
            let issuer = context.principal.key_id();
            files
                .url_path(context, issuer, request)
                .await
                .map(native::bytes)
        }
        ("storage_delete_unshared", [cid], []) => files
            .delete_unshared(context, native::text(cid)?)
            .await
            .map(native::success),
        ("storage_delete", [cid], []) => files
            .delete_file(context, native::text(cid)?)
            .await
            .map(native::success),
        _ => Err(native::not_offered()),
    }
}
