//! Reads the limits of namespaces. A namespace's overrides are stored in its settings, and the cluster-wide defaults
//! under a separate metadata key.

use std::sync::Arc;

use orama_proto::Namespace;
use orama_proto::quotas::{LIMITS_SETTING, Limit, NamespaceLimits, SUSPENDED_SETTING};

use super::catalog::{Catalog, NamespaceContents};
use super::{MetaStore, NamespaceEntry, RESTORING};

/// A namespace that has a limit or is suspended.
pub struct LimitedNamespace {
    pub entry: Arc<NamespaceEntry>,
    /// The namespace's own limits, merged with the defaults.
    pub limits: NamespaceLimits,
    pub suspended: bool,
}

impl NamespaceContents {
    fn limits(&self) -> NamespaceLimits {
        let stored = self.settings.get(LIMITS_SETTING);
        stored.map_or_else(NamespaceLimits::default, |value| {
            NamespaceLimits::read(&value.ciphertext)
        })
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.settings.contains_key(SUSPENDED_SETTING)
    }
}

impl Catalog {
    fn default_limits(&self) -> NamespaceLimits {
        let stored = self.default_limits.as_deref();
        stored.map_or_else(NamespaceLimits::default, |text| {
            NamespaceLimits::read(text.as_bytes())
        })
    }
}

impl MetaStore {
    /// The limits of namespaces that do not override them.
    pub fn default_limits(&self) -> NamespaceLimits {
        self.read(Catalog::default_limits)
    }

    /// The limits that are set for this namespace, without the defaults.
    pub fn own_limits(&self, namespace: &Namespace) -> NamespaceLimits {
        self.read_namespace(namespace, NamespaceContents::limits)
    }

    pub fn is_suspended(&self, namespace: &Namespace) -> bool {
        self.read_namespace(namespace, NamespaceContents::is_suspended)
    }

    /// A namespace's size limit in bytes, capped at the node's `ceiling`. During a restore neither applies, because
    /// the data may exceed a limit that was set later.
    pub fn size_limit(&self, namespace: &Namespace, limit: Limit, ceiling: u64) -> u64 {
        /// Half of the largest size of an SQLite file.
        const RESTORE_BYTES_MAX: u64 = 8 << 40;
        self.read(|catalog| {
            let Some(contents) = catalog.contents(namespace) else {
                return ceiling;
            };
            if contents.settings.contains_key(RESTORING) {
                return ceiling.max(RESTORE_BYTES_MAX);
            }
            let quota = contents.limits().or(catalog.default_limits()).quota(limit);
            quota.map_or(ceiling, |quota| quota.amount.min(ceiling))
        })
    }

    pub fn limited_namespaces(&self) -> Vec<LimitedNamespace> {
        self.read(|catalog| {
            let defaults = catalog.default_limits();
            let limited = catalog.namespaces.values().filter_map(|contents| {
                let limits = contents.limits().or(defaults);
                let suspended = contents.is_suspended();
                (suspended || !limits.is_empty()).then(|| LimitedNamespace {
                    entry: Arc::clone(&contents.entry),
                    limits,
                    suspended,
                })
            });
            limited.collect()
        })
    }
}
