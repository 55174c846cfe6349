//! `orama backup DIR`: takes an online backup.
//!
//! A namespace's database is copied first, then its metadata, modules and files, so a backup holds everything that the
//! database refers to. Chunks that are already stored are not requested again, so an interrupted backup resumes where
//! it stopped.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use orama_proto::api::node::Version;
use orama_proto::api::objects::PARTS_FLAG;
use orama_proto::api::storage::FileList;
use orama_proto::api::{ClusterStatus, NamespaceList, NamespaceState, RegisterValue, WhoAmI};
use orama_proto::backup::{
    BACKUP_VERSION, ChunkId, LAST_BACKUP, Manifest, NamespaceBackup, NamespaceRecord, StoredFile,
};
use orama_proto::limits::{FILES_LISTED, OBJECT_BACKUP_MAX_SECS};
use orama_proto::topology::Release;
use orama_proto::{NameError, Namespace, Timestamp, record};
use reqwest::Method;
use serde::de::DeserializeOwned;

use super::chunks::{ChunkWriter, Content, modules};
use super::store::Store;
use super::{KEY_HEADER, PLATFORM_DATABASE, TRANSFER_TIMEOUT, classes, format_size};
use crate::App;
use crate::admin::admin_client;
use crate::client::Client;
use crate::error::{CliError, Result};

/// Attempts for each namespace. A node may be restarting or busy.
const ATTEMPTS: u32 = 6;
const RETRY_DELAY: Duration = Duration::from_secs(3);
const TOO_SLOW: &str =
    "copying took too long to guarantee that every KV and R2 key has its content";
const CLASSES_CHANGED: &str = "a deploy changed its Durable Object classes during the copy";

