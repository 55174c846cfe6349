//! `orama restore`: restores the namespaces of a backup into a cluster. They stay paused until the operator resumes
//! them.
//!
//! An existing namespace is left unchanged, unless its restore was interrupted. In that case it is deleted and restored
//! again.

mod files;
mod namespace;
mod replay;

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_proto::Namespace;
use orama_proto::api::{NamespaceList, NamespaceState, RestoredKeys};
use orama_proto::backup::Manifest;

use self::namespace::Target;
use super::catalog::Backup;
use super::choice::choose;
use super::retry::retrying;
use super::store::Store;
use super::{PLATFORM_DATABASE, RestoreArgs, namespace_states};
use crate::App;
use crate::admin::admin_client;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;

/// Runs the command.
pub async fn run(app: &mut App, store: Store, args: RestoreArgs) -> Result<()> {
    let (target, client) = admin_client(app)?;
    let only = target.named_namespace();
    if args.new_name.is_some() && only.is_none() {
        return Err(CliError::Usage(
            "--as requires --namespace, which selects the namespace to rename".into(),
        ));
    }
    let new_name = args
        .new_name
        .as_deref()
        .map(Namespace::parse)
        .transpose()
        .map_err(|error| CliError::Usage(error.to_string()))?;
    let (mut backup, has_skipped) = choose(app, &store, args.from, only)?;
    if let Some(only) = only {
        backup.narrow_to(only);
    }
    app.out.progress(format_args!(
        "Restoring the backup {}, made by release {}",
        backup.name, backup.manifest.release
    ));
    let mut outdated = backup.outdated_parts();
    outdated.extend(backup.details_damage.clone());
    for part in &outdated {
        app.out.warn(format_args!("in this backup, {part}"));
    }
    outdated.extend(has_skipped.then(|| "a newer backup is damaged".to_owned()));
    let mut restore = Restore {
        client,
        store: Arc::new(store),
        is_single: only.is_some(),
        is_copy: new_name
            .as_ref()
            .is_some_and(|name| Some(name.as_str()) != only),
        with_new_keys: args.new_keys,
        restored: Vec::new(),
        new_keys: BTreeMap::new(),
        failed: Vec::new(),
        platform_failed: false,
        outdated,
        lost: BTreeMap::new(),
        should_retry: false,
    };
    let mut interrupt = Interrupt::new()?;
    // On an interrupt, dropping the future deletes the temporary decrypted database file.
    let work = restore.all(app, &backup, new_name);
    let note = "run the command again to resume";
    interrupt.run_with_note(work, note).await?;
    let paused_in_backup = restore.paused_in_backup().await;
    restore.report(app, &paused_in_backup)
}

struct Restore {
    client: Client,
    store: Arc<Store>,
    /// Whether one namespace was named.
    is_single: bool,
    /// Whether that namespace gets another name.
    is_copy: bool,
    /// Whether `--new-keys` was given.
    with_new_keys: bool,
    restored: Vec<Namespace>,
    /// New API keys of namespaces whose old ones are not valid here.
    new_keys: BTreeMap<Namespace, String>,
    failed: Vec<Namespace>,
    platform_failed: bool,
    /// The parts of the backup that are missing, or older than it.
    outdated: Vec<String>,
    /// The modules and files that restored namespaces lack.
    lost: BTreeMap<Namespace, Vec<String>>,
    /// Whether something has failed for another reason than damage, so that another run may succeed.
    should_retry: bool,
}

impl Restore {
    /// Restores the namespaces one by one. A damaged namespace does not block the others.
    async fn all(
        &mut self,
        app: &mut App,
        backup: &Backup,
        new_name: Option<Namespace>,
    ) -> Result<()> {
        let manifest = &backup.manifest;
        let existing = namespace_states(&self.client).await?;
        if self.with_new_keys {
            retrying(async || self.ensure_new_keys(manifest).await).await?;
        } else if let Some(keys) = &manifest.cluster_keys
            && !self.is_single
        {
            let path = ["admin", "restore", "keys"];
            let send = async || super::send(&self.client, &self.store, &path, &[], keys).await;
            retrying(send).await?.parse::<RestoredKeys>()?;
        }
        // Restore the platform database first, so that a backup taken during the rest of the restore includes it.
        if !manifest.platform_database.is_empty() {
            app.out.progress("Usage and audit log");
            let chunks = &manifest.platform_database;
            if let Err(error) = replay::platform_database(&self.client, &self.store, chunks).await {
                app.out.warn(format_args!(
                    "{PLATFORM_DATABASE} was not restored: {error}"
                ));
                self.platform_failed = true;
                self.should_retry |= !matches!(error, CliError::Damaged(_));
            }
        }
        for (old_name, _) in &manifest.namespaces {
            let name = new_name.as_ref().unwrap_or(old_name);
            let state = existing.get(name);
            if !self.ensure_name_available(app, name, state).await? {
                // The run that restored it may have been interrupted before its report.
                for item in backup.copy_of(old_name).lost.into_values() {
                    app.out
                        .warn(format_args!("in this backup, {name} lacks {item}"));
                    self.lost.entry(name.clone()).or_default().push(item);
                }
                continue;
            }
            app.out.progress(format_args!("{name}"));
            match self.namespace(app, backup, old_name, name).await {
                Ok(()) => self.restored.push(name.clone()),
                // Stop here: with the cluster unreachable, the remaining namespaces would fail too.
                Err(error @ CliError::Unreachable { .. }) => {
                    return Err(error.at(name).and("run the command again to resume"));
                }
                Err(error) => {
                    app.out
                        .warn(format_args!("{name} was not restored: {error}"));
                    self.failed.push(name.clone());
                    self.should_retry |= !matches!(error, CliError::Damaged(_));
                }
            }
        }
        Ok(())
    }

