//! Lets host functions use the files of a namespace.

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use orama_proto::api::storage::FileUrlRequest;
use orama_proto::limits::FILE_CALL_MAX_BYTES;

use super::{Storage, StorageError};
use crate::hostfn::{CallerContext, FileStore};
use crate::sql::SqlCaller;

fn caller(context: &CallerContext) -> SqlCaller<'_> {
    SqlCaller {
        namespace: context.namespace(),
        request_id: &context.request_id,
    }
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
                    "{length} bytes were asked for, one call answers {FILE_CALL_MAX_BYTES}: read the file in parts"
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
