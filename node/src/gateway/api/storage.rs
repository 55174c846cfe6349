//! The files of a namespace.

use std::time::Instant;

use actix_multipart::{Field, Multipart};
use actix_web::HttpResponse;
use actix_web::dev::Payload;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use orama_actors::database::SqlCaller;
use orama_actors::storage::{self, FileRecord, Upload};
use orama_cluster::files::{OpenFile, Verification};
use orama_proto::ApiError;
use orama_proto::api::storage::{
    FileList, FileStatus, PinRequest, Pinned, Unpinned, UploadRequest, Uploaded,
};
use orama_proto::journal::UsedResource;
use orama_proto::limits::{JSON_BODY_MAX_BYTES, KIB, MIB};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::parameters::USED;
use super::parameters::backup::SNAPSHOT_AGE;
use super::parameters::storage::{FILE_AFTER, FILE_LIMIT, FILE_NAME, FILE_PREFIX, KEEP_NAME};
use super::{Api, HttpResult};
use crate::gateway::body;
use crate::gateway::download::{self, Download};
use crate::gateway::headers::CONTENT_DISPOSITION;
use crate::gateway::json_body::parse_json;
use crate::gateway::multipart::{Source, is_form, with_stall_timeout};
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// The largest body with a file in JSON.
const JSON_UPLOAD_MAX_BYTES: usize = 16 * MIB;
/// The maximum size of a form besides its file.
const FORM_OVERHEAD_BYTES: u64 = 4 * KIB as u64;
/// The number of chunks that are read ahead. This bounds the memory that a slow client holds.
const READ_AHEAD_CHUNKS: usize = 2;

impl Api {
    pub(super) async fn upload(&self, mut call: Call) -> HttpResult {
        body::reject_encoding(call.request.headers())?;
        let record = if is_form(&call.request)? {
            let mut source = Source::new(std::mem::replace(&mut call.body, Payload::None));
            let record = self.upload_form(&call, &source).await;
            // Drains the bytes after the form, or the rest of a rejected form.
            body::drain(&mut source).await;
            record?
        } else {
            self.upload_json(&mut call).await?
        };
        respond::ok(&Uploaded {
            cid: record.cid,
            name: record.name,
            size: record.bytes,
        })
    }

    async fn upload_form(
        &self,
        call: &Call,
        source: &Source<Payload>,
    ) -> Result<FileRecord, ApiError> {
        let namespace = call.namespace()?;
        let caller = caller(call, &namespace);
        let mut parts = Multipart::new(call.request.headers(), source.clone());
        let mut file: Option<(Upload, String)> = None;
        let mut pin = true;
        while let Some(field) = with_stall_timeout(parts.try_next()).await? {
            match field.name().unwrap_or_default() {
                "file" if file.is_none() => {
                    let content_length = body::content_length(call.request.headers());
                    // The content length includes the form's own overhead.
                    let min_bytes = content_length
                        .map(|bytes| (bytes as u64).saturating_sub(FORM_OVERHEAD_BYTES));
                    let upload = self.platform.storage().begin(caller, min_bytes).await;
                    let name = file_name(&field);
                    let upload = write_field(field, upload.map_err(storage::api_error)?).await?;
                    file = Some((upload, name));
                }
                "pin" => pin = flag(field).await?,
                other => {
                    let other: String = other.chars().take(40).collect();
                    return Err(ApiError::validation(format!(
                        "the form has an unexpected part {other:?}: it takes one 'file', and 'pin'"
                    )));
                }
            }
        }
        let Some((upload, name)) = file else {
            return Err(ApiError::validation("the form has no part 'file'"));
        };
        finish(call, upload, name, pin).await
    }

    async fn upload_json(&self, call: &mut Call) -> Result<FileRecord, ApiError> {
        let namespace = call.namespace()?;
        let bodies = self.platform.bodies().for_namespace(&namespace);
        let (body, _share) = call.read_counted(JSON_UPLOAD_MAX_BYTES, bodies).await?;
        let request: UploadRequest = parse_json("upload", &body)?;
        let data = STANDARD
            .decode(&request.data)
            .map_err(|_| ApiError::validation("data is not valid base64"))?;
        let caller = caller(call, &namespace);
        let storage = self.platform.storage();
        let store = async {
            let mut upload = storage.begin(caller, Some(data.len() as u64)).await?;
            upload.write(data.into()).await?;
            Ok(upload)
        };
        let upload = store.await.map_err(storage::api_error)?;
        finish(call, upload, request.name, request.pin.unwrap_or(true)).await
    }

