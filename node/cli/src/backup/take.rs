//! `orama backup DIR`: takes an online backup. A part that cannot be copied keeps its earlier copy.

mod copier;

use std::collections::BTreeMap;
use std::path::Path;

use bytesize::ByteSize;
use orama_proto::api::{NamespaceList, NamespaceState, RegisterValue};
use orama_proto::backup::{LAST_BACKUP, Manifest};
use orama_proto::topology::Release;
use orama_proto::{Namespace, Timestamp};
use reqwest::Method;

use self::copier::Copier;
use super::catalog::{Backup, Catalog};
use super::details::Details;
use super::prune::prune;
use super::references::missing_chunks;
use super::retention::Retention;
use super::store::Store;
use super::{PLATFORM_DATABASE, namespace_states};
use crate::App;
use crate::admin::admin_client;
use crate::client::Client;
use crate::error::{CliError, Result};

/// Runs the command, and prunes afterwards if there is a `retention`.
pub async fn run(
    app: &mut App,
    store: &Store,
    dir: &Path,
    mut retention: Option<Retention>,
) -> Result<()> {
    let (target, client) = admin_client(app)?;
    let client = client.for_maintenance();
    let only = target.named_namespace();
    let query = [("diverged", "1")];
    let list: NamespaceList = client
        .get(&["admin", "namespaces"], &query)
        .await?
        .parse()?;
    let mut copier = Copier {
        cluster_id: list.cluster_id,
        client: &client,
        store,
        begun_at: Timestamp::now(),
        previous: previous(store, only)?,
        bytes_read: 0,
        bytes_written: 0,
    };
    let (mut backup, failed) = copy_all(app, &mut copier, only).await?;
    backup.manifest.namespaces.sort_unstable();
    backup.manifest.ended_at = Timestamp::now();
    backup.details.diverged.clone_from(&list.diverged);
    let missing = missing_chunks(store, &backup)?;
    if let Some(missing) = &missing {
        backup.details.lacked_chunks = true;
        app.out.warn(format_args!(
            "{missing}. Check that no lifecycle rule deletes pieces, and back up again"
        ));
    }
    let name = store.publish(&backup.manifest, &backup.details)?;

    let lost = backup.lost_items();
    let mut gaps = backup.outdated_parts();
    if !lost.is_empty() {
        gaps.push(format!(
            "the cluster could not read {} file(s) or module(s)",
            lost.len()
        ));
    }
    if !list.diverged.is_empty() && retention.take().is_some() {
        app.out.warn("no backup was pruned, because earlier ones may have the changes that the cluster has lost");
    }
    if !list.unreachable.is_empty() && retention.take().is_some() {
        app.out.warn(format_args!(
            "no backup was pruned, because {} cannot be reached, and may have changes that only earlier backups have too",
            list.unreachable.join(", ")
        ));
    }
    if gaps.is_empty()
        && backup.is_full()
        && let Err(error) = record_in_cluster(&client, copier.begun_at).await
    {
        app.out.warn(format_args!(
            "the backup is complete, but could not be recorded in the cluster's metrics: {error}"
        ));
    }
    let count = backup.manifest.namespaces.len();
    let mut json = serde_json::json!({
        "backup": name, "namespaces": count, "failed": failed, "lost": lost, "missing": missing,
        "bytes_read": copier.bytes_read, "bytes_written": copier.bytes_written,
    });
    let text = format!(
        "Backup {name} of {count} namespace(s) is in {}: {} read, {} new.",
        dir.display(),
        ByteSize(copier.bytes_read),
        ByteSize(copier.bytes_written)
    );
    match retention.map(|retention| {
        store.without_readers(|| prune(app, store, retention, only, copier.begun_at))
    }) {
        Some(Ok(None)) => app
            .out
            .warn("nothing was pruned, because another command is reading the backups"),
        Some(Ok(Some(pruned))) => {
            app.out.progress(&pruned);
            json["pruned"] = serde_json::json!(pruned);
            gaps.extend(pruned.shortfall);
        }
        Some(Err(error)) => gaps.push(format!("pruning failed: {error}")),
        None => {}
    }
    app.out.value_or_line(&json, text)?;
    if gaps.is_empty() {
        return Ok(());
    }
    Err(CliError::Partial(format!(
        "the backup was created, but {}",
        gaps.join("; ")
    )))
}

/// The newest readable backup with data that covers what is to be backed up.
fn previous(store: &Store, only: Option<&str>) -> Result<Option<Backup>> {
    let names = store.backups()?.into_iter().rev();
    let mut backups = names
        .filter_map(|name| Backup::load(store, &name).ok())
        .filter(|backup| !backup.manifest.namespaces.is_empty());
    Ok(backups.find(|backup| backup.is_full() || only.is_some_and(|only| backup.contains(only))))
}

