//! Sets and shows the limits of namespaces, and suspends namespaces. `quotas` enforces both.

use orama_proto::api::quotas::{LimitInfo, LimitList, REMOVE_LIMIT, SetLimitsRequest};
use orama_proto::backup::NamespaceRecord;
use orama_proto::command::MetaCommand;
use orama_proto::limits::{KIB, MIB};
use orama_proto::quotas::{
    LIMITS_SETTING, Limit, NamespaceLimits, Quota, SUSPENDED_SETTING, UNLIMITED,
};
use orama_proto::sealed::SealedValue;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId, SecretName};

use super::Admin;
use crate::database::SqlCaller;
use crate::reports::storage_usage::RESPONSE_TIMEOUT;

/// The setting that carries the default limits in each namespace's backup record. A cluster never stores it.
const DEFAULTS_IN_BACKUP: &str = "default-limits";

impl Admin {
    /// The limits and usage of a namespace, or the default limits if `namespace` is `None`.
    pub async fn limits(&self, request_id: &RequestId, namespace: Option<&Namespace>) -> LimitList {
        let overrides = namespace.map_or_else(Default::default, |name| self.meta.own_limits(name));
        let effective = overrides.or(self.meta.default_limits());
        let uses = namespace.map_or_else(Vec::new, |name| self.quotas.uses(name.as_str()));
        let mut limits = Vec::new();
        for limit in Limit::ALL {
            let mut quota = effective.quota(limit);
            let mut source =
                effective[limit].map(|_| overrides[limit].map_or("default", |_| "override"));
            let mut used = uses
                .iter()
                .find(|usage| usage.limit == limit)
                .and_then(|usage| usage.used);
            if let Some((ceiling, _)) = self.ceiling(limit) {
                if quota.is_none_or(|quota| quota.amount > ceiling) {
                    quota = Some(size(ceiling));
                    source = Some("node");
                }
                if let Some(namespace) = namespace {
                    let caller = SqlCaller::new(namespace, request_id);
                    let stored = self.stored_bytes(caller, limit).await;
                    used = stored.map(|bytes| bytes as f64);
                }
            }
            let used = used.zip(quota);
            limits.push(LimitInfo {
                name: limit.to_string(),
                value: quota.map_or_else(|| UNLIMITED.to_owned(), |quota| limit.show(quota)),
                source: source.map(str::to_owned),
                used: used.map(|(used, quota)| format_usage(limit, used.round() as u64, quota)),
                utilization: used.map(|(used, quota)| used / quota.amount as f64),
            });
        }
        LimitList {
            namespace: namespace.map(Namespace::to_string),
            suspended: namespace.is_some_and(|name| self.meta.is_suspended(name)),
            limits,
        }
    }

    /// Changes limits of a namespace, or the defaults.
    pub async fn set_limits(
        &self,
        request_id: &RequestId,
        namespace: Option<&Namespace>,
        request: &SetLimitsRequest,
    ) -> Result<(), ApiError> {
        let mut changes = Vec::new();
        for (name, text) in &request.limits {
            let limit = Limit::named(name)?;
            let value = (text != REMOVE_LIMIT).then(|| limit.parse(text));
            changes.push((limit, value.transpose()?));
        }
        self.meta.catch_up().await?;
        let updated_limits = || {
            let mut limits = match namespace {
                Some(namespace) => self.meta.own_limits(namespace),
                None => self.meta.default_limits(),
            };
            for (limit, value) in &changes {
                limits[*limit] = *value;
            }
            limits
        };
        for (limit, _) in &changes {
            // Removing an override makes the default apply.
            let defaults = namespace.map_or_else(Default::default, |_| self.meta.default_limits());
            if let Some(quota) = updated_limits().or(defaults).quota(*limit) {
                let checked = self.check_size(request_id, namespace, *limit, quota, request.force);
                checked.await?;
            }
        }
        let limits = updated_limits();
        let command = match namespace {
            Some(namespace) => {
                let value = (!limits.is_empty()).then(|| unencrypted(limits));
                setting(namespace, LIMITS_SETTING, value)?
            }
            None => MetaCommand::SetDefaultLimits {
                limits: limits.text(),
            },
        };
        self.meta.change(request_id, command).await
    }

    /// Stops all traffic of a namespace, or allows it again.
    pub async fn set_suspended(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        suspended: bool,
    ) -> Result<(), ApiError> {
        let value = suspended.then(SealedValue::flag);
        let command = setting(namespace, SUSPENDED_SETTING, value)?;
        self.meta.change(request_id, command).await
    }

    /// Adds the default limits to a namespace's record, because the backup format has no cluster-wide settings.
    pub(super) fn back_up_defaults(&self, record: &mut NamespaceRecord) -> Result<(), ApiError> {
        let defaults = self.meta.default_limits();
        if !defaults.is_empty() {
            let name = SecretName::parse(DEFAULTS_IN_BACKUP)?;
            record.settings.push((name, unencrypted(defaults)));
        }
        Ok(())
    }

