//! Restores namespaces from a backup, and pauses and resumes them. A restored namespace starts paused, because the
//! original cluster may still be running the same schedules. A copy under another name also starts offline, because it
//! has the secrets and end users of the original.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::api::NamespaceState;
use orama_proto::backup::{FunctionRecord, NamespaceRecord};
use orama_proto::command::MetaCommand;
use orama_proto::credentials::SealedSlot;
use orama_proto::domain::Domain;
use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::sql::SqlOp;
use orama_proto::topology::Release;
use orama_proto::trigger::TriggerRecord;
use orama_proto::{ApiError, ContentId, ErrorCode, KeyLimits, Namespace, RequestId, SecretName};
use zeroize::Zeroizing;

use super::Admin;
use super::backup_credentials::BackupCredentials;
use crate::auth::identity::PlatformKeys;
use crate::database;
use crate::errors;
use crate::metadata::NamespaceFlag;
use crate::secrets::vault::DataKeys;
use crate::secrets::{self, MasterKeys};

/// The timeout for replicating a module to a quorum of the voters.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The label of the API key that is created if the backup's keys are not valid in this cluster.
const NEW_KEY_LABEL: &str = "after a restore";

/// Choices of the client for [`Admin::restore_namespace`].
#[derive(Debug, Clone, Copy)]
pub struct RestoreOptions {
    /// Gives an empty cluster the backup's default limits, even if it has new keys.
    pub with_default_limits: bool,
    /// How many modules the backup lacks. Their versions are restored, and fail when they are invoked.
    pub lost_modules: u64,
}

impl Admin {
    /// Gives an empty cluster the backup's keys, so that the backed-up API keys and URLs stay valid. Its token key is
    /// new, even if the backup has one. Returns whether the backed-up API keys are valid.
    ///
    /// A cluster that has a namespace keeps its own keys. So does one with the backup's pepper, which may have retired
    /// the backup's URL key since, unless that key is newer than its own.
    pub async fn restore_keys(
        &self,
        request_id: &RequestId,
        backup: &MasterKeys,
        wrapped: &WrappedKey,
    ) -> Result<bool, ApiError> {
        self.meta.catch_up().await?;
        let keys = PlatformKeys::unwrap(backup, wrapped).map_err(|_| wrong_backup_key())?;
        let current = self.stored_keys()?;
        let cluster_keys = PlatformKeys::unwrap(self.vaults.masters(), &current)
            .map_err(|error| secrets::api_error(&error))?;
        let has_same_pepper = cluster_keys.pepper() == keys.pepper();
        if has_same_pepper && !keys.has_newer_url_key_than(&cluster_keys) {
            return Ok(true);
        }
        if !self.meta.namespace_entries().is_empty() {
            return Ok(has_same_pepper);
        }
        self.install_keys(request_id, &current, &keys.restored())
            .await?;
        tracing::info!(%request_id, "the cluster now uses the keys from the backup");
        Ok(true)
    }

    /// Makes sure that the cluster shares no key with the cluster whose backup has this `key_issuer`.
    ///
    /// # Errors
    /// `CONFLICT` if it has that cluster's keys, and namespaces that depend on them.
    pub async fn restore_with_new_keys(
        &self,
        request_id: &RequestId,
        key_issuer: [u8; 32],
    ) -> Result<(), ApiError> {
        self.meta.catch_up().await?;
        let current = self.stored_keys()?;
        if key_issuer != self.key_issuer() {
            return Ok(());
        }
        if !self.meta.namespace_entries().is_empty() {
            return Err(ApiError::new(
                ErrorCode::Conflict,
                "the namespaces of this cluster already use the backup's keys: restore with --new-keys into a new cluster",
            ));
        }
        let keys = PlatformKeys::generate();
        self.install_keys(request_id, &current, &keys).await
    }

    async fn install_keys(
        &self,
        request_id: &RequestId,
        current: &WrappedKey,
        keys: &PlatformKeys,
    ) -> Result<(), ApiError> {
        let sealed = keys.wrap(self.vaults.masters());
        let command = MetaCommand::RewrapPlatformKeys {
            replaces: current.clone(),
            sealed: sealed.map_err(|error| secrets::api_error(&error))?,
        };
        self.meta.change(request_id, command).await
    }

    /// Merges statements from the dump of a backup into the platform's database.
    pub async fn restore_platform_database(&self, dump: Vec<SqlOp>) -> Result<(), ApiError> {
        let merged = self.platform_db.merge(dump).await;
        merged.map_err(|error| database::api_error(&error))
    }