/// Returns the unpublished backup, and the namespaces that could not be copied.
async fn copy_all(
    app: &mut App,
    copier: &mut Copier<'_>,
    only: Option<&str>,
) -> Result<(Backup, Vec<Namespace>)> {
    let client = copier.client;
    let mut states = namespace_states(client).await?;
    if let Some(only) = only {
        states.retain(|name, _| name.as_str() == only);
        if states.is_empty() {
            return Err(CliError::NotFound(format!(
                "there is no namespace {only:?}"
            )));
        }
    }
    let node = Release::from_version(client.node_version().await?);
    let manifest = Manifest {
        begun_at: copier.begun_at,
        ended_at: copier.begun_at,
        release: node
            .min(Release::from_version(env!("CARGO_PKG_VERSION")))
            .to_string(),
        cluster_keys: match only {
            None => Some(copier.record(&["admin", "backup", "keys"]).await?),
            Some(_) => None,
        },
        namespaces: Vec::new(),
        platform_database: Vec::new(),
    };
    let mut backup = Backup {
        name: String::new(),
        manifest,
        details: Details::default(),
        details_damage: None,
    };
    let mut failed = Vec::new();
    for (name, state) in &states {
        let copied = match state {
            NamespaceState::Restoring => Err(CliError::Failed("it is being restored".into())),
            NamespaceState::Active | NamespaceState::Paused => copier.with_retries(app, name).await,
        };
        match copied {
            Ok(Some(copy)) => {
                app.out.progress(format_args!("{name}: {}", copy.summary));
                for item in copy.details.lost.values() {
                    app.out
                        .warn(format_args!("{name}: the cluster cannot read {item}"));
                }
                backup.manifest.namespaces.push((name.clone(), copy.chunks));
                backup.details.copies.insert(name.clone(), copy.details);
            }
            Ok(None) => app.out.warn(format_args!(
                "namespace {name} was deleted during the backup"
            )),
            Err(error) if affects_all(client, &error).await => return Err(error),
            Err(error) => {
                app.out
                    .warn(format_args!("{name} was not backed up: {error}"));
                failed.push(name.clone());
            }
        }
    }
    if backup.manifest.namespaces.is_empty() && !failed.is_empty() {
        return Err(CliError::Failed(
            "no namespace could be backed up, so no backup was created".into(),
        ));
    }
    if backup.is_full() {
        match copier.platform_database().await {
            Ok(chunks) => backup.manifest.platform_database = chunks,
            Err(error) if affects_all(client, &error).await => return Err(error),
            Err(error) => {
                app.out.warn(format_args!(
                    "{PLATFORM_DATABASE} was not backed up: {error}"
                ));
                backup.details.platform_failed = true;
            }
        }
    }
    if backup.details.platform_failed || !failed.is_empty() {
        let mut catalog = Catalog::load(copier.store)?;
        catalog.demote_future(copier.begun_at);
        let earlier = catalog.backups;
        reuse_earlier_copies(&mut backup, &earlier, &failed, &states);
    }
    reuse_unrestored_copies(&mut backup, copier)?;
    for (name, _) in &backup.manifest.namespaces {
        if !states.contains_key(name) {
            app.out.warn(format_args!(
                "this cluster was restored, but lacks {name}, so its last copy is kept: restore it, or remove it with \
                 `orama backup forget --namespace {name}`"
            ));
        }
    }
    Ok((backup, failed))
}

/// A namespace that only the cluster's predecessor has copied may not have been restored. Unlike a deleted one, it must
/// not expire with the old backups.
fn reuse_unrestored_copies(backup: &mut Backup, copier: &Copier<'_>) -> Result<()> {
    let (Some(previous), Some(cluster_id)) = (&copier.previous, &copier.cluster_id) else {
        return Ok(());
    };
    let store = copier.store;
    for (name, _) in &previous.manifest.namespaces {
        let source = previous.copy_of(name).cluster_id;
        if backup.is_full()
            && source.is_some_and(|id| id != *cluster_id)
            && !backup.contains(name.as_str())
            && store.cluster_of(&previous.manifest)? == store.cluster_of(&backup.manifest)?
        {
            reuse(backup, previous, name);
        }
    }
    Ok(())
}

/// Whether the backup storage or the whole cluster has failed. A response is also cut off when its source fails.
async fn affects_all(client: &Client, error: &CliError) -> bool {
    match error {
        CliError::File { .. } => true,
        CliError::Unreachable { .. } => namespace_states(client).await.is_err(),
        _ => false,
    }
}

fn reuse_earlier_copies(
    backup: &mut Backup,
    earlier: &[Backup],
    failed: &[Namespace],
    states: &BTreeMap<Namespace, NamespaceState>,
) {
    for name in failed {
        match earlier.iter().rfind(|it| it.contains(name.as_str())) {
            Some(source) => reuse(backup, source, name),
            None => drop(backup.details.left_out.insert(name.clone())),
        }
    }
    // An unfinished restore continues from the newest backup, which needs the namespaces that it has not reached yet.
    let is_being_restored = |it: &&Backup| {
        let mut namespaces = it.manifest.namespaces.iter();
        it.is_full()
            && namespaces.any(|(name, _)| states.get(name) == Some(&NamespaceState::Restoring))
    };
    if let Some(source) = earlier.iter().rfind(is_being_restored) {
        for (name, _) in &source.manifest.namespaces {
            if !states.contains_key(name) {
                reuse(backup, source, name);
            }
        }
    }
    if backup.details.platform_failed {
        let mut copies = earlier.iter().map(|it| &it.manifest.platform_database);
        let newest = copies.rfind(|chunks| !chunks.is_empty());
        backup.manifest.platform_database = newest.cloned().unwrap_or_default();
    }
}

fn reuse(backup: &mut Backup, source: &Backup, name: &Namespace) {
    let manifest = &mut backup.manifest;
    let chunks = source.chunks_of(name).unwrap_or_default();
    manifest.namespaces.push((name.clone(), chunks.to_vec()));
    let release = Release::from_version(&source.manifest.release);
    manifest.release = release
        .min(Release::from_version(&manifest.release))
        .to_string();
    backup
        .details
        .copies
        .insert(name.clone(), source.copy_of(name));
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
