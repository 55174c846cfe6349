//! Decrypts a database of a backup into a temporary file.

use std::fs::{self, DirBuilder, File};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use orama_proto::backup::ChunkId;
use orama_sql::{EngineFault, RestoreError, SQL_STACK_BYTES};
use tokio::sync::oneshot;

use super::store::Store;
use crate::error::{CliError, Result};

/// A decrypted database, in a directory that only its owner can read and that is deleted on drop.
pub struct DatabaseFile {
    dir: PathBuf,
    /// Names the database in errors.
    pub owner: String,
}

impl Drop for DatabaseFile {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.dir);
    }
}

impl DatabaseFile {
    pub async fn decrypt(store: &Store, chunks: &[ChunkId], owner: &str) -> Result<Self> {
        let dir = std::env::temp_dir().join(format!("orama-restore-{}", uuid::Uuid::new_v4()));
        let created = DirBuilder::new().mode(0o700).create(&dir);
        created.map_err(CliError::file("cannot create", &dir))?;
        let owner = owner.to_owned();
        let database = Self { dir, owner };
        let failed = || CliError::file("cannot write", database.path());
        let mut file = File::create(database.path()).map_err(failed())?;
        for id in chunks {
            let chunk = store.get(*id, &database.owner)?;
            file.write_all(&chunk).map_err(failed())?;
            // Lets the caller notice an interrupt.
            tokio::task::yield_now().await;
        }
        Ok(database)
    }

    pub fn path(&self) -> PathBuf {
        self.dir.join("database.db")
    }

    /// Runs `work` on a thread with the stack that SQLite needs.
    ///
    /// # Errors
    /// [`CliError::Damaged`] if the file itself is the cause.
    pub async fn run_sql<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> Result<T, RestoreError> + Send + 'static,
    ) -> Result<T> {
        let owner = &self.owner;
        let failed = |error: &dyn std::error::Error| {
            CliError::Failed(format!(
                "{owner} cannot be read in {}: {error}",
                self.dir.display()
            ))
        };
        let path = self.path();
        let (sender, result) = oneshot::channel();
        let thread = std::thread::Builder::new().stack_size(SQL_STACK_BYTES);
        let spawned = thread.spawn(move || drop(sender.send(work(&path))));
        spawned.map_err(|error| failed(&error))?;
        let result = result.await.map_err(|error| failed(&error))?;
        result.map_err(|error| match error {
            RestoreError::Rejected(_) | RestoreError::Fault(EngineFault::Damaged(_)) => {
                CliError::Damaged(format!("{owner} cannot be restored: {error}"))
            }
            RestoreError::Fault(_) => failed(&error),
        })
    }
}
