//! Host functions for the files of a namespace.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use orama_proto::api::storage::FileUrlRequest;
use orama_proto::limits::FILE_CALL_MAX_BYTES;
use wasmtime::Caller;

use super::{Storage, StorageError};
use crate::database::SqlCaller;
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{bytes, give, name, warn};
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::slices;

/// The files of the namespaces. The default methods refuse, for tests that need no files. An `Err` text goes to
/// the guest's log.
pub trait FileStore: Send + Sync + 'static {
    /// Stores a file and returns its content id.
    fn put<'a>(
        &'a self,
        context: &'a CallerContext,
        name: &'a str,
        content: Bytes,
    ) -> BoxFuture<'a, Result<String, String>> {
        let _ = (context, name, content);
        Box::pin(async { none() })
    }

    /// Reads a part of a file, if it exists; with length 0 the rest of it.
    fn get<'a>(
        &'a self,
        context: &'a CallerContext,
        cid: &'a str,
        from: u64,
        length: u64,
    ) -> BoxFuture<'a, Result<Option<Bytes>, String>> {
        let _ = (context, cid, from, length);
        Box::pin(async { none() })
    }

    /// The length of a file, if it exists.
    fn size<'a>(
        &'a self,
        context: &'a CallerContext,
        cid: &'a str,
    ) -> BoxFuture<'a, Result<Option<u64>, String>> {
        let _ = (context, cid);
        Box::pin(async { none() })
    }

    /// An address at which everybody can read a file.
    fn url<'a>(
        &'a self,
        context: &'a CallerContext,
        asked: FileUrlRequest,
    ) -> BoxFuture<'a, Result<String, String>> {
        let _ = (context, asked);
        Box::pin(async { none() })
    }

    /// Removes a file, if it exists.
    fn delete<'a>(
        &'a self,
        context: &'a CallerContext,
        cid: &'a str,
    ) -> BoxFuture<'a, Result<(), String>> {
        let _ = (context, cid);
        Box::pin(async { none() })
    }
}

fn none<T>() -> Result<T, String> {
    Err("no storage here".into())
}

type Store = Arc<dyn FileStore>;

pub(crate) const FAMILY: &[Import<Store>] = &[
    import!(bytes storage_put(name: u32, name_len: u32, content: u32, content_len: u32) = put(files)),
    import!(bytes storage_get(cid: u32, cid_len: u32, from: i64, length: i64) = get(files)),
    import!(async storage_size(cid: u32, cid_len: u32) -> i64 = size(files)),
    import!(bytes storage_url(cid: u32, cid_len: u32, kind: u32, kind_len: u32, seconds: i64) = url(files)),
    import!(async storage_delete(cid: u32, cid_len: u32) -> u32 = delete(files)),
];

async fn put(
    mut caller: Caller<'_, Guest>,
    files: Store,
    title: u32,
    title_len: u32,
    content: u32,
    content_len: u32,
) -> Result<u64, wasmtime::Error> {
    let title = name(&mut caller, "storage_put", title, title_len);
    let (Some(title), Some(context)) = (title, CallerContext::of(caller.data())) else {
        return Ok(0);
    };
    let stored = match bytes(&mut caller, content, content_len, FILE_CALL_MAX_BYTES) {
        Ok(content) => {
            let put = files.put(&context, &title, content);
            slices::wait(&mut caller, put).await
        }
        Err(error) => Err(error),
    };
    match stored {
        Ok(cid) => give(&mut caller, cid.as_bytes()).await,
        Err(error) => {
            warn(&mut caller, &format!("storage_put: {error}"));
            Ok(0)
        }
    }
}

async fn get(
    mut caller: Caller<'_, Guest>,
    files: Store,
    cid: u32,
    cid_len: u32,
    from: i64,
    length: i64,
) -> Result<u64, wasmtime::Error> {
    let cid = name(&mut caller, "storage_get", cid, cid_len);
    let (Some(cid), Some(context)) = (cid, CallerContext::of(caller.data())) else {
        return Ok(0);
    };
    let found = match (u64::try_from(from), u64::try_from(length)) {
        (Ok(from), Ok(length)) => {
            let get = files.get(&context, &cid, from, length);
            slices::wait(&mut caller, get).await
        }
        _ => Err("the offset and the length must not be negative".into()),
    };
    match found {
        Ok(Some(content)) => give(&mut caller, &content).await,
        Ok(None) => Ok(0),
        Err(error) => {
            warn(&mut caller, &format!("storage_get: {error}"));
            Ok(0)
        }
    }
}

async fn size(
    mut caller: Caller<'_, Guest>,
    files: Store,
    cid: u32,
    cid_len: u32,
) -> Result<i64, wasmtime::Error> {
    const NONE: i64 = -1;
    let cid = name(&mut caller, "storage_size", cid, cid_len);
    let (Some(cid), Some(context)) = (cid, CallerContext::of(caller.data())) else {
        return Ok(NONE);
    };
    match slices::wait(&mut caller, files.size(&context, &cid)).await {
        Ok(bytes) => Ok(bytes.map_or(NONE, u64::cast_signed)),
        Err(error) => {
            warn(&mut caller, &format!("storage_size: {error}"));
            Ok(NONE)
        }
    }
}

