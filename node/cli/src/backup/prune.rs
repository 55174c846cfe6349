//! `orama backup prune`: deletes old backups, and the chunks that only they refer to.

use std::collections::BTreeSet;

use bytesize::ByteSize;
use orama_proto::backup::CHECKED_VERSION_PREFIX;
use orama_proto::{Namespace, Timestamp};
use serde::Serialize;

use super::catalog::{Backup, Catalog};
use super::namespace_names;
use super::references::{chunks_of_copy, has_complete_copy, needed_chunks};
use super::retention::{Origin, Retention, expired, is_last_of_incarnation};
use super::store::Store;
use crate::App;
use crate::error::{CliError, Result};

const SECS_PER_DAY: u64 = 86_400;

#[derive(Default, Serialize)]
pub struct Pruned {
    deleted: Vec<String>,
    kept: Vec<String>,
    bytes_freed: u64,
    #[serde(skip)]
    chunks_deleted: u64,
    /// What damaged files have prevented.
    #[serde(skip)]
    pub shortfall: Option<String>,
}

impl std::fmt::Display for Pruned {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "Deleted {} backup(s) and {} piece(s), {}; {} backup(s) kept.",
            self.deleted.len(),
            self.chunks_deleted,
            ByteSize(self.bytes_freed),
            self.kept.len()
        )
    }
}

/// Runs the command.
pub fn run(app: &mut App, store: &Store, retention: Retention) -> Result<()> {
    let only = app.global.namespace.clone();
    let pruned = prune(app, store, retention, only.as_deref(), Timestamp::now())?;
    app.out.value_or_line(&serde_json::json!(pruned), &pruned)?;
    pruned.shortfall.map(CliError::Partial).map_or(Ok(()), Err)
}

/// With `only`, deletes just backups of that namespace. Backups that are dated after `now` stay, and replace none.
///
/// # Errors
/// Fails without deleting anything if a backup is unreadable for another reason than damage.
pub fn prune(
    app: &mut App,
    store: &Store,
    retention: Retention,
    only: Option<&str>,
    now: Timestamp,
) -> Result<Pruned> {
    let nothing_deleted = |error: CliError| error.and("nothing was deleted");
    let mut catalog = Catalog::load(store)?;
    let future = catalog.demote_future(now);
    let origin = |backup| origin(store, backup, retention.all_clusters);
    let origins: Result<Vec<Origin>> = catalog.backups.iter().map(origin).collect();
    let origins = origins.map_err(nothing_deleted)?;
    if let Some(name) = only
        && !origins.iter().any(|it| it.namespace.as_deref() == only)
    {
        return Err(CliError::NotFound(format!(
            "no backup here was taken with --namespace {name}; without the flag, prune deletes full-cluster backups"
        )));
    }
    let clusters: BTreeSet<_> = origins.iter().filter_map(|origin| origin.cluster).collect();
    if clusters.len() > 1 {
        app.out.warn(format_args!(
            "these backups come from {} clusters, and each cluster keeps its newest {}; run `orama backup prune` with \
             --all-clusters once you no longer need the backups of earlier clusters",
            clusters.len(),
            retention.keep
        ));
    }
    let mut is_expired = expired(&origins, retention, only);
    is_expired[..future].fill(false);
    for backup in &catalog.backups[..future] {
        app.out.warn(format_args!(
            "the backup {} is dated in the future, so it is kept and not counted; check the clock, or delete its manifest",
            backup.name
        ));
    }
    for (at, backup) in catalog.backups.iter().enumerate() {
        if is_expired[at] && is_last_of_incarnation(&origins, at) {
            is_expired[at] = false;
            app.out.warn(format_args!(
                "the backup {} is kept, because it is the last before a recovery or a restore, which may lack its \
                 writes; run `orama backup prune` with --all-clusters once you no longer need it",
                backup.name
            ));
        }
    }
    let shortfall = keep_complete_copies(app, store, &catalog.backups, &origins, &mut is_expired)
        .map_err(nothing_deleted)?;

    let mut pruned = Pruned {
        shortfall,
        ..Pruned::default()
    };
    let mut may_sweep = true;
    for (name, error) in catalog.unreadable {
        if !matches!(error, CliError::Damaged(_)) {
            return Err(nothing_deleted(error));
        }
        app.out.warn(&error);
        // It may be a full backup, which only full backups replace.
        let replaces =
            |it: &&Backup| it.name > name && it.is_full() && !it.manifest.namespaces.is_empty();
        let newer = catalog.backups[future..].iter().filter(replaces).count();
        if only.is_none() && newer >= retention.keep {
            pruned.deleted.push(name);
        } else {
            // Until a backup replaces it, its chunks may be the only copy of their data.
            may_sweep &= newer > 0;
            pruned.shortfall = Some(format!(
                "the backup {name} is damaged, and was not counted; delete its manifest to give it up"
            ));
        }
    }
    let mut retained = Vec::new();
    for (backup, is_expired) in catalog.backups.into_iter().zip(is_expired) {
        if is_expired {
            pruned.deleted.push(backup.name);
        } else {
            pruned.kept.push(backup.name.clone());
            retained.push(backup);
        }
    }
    let needed = match needed_chunks(store, &retained) {
        Ok(needed) => may_sweep.then_some(needed),
        Err(CliError::Damaged(damage)) => {
            pruned.shortfall = Some(format!(
                "{damage}; no piece is deleted until its backup expires"
            ));
            None
        }
        Err(error) => return Err(nothing_deleted(error)),
    };
    for name in &pruned.deleted {
        store.delete_backup(name)?;
    }
    if let Some(needed) = needed {
        (pruned.chunks_deleted, pruned.bytes_freed) = store.sweep(&needed, &catalog.names)?;
    }
    Ok(pruned)
}

