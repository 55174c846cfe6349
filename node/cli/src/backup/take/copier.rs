//! Copies the parts of a cluster into the backup's chunks.
//!
//! A namespace's database is copied first, then its metadata, modules and files, so a backup holds everything that the
//! database refers to. Chunks that are already stored are not requested again, so an interrupted backup resumes where
//! it stopped.

use std::path::Path;

use bytesize::ByteSize;
use orama_proto::api::kv_and_r2::PARTS_FLAG;
use orama_proto::api::storage::FileList;
use orama_proto::backup::{ChunkId, NamespaceBackup, NamespaceRecord, StoredFile, decode_record};
use orama_proto::limits::{FILES_LISTED, OBJECT_BACKUP_MAX_SECS};
use orama_proto::{Namespace, Timestamp};
use reqwest::Method;
use serde::de::DeserializeOwned;

use super::super::catalog::Backup;
use super::super::chunks::{ChunkWriter, Content, modules};
use super::super::details::CopyDetails;
use super::super::retry::{self, has_status, is_temporary, retrying};
use super::super::store::Store;
use super::super::{KEY_HEADER, TRANSFER_TIMEOUT, archives, classes, namespace_states};
use crate::App;
use crate::client::Client;
use crate::error::{CliError, Result};

/// A namespace with more unreadable modules and files than this keeps its earlier copy.
const LOST_MAX: usize = 10_000;
const VERSION_HEADER: &str = "orama-database-version";
const TOO_SLOW: &str =
    "copying took too long to guarantee that every KV and R2 key has its content";
const CLASSES_CHANGED: &str = "a deploy changed its Durable Object classes during the copy";

struct DatabaseCopy {
    chunks: Vec<ChunkId>,
    bytes: u64,
    /// `None` for the platform's database.
    version: Option<String>,
}

pub(super) struct NamespaceCopy {
    /// The chunks of its [`NamespaceBackup`].
    pub(super) chunks: Vec<ChunkId>,
    pub(super) details: CopyDetails,
    pub(super) summary: String,
}

/// The result of one attempt to copy a namespace.
enum Attempt {
    Copied(NamespaceCopy),
    /// The parts may not fit together, for this reason.
    Inconsistent(&'static str),
}

pub(super) struct Copier<'a> {
    pub(super) client: &'a Client,
    pub(super) store: &'a Store,
    pub(super) cluster_id: Option<String>,
    /// The start of this backup.
    pub(super) begun_at: Timestamp,
    /// The backup whose databases are reused if they have not changed.
    pub(super) previous: Option<Backup>,
    /// Bytes that the node sent.
    pub(super) bytes_read: u64,
    /// Bytes that were new in the directory or bucket.
    pub(super) bytes_written: u64,
}

fn age_secs(time: Timestamp) -> u64 {
    Timestamp::now().secs().saturating_sub(time.secs())
}

