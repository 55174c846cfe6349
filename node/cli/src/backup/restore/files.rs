//! Decides which stored files a restore uploads.
//!
//! A backup lists the files after it has copied the database, so the two differ by the uploads and deletions between.

use std::collections::{BTreeMap, HashMap};

use orama_proto::api::kv_and_r2::PART_FILE_NAME;
use orama_proto::backup::{NamespaceBackup, StoredFile};
use orama_sql::{BackupDatabase, RecordedFile};

use super::super::chunks::Content;
use super::super::database_file::DatabaseFile;
use super::super::store::Store;
use crate::error::{CliError, Result};

/// The lookup of a key reads all keys, so further lost parts are named only by their content ids.
const KEYS_NAMED_MAX: usize = 100;

/// Deletes the records of files that were not to be backed up, and returns the files that the namespace should have.
/// `lost` has the content ids that the cluster could not read, if they are known.
pub(super) async fn plan(
    store: &Store,
    backup: &NamespaceBackup,
    lost: Option<BTreeMap<String, String>>,
    database: &DatabaseFile,
) -> Result<Vec<StoredFile>> {
    let owner = format!("the files of namespace {}", backup.record.name);
    let mut listed = HashMap::new();
    let mut is_list_damaged = false;
    for list in &backup.files {
        match store.get_record::<Vec<StoredFile>>(&[*list], &owner) {
            Ok(files) => listed.extend(files.into_iter().map(|file| (file.cid.clone(), file))),
            // The records in the database name the same chunks.
            Err(CliError::Damaged(_)) => is_list_damaged = true,
            Err(error) => return Err(error),
        }
    }
    database
        .run_sql(move |path| {
            let is_wanted = |file: &RecordedFile| {
                if file.is_part() {
                    // A part with an expiry belongs to no key any more.
                    return file.is_pinned;
                }
                is_list_damaged
                    || listed.contains_key(&file.cid)
                    || lost
                        .as_ref()
                        .is_none_or(|lost| lost.contains_key(&file.cid))
            };
            let recorded = BackupDatabase::open(path)?.retain_files(is_wanted)?;
            listed.retain(|_, file| file.name != PART_FILE_NAME);
            for file in recorded {
                let stored = StoredFile {
                    cid: file.cid.clone(),
                    name: file.name,
                    bytes: file.bytes,
                    pinned: file.is_pinned,
                };
                listed.insert(file.cid, stored);
            }
            Ok(listed.into_values().collect())
        })
        .await
}

/// Names files for the operator, and parts of KV and R2 by their keys.
pub(super) async fn describe(
    database: &DatabaseFile,
    files: Vec<StoredFile>,
) -> Result<Vec<String>> {
    database
        .run_sql(move |path| {
            let database = BackupDatabase::open(path)?;
            let mut names = Vec::new();
            for file in &files {
                if file.name == PART_FILE_NAME
                    && names.len() < KEYS_NAMED_MAX
                    && let Some((store, key)) = database.key_with_part(&file.cid)?
                {
                    names.push(format!("the value of {key:?} in {store}"));
                } else {
                    names.push(Content::file(file).to_string());
                }
            }
            Ok(names)
        })
        .await
}