    /// Returns a file. A backup does not count as a use of the file, and verifies it with SHA-256.
    pub(super) async fn download(&self, call: &Call, is_backup: bool) -> HttpResult {
        let namespace = call.namespace()?;
        let caller = caller(call, &namespace);
        let storage = self.platform.storage();
        let opened = storage.open(caller, call.capture(0)).await;
        let (record, file) = opened.map_err(storage::api_error)?;
        let verification = if is_backup {
            Verification::Sha256
        } else {
            storage.record_read(&namespace, &record);
            Verification::Fast
        };
        // A content id always has the same contents. Only authorized callers may read them, so shared caches must not
        // store them.
        let content_type = "application/octet-stream";
        let cache_control = "private, max-age=31536000, immutable";
        Ok(file_response(
            call,
            &record,
            file,
            verification,
            content_type,
            cache_control,
            "attachment",
        ))
    }

    pub(super) async fn file_status(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let caller = caller(call, &namespace);
        let found = self.platform.storage().status(caller, call.capture(0));
        respond::ok(&self.to_status(found.await.map_err(storage::api_error)?))
    }

    pub(super) async fn list_files(&self, call: &Call, is_backup: bool) -> HttpResult {
        let namespace = call.namespace()?;
        let after = call.get(&FILE_AFTER)?.unwrap_or_default();
        let store = self.platform.storage();
        let caller = caller(call, &namespace);
        let snapshot_age = if is_backup {
            Some(call.get(&SNAPSHOT_AGE)?.unwrap_or(u64::MAX))
        } else {
            None
        };
        let mut next = None;
        let mut total_bytes = None;
        let records = match call.get(&FILE_PREFIX)? {
            None => store
                .list(caller, &after, snapshot_age)
                .await
                .map_err(storage::api_error)?,
            Some(prefix) => {
                let limit = call.get(&FILE_LIMIT)?;
                let (cid, name) = after.split_once('/').unwrap_or_default();
                let page = store.list_by_name(caller, &prefix, (name, cid), limit + 1);
                let page_and_usage = futures::try_join!(page, store.used(caller));
                let (mut records, used_bytes) = page_and_usage.map_err(storage::api_error)?;
                if records.len() > limit {
                    records.truncate(limit);
                    next = records
                        .last()
                        .map(|last| format!("{}/{}", last.cid, last.name));
                }
                total_bytes = Some(used_bytes);
                records
            }
        };
        let (uses, silent) = if call.get(&USED)? {
            self.platform.logs().uses(&namespace).await?
        } else {
            Default::default()
        };
        let files: Vec<FileStatus> = records
            .into_iter()
            .map(|record| FileStatus {
                last_used: uses.get(&UsedResource::File(record.cid.clone())).copied(),
                ..self.to_status(record)
            })
            .collect();
        respond::ok(&FileList {
            count: files.len(),
            files,
            silent,
            next,
            total_bytes,
        })
    }

    pub(super) async fn pin(&self, mut call: Call) -> HttpResult {
        let body = call.read(JSON_BODY_MAX_BYTES, "the request body").await?;
        let request: PinRequest = parse_json("pin", &body)?;
        let namespace = call.namespace()?;
        let storage = self.platform.storage();
        let name = request.name.as_deref();
        let pinned = storage.pin(caller(&call, &namespace), &request.cid, name);
        let record = pinned.await.map_err(storage::api_error)?;
        respond::ok(&Pinned {
            cid: record.cid,
            name: record.name,
        })
    }

    pub(super) async fn unpin(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let cid = call.capture(0);
        let storage = self.platform.storage();
        let removed = storage.remove(caller(call, &namespace), cid).await;
        if removed.map_err(storage::api_error)? {
            respond::ok(&Unpinned {
                status: "ok".into(),
                cid: cid.into(),
            })
        } else {
            Err(ApiError::not_found(format!("File not found: {cid:?}")))
        }
    }

    fn to_status(&self, record: FileRecord) -> FileStatus {
        let topology = self.platform.cluster().topology();
        let nodes = record.nodes().into_iter();
        let names = nodes.filter_map(|node| Some(topology.nodes.get(&node)?.name.clone()));
        let peers: Vec<String> = names.collect();
        let status = match record.expires_at() {
            None => "pinned",
            Some(_) => "unpinned",
        };
        FileStatus {
            status: status.into(),
            created_at: record.stored_at(),
            expires_at: record.expires_at(),
            replication_min: 1,
            replication_max: self.platform.storage().copies(),
            replication_factor: peers.len(),
            peers,
            last_used: None,
            cid: record.cid,
            name: record.name,
            size: record.bytes,
        }
    }
}

