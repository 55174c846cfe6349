//! `orama backup verify`: reads every chunk, and checks each database as a node does before it installs one.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytesize::ByteSize;
use orama_proto::backup::ChunkId;
use orama_sql::BackupDatabase;

use super::catalog::{Backup, Catalog};
use super::database_file::DatabaseFile;
use super::references::{Reference, Walk};
use super::store::{Store, Wanted};
use crate::App;
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;

/// Chunks that are collected before they are read together.
const BATCH_CHUNKS: usize = 4_096;

/// Runs the command.
///
/// # Errors
/// Fails if any file is damaged or missing, after printing a warning for each.
pub async fn run(app: &mut App, store: &Store, from: Option<String>) -> Result<()> {
    let mut catalog = Catalog::load(store)?;
    let mut findings = Findings::default();
    let mut backups = match from {
        Some(name) => vec![catalog.take(&name)?],
        None => {
            let unreadable = catalog.unreadable.iter();
            let errors = unreadable.map(|(_, error)| error.to_string());
            findings.damage.extend(errors);
            catalog.backups
        }
    };
    if let Some(only) = &app.global.namespace {
        backups.retain(|backup| backup.contains(only));
        backups.iter_mut().for_each(|backup| backup.narrow_to(only));
    }
    findings.read_chunks(store, &backups);
    // On an interrupt, dropping the future deletes the decrypted database.
    let mut interrupt = Interrupt::new()?;
    let checks = findings.check_databases(store);
    let checked = interrupt.run_with_note(checks, "nothing was changed").await;

    let mut is_newest_partial = false;
    let newest_full = backups.iter().rfind(|backup| backup.is_full());
    let newest = [newest_full, backups.last()];
    for backup in &backups {
        let gaps = [backup.outdated_parts(), backup.lost_items()].concat();
        for gap in &gaps {
            app.out.warn(format_args!("backup {}: {gap}", backup.name));
        }
        is_newest_partial |=
            !gaps.is_empty() && newest.iter().flatten().any(|it| it.name == backup.name);
        findings.damage.extend(backup.details_damage.clone());
    }
    for damage in &findings.damage {
        app.out.warn(damage);
    }
    checked?;
    if !findings.damage.is_empty() {
        return Err(CliError::Failed(
            "the backups are damaged; delete the files listed above and run `orama backup` again to copy the data \
             that the cluster still has"
                .into(),
        ));
    }
    let count = backups.len();
    if let (Some(only), 0) = (&app.global.namespace, count) {
        return Err(CliError::NotFound(format!(
            "no backup here has a namespace {only:?}"
        )));
    }
    let chunks = findings.is_intact.len();
    let json = serde_json::json!({ "backups": count, "pieces": chunks, "bytes": findings.bytes });
    let text = format!(
        "{count} backup(s) are intact: {chunks} pieces, {}.",
        ByteSize(findings.bytes)
    );
    app.out.value_or_line(&json, text)?;
    if is_newest_partial {
        let text = "the newest of these backups lacks what is named above";
        return Err(CliError::Partial(text.into()));
    }
    Ok(())
}

#[derive(Default)]
struct Findings {
    is_intact: BTreeMap<ChunkId, bool>,
    bytes: u64,
    /// The distinct databases whose chunks are intact, with their owners.
    databases: BTreeMap<Vec<ChunkId>, String>,
    /// A set, because several backups may have the same damaged chunk.
    damage: BTreeSet<String>,
}

impl Findings {
    fn read_chunks(&mut self, store: &Store, backups: &[Backup]) {
        let mut databases = BTreeMap::new();
        let mut batch = Vec::new();
        let mut walk = Walk::new(store, |reference| match reference {
            Reference::Chunk(id, owner) => {
                if let Entry::Vacant(unread) = self.is_intact.entry(id) {
                    unread.insert(false);
                    batch.push(Wanted::new(id, owner));
                }
                if batch.len() == BATCH_CHUNKS {
                    self.read_batch(store, std::mem::take(&mut batch));
                }
            }
            Reference::Database(chunks, owner) => {
                databases.insert(chunks.to_vec(), owner.to_owned());
            }
            Reference::Unreadable(error) => drop(self.damage.insert(error.to_string())),
        });
        backups.iter().for_each(|backup| walk.backup(backup));
        self.read_batch(store, batch);
        databases.retain(|chunks, _| {
            chunks
                .iter()
                .all(|id| self.is_intact.get(id) == Some(&true))
        });
        self.databases = databases;
    }

    fn read_batch(&mut self, store: &Store, batch: Vec<Wanted>) {
        for (id, chunk) in store.get_all(batch) {
            self.is_intact.insert(id, chunk.is_ok());
            match chunk {
                Ok(chunk) => self.bytes += chunk.len() as u64,
                Err(error) => drop(self.damage.insert(error.to_string())),
            }
        }
    }

    async fn check_databases(&mut self, store: &Store) -> Result<()> {
        for (chunks, owner) in &self.databases {
            let file = DatabaseFile::decrypt(store, chunks, owner).await?;
            let checked = file.run_sql(|path| BackupDatabase::check(path)?.prepare(1));
            match checked.await {
                Ok(_) => {}
                Err(CliError::Damaged(damage)) => {
                    // Without one of its pieces, the next backup copies the database again.
                    let first = chunks.first().map(|id| store.show(*id)).unwrap_or_default();
                    self.damage
                        .insert(format!("{damage}; it begins in {first}"));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