    /// Removes the default limits from a record. They are restored only when a whole backup goes into an empty cluster
    /// that has no defaults of its own. Such a cluster has adopted the backup's keys by now, or else the CLI has
    /// `requested` the defaults.
    pub(super) async fn restore_defaults(
        &self,
        request_id: &RequestId,
        record: &mut NamespaceRecord,
        requested: bool,
    ) -> Result<(), ApiError> {
        let stored_defaults = record
            .settings
            .pop_if(|(name, _)| name.as_str() == DEFAULTS_IN_BACKUP);
        let should_restore = (requested || record.key_issuer == self.key_issuer())
            && self.meta.namespace_entries().is_empty()
            && self.meta.default_limits().is_empty();
        let Some((_, value)) = stored_defaults.filter(|_| should_restore) else {
            return Ok(());
        };
        let limits = NamespaceLimits::read(&value.ciphertext).text();
        let command = MetaCommand::SetDefaultLimits { limits };
        self.meta.change(request_id, command).await
    }

    /// The node setting that a size limit cannot exceed, with its flag.
    fn ceiling(&self, limit: Limit) -> Option<(u64, &'static str)> {
        match limit {
            Limit::DatabaseBytes => Some((self.sql.max_bytes(), "--database-max-bytes")),
            Limit::FileBytes => Some((self.storage.max_bytes(), "--storage-max-bytes")),
            _ => None,
        }
    }

    /// `None` when the namespace's data group does not respond.
    async fn stored_bytes(&self, caller: SqlCaller<'_>, limit: Limit) -> Option<u64> {
        if limit == Limit::FileBytes {
            return self.storage.used(caller).await.ok();
        }
        let data = self.cluster.data();
        let database = orama_proto::sql::DatabaseId {
            namespace: caller.namespace.clone(),
            created_at: self.meta.namespace(caller.namespace)?.created_at,
        };
        let replicas = data
            .databases(data.group_of(&database).ok()?, RESPONSE_TIMEOUT)
            .await
            .ok()?
            .into_iter()
            .filter(|replica| replica.database == database);
        Some(replicas.map(|replica| replica.bytes).max().unwrap_or(0))
    }

    /// Rejects a size limit above the node's setting. Without `force`, also rejects a limit below the current usage.
    async fn check_size(
        &self,
        request_id: &RequestId,
        namespace: Option<&Namespace>,
        limit: Limit,
        quota: Quota,
        force: bool,
    ) -> Result<(), ApiError> {
        let Some((ceiling, flag)) = self.ceiling(limit) else {
            return Ok(());
        };
        let value = limit.show(quota);
        if quota.amount > ceiling {
            return Err(ApiError::validation(format!(
                "a {limit} limit of {value} is above the nodes' setting of {}: raise {flag} first",
                limit.show(size(ceiling))
            )));
        }
        if force {
            return Ok(());
        }
        let (stored, _) = self.storage_usage.measure(request_id).await;
        for usage in stored {
            let name = usage.id.namespace;
            let applies = match namespace {
                Some(namespace) => name == *namespace,
                None => self.meta.own_limits(&name)[limit].is_none(),
            };
            let stored = match limit {
                Limit::FileBytes => usage.file_bytes,
                _ => usage.database_bytes,
            };
            if applies && stored > quota.amount {
                let message = format!(
                    "a {limit} limit of {value} is below the {} that namespace {name} uses; with --force, its data \
                     is kept but cannot grow",
                    format_usage(limit, stored, quota)
                );
                return Err(ApiError::new(ErrorCode::Conflict, message));
            }
        }
        Ok(())
    }
}

fn size(amount: u64) -> Quota {
    Quota {
        amount,
        period_secs: 1,
    }
}

/// An amount in the notation of its quota. Sizes are rounded up to a readable unit.
fn format_usage(limit: Limit, used: u64, quota: Quota) -> String {
    let is_size = matches!(limit, Limit::DatabaseBytes | Limit::FileBytes);
    let unit = [MIB as u64, KIB as u64]
        .into_iter()
        .find(|unit| is_size && used >= 10 * unit);
    let amount = used.next_multiple_of(unit.unwrap_or(1));
    limit.show(Quota { amount, ..quota })
}

/// A value without a nonce is not encrypted, so a restore copies it unchanged.
fn unencrypted(limits: NamespaceLimits) -> SealedValue {
    SealedValue {
        ciphertext: limits.text().into_bytes(),
        ..SealedValue::flag()
    }
}

/// The command that stores a setting, or removes it.
fn setting(
    namespace: &Namespace,
    name: &str,
    value: Option<SealedValue>,
) -> Result<MetaCommand, ApiError> {
    let namespace = namespace.clone();
    let name = SecretName::parse(name)?;
    Ok(match value {
        Some(value) => MetaCommand::PutSetting {
            namespace,
            name,
            value,
        },
        None => MetaCommand::DeleteSetting { namespace, name },
    })
}