async fn url(
    mut caller: Caller<'_, Guest>,
    files: Store,
    cid: u32,
    cid_len: u32,
    kind: u32,
    kind_len: u32,
    seconds: i64,
) -> Result<u64, wasmtime::Error> {
    let cid = name(&mut caller, "storage_url", cid, cid_len);
    let kind = name(&mut caller, "storage_url", kind, kind_len);
    let (Some(cid), Some(kind), Some(context)) = (cid, kind, CallerContext::of(caller.data()))
    else {
        return Ok(0);
    };
    let made = match u64::try_from(seconds) {
        Ok(seconds) => {
            let asked = FileUrlRequest {
                cid,
                content_type: Some(kind),
                expires_in: Some(seconds),
            };
            slices::wait(&mut caller, files.url(&context, asked)).await
        }
        Err(_) => Err("the expiry must not be negative".into()),
    };
    match made {
        Ok(path) => give(&mut caller, path.as_bytes()).await,
        Err(error) => {
            warn(&mut caller, &format!("storage_url: {error}"));
            Ok(0)
        }
    }
}

async fn delete(
    mut caller: Caller<'_, Guest>,
    files: Store,
    cid: u32,
    cid_len: u32,
) -> Result<u32, wasmtime::Error> {
    let cid = name(&mut caller, "storage_delete", cid, cid_len);
    let (Some(cid), Some(context)) = (cid, CallerContext::of(caller.data())) else {
        return Ok(0);
    };
    match slices::wait(&mut caller, files.delete(&context, &cid)).await {
        Ok(()) => Ok(1),
        Err(error) => {
            warn(&mut caller, &format!("storage_delete: {error}"));
            Ok(0)
        }
    }
}

fn caller(context: &CallerContext) -> SqlCaller<'_> {
    SqlCaller::new(context.namespace(), &context.request_id)
}

impl FileStore for Storage {
    fn put<'a>(
        &'a self,
        context: &'a CallerContext,
        name: &'a str,
        content: Bytes,
    ) -> BoxFuture<'a, Result<String, String>> {
        Box::pin(async move {
            let store = async {
                let length = content.len() as u64;
                let mut upload = self.begin(caller(context), Some(length)).await?;
                upload.write(content).await?;
                upload.finish(caller(context), name, true).await
            };
            let stored = store
                .await
                .map_err(|error: StorageError| error.to_string())?;
            Ok(stored.cid)
        })
    }

    fn get<'a>(
        &'a self,
        context: &'a CallerContext,
        cid: &'a str,
        from: u64,
        length: u64,
    ) -> BoxFuture<'a, Result<Option<Bytes>, String>> {
        Box::pin(async move {
            let opened = self.open(caller(context), cid).await;
            let (record, file) = match opened {
                Err(StorageError::NotFound(_)) => return Ok(None),
                opened => opened.map_err(|error| error.to_string())?,
            };
            self.note_read(caller(context).namespace, &record);
            let rest = file.bytes().saturating_sub(from);
            let length = if length == 0 { rest } else { length.min(rest) };
            if length > FILE_CALL_MAX_BYTES as u64 {
                return Err(format!(
                    "{length} bytes were requested, one call returns at most {FILE_CALL_MAX_BYTES}: read the file in parts"
                ));
            }
            let mut content = BytesMut::new();
            for (piece, begin, end) in file.range(from, from + length) {
                let piece = file.piece(piece).await.map_err(|error| error.to_string())?;
                content.extend_from_slice(piece.get(begin..end).unwrap_or_default());
            }
            Ok(Some(content.freeze()))
        })
    }

    fn size<'a>(
        &'a self,
        context: &'a CallerContext,
        cid: &'a str,
    ) -> BoxFuture<'a, Result<Option<u64>, String>> {
        Box::pin(async move {
            match self.status(caller(context), cid).await {
                Ok(record) => Ok(Some(record.bytes)),
                Err(StorageError::NotFound(_)) => Ok(None),
                Err(error) => Err(error.to_string()),
            }
        })
    }

    fn url<'a>(
        &'a self,
        context: &'a CallerContext,
        asked: FileUrlRequest,
    ) -> BoxFuture<'a, Result<String, String>> {
        Box::pin(async move {
            let made = self.public_url(caller(context), asked).await;
            made.map(|url| url.path).map_err(|error| error.to_string())
        })
    }

    fn delete<'a>(
        &'a self,
        context: &'a CallerContext,
        cid: &'a str,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let removed = self.remove(caller(context), cid).await;
            removed.map(drop).map_err(|error| error.to_string())
        })
    }
}
