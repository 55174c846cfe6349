//! Chooses the backup to restore. The newest one can be the wrong one: a scheduled backup may have run on the new
//! cluster before the restore.

use orama_proto::backup::Manifest;

use super::super::contains;
use super::super::store::Store;
use crate::App;
use crate::error::{CliError, Result};

/// Finds the backup named `from`. Without a name, finds the newest backup that has the namespace `only`, or the newest
/// full-cluster backup.
///
/// # Errors
/// When that backup is empty, or when no name is given and the backups come from several clusters.
pub(super) fn choose(
    app: &mut App,
    store: &Store,
    from: Option<String>,
    only: Option<&str>,
) -> Result<(String, Manifest)> {
    let is_candidate = |manifest: &Manifest| {
        only.map_or(manifest.cluster_keys.is_some(), |only| {
            contains(manifest, only)
        })
    };
    let names = store.backups()?;
    let is_named = from.is_some();
    let (name, manifest) = match from {
        Some(name) => (name.clone(), store.manifest(&name)?),
        None => newest(store, &names, is_candidate)?.ok_or_else(|| {
            CliError::NotFound(match only {
                Some(only) => format!("no backup here has a namespace {only:?}"),
                None => "there is no backup of the whole cluster here; `orama backup list` shows the others".into(),
            })
        })?,
    };
    if let Some(only) = only.filter(|only| !contains(&manifest, only)) {
        return Err(CliError::NotFound(format!(
            "the backup {name} has no namespace {only:?}"
        )));
    }
    // A damaged backup must not prevent the restore of another one.
    let mut others = names
        .iter()
        .rev()
        .filter(|other| **other != name)
        .filter_map(|other| {
            let manifest = store.manifest(other).ok()?;
            (is_candidate(&manifest) && !manifest.namespaces.is_empty())
                .then_some((other, manifest))
        })
        .peekable();
    if manifest.namespaces.is_empty() {
        let advice = others.next().map_or_else(
            || "no other full-cluster backup here has data".to_owned(),
            |(other, _)| {
                format!("the last backup with data is {other}: restore it with --from {other}")
            },
        );
        return Err(CliError::Failed(format!(
            "the backup {name} has no namespaces; {advice}"
        )));
    }
    if is_named {
        return Ok((name, manifest));
    }
    if let Some((previous, earlier)) = others.peek().filter(|_| only.is_none()) {
        let earlier_names = earlier.namespaces.iter().map(|(name, _)| name.as_str());
        let missing: Vec<&str> = earlier_names
            .filter(|name| !contains(&manifest, name))
            .collect();
        if !missing.is_empty() {
            app.out.warn(format_args!(
                "the backup {name} lacks namespaces that the previous backup {previous} has: {}",
                missing.join(", ")
            ));
        }
    }
    let cluster_of = |manifest: &Manifest| store.cluster_of(manifest).ok().flatten();
    if let Some(cluster) = cluster_of(&manifest)
        && let Some((other, _)) =
            others.find(|(_, other)| cluster_of(other).is_some_and(|id| id != cluster))
    {
        return Err(CliError::Failed(format!(
            "these backups come from more than one cluster: pass --from {name} for the newest backup, or --from \
             {other} for the last backup of the previous cluster"
        )));
    }
    Ok((name, manifest))
}

fn newest(
    store: &Store,
    names: &[String],
    is_candidate: impl Fn(&Manifest) -> bool,
) -> Result<Option<(String, Manifest)>> {
    for name in names.iter().rev() {
        let manifest = store.manifest(name)?;
        if is_candidate(&manifest) {
            return Ok(Some((name.clone(), manifest)));
        }
    }
    Ok(None)
}
