//! Replaces a database with the file from a backup. The node that receives the file checks it once, sends it to the
//! replicas, and proposes the entry that installs it.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use orama_proto::sql::{DatabaseId, SqlError, SqlLimits, SqlOutcome, SqlTransaction};
use orama_proto::{GroupId, RequestId, boxed_future};
use orama_sql::{Adoption, BackupDatabase, EngineFault, RestoreError, RestoreFile, disk};

use super::copies::TempCopy;
use super::history::restore::{PROPOSE_TIMEOUT, expiry};
use super::wire::CHUNK_BYTES;
use super::{DataError, DataGroups, attempt_deadline};

/// How long an upload waits for a slot among the node's copies.
const SLOT_TIMEOUT: Duration = Duration::from_secs(30);
/// A replica keeps the received file, the database, and a copy each for its history and its snapshot.
const COPIES_PER_REPLICA: u64 = 4;

#[derive(Debug, thiserror::Error)]
pub enum AdoptionError {
    #[error("the database cannot be restored: {0}")]
    Unusable(String),
    #[error(
        "the nodes lack the disk space for this database: each replica needs up to {} bytes",
        .0.saturating_mul(COPIES_PER_REPLICA)
    )]
    NoSpace(u64),
    /// The entry changed nothing.
    #[error(transparent)]
    Rejected(SqlError),
    #[error(transparent)]
    Data(#[from] DataError),
}

/// A database file that is arriving. Dropping it deletes the file.
pub struct DatabaseUpload {
    groups: DataGroups,
    group: GroupId,
    database: DatabaseId,
    announced_bytes: u64,
    copy: Arc<TempCopy>,
    file: Arc<File>,
    buffer: Vec<u8>,
}

async fn on_disk<T: Send + 'static>(
    group: GroupId,
    bytes: u64,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, AdoptionError> {
    let result = tokio::task::spawn_blocking(work).await;
    match result.unwrap_or_else(|error| Err(error.into())) {
        Ok(value) => Ok(value),
        Err(error) if error.kind() == io::ErrorKind::StorageFull => {
            Err(AdoptionError::NoSpace(bytes))
        }
        Err(error) => {
            tracing::warn!(%group, %error, "cannot store the database of a backup");
            Err(DataError::Unavailable(group).into())
        }
    }
}

impl DataGroups {
    /// Begins to receive the file that will replace a database. It must come from a backup, never from a tenant.
    #[boxed_future]
    pub async fn begin_adoption(
        &self,
        database: DatabaseId,
        announced_bytes: u64,
    ) -> Result<DatabaseUpload, AdoptionError> {
        let group = self.group_of(&database)?;
        let slots = &self.0.copies.for_clients;
        let permit = slots
            .acquire(&database.namespace, Instant::now() + SLOT_TIMEOUT)
            .await
            .map_err(|_| DataError::Unavailable(group))?;
        let groups = self.clone();
        let create = move || {
            let copy = groups.0.copies.new_file(Some(permit))?;
            let file = File::create(copy.path())?;
            if !disk::has_space_for_files(copy.path(), announced_bytes) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            Ok((copy, file))
        };
        let (copy, file) = on_disk(group, announced_bytes, create).await?;
        Ok(DatabaseUpload {
            groups: self.clone(),
            group,
            database,
            announced_bytes,
            copy: Arc::new(copy),
            file: Arc::new(file),
            buffer: Vec::new(),
        })
    }
}