    /// Stores the module of a function that is about to be restored.
    pub async fn restore_module(&self, module: Bytes) -> Result<ContentId, ApiError> {
        let blobs = &self.blobs;
        let id = blobs
            .store()
            .put(module.clone())
            .await
            .map_err(|error| errors::blob_at_deploy(&error))?;
        blobs
            .replicate(id, Instant::now() + REPLICATION_TIMEOUT)
            .await
            .map_err(|error| errors::too_few(&error))?;
        // Compiling is slow, so imports are checked only while older nodes exist. Compile errors are ignored, because
        // the blob may be an asset archive.
        let this_release = Release::from_version(env!("CARGO_PKG_VERSION"));
        if !self.meta.topology().all_nodes_support(this_release)
            && let Ok(module) = self.runtime.prepare(id, module).await
        {
            self.meta
                .require_everywhere(self.runtime.release_needed(&module))?;
        }
        Ok(id)
    }

    /// Creates a namespace from its backup record. Its modules must be uploaded first. Returns a new API key, which
    /// `actor` creates, unless the old keys are valid.
    ///
    /// # Errors
    /// A partly restored namespace remains, in the state `restoring`.
    pub async fn restore_namespace(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        backup: &MasterKeys,
        mut record: NamespaceRecord,
        actor: &str,
        options: RestoreOptions,
    ) -> Result<Option<Zeroizing<String>>, ApiError> {
        let key = DataKeys::unwrap(backup, &record.name, &record.data_key)
            .map_err(|_| wrong_backup_key())?;
        let is_copy = record.name != *namespace;
        let keys_are_valid = !is_copy && record.key_issuer == self.key_issuer();
        let credentials = BackupCredentials::take_from(&mut record.settings)?;
        self.ensure_modules(&record.functions, options.lost_modules)
            .await?;
        self.restore_defaults(request_id, &mut record, options.with_default_limits)
            .await?;
        self.begin_restore(request_id, namespace).await?;
        if record
            .settings
            .iter()
            .any(|(name, _)| NamespaceFlag::pauses(name))
        {
            self.set_flag(NamespaceFlag::PAUSED_IN_BACKUP, namespace)
                .await?;
        }
        if is_copy {
            self.set_flag(NamespaceFlag::OFFLINE, namespace).await?;
        }
        let entry = self.meta.existing_namespace(namespace)?;
        if !is_copy {
            let created_at = entry.created_at;
            let original = record.created_at;
            // Losing the usage and audit history must not fail the restore.
            if let Err(error) = self
                .platform_db
                .link_restored(namespace, created_at, original)
                .await
            {
                tracing::warn!(%namespace, %error, "a restored namespace will not see its earlier usage and audit log");
            }
        }
        let source = &record.name;
        let reseal = async |slot: SealedSlot, name: &SecretName, sealed: &SealedValue| {
            let value = key
                .open(source, name, sealed)
                .map_err(|error| secrets::api_error(&error))?;
            let meta = &self.meta;
            let vaults = &self.vaults;
            secrets::store_sealed(meta, vaults, request_id, namespace, slot, name, &value).await
        };
        for (name, value) in record.secrets {
            reseal(SealedSlot::Secret, &name, &value).await?;
        }
        for (name, value) in record.settings {
            // Skip domains that are in use, so that a copy does not take them from the original namespace.
            let is_taken = |domain: Domain| self.meta.domain(domain.as_str()).is_some();
            let is_of_original = NamespaceFlag::RECORD_START.name().as_ref() == Some(&name);
            if is_of_original
                || NamespaceFlag::pauses(&name)
                || Domain::from_setting(&name).is_some_and(is_taken)
            {
                continue;
            }
            if value.nonce.is_empty() {
                // A flag has no value to encrypt.
                let command = MetaCommand::PutSetting {
                    namespace: namespace.clone(),
                    name,
                    value,
                };
                self.restore(request_id, command).await?;
            } else {
                reseal(SealedSlot::Setting, &name, &value).await?;
            }
        }
        for function in record.functions {
            self.restore_function(request_id, namespace, function)
                .await?;
        }
        for trigger in record.triggers {
            let trigger = TriggerRecord {
                namespace: namespace.clone(),
                ..trigger
            };
            self.restore(request_id, MetaCommand::AddTrigger { trigger })
                .await?;
        }
        let new_api_key = if keys_are_valid {
            for command in credentials.into_commands(namespace, record.api_keys) {
                self.restore(request_id, command).await?;
            }
            None
        } else {
            let limits = KeyLimits::NONE;
            let created =
                self.auth
                    .create_key(request_id, namespace, NEW_KEY_LABEL, limits, actor, None);
            Some(created.await?.1)
        };
        self.meta.settle().await;
        Ok(new_api_key)
    }

