//! `orama restore`: restores the namespaces of a backup into a cluster. They stay paused until the operator resumes
//! them.
//!
//! An existing namespace is left unchanged, unless its restore was interrupted. In that case it is deleted and restored
//! again.

mod choice;
mod database_file;
mod namespace;

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_proto::Namespace;
use orama_proto::api::{NamespaceList, NamespaceState, RestoredKeys};
use orama_proto::backup::{ChunkId, Manifest};

use self::choice::choose;
use self::database_file::restore_platform_database;
use self::namespace::Target;
use super::store::Store;
use super::{PLATFORM_DATABASE, RestoreArgs};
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
    let new_name = args.new_name.as_deref().map(Namespace::parse).transpose();
    let new_name = new_name.map_err(|error| CliError::Usage(error.to_string()))?;
    let (backup, mut manifest) = choose(app, &store, args.from, only)?;
    if let Some(only) = only {
        let namespaces = &mut manifest.namespaces;
        namespaces.retain(|(name, _)| name.as_str() == only);
    }
    app.out.progress(format_args!(
        "Restoring the backup {backup}, made by release {}",
        manifest.release
    ));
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
    };
    let mut interrupt = Interrupt::new()?;
    // On an interrupt, dropping the future deletes the temporary decrypted database file.
    let work = restore.all(app, &manifest, new_name);
    let note = "run the command again to resume";
    interrupt.run_with_note(work, note).await?;
    restore.report(app)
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
}

impl Restore {
    /// Restores the namespaces one by one. A damaged namespace does not block the others.
    async fn all(
        &mut self,
        app: &mut App,
        manifest: &Manifest,
        new_name: Option<Namespace>,
    ) -> Result<()> {
        let existing = self.existing().await?;
        if self.with_new_keys {
            self.ensure_new_keys(manifest).await?;
        } else if let Some(keys) = &manifest.cluster_keys
            && !self.is_single
        {
            let path = ["admin", "restore", "keys"];
            let response = super::send(&self.client, &self.store, &path, &[], keys).await?;
            response.parse::<RestoredKeys>()?;
        }
        // Restore the platform database first, so that a backup taken during the rest of the restore includes it.
        if !self.is_single && !manifest.platform_database.is_empty() {
            app.out.progress("Usage and audit log");
            let chunks = &manifest.platform_database;
            match restore_platform_database(&self.client, &self.store, chunks).await {
                Ok(()) => {}
                // The cluster is too old for this step. Only warn, because the namespaces can still be restored.
                Err(CliError::Api(failure)) if failure.status == 404 => app.out.warn(format_args!(
                    "{PLATFORM_DATABASE} was skipped: the cluster runs a release before 0.2.12"
                )),
                Err(error) => {
                    app.out.warn(format_args!(
                        "{PLATFORM_DATABASE} was not restored: {error}"
                    ));
                    self.platform_failed = true;
                }
            }
        }
        for (old_name, chunks) in &manifest.namespaces {
            let name = new_name.as_ref().unwrap_or(old_name);
            let state = existing.get(name.as_str());
            if !self.ensure_name_available(app, name, state).await? {
                continue;
            }
            app.out.progress(format_args!("{name}"));
            match self.namespace(app, old_name, chunks, name).await {
                Ok(()) => self.restored.push(name.clone()),
                // Stop here: with the cluster unreachable, the remaining namespaces would fail too.
                Err(error @ CliError::Unreachable { .. }) => {
                    return Err(error.at(name).and("run the command again to resume"));
                }
                Err(error) => {
                    app.out
                        .warn(format_args!("{name} was not restored: {error}"));
                    self.failed.push(name.clone());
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
        match super::send(&self.client, &self.store, &path, &[], &key_issuer).await {
            Err(error) if crate::missing_route::is_cause(&self.client, &error).await => {
                Err(CliError::Failed(
                    "--new-keys needs a cluster of release 0.3.1 or later; nothing was restored"
                        .into(),
                ))
            }
            response => response.map(drop),
        }
    }

    async fn existing(&self) -> Result<BTreeMap<String, NamespaceState>> {
        let response = self.client.get(&["admin", "namespaces"], &[]).await?;
        let list: NamespaceList = response.parse()?;
        let namespaces = list.namespaces.into_iter();
        Ok(namespaces
            .map(|namespace| (namespace.name, namespace.state))
            .collect())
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
        old_name: &Namespace,
        chunks: &[ChunkId],
        name: &Namespace,
    ) -> Result<()> {
        let target = Target::new(&self.client, &self.store, old_name, name);
        // Without the backup's keys, the node cannot tell that the whole cluster is being restored.
        let query: &[(&str, &str)] = if self.with_new_keys && !self.is_single {
            &[("default_limits", "1")]
        } else {
            &[]
        };
        if let Some(key) = target.restore(app, chunks, query).await? {
            if !app.out.json() {
                // Print the key immediately, because it is shown only once and a later namespace may fail.
                app.out
                    .line(format!("New API key of {name} (shown only now): {key}"))?;
            }
            self.new_keys.insert(name.clone(), key);
        }
        Ok(())
    }

    fn report(&self, app: &mut App) -> Result<()> {
        if app.out.json() {
            app.out.value(&serde_json::json!({
                "restored": self.restored, "failed": self.failed, "api_keys": self.new_keys,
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
            if count > 0 && self.with_new_keys {
                app.out.line(
                    "A drill stays paused: do not resume it, or its schedules and queued events run with the secrets \
                     of production.",
                )?;
            }
        }
        match self.failed.len() {
            0 if self.platform_failed => Err(CliError::Failed(format!(
                "{PLATFORM_DATABASE} was not restored; run the command again to retry"
            ))),
            0 => Ok(()),
            count => Err(CliError::Failed(format!(
                "{count} namespace(s) were not restored; run the command again to retry, or choose an older backup \
                 with --from"
            ))),
        }
    }
}