/// Stores an upload, with the options in the request's query.
async fn finish(
    call: &Call,
    mut upload: Upload,
    name: String,
    pin: bool,
) -> Result<FileRecord, ApiError> {
    let namespace = call.namespace()?;
    let name = call.get(&FILE_NAME)?.unwrap_or(name);
    upload.keep_name(call.get(&KEEP_NAME)?);
    let stored = upload.finish(caller(call, &namespace), &name, pin).await;
    stored.map_err(storage::api_error)
}

pub(super) fn caller<'a>(call: &'a Call, namespace: &'a orama_proto::Namespace) -> SqlCaller<'a> {
    SqlCaller::new(namespace, &call.request_id)
}

/// The name as the client sent it, without the directories that some clients add.
fn file_name(field: &Field) -> String {
    let header = field.content_disposition();
    // Some clients send the real name in `filename*`, and an ASCII fallback in `filename`.
    let extended = header
        .and_then(|header| header.get_filename_ext())
        .and_then(|name| String::from_utf8(name.value.clone()).ok());
    let plain = || header?.get_filename();
    let path = extended.as_deref().or_else(plain).unwrap_or_default();
    let name = path.rsplit(['/', '\\']).next();
    name.unwrap_or_default().to_owned()
}

async fn write_field(mut field: Field, mut upload: Upload) -> Result<Upload, ApiError> {
    let started = Instant::now();
    let mut received = 0;
    while let Some(bytes) = with_stall_timeout(field.try_next()).await? {
        received += bytes.len() as u64;
        if body::is_too_slow(started, received) {
            return Err(ApiError::validation(format!(
                "the upload is too slow: {received} bytes in {} s",
                started.elapsed().as_secs()
            )));
        }
        upload.write(bytes).await.map_err(storage::api_error)?;
    }
    Ok(upload)
}

async fn flag(mut field: Field) -> Result<bool, ApiError> {
    let mut text = Vec::new();
    while let Some(bytes) = with_stall_timeout(field.try_next()).await? {
        text.extend_from_slice(&bytes);
        if text.len() > 16 {
            break;
        }
    }
    match text.trim_ascii() {
        b"true" | b"1" => Ok(true),
        b"false" | b"0" => Ok(false),
        _ => Err(ApiError::validation("the part 'pin' must be true or false")),
    }
}

/// The response with a file. `disposition_type` is `attachment` or `inline`.
pub(super) fn file_response(
    call: &Call,
    record: &FileRecord,
    file: OpenFile,
    verification: Verification,
    content_type: &str,
    cache_control: &str,
    disposition_type: &str,
) -> HttpResponse {
    let download = Download {
        tag: &format!("\"{}\"", record.cid),
        bytes: file.bytes(),
        content_type,
        cache_control,
    };
    let mut response = download.to_response(call, move |from, until| {
        chunks(file, verification, from, until)
    });
    if response.status().is_success() {
        let disposition = disposition(disposition_type, &record.name);
        download::set(&mut response, CONTENT_DISPOSITION, &disposition);
    }
    response
}

/// Reads the bytes between two positions of a file.
fn chunks(
    file: OpenFile,
    verification: Verification,
    from: u64,
    until: u64,
) -> impl stream::Stream<Item = Result<Bytes, ApiError>> {
    let read = file.range(from, until).map(move |(index, begin, end)| {
        let file = file.clone();
        async move {
            let part = file.part(index, begin..end, verification).await;
            part.map_err(|error| storage::api_error(error.into()))
        }
    });
    stream::iter(read).buffered(READ_AHEAD_CHUNKS)
}

const ENCODED_IN_FILE_NAMES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

/// Builds a `Content-Disposition` value for any file name (RFC 6266). It includes an ASCII `filename`, because some
/// clients, such as curl, ignore `filename*`.
fn disposition(disposition_type: &str, name: &str) -> String {
    let mut text = disposition_type.to_owned();
    if !name.is_empty() {
        let plain = |c: char| match c {
            ' '..='~' if c != '"' && c != '\\' => c,
            _ => '_',
        };
        let plain: String = name.chars().map(plain).collect();
        text.push_str(&format!("; filename=\"{plain}\""));
        text.push_str("; filename*=UTF-8''");
        text.extend(utf8_percent_encode(name, ENCODED_IN_FILE_NAMES));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_escaped_in_content_disposition() {
        assert_eq!(disposition("attachment", ""), "attachment");
        let expected = "attachment; filename=\"Gr__e ___.txt\"; filename*=UTF-8''Gr%C3%BC%C3%9Fe%20%22%0D%0A.txt";
        assert_eq!(disposition("attachment", "Grüße \"\r\n.txt"), expected);
    }
}
