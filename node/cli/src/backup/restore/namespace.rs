//! Restores one namespace: modules, metadata, database, files. Each step is repeated after a temporary error.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use orama_proto::Namespace;
use orama_proto::api::kv_and_r2::PART_FILE_NAME;
use orama_proto::api::storage::Uploaded;
use orama_proto::api::{NamespaceState, RestoredNamespace};
use orama_proto::backup::{NamespaceBackup, StoredFile};
use reqwest::header::CONTENT_LENGTH;
use reqwest::multipart::{Form, Part};
use reqwest::{Body, Method};

use super::super::archives;
use super::super::catalog::Backup;
use super::super::chunks::{Content, modules};
use super::super::database_file::DatabaseFile;
use super::super::retry::{has_status, retrying};
use super::super::store::{CHUNK_BYTES, Store, Wanted};
use super::super::{TRANSFER_TIMEOUT, namespace_states, send};
use super::files;
use crate::App;
use crate::client::Client;
use crate::error::{CliError, Result};

/// Files that are uploaded at the same time.
const UPLOADS: usize = 8;
const READ_BYTES: usize = 1 << 20;

/// What the former cluster could not read, by content id. Its chunks are missing although the backup is intact.
type Unread = BTreeMap<String, String>;

/// A namespace whose restore is complete.
pub(super) struct Restored {
    /// A new API key, if the old ones are not valid in this cluster.
    pub(super) api_key: Option<String>,
    /// The modules and files that the backup lacks.
    pub(super) lost: Vec<String>,
}

/// The namespace that is being restored.
pub(super) struct Target<'a> {
    pub(super) client: &'a Client,
    pub(super) store: &'a Arc<Store>,
    /// Its name in the backup.
    pub(super) old_name: &'a Namespace,
    pub(super) name: &'a Namespace,
    pub(super) with_default_limits: bool,
}