impl DatabaseUpload {
    /// Appends bytes to the file.
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), AdoptionError> {
        self.buffer.extend_from_slice(&bytes);
        if self.buffer.len() >= CHUNK_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), AdoptionError> {
        let mut buffer = std::mem::take(&mut self.buffer);
        let copy = Arc::clone(&self.copy);
        let mut file = Arc::clone(&self.file);
        let write = move || {
            if !disk::has_space_for_files(copy.path(), buffer.len() as u64) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            file.write_all(&buffer)?;
            buffer.clear();
            Ok(buffer)
        };
        self.buffer = on_disk(self.group, self.announced_bytes, write).await?;
        Ok(())
    }

    /// Installs the file on the replicas, if the database is still at the index `after` and has this scrub version.
    #[boxed_future]
    pub async fn install(
        mut self,
        after: u64,
        scrub_version: u32,
        limits: SqlLimits,
    ) -> Result<(), AdoptionError> {
        self.flush().await?;
        let (bytes, sum) = self.prepare(scrub_version).await?;
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let file = RestoreFile {
            sum,
            expires: expiry(deadline),
            version: scrub_version,
        };
        self.distribute(file, bytes, attempt_deadline(deadline, 2))
            .await?;
        let transaction = SqlTransaction {
            database: self.database,
            request_id: RequestId::random(),
            limits,
            ops: vec![Adoption { file, after }.op()],
        };
        match self.groups.write(transaction, deadline).await?.outcome {
            SqlOutcome::Committed(_) => Ok(()),
            SqlOutcome::RolledBack { error, .. } => Err(AdoptionError::Rejected(error)),
        }
    }

    async fn prepare(&self, scrub_version: u32) -> Result<(u64, u128), AdoptionError> {
        let copy = Arc::clone(&self.copy);
        let prepare = move || {
            let checked = BackupDatabase::check(copy.path());
            let prepared = checked.and_then(|database| database.prepare(scrub_version));
            // A failed check leaves a write-ahead log behind.
            prepared.inspect_err(|_| drop(orama_sql::remove_database(copy.path())))
        };
        let unavailable = || DataError::Unavailable(self.group);
        let prepared = self.groups.0.threads.run(prepare).await;
        prepared
            .ok_or_else(unavailable)?
            .map_err(|error| match error {
                RestoreError::Rejected(error) => AdoptionError::Unusable(error.message),
                RestoreError::Fault(fault @ EngineFault::Damaged(_)) => {
                    AdoptionError::Unusable(fault.to_string())
                }
                RestoreError::Fault(EngineFault::Full) => {
                    AdoptionError::NoSpace(self.announced_bytes)
                }
                RestoreError::Fault(error) => {
                    tracing::warn!(database = %self.database, %error, "cannot prepare the database of a backup");
                    unavailable().into()
                }
            })
    }

    /// Stores the file on a quorum of the replicas. The others rebuild the database from them.
    async fn distribute(
        &self,
        file: RestoreFile,
        bytes: u64,
        deadline: Instant,
    ) -> Result<(), AdoptionError> {
        let groups = &self.groups;
        let restores = groups.restores();
        let target = (self.group, &self.database);
        let send =
            |node| restores.send_restore_file(node, target, file, &self.copy, bytes, deadline);
        let mut peers = groups.peers_with_replica(self.group);
        peers.retain(|node| {
            groups
                .0
                .mesh
                .as_ref()
                .is_some_and(|it| !it.is_impaired(*node))
        });
        let mut results = join_all(peers.into_iter().map(send)).await;
        // The local replica comes last, because it takes the file away.
        if let Some(replica) = groups.replica(self.group) {
            let copy = Arc::clone(&self.copy);
            let kept = restores.keep_restore_file(&replica, &self.database, file, copy);
            results.push(kept.await.map(|()| groups.0.node));
        }
        let topology = groups.0.meta.topology();
        let placement = topology.groups.get(&self.group);
        let replicas = placement.map_or(&[][..], |it| &it.replicas);
        let holders = results.iter().flatten();
        if 2 * holders.filter(|node| replicas.contains(node)).count() > replicas.len() {
            Ok(())
        } else if results
            .iter()
            .any(|it| matches!(it, Err(DataError::Full(_))))
        {
            Err(AdoptionError::NoSpace(bytes))
        } else {
            Err(DataError::Unavailable(self.group).into())
        }
    }
}