    /// Creates a namespace in the state `restoring`.
    async fn begin_restore(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<(), ApiError> {
        let data_key = DataKeys::generate().wrap(self.vaults.masters(), namespace);
        let command = MetaCommand::BeginRestore {
            namespace: namespace.clone(),
            data_key: data_key.map_err(|error| secrets::api_error(&error))?,
        };
        self.restore(request_id, command).await
    }

    /// Checks that a namespace is being restored, the only state in which it accepts data from a backup.
    pub async fn must_be_restoring(&self, namespace: &Namespace) -> Result<(), ApiError> {
        self.meta.catch_up().await?;
        match self.meta.namespace_state(namespace) {
            NamespaceState::Restoring => Ok(()),
            _ => Err(ApiError::new(
                ErrorCode::Conflict,
                format!("namespace {namespace} is not being restored"),
            )),
        }
    }

    /// Completes a restore. The namespace stays paused.
    pub async fn end_restore(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<(), ApiError> {
        self.must_be_restoring(namespace).await?;
        self.set_flag(NamespaceFlag::PAUSED, namespace).await?;
        self.clear_flag(request_id, NamespaceFlag::RESTORING, namespace)
            .await
    }

    /// Keeps schedules, triggers and queued events of a namespace from starting functions. Events wait.
    pub async fn pause(&self, namespace: &Namespace) -> Result<(), ApiError> {
        self.meta.namespace_confirmed(namespace).await?;
        self.set_flag(NamespaceFlag::PAUSED, namespace).await?;
        self.meta.settle().await;
        Ok(())
    }

    /// Undoes [`Self::pause`], and brings a restored copy online.
    pub async fn resume(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<(), ApiError> {
        self.meta.catch_up().await?;
        self.meta.existing_namespace(namespace)?;
        if self.meta.namespace_state(namespace) == NamespaceState::Restoring {
            return Err(ApiError::new(
                ErrorCode::Conflict,
                "parts of the backup are missing in this namespace: run `orama restore` again to restart the restore",
            ));
        }
        for flag in [NamespaceFlag::OFFLINE, NamespaceFlag::PAUSED_IN_BACKUP] {
            if flag
                .name()
                .is_some_and(|name| self.meta.setting(namespace, &name).is_some())
            {
                self.clear_flag(request_id, flag, namespace).await?;
            }
        }
        self.clear_flag(request_id, NamespaceFlag::PAUSED, namespace)
            .await
    }

    /// Proposes one command of a restore. The caller waits for the other nodes once, after the last command.
    async fn restore(&self, request_id: &RequestId, command: MetaCommand) -> Result<(), ApiError> {
        let result = self.meta.propose(request_id, command).await;
        result.map(drop).map_err(errors::propose)
    }

    async fn restore_function(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        function: FunctionRecord,
    ) -> Result<(), ApiError> {
        for version in function.versions {
            let mut restored = Box::new(version.version);
            restored.namespace = namespace.clone();
            let command = MetaCommand::RestoreVersion {
                version: restored,
                options: version.options,
                next_version: function.next_version,
            };
            self.restore(request_id, command).await?;
        }
        Ok(())
    }

    async fn ensure_modules(
        &self,
        functions: &[FunctionRecord],
        mut lost: u64,
    ) -> Result<(), ApiError> {
        let versions = functions.iter().flat_map(|function| &function.versions);
        let blobs = versions.flat_map(|version| version.blobs());
        let modules: BTreeSet<ContentId> = blobs.map(|(cid, _)| cid).collect();
        for module in modules {
            if self.blobs.ensure(module).await.is_ok() {
                continue;
            }
            lost = lost.checked_sub(1).ok_or_else(|| {
                ApiError::validation(format!(
                    "module {module} is missing here: it must be sent first"
                ))
            })?;
        }
        Ok(())
    }

    async fn set_flag(&self, flag: NamespaceFlag, namespace: &Namespace) -> Result<(), ApiError> {
        flag.set(&self.meta, namespace)
            .await
            .map_err(errors::propose)
    }

    async fn clear_flag(
        &self,
        request_id: &RequestId,
        flag: NamespaceFlag,
        namespace: &Namespace,
    ) -> Result<(), ApiError> {
        let Some(name) = flag.name() else {
            return Ok(());
        };
        let command = MetaCommand::DeleteSetting {
            namespace: namespace.clone(),
            name,
        };
        self.meta.change(request_id, command).await
    }
}

fn wrong_backup_key() -> ApiError {
    ApiError::validation(
        "the backup cannot be decrypted: ORAMA_BACKUP_KEY belongs to another backup",
    )
}