impl Copier<'_> {
    /// Backs up a namespace, retrying after temporary errors. Returns `None` if the namespace was deleted.
    pub(super) async fn with_retries(
        &mut self,
        app: &mut App,
        name: &Namespace,
    ) -> Result<Option<NamespaceCopy>> {
        for _ in 1..retry::ATTEMPTS {
            match self.namespace(name).await {
                Err(error) if is_temporary(&error) => {
                    app.out
                        .progress(format_args!("{name}: {error}; trying again"));
                    tokio::time::sleep(retry::DELAY).await;
                }
                // Either the namespace or one of its function versions was deleted after it was listed.
                Err(error) if has_status(&error, 404) => {
                    if !namespace_states(self.client).await?.contains_key(name) {
                        return Ok(None);
                    }
                }
                Err(error) => return Err(error),
                Ok(Attempt::Inconsistent(reason)) => app
                    .out
                    .progress(format_args!("{name}: {reason}; trying again")),
                Ok(Attempt::Copied(copy)) => return Ok(Some(copy)),
            }
        }
        match self.namespace(name).await? {
            Attempt::Copied(copy) => Ok(Some(copy)),
            Attempt::Inconsistent(reason) => Err(CliError::Failed(reason.into())),
        }
    }

    /// Backs up the platform's database.
    pub(super) async fn platform_database(&mut self) -> Result<Vec<ChunkId>> {
        let path = ["admin", "backup", "platform"];
        let copy = retrying(async || self.database(&path, None).await).await?;
        Ok(copy.chunks)
    }

    /// Copies a database, unless it is still the `previous` one.
    async fn database(
        &mut self,
        path: &[&str],
        previous: Option<DatabaseCopy>,
    ) -> Result<DatabaseCopy> {
        let known = previous.as_ref().and_then(|it| it.version.as_deref());
        let query = known.map(|version| ("unless_version", version));
        let request = self
            .client
            .build_request(Method::GET, path, query.as_slice())?
            .timeout(TRANSFER_TIMEOUT);
        let mut chunks = ChunkWriter::new(self.store);
        let saved = self
            .client
            .save(request, &mut chunks, Path::new("the backup"));
        let (bytes, headers) = saved.await?;
        self.bytes_read += bytes;
        let version = headers
            .get(VERSION_HEADER)
            .and_then(|it| it.to_str().ok())
            .map(str::to_owned);
        if bytes == 0 {
            let unchanged = previous.filter(|it| it.version == version);
            return unchanged.ok_or_else(|| self.client.bad_response("it is empty".into()));
        }
        let chunks = self.count_written(chunks.end()?);
        Ok(DatabaseCopy {
            chunks,
            bytes,
            version,
        })
    }

    /// The previous copy of a database, if it has a version and all its chunks still exist.
    fn previous_database(&self, name: &Namespace) -> Option<DatabaseCopy> {
        let previous = self.previous.as_ref()?;
        let version = previous.copy_of(name).database_version?;
        let chunks = previous.chunks_of(name)?;
        let copy: NamespaceBackup = self.store.get_record(chunks, name.as_str()).ok()?;
        let is_whole = self.store.has_all(&copy.database).ok()?;
        is_whole.then_some(DatabaseCopy {
            chunks: copy.database,
            bytes: copy.database_bytes,
            version: Some(version),
        })
    }

    async fn namespace(&mut self, name: &Namespace) -> Result<Attempt> {
        let base_path = ["admin", "backup", "namespaces", name.as_str()];
        let earlier = self.record::<NamespaceRecord>(&base_path).await?.functions;
        let begun_at = Timestamp::now();
        let mut details = CopyDetails::new(self.begun_at);
        let path = [&base_path[..], &["database"]].concat();
        let database = self.database(&path, self.previous_database(name)).await?;
        let database_bytes = database.bytes;
        details.cluster_id.clone_from(&self.cluster_id);
        details.database_version = database.version;
        let backup = NamespaceBackup {
            record: self.record::<NamespaceRecord>(&base_path).await?,
            database: database.chunks,
            database_bytes,
            files: Vec::new(),
        };
        if classes::have_changed(&earlier, &backup.record.functions) {
            return Ok(Attempt::Inconsistent(CLASSES_CHANGED));
        }
        for module in modules(&backup) {
            let path = ["admin", "backup", "modules", module.cid()];
            match self
                .content_unless_lost(&base_path, &path, &module, &mut details)
                .await
            {
                Err(error)
                    if has_status(&error, 404) && self.is_in_use(&base_path, &module).await? =>
                {
                    details
                        .lost
                        .insert(module.cid().to_owned(), module.to_string());
                }
                result => result?,
            }
        }
        let (files, count) = self.files(&base_path, begun_at, &mut details).await?;
        // The snapshot may refer to content whose grace period has ended. A retry is faster, because it skips stored files.
        let mut settings = backup.record.settings.iter();
        if age_secs(begun_at) > OBJECT_BACKUP_MAX_SECS
            && settings.any(|(name, _)| name.as_str() == PARTS_FLAG)
        {
            return Ok(Attempt::Inconsistent(TOO_SLOW));
        }
        let functions = backup.record.functions.len();
        let backup = NamespaceBackup { files, ..backup };
        let chunks = self.count_written(self.store.put_record(&backup)?);
        let summary = format!(
            "{functions} function(s), a database of {}, {count} file(s)",
            ByteSize(database_bytes)
        );
        Ok(Attempt::Copied(NamespaceCopy {
            chunks,
            details,
            summary,
        }))
    }

    /// Whether a version of the namespace still has this module.
    async fn is_in_use(&mut self, base_path: &[&str], module: &Content<'_>) -> Result<bool> {
        let functions = self.record::<NamespaceRecord>(base_path).await?.functions;
        let versions = functions.iter().flat_map(|function| &function.versions);
        let mut blobs = versions.flat_map(|version| version.blobs());
        Ok(blobs.any(|(cid, _)| cid.to_string() == module.cid()))
    }

    /// Backs up the files of a namespace. Files that are deleted meanwhile are left out.
    async fn files(
        &mut self,
        base_path: &[&str],
        begun_at: Timestamp,
        details: &mut CopyDetails,
    ) -> Result<(Vec<ChunkId>, usize)> {
        let path = [base_path, &["files"]].concat();
        let mut after = String::new();
        let mut lists = Vec::new();
        let mut count = 0;
        loop {
            let age = age_secs(begun_at).to_string();
            let query = [("after", after.as_str()), ("snapshot_age", age.as_str())];
            let response = self.client.get(&path, &query).await?;
            let list: FileList = response.parse()?;
            let Some(last) = list.files.last() else {
                return Ok((lists, count));
            };
            after.clone_from(&last.cid);
            let has_more = list.files.len() >= FILES_LISTED;
            let mut stored = Vec::new();
            for file in list.files {
                let file = StoredFile {
                    pinned: file.expires_at.is_none(),
                    cid: file.cid,
                    name: file.name,
                    bytes: file.size,
                };
                let path = [&path[..], &[&file.cid]].concat();
                match self
                    .content_unless_lost(base_path, &path, &Content::file(&file), details)
                    .await
                {
                    Err(error) if has_status(&error, 404) => {}
                    Err(error) => return Err(error),
                    Ok(()) if details.lost.contains_key(&file.cid) => {}
                    Ok(()) => stored.push(file),
                }
            }
            count += stored.len();
            lists.extend(self.count_written(self.store.put_record(&stored)?));
            if !has_more {
                return Ok((lists, count));
            }
        }
    }

    /// Copies a module or a file. It is recorded as lost if that fails twice while the namespace is otherwise available.
    async fn content_unless_lost(
        &mut self,
        base_path: &[&str],
        path: &[&str],
        content: &Content<'_>,
        details: &mut CopyDetails,
    ) -> Result<()> {
        let is_unreadable = |error: &CliError| {
            has_status(error, 500) || (is_temporary(error) && !has_status(error, 429))
        };
        for is_retry in [false, true] {
            if is_retry && details.lost.is_empty() {
                tokio::time::sleep(retry::DELAY).await;
            }
            match self.content(path, content).await {
                Err(error) if is_unreadable(&error) => {}
                result => return result,
            }
            // An empty page of the list shows that the node and the database work.
            let files = [base_path, &["files"]].concat();
            self.client.get(&files, &[("after", "~")]).await?;
        }
        if details.lost.len() == LOST_MAX {
            return Err(CliError::Failed(format!(
                "more than {LOST_MAX} of its files cannot be read"
            )));
        }
        details
            .lost
            .insert(content.cid().to_owned(), content.to_string());
        Ok(())
    }

    async fn content(&mut self, path: &[&str], content: &Content<'_>) -> Result<()> {
        if archives::is_stored(self.store, content)? {
            return Ok(());
        }
        let name = Path::new("the backup");
        if content.is_large_archive() {
            let mut archive = Vec::new();
            self.bytes_read += self
                .client
                .download(path, &[], &mut archive, name, TRANSFER_TIMEOUT)
                .await?;
            self.bytes_written += archives::put(self.store, content, &archive)?;
            return Ok(());
        }
        let mut chunks = ChunkWriter::for_content(self.store, content);
        let download = self
            .client
            .download(path, &[], &mut chunks, name, TRANSFER_TIMEOUT);
        self.bytes_read += download.await?;
        self.bytes_written += chunks.end()?.1;
        Ok(())
    }

    fn count_written(&mut self, (chunks, new_bytes): (Vec<ChunkId>, u64)) -> Vec<ChunkId> {
        self.bytes_written += new_bytes;
        chunks
    }

    /// Requests a record in which the node has wrapped keys with the backup's key.
    pub(super) async fn record<T: DeserializeOwned>(&mut self, path: &[&str]) -> Result<T> {
        let request = self
            .client
            .build_request(Method::GET, path, &[])?
            .header(KEY_HEADER, self.store.key().header()?);
        // It may be larger than any other response.
        let mut body = Vec::new();
        let saved = self.client.save(request, &mut body, "the record".as_ref());
        self.bytes_read += saved.await?.0;
        decode_record(&body).map_err(|error| self.client.bad_response(error.to_string()))
    }
}
