//! `orama backup forget`: removes a namespace from all backups.
//!
//! The manifests are rewritten first, each atomically. Only then are unreferenced chunks deleted. Every backup
//! therefore stays intact if the command is interrupted, and a second run finishes the work.

use bytesize::ByteSize;
use orama_proto::Namespace;

use super::catalog::Backup;
use super::references::needed_chunks;
use super::store::Store;
use crate::error::{CliError, Result};
use crate::{App, prompt};

/// Runs the command.
///
/// # Errors
/// Fails without changing anything if the remaining backups cannot be read.
pub async fn run(app: &mut App, store: &Store, force: bool) -> Result<()> {
    let Some(namespace) = app.global.namespace.clone() else {
        return Err(CliError::Usage(
            "name the namespace to remove with --namespace".into(),
        ));
    };
    let nothing_removed = |error: CliError| {
        error.and("nothing was removed; `orama backup verify` lists all damaged files")
    };
    let mut changed = Vec::new();
    let mut deleted = Vec::new();
    let mut retained = Vec::new();
    let initial_backups = store.backups()?;
    for name in initial_backups.clone() {
        let mut backup = Backup::load(store, &name).map_err(nothing_removed)?;
        let is_other = |other: &Namespace| other.as_str() != namespace;
        let details = &mut backup.details;
        let is_in_details = !details.copies.keys().chain(&details.left_out).all(is_other);
        details.copies.retain(|other, _| is_other(other));
        details.left_out.retain(is_other);
        if is_in_details || backup.contains(&namespace) {
            backup
                .manifest
                .namespaces
                .retain(|(other, _)| is_other(other));
            // Keep a full backup even without namespaces: it still holds the cluster's keys, usage and audit log.
            if backup.manifest.namespaces.is_empty() && !backup.is_full() {
                deleted.push(name);
                continue;
            }
            changed.push(name);
        }
        retained.push(backup);
    }
    let needed = needed_chunks(store, &retained).map_err(nothing_removed)?;
    let count = changed.len() + deleted.len();
    let question = match count {
        0 => format!(
            "No backup has a namespace {namespace:?}. Delete the data that interrupted commands left behind?"
        ),
        _ => format!(
            "Remove namespace {namespace:?} from {count} backup(s)? It cannot be restored afterwards."
        ),
    };
    prompt::confirm(app, force, &question).await?;
    // An older CLI ignores a bucket's lock, and may have pruned. Rewriting the manifest of a pruned backup would bring
    // it back without its chunks.
    if store.backups()? != initial_backups {
        return Err(CliError::Failed(
            "the backups have changed meanwhile, so nothing was removed; run the command again"
                .into(),
        ));
    }

    for backup in retained.iter().filter(|it| changed.contains(&it.name)) {
        store.write_manifest(&backup.name, &backup.manifest)?;
        if backup.details_damage.is_none() {
            store.write_details(&backup.name, &backup.details)?;
        }
    }
    for name in &deleted {
        store.delete_backup(name)?;
    }
    let (chunks, bytes) = store.sweep(&needed, &initial_backups)?;
    if count == 0 && chunks == 0 {
        return Err(CliError::NotFound(format!(
            "no backup here has a namespace {namespace:?}"
        )));
    }
    if count == 0 {
        // The name may be a typo, in which case the chunks were left by an interrupted backup.
        app.out.warn(format_args!(
            "no backup has a namespace {namespace:?}; only unreferenced pieces were deleted"
        ));
    }
    app.out.warn(format_args!(
        "not removed: the audit and usage records of {namespace}, data that other namespaces have too, and copies \
         elsewhere, such as earlier object versions in a bucket or snapshots of a disk"
    ));
    let json = serde_json::json!({ "changed": changed, "deleted": deleted, "bytes_freed": bytes });
    let text = format!(
        "Removed {namespace} from {count} backup(s), and deleted {chunks} piece(s), {}.",
        ByteSize(bytes)
    );
    app.out.value_or_line(&json, text)
}