/// The result of one attempt to copy a namespace.
enum Attempt {
    /// The chunks with the namespace's description, and a summary.
    Copied(Vec<ChunkId>, String),
    /// The parts may not fit together, for this reason.
    Inconsistent(&'static str),
}

/// Runs the command.
pub async fn run(app: &mut App, store: &Store, dir: &Path) -> Result<()> {
    let (target, client) = admin_client(app)?;
    let begun_at = Timestamp::now();
    let mut names = namespaces(&client).await?;
    if let Some(only) = target.named_namespace() {
        names.retain(|name, _| name.as_str() == only);
        if names.is_empty() {
            return Err(CliError::NotFound(format!(
                "there is no namespace {only:?}"
            )));
        }
    }
    let mut release = oldest_release(&client).await?;
    let mut run = BackupRun {
        client: &client,
        store,
        bytes_read: 0,
        bytes_written: 0,
    };
    let cluster_keys = match target.named_namespace() {
        None => Some(run.record(&["admin", "backup", "keys"]).await?),
        Some(_) => None,
    };
    let mut namespaces = Vec::new();
    let mut failed = Vec::new();
    let mut any_copied = false;
    if cluster_keys.is_some() {
        namespaces = not_yet_restored(store, &names, &mut release)?;
    }
    for (name, state) in names {
        let copied = match state {
            NamespaceState::Restoring => Err(CliError::Failed("it is being restored".into())),
            NamespaceState::Active | NamespaceState::Paused => run.with_retries(app, &name).await,
        };
        match copied {
            Ok(Some((chunks, summary))) => {
                app.out.progress(format_args!("{name}: {summary}"));
                namespaces.push((name, chunks));
                any_copied = true;
            }
            Ok(None) => app.out.warn(format_args!(
                "namespace {name} was deleted during the backup"
            )),
            // Abort: a failure of the cluster or the backup storage affects all namespaces.
            Err(error @ (CliError::Unreachable { .. } | CliError::File { .. })) => {
                return Err(error);
            }
            // One namespace must not keep the others from being backed up.
            Err(error) => {
                app.out
                    .warn(format_args!("{name} was not backed up: {error}"));
                let last_copy = last_copy(store, |manifest| {
                    let mut namespaces = manifest.namespaces.into_iter();
                    let (_, chunks) = namespaces.find(|(known, _)| *known == name)?;
                    release = release.min(Release::from_version(&manifest.release));
                    Some(chunks)
                })?;
                failed.push(name.clone());
                namespaces.extend(last_copy.map(|chunks| (name, chunks)));
            }
        }
    }
    if !any_copied && !failed.is_empty() {
        return Err(CliError::Failed(
            "no namespace could be backed up, so no backup was created".into(),
        ));
    }
    namespaces.sort_unstable();
    let mut platform_database = Vec::new();
    let mut platform_error = None;
    if cluster_keys.is_some() {
        match run.platform_database().await {
            Ok(chunks) => platform_database = chunks,
            Err(error @ (CliError::Unreachable { .. } | CliError::File { .. })) => {
                return Err(error);
            }
            Err(error) => {
                platform_error = Some(error);
                platform_database = last_copy(store, |manifest| {
                    Some(manifest.platform_database).filter(|chunks| !chunks.is_empty())
                })?
                .unwrap_or_default();
            }
        }
    }
    let manifest = Manifest {
        begun_at,
        ended_at: Timestamp::now(),
        release: release.to_string(),
        cluster_keys,
        namespaces,
        platform_database,
    };
    let name = store.publish(&manifest)?;
    if failed.is_empty()
        && platform_error.is_none()
        && manifest.cluster_keys.is_some()
        && let Err(error) = record_in_cluster(&client, begun_at).await
    {
        app.out.warn(format_args!(
            "the backup is complete, but could not be recorded in the cluster's metrics: {error}"
        ));
    }
    let count = manifest.namespaces.len();
    let bytes_read = run.bytes_read;
    let bytes_written = run.bytes_written;
    let json = serde_json::json!({
        "backup": name, "namespaces": count, "failed": failed, "bytes_read": bytes_read, "bytes_written": bytes_written,
    });
    let text = format!(
        "Backup {name} of {count} namespace(s) is in {}: {} read, {} new.",
        dir.display(),
        format_size(bytes_read),
        format_size(bytes_written)
    );
    app.out.value_or_line(&json, text)?;
    if let Some(error) = platform_error {
        return Err(CliError::Failed(format!(
            "{PLATFORM_DATABASE} was not backed up ({error}); the backup holds its most recent earlier copy, if any"
        )));
    }
    match failed.len() {
        0 => Ok(()),
        count => Err(CliError::Failed(format!(
            "{count} namespace(s) were not backed up; the backup holds their most recent earlier copies, if any"
        ))),
    }
}

/// The oldest release among the CLI and the nodes that may serve the backup. It decides which keys the backup has.
async fn oldest_release(client: &Client) -> Result<Release> {
    let node: Version = client.get(&["version"], &[]).await?.parse()?;
    let mut versions = vec![node.version];
    let caller: WhoAmI = client.get(&["auth", "whoami"], &[]).await?.parse()?;
    // The scope `backup` cannot list the nodes, but named operators exist only once all nodes keep live keys out.
    if caller.operator.is_none() {
        let status: ClusterStatus = client.get(&["admin", "cluster"], &[]).await?.parse()?;
        let nodes = status.nodes.into_iter().chain(status.workers);
        versions.extend(nodes.map(|node| node.version));
    }
    let own = Release::from_version(env!("CARGO_PKG_VERSION"));
    let releases = versions.iter().map(|text| Release::from_version(text));
    Ok(releases.fold(own, Release::min))
}

/// Records a complete backup in the cluster, which exports its age as a metric.
async fn record_in_cluster(client: &Client, begun_at: Timestamp) -> Result<()> {
    let (group, key) = LAST_BACKUP;
    let group = group.to_string();
    let path = ["admin", "cluster", "groups", &group, "registers", key];
    let body = RegisterValue {
        value: Some(begun_at.0.to_string()),
        ..RegisterValue::default()
    };
    client.json(Method::PUT, &path, &body).await.map(drop)
}

/// The namespaces that an unfinished restore has not reached yet. The new backup must carry them over, because the
/// restore continues from the newest backup. Lowers `release` to that of the backup that has them.
fn not_yet_restored(
    store: &Store,
    present: &BTreeMap<Namespace, NamespaceState>,
    release: &mut Release,
) -> Result<Vec<(Namespace, Vec<ChunkId>)>> {
    let is_restoring = |name: &Namespace| present.get(name) == Some(&NamespaceState::Restoring);
    if present.keys().any(is_restoring) {
        for backup in store.backups()?.iter().rev() {
            let manifest = store.manifest(backup)?;
            let is_full = manifest.cluster_keys.is_some();
            let mut namespaces = manifest.namespaces;
            if is_full && namespaces.iter().any(|(name, _)| is_restoring(name)) {
                namespaces.retain(|(name, _)| !present.contains_key(name));
                if !namespaces.is_empty() {
                    *release = Release::from_version(&manifest.release).min(*release);
                }
                return Ok(namespaces);
            }
        }
    }
    Ok(Vec::new())
}

/// Searches earlier backups, newest first, and returns the first chunks that `find` selects.
fn last_copy(
    store: &Store,
    mut find: impl FnMut(Manifest) -> Option<Vec<ChunkId>>,
) -> Result<Option<Vec<ChunkId>>> {
    for backup in store.backups()?.iter().rev() {
        if let Some(chunks) = find(store.manifest(backup)?) {
            return Ok(Some(chunks));
        }
    }
    Ok(None)
}

async fn namespaces(client: &Client) -> Result<BTreeMap<Namespace, NamespaceState>> {
    let response = client.get(&["admin", "namespaces"], &[]).await?;
    let list: NamespaceList = response.parse()?;
    let parsed = list
        .namespaces
        .iter()
        .map(|namespace| Ok((Namespace::parse(&namespace.name)?, namespace.state)));
    let parsed: Result<_, NameError> = parsed.collect();
    parsed.map_err(|error| CliError::Failed(error.to_string()))
}

/// A backup in progress.
struct BackupRun<'a> {
    client: &'a Client,
    store: &'a Store,
    /// Bytes that the node sent.
    bytes_read: u64,
    /// Bytes that were new in the directory or bucket.
    bytes_written: u64,
}