fn origin(store: &Store, backup: &Backup, all_clusters: bool) -> Result<Origin> {
    let manifest = &backup.manifest;
    let first_namespace = namespace_names(manifest).next().unwrap_or_default();
    let copies = backup.details.copies.values();
    let mut own_copies = copies.filter(|copy| copy.copied_at == manifest.begun_at && !all_clusters);
    Ok(Origin {
        incarnation: own_copies.find_map(|copy| copy.cluster_id.clone()),
        cluster: if all_clusters {
            None
        } else {
            store.cluster_of(manifest)?
        },
        namespace: (!backup.is_full()).then(|| first_namespace.to_owned()),
        day: manifest.begun_at.secs() / SECS_PER_DAY,
    })
}

/// Whether a backup had to reuse a copy that an older release did not check. If damage is the reason, that copy may have
/// it too.
fn is_doubtful(backup: &Backup, name: &Namespace) -> bool {
    let copy = backup.copy_of(name);
    let is_checked = copy
        .database_version
        .is_some_and(|it| it.starts_with(CHECKED_VERSION_PREFIX));
    !is_checked && copy.copied_at != backup.manifest.begun_at
}

/// Keeps the newest complete copy of each namespace that a kept backup has, or should have. Returns the damage that it
/// found.
fn keep_complete_copies(
    app: &mut App,
    store: &Store,
    backups: &[Backup],
    origins: &[Origin],
    is_expired: &mut [bool],
) -> Result<Option<String>> {
    let mut namespaces = BTreeSet::new();
    for (at, backup) in backups
        .iter()
        .enumerate()
        .filter(|(at, _)| !is_expired[*at])
    {
        let copied = backup.manifest.namespaces.iter().map(|(name, _)| name);
        let names = copied.chain(&backup.details.left_out);
        namespaces.extend(names.map(|name| (origins[at].cluster, name)));
    }
    let mut damage = None;
    for (cluster, name) in namespaces {
        let copies = backups.iter().enumerate().filter(|(at, backup)| {
            (cluster.is_none() || origins[*at].cluster == cluster) && backup.contains(name.as_str())
        });
        let oldest = |expired| copies.clone().find(|(at, _)| is_expired[*at] == expired);
        let Some((_, oldest_expired)) = oldest(true) else {
            continue;
        };
        if copies
            .clone()
            .next_back()
            .is_some_and(|(_, newest)| is_doubtful(newest, name))
        {
            for (at, backup) in copies
                .clone()
                .filter(|(_, backup)| backup.copy_of(name).copied_at == backup.manifest.begun_at)
            {
                if std::mem::take(&mut is_expired[at]) {
                    app.out.warn(format_args!(
                        "the backup {} is kept, because {name} cannot be backed up and its last copy was never checked",
                        backup.name
                    ));
                }
            }
            continue;
        }
        // All kept copies may share a chunk. It is read once, when the last copy that does without it expires.
        let kept = oldest(false).map(|(_, backup)| chunks_of_copy(store, backup, name));
        let to_read = &kept.unwrap_or_default() - &chunks_of_copy(store, oldest_expired, name);
        for (at, backup) in copies.rev() {
            match has_complete_copy(store, backup, name, &to_read) {
                Ok(true) => {}
                Ok(false) => continue,
                Err(CliError::Damaged(found)) => {
                    damage = Some(format!("{found}; run `orama backup verify`"));
                    continue;
                }
                Err(error) => return Err(error),
            }
            if std::mem::take(&mut is_expired[at]) {
                app.out.warn(format_args!(
                    "the backup {} is kept, because it has the last complete copy of {name}",
                    backup.name
                ));
            }
            break;
        }
    }
    Ok(damage)
}
