//! Chooses the backup to restore. The newest one can be the wrong one: a scheduled backup may have run on the new
//! cluster before the restore.

use orama_proto::Timestamp;

use super::catalog::{Backup, Catalog};
use super::namespace_names;
use super::store::Store;
use crate::App;
use crate::error::{CliError, Result};

/// Finds the backup named `from`. Without a name, finds the newest backup that has the namespace `only`, or the newest
/// full-cluster backup. Also returns whether a newer one was skipped because it is damaged.
///
/// # Errors
/// When that backup is empty, or when no name is given and the backups come from several clusters.
pub(super) fn choose(
    app: &mut App,
    store: &Store,
    from: Option<String>,
    only: Option<&str>,
) -> Result<(Backup, bool)> {
    let is_candidate =
        |backup: &&Backup| only.map_or(backup.is_full(), |only| backup.contains(only));
    let mut catalog = Catalog::load(store)?;
    let newest = catalog.backups.iter().rfind(is_candidate);
    let is_named = from.is_some();
    let name = from.or(newest.map(|backup| backup.name.clone()));
    let mut has_skipped = false;
    let is_newer = |(other, _): &mut (String, _)| !is_named && Some(&*other) > name.as_ref();
    for (_, error) in catalog.unreadable.extract_if(.., is_newer) {
        if name.is_none() || !matches!(error, CliError::Damaged(_)) {
            return Err(error);
        }
        app.out.warn(format_args!("{error}; using an older backup"));
        has_skipped = true;
    }
    let name = name.ok_or_else(|| {
        CliError::NotFound(match only {
            Some(only) => format!("no backup here has a namespace {only:?}"),
            None => {
                "there is no backup of the whole cluster here; `orama backup list` shows the others"
                    .into()
            }
        })
    })?;
    let backup = catalog.take(&name)?;
    if let Some(only) = only.filter(|only| !backup.contains(only)) {
        return Err(CliError::NotFound(format!(
            "the backup {name} has no namespace {only:?}"
        )));
    }
    let mut others = catalog
        .backups
        .iter()
        .rev()
        .filter(is_candidate)
        .filter(|other| !other.manifest.namespaces.is_empty())
        .peekable();
    if backup.manifest.namespaces.is_empty() {
        let advice = others.next().map_or_else(
            || "no other full-cluster backup here has data".to_owned(),
            |Backup { name, .. }| {
                format!("the last backup with data is {name}: restore it with --from {name}")
            },
        );
        return Err(CliError::Failed(format!(
            "the backup {name} has no namespaces; {advice}"
        )));
    }
    if is_named {
        return Ok((backup, has_skipped));
    }
    if backup.manifest.begun_at > Timestamp::now()
        && let Some(other) = others.peek()
    {
        app.out.warn(format_args!(
            "the backup {name} is dated in the future, so {} may be newer; --from selects a backup",
            other.name
        ));
    }
    if let Some(previous) = others.peek().filter(|_| only.is_none()) {
        let earlier_names = namespace_names(&previous.manifest);
        let missing = Vec::from_iter(earlier_names.filter(|name| !backup.contains(name)));
        if !missing.is_empty() {
            app.out.warn(format_args!(
                "the backup {name} lacks namespaces that the previous backup {} has: {}",
                previous.name,
                missing.join(", ")
            ));
        }
    }
    let cluster_of = |backup: &Backup| store.cluster_of(&backup.manifest).ok().flatten();
    if let Some(cluster) = cluster_of(&backup)
        && let Some(other) = others.find(|other| cluster_of(other).is_some_and(|id| id != cluster))
    {
        return Err(CliError::Failed(format!(
            "these backups come from more than one cluster: pass --from {name} for the newest backup, or --from \
             {} for the last backup of the previous cluster",
            other.name
        )));
    }
    Ok((backup, has_skipped))
}