    /// Makes sure that the cluster's keys differ from those of the backup, so that it restores no API key.
    async fn ensure_new_keys(&self, manifest: &Manifest) -> Result<()> {
        let Some(key_issuer) = self.store.cluster_of(manifest)? else {
            return Err(CliError::Failed(
                "no namespace of this backup can be read; `orama backup verify` lists the missing data".into(),
            ));
        };
        let path = ["admin", "restore", "new-keys"];
        super::send(&self.client, &self.store, &path, &[], &key_issuer)
            .await
            .map(drop)
    }

    /// The restored namespaces that were already paused. Empty if the cluster does not tell.
    async fn paused_in_backup(&self) -> Vec<String> {
        let list = async || {
            self.client
                .get(&["admin", "namespaces"], &[])
                .await?
                .parse()
        };
        let list: Result<NamespaceList> = retrying(list).await;
        let namespaces = list.into_iter().flat_map(|list| list.namespaces);
        let paused = namespaces
            .filter(|it| it.paused_in_backup)
            .map(|it| it.name);
        paused
            .filter(|name| self.restored.iter().any(|it| it.as_str() == name))
            .collect()
    }

    /// Deletes the leftovers of an interrupted restore. Returns whether the name is available.
    async fn ensure_name_available(
        &self,
        app: &mut App,
        name: &Namespace,
        existing: Option<&NamespaceState>,
    ) -> Result<bool> {
        match existing {
            None => Ok(true),
            Some(NamespaceState::Restoring) => {
                app.out
                    .progress(format_args!("{name}: restarting an interrupted restore"));
                let path = ["admin", "namespaces", name.as_str()];
                self.client.delete(&path).await?;
                Ok(true)
            }
            Some(_) if self.is_single => Err(CliError::Failed(format!(
                "namespace {name:?} already exists and was left unchanged: restore under another name (--as NAME), \
                 or delete the existing namespace first"
            ))),
            Some(_) => {
                app.out.warn(format_args!(
                    "namespace {name:?} already exists and was left unchanged"
                ));
                Ok(false)
            }
        }
    }

    async fn namespace(
        &mut self,
        app: &mut App,
        backup: &Backup,
        old_name: &Namespace,
        name: &Namespace,
    ) -> Result<()> {
        let target = Target {
            client: &self.client,
            store: &self.store,
            old_name,
            name,
            // Without the backup's keys, the node cannot tell that the whole cluster is being restored.
            with_default_limits: self.with_new_keys && !self.is_single,
        };
        let restored = target.restore(app, backup).await?;
        for item in restored.lost {
            app.out.warn(format_args!("{name} has lost {item}"));
            self.lost.entry(name.clone()).or_default().push(item);
        }
        if let Some(key) = restored.api_key {
            if !app.out.json() {
                // Print the key immediately, because it is shown only once and a later namespace may fail.
                app.out
                    .line(format!("New API key of {name} (shown only now): {key}"))?;
            }
            self.new_keys.insert(name.clone(), key);
        }
        Ok(())
    }

    fn report(&self, app: &mut App, paused_in_backup: &[String]) -> Result<()> {
        if app.out.json() {
            app.out.value(&serde_json::json!({
                "restored": self.restored, "failed": self.failed, "api_keys": self.new_keys,
                "lost": self.lost, "outdated": self.outdated, "paused_in_backup": paused_in_backup,
            }))?;
        } else {
            let count = self.restored.len();
            app.out.line(format!("Restored {count} namespace(s)."))?;
            if count > 0 && self.is_copy {
                app.out.line(
                    "The copy is offline: only its new API key can use it. `orama namespace resume NAME` would start \
                     its site, sign-in, schedules and queued events, with the secrets of the original.",
                )?;
            } else if count > 0 {
                app.out.line(
                    "They are paused: schedules, triggers and queued events invoke no functions until you run \
                     `orama namespace resume NAME`. Resume a namespace only once it no longer runs anywhere else.",
                )?;
            }
            if !paused_in_backup.is_empty() {
                let names = paused_in_backup.join(", ");
                app.out
                    .line(format!("Already paused when they were backed up: {names}."))?;
            }
            if count > 0 && self.with_new_keys {
                app.out.line(
                    "A drill stays paused: do not resume it, or its schedules and queued events run with the secrets \
                     of production.",
                )?;
            }
        }
        self.outcome()
    }

    fn outcome(&self) -> Result<()> {
        let mut gaps = self.outdated.clone();
        if let count @ 1.. = self.lost.values().map(Vec::len).sum::<usize>() {
            gaps.push(format!(
                "{count} file(s) or module(s) were lost, and fail when they are used"
            ));
        }
        if self.platform_failed {
            gaps.push(format!("{PLATFORM_DATABASE} was not restored"));
        }
        if let count @ 1.. = self.failed.len() {
            gaps.push(format!("{count} namespace(s) were not restored"));
        }
        let gaps = gaps.join("; ");
        if self.should_retry || (self.restored.is_empty() && !self.failed.is_empty()) {
            Err(CliError::Failed(format!(
                "{gaps}; run the command again to retry, or choose an older backup with --from"
            )))
        } else if gaps.is_empty() {
            Ok(())
        } else {
            Err(CliError::Partial(format!("the restore is partial: {gaps}")))
        }
    }
}
