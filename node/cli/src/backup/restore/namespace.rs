//! Restores one namespace: modules, metadata, database, events, files.

use std::cell::RefCell;
use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use futures::stream;
use orama_proto::Namespace;
use orama_proto::api::RestoredNamespace;
use orama_proto::api::objects::PART_FILE_NAME;
use orama_proto::api::storage::Uploaded;
use orama_proto::backup::{ChunkId, NamespaceBackup, PlatformRow, PlatformRows, StoredFile};
use orama_proto::limits::SQL_OPS_MAX;
use orama_proto::sql::SqlValue;
use orama_sql::{DumpError, OBJECT_PARTS};
use reqwest::multipart::{Form, Part};
use reqwest::{Body, Method};

use super::super::chunks::{Content, modules};
use super::super::store::Store;
use super::super::{TRANSFER_TIMEOUT, send};
use super::database_file::{Batches, DatabaseFile, size};
use crate::App;
use crate::client::Client;
use crate::db::import_through;
use crate::error::{CliError, Result};

/// The namespace that is being restored.
pub(super) struct Target<'a> {
    client: &'a Client,
    store: &'a Arc<Store>,
    name: &'a Namespace,
    /// The namespace in the backup, for errors.
    owner: String,
}

impl<'a> Target<'a> {
    pub(super) fn new(
        client: &'a Client,
        store: &'a Arc<Store>,
        old_name: &Namespace,
        name: &'a Namespace,
    ) -> Self {
        Self {
            client,
            store,
            name,
            owner: format!("namespace {old_name}"),
        }
    }

    fn path<'b>(&'b self, last: &[&'b str]) -> Vec<&'b str> {
        let namespace = ["admin", "restore", "namespaces", self.name.as_str()];
        [&namespace[..], last].concat()
    }

    /// Restores everything. Returns a new API key if the old ones are not valid in this cluster. `query` is sent with
    /// the namespace's record.
    ///
    /// # Errors
    /// After an error the namespace stays in the state `restoring`.
    pub(super) async fn restore(
        &self,
        app: &mut App,
        chunks: &[ChunkId],
        query: &[(&str, &str)],
    ) -> Result<Option<String>> {
        let backup: NamespaceBackup = self.store.get_record(chunks, &self.owner)?;
        self.modules(&backup).await?;
        let path = self.path(&[]);
        let response = send(self.client, self.store, &path, query, &backup.record).await?;
        let restored: RestoredNamespace = response.parse()?;
        let mut parts = self.database(app, &backup).await?;
        for list in &backup.files {
            let owner = format!("the files of {}", self.owner);
            let files: Vec<StoredFile> = self.store.get_record(&[*list], &owner)?;
            for mut file in files {
                if file.name == PART_FILE_NAME {
                    // Skip content that no key had when the database was copied.
                    if !parts.remove(&file.cid) {
                        continue;
                    }
                    file.name = String::new();
                    file.pinned = true;
                }
                self.file(&file).await?;
            }
        }
        // Only a slow backup by an older CLI can lack parts. The rest of the namespace is still worth restoring.
        if !parts.is_empty() {
            let count = parts.len();
            let owner = &self.owner;
            app.out.warn(format_args!("the backup lacks {count} file(s) of KV and R2 in {owner}: their keys cannot be read"));
        }
        let body = serde_json::json!({});
        let done = self.path(&["done"]);
        self.client.post(&done, &body).await?;
        Ok(restored.api_key)
    }

    /// Sends the modules of all functions, which must exist before their versions.
    async fn modules(&self, backup: &NamespaceBackup) -> Result<()> {
        for module in modules(backup) {
            let owner = format!("{module} of {}", self.owner);
            let mut bytes = Vec::new();
            for id in module.chunks(self.store.key()) {
                bytes.extend(self.store.get(id, &owner)?);
            }
            let path = ["admin", "restore", "modules"];
            let request = self.client.build_request(Method::POST, &path, &[])?;
            let request = request.timeout(TRANSFER_TIMEOUT).body(bytes);
            self.client.send(request).await?;
        }
        Ok(())
    }

    /// Decrypts the database into a temporary file, then sends the tenant's tables and the platform's internal tables.
    /// Returns the content ids of the files that objects refer to.
    async fn database(&self, app: &mut App, backup: &NamespaceBackup) -> Result<HashSet<String>> {
        let owner = format!("the database of {}", self.owner);
        let database = DatabaseFile::decrypt(self.store, &backup.database, &owner)?;
        let path = self.path(&["transaction"]);
        import_through(app, self.client, &database.file.0, &path).await?;
        let path = self.path(&["rows"]);
        let parts = RefCell::new(HashSet::new());
        let write = async |rows: Vec<PlatformRow>| {
            for row in rows.iter().filter(|row| row.table == OBJECT_PARTS) {
                if let Some(SqlValue::Text(cid)) = row.values.first() {
                    parts.borrow_mut().insert(cid.clone());
                }
            }
            let sent = send(self.client, self.store, &path, &[], &PlatformRows { rows }).await;
            sent.map(drop)
        };
        database.in_batches(SQL_OPS_MAX, read_rows, write).await?;
        Ok(parts.into_inner())
    }

    async fn file(&self, file: &StoredFile) -> Result<()> {
        let ids = Content::file(file).chunks(self.store.key()).into_iter();
        let owner = format!("file {} ({:?}) of {}", file.cid, file.name, self.owner);
        let store = Arc::clone(self.store);
        let chunk_owner = owner.clone();
        let chunks = ids.map(move |id| store.get(id, &chunk_owner));
        let chunks = Body::wrap_stream(stream::iter(chunks));
        let part = Part::stream_with_length(chunks, file.bytes).file_name(file.name.clone());
        let form = Form::new().part("file", part);
        let form = form.text("pin", file.pinned.to_string());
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
}

/// Reads the rows of the platform's own tables.
fn read_rows(database: &Path, batches: &mut Batches<PlatformRow>) -> Result<(), DumpError> {
    orama_sql::PlatformRows::open(database)?.each(|row| batches.push(size(&row.values), row))
}