impl Target<'_> {
    fn path<'b>(&'b self, last: &[&'b str]) -> Vec<&'b str> {
        let namespace = ["admin", "restore", "namespaces", self.name.as_str()];
        [&namespace[..], last].concat()
    }

    fn owner(&self, part: impl std::fmt::Display) -> String {
        format!("{part} of namespace {}", self.old_name)
    }

    /// # Errors
    /// After an error the namespace stays in the state `restoring`, or does not exist.
    pub(super) async fn restore(&self, app: &mut App, backup: &Backup) -> Result<Restored> {
        let chunks = backup.chunks_of(self.old_name).unwrap_or_default();
        let copy: NamespaceBackup = self.store.get_record(chunks, &self.owner("the record"))?;
        let unread = backup.copy_of(self.old_name).lost;
        let mut lost = self.modules(app, &copy, &unread).await?;
        let created = retrying(async || self.create(&copy, lost.len()).await).await?;

        let owner = self.owner("the database");
        let database = DatabaseFile::decrypt(self.store, &copy.database, &owner).await?;
        let known = backup.details_damage.is_none().then(|| unread.clone());
        let files = files::plan(self.store, &copy, known, &database).await?;
        retrying(async || self.install(&database).await).await?;
        let lost_files = self.files(app, files, &unread).await?;
        lost.extend(files::describe(&database, lost_files).await?);
        retrying(async || self.finish().await).await?;
        Ok(Restored {
            api_key: created.api_key,
            lost,
        })
    }

    /// Sends the modules of all functions, which must exist before their versions. Returns the lost ones.
    async fn modules(
        &self,
        app: &mut App,
        copy: &NamespaceBackup,
        unread: &Unread,
    ) -> Result<Vec<String>> {
        let mut lost = Vec::new();
        for module in modules(copy) {
            let upload = async || {
                let owner = self.owner(&module);
                let ids = archives::chunks_of(self.store, &module, &owner)?;
                let wanted = ids.into_iter().map(|id| Wanted {
                    // Only an archive has small chunks.
                    bytes: (!module.is_large_archive()).then_some(CHUNK_BYTES as u64),
                    ..Wanted::new(id, &owner)
                });
                let mut bytes = Vec::new();
                for (_, chunk) in self.store.get_all(wanted) {
                    bytes.extend(chunk?);
                }
                let path = ["admin", "restore", "modules"];
                let request = self
                    .client
                    .build_request(Method::POST, &path, &[])?
                    .timeout(TRANSFER_TIMEOUT)
                    .body(bytes);
                self.client.send(request).await
            };
            match retrying(upload).await {
                Ok(_) => {}
                Err(CliError::Damaged(damage)) => {
                    if !unread.contains_key(module.cid()) {
                        app.out.warn(damage);
                    }
                    lost.push(module.to_string());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(lost)
    }

    async fn state(&self) -> Result<Option<NamespaceState>> {
        Ok(namespace_states(self.client).await?.remove(self.name))
    }

    /// Creates the namespace with its metadata, in place of the leftovers of an earlier attempt.
    async fn create(
        &self,
        copy: &NamespaceBackup,
        lost_modules: usize,
    ) -> Result<RestoredNamespace> {
        let lost_modules = lost_modules.to_string();
        let mut query = vec![("lost_modules", lost_modules.as_str())];
        if self.with_default_limits {
            query.push(("default_limits", "1"));
        }
        let path = self.path(&[]);
        let create = async || send(self.client, self.store, &path, &query, &copy.record).await;
        match create().await {
            Err(error)
                if has_status(&error, 409)
                    && self.state().await? == Some(NamespaceState::Restoring) =>
            {
                let namespace = ["admin", "namespaces", self.name.as_str()];
                self.client.delete(&namespace).await?;
                create().await?.parse()
            }
            response => response?.parse(),
        }
    }

    async fn install(&self, database: &DatabaseFile) -> Result<()> {
        let file_path = database.path();
        let unreadable = move |error| CliError::file("cannot read", &file_path)(error);
        let mut file = File::open(database.path()).map_err(&unreadable)?;
        let bytes = file.metadata().map_err(&unreadable)?.len();
        let blocks = std::iter::from_fn(move || {
            let mut block = Vec::with_capacity(READ_BYTES);
            match (&mut file).take(READ_BYTES as u64).read_to_end(&mut block) {
                Ok(0) => None,
                Ok(_) => Some(Ok(block)),
                Err(error) => Some(Err(unreadable(error))),
            }
        });
        let path = self.path(&["database"]);
        let request = self
            .client
            .build_request(Method::POST, &path, &[])?
            .header(CONTENT_LENGTH, bytes)
            .timeout(TRANSFER_TIMEOUT);
        let body = Body::wrap_stream(stream::iter(blocks));
        self.client.send(request.body(body)).await.map(drop)
    }

    /// Uploads the files. Returns those whose chunks are missing or damaged.
    async fn files(
        &self,
        app: &mut App,
        files: Vec<StoredFile>,
        unread: &Unread,
    ) -> Result<Vec<StoredFile>> {
        // Files of one chunk are read ahead, and the others are streamed.
        let (small, large): (Vec<_>, Vec<_>) = files
            .iter()
            .partition(|file| file.bytes <= CHUNK_BYTES as u64);
        let wanted = small.iter().flat_map(|file| {
            let content = Content::file(file);
            let ids = content.chunks(self.store.key()).into_iter();
            ids.map(move |id| Wanted {
                id,
                owner: self.owner(&content),
                bytes: Some(file.bytes),
            })
        });
        let contents = self.store.get_all(wanted).map(|(_, chunk)| Some(chunk));
        let small = small.iter().copied().zip(contents);
        let large = large.into_iter().map(|file| (file, None));
        let mut uploads = stream::iter(small.chain(large))
            .map(async |(file, content)| {
                let uploaded = match content.transpose() {
                    Ok(content) => {
                        let content = content.map(Bytes::from);
                        retrying(async || self.file(file, content.clone()).await).await
                    }
                    Err(error) => Err(error),
                };
                (file, uploaded)
            })
            .buffer_unordered(UPLOADS);
        let mut lost = Vec::new();
        while let Some((file, uploaded)) = uploads.next().await {
            match uploaded {
                Ok(()) => {}
                Err(CliError::Damaged(damage)) => {
                    if !unread.contains_key(&file.cid) {
                        app.out.warn(damage);
                    }
                    lost.push(file.clone());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(lost)
    }

    /// `bytes` is the file's content, if it has been read.
    async fn file(&self, file: &StoredFile, bytes: Option<Bytes>) -> Result<()> {
        let content = Content::file(file);
        let ids = content.chunks(self.store.key()).into_iter();
        let owner = self.owner(&content);
        let store = Arc::clone(self.store);
        let chunk_owner = owner.clone();
        let chunks = ids.map(move |id| store.get(id, &chunk_owner));
        let chunks = bytes.map_or_else(|| Body::wrap_stream(stream::iter(chunks)), Body::from);
        // The database knows which files are parts, and an upload cannot have their name.
        let name = file.name.replace(PART_FILE_NAME, "");
        let part = Part::stream_with_length(chunks, file.bytes).file_name(name);
        let form = Form::new()
            .part("file", part)
            .text("pin", file.pinned.to_string());
        let path = self.path(&["files"]);
        let response = self.client.form(&path, &[], form, TRANSFER_TIMEOUT);
        let stored: Uploaded = response.await?.parse()?;
        if stored.cid == file.cid {
            Ok(())
        } else {
            Err(CliError::Failed(format!(
                "{owner} has changed: its content id differs"
            )))
        }
    }

    async fn finish(&self) -> Result<()> {
        let body = serde_json::json!({});
        match self.client.post(&self.path(&["done"]), &body).await {
            // An earlier attempt has succeeded.
            Err(error) if has_status(&error, 409) && self.state().await?.is_some() => Ok(()),
            response => response.map(drop),
        }
    }
}