fn age_secs(time: Timestamp) -> u64 {
    Timestamp::now().secs().saturating_sub(time.secs())
}

fn is_not_found(error: &CliError) -> bool {
    matches!(error, CliError::Api(failure) if failure.status == 404)
}

fn is_temporary(error: &CliError) -> bool {
    match error {
        CliError::Api(failure) => matches!(failure.status, 429 | 502 | 503 | 504),
        CliError::Unreachable { .. } | CliError::BadResponse { .. } => true,
        _ => false,
    }
}

impl BackupRun<'_> {
    /// Backs up a namespace, retrying after temporary errors. Returns `None` if the namespace was deleted.
    async fn with_retries(
        &mut self,
        app: &mut App,
        name: &Namespace,
    ) -> Result<Option<(Vec<ChunkId>, String)>> {
        for _ in 1..ATTEMPTS {
            match self.namespace(name).await {
                Err(error) if is_temporary(&error) => {
                    app.out
                        .progress(format_args!("{name}: {error}; trying again"));
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                // Either the namespace or one of its function versions was deleted after it was listed.
                Err(error) if is_not_found(&error) => {
                    if !namespaces(self.client).await?.contains_key(name) {
                        return Ok(None);
                    }
                }
                Err(error) => return Err(error),
                Ok(Attempt::Inconsistent(reason)) => app
                    .out
                    .progress(format_args!("{name}: {reason}; trying again")),
                Ok(Attempt::Copied(chunks, summary)) => return Ok(Some((chunks, summary))),
            }
        }
        match self.namespace(name).await? {
            Attempt::Copied(chunks, summary) => Ok(Some((chunks, summary))),
            Attempt::Inconsistent(reason) => Err(CliError::Failed(reason.into())),
        }
    }

    /// Backs up the platform's database. Returns no chunks if the cluster is too old to have one.
    async fn platform_database(&mut self) -> Result<Vec<ChunkId>> {
        let mut attempt = 1;
        loop {
            let mut chunks = ChunkWriter::new(self.store);
            let path = ["admin", "backup", "platform"];
            match self.download(&path, &mut chunks).await {
                Ok(_) => return Ok(self.count_written(chunks.end()?)),
                Err(error) if is_not_found(&error) => return Ok(Vec::new()),
                Err(error) if is_temporary(&error) && attempt < ATTEMPTS => attempt += 1,
                Err(error) => return Err(error),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn namespace(&mut self, name: &Namespace) -> Result<Attempt> {
        let base_path = ["admin", "backup", "namespaces", name.as_str()];
        let earlier = self.record::<NamespaceRecord>(&base_path).await?.functions;
        let begun_at = Timestamp::now();
        let mut database = ChunkWriter::new(self.store);
        let path = [&base_path[..], &["database"]].concat();
        let database_bytes = self.download(&path, &mut database).await?;
        let database = self.count_written(database.end()?);
        let backup = NamespaceBackup {
            record: self.record::<NamespaceRecord>(&base_path).await?,
            database,
            database_bytes,
            files: Vec::new(),
        };
        if classes::have_changed(&earlier, &backup.record.functions) {
            return Ok(Attempt::Inconsistent(CLASSES_CHANGED));
        }
        let modules = modules(&backup);
        for module in &modules {
            let cid = module.cid();
            self.content(&["admin", "backup", "modules", cid], module)
                .await?;
        }
        let (files, count) = self.files(&base_path, begun_at).await?;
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
            format_size(database_bytes)
        );
        Ok(Attempt::Copied(chunks, summary))
    }

    /// Backs up the files of a namespace. Files that are deleted meanwhile are left out.
    async fn files(
        &mut self,
        base_path: &[&str],
        begun_at: Timestamp,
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
                match self.content(&path, &Content::file(&file)).await {
                    Err(error) if is_not_found(&error) => {}
                    Err(error) => return Err(error),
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

    async fn content(&mut self, path: &[&str], content: &Content<'_>) -> Result<()> {
        if content.is_in(self.store)? {
            return Ok(());
        }
        let mut chunks = ChunkWriter::for_content(self.store, content);
        self.download(path, &mut chunks).await?;
        self.bytes_written += chunks.end()?.1;
        Ok(())
    }

    fn count_written(&mut self, (chunks, new_bytes): (Vec<ChunkId>, u64)) -> Vec<ChunkId> {
        self.bytes_written += new_bytes;
        chunks
    }

    async fn download(&mut self, path: &[&str], to: &mut ChunkWriter<'_>) -> Result<u64> {
        let name = Path::new("the backup");
        let download = self.client.download(path, &[], to, name, TRANSFER_TIMEOUT);
        let bytes = download.await?;
        self.bytes_read += bytes;
        Ok(bytes)
    }

    /// Requests a record in which the node has wrapped keys with the backup's key.
    async fn record<T: DeserializeOwned>(&mut self, path: &[&str]) -> Result<T> {
        let request = self.client.build_request(Method::GET, path, &[])?;
        let request = request.header(KEY_HEADER, self.store.key().header()?);
        let response = self.client.send(request).await?;
        self.bytes_read += response.body.len() as u64;
        record::decode(BACKUP_VERSION, &response.body)
            .map_err(|error| self.client.bad_response(error.to_string()))
    }
}
