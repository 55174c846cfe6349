//! Resolves a binding to its class, for callers. Classes change only with a deploy, so they are cached by version.

use std::sync::Arc;

use hashlink::LruCache;
use orama_cluster::MetaStore;
use orama_proto::durable_objects::ClassId;
use orama_proto::function::{Compatibility, FunctionVersion};
use orama_proto::invocation::Principal;
use orama_proto::sql::DatabaseId;
use orama_proto::{FunctionName, Namespace, Timestamp};
use parking_lot::Mutex;
use prometheus::{IntCounter, Registry};
use tokio::sync::OnceCell;

use super::ids::Ids;
use super::store::Store;
use crate::invoke::worker::check_invocable_by;

const CACHED_MAX: usize = 4_096;

orama_proto::metrics! {
    struct Metrics {
        /// Reads of a Durable Object class that was not among the 4,096 which a node caches for callers.
        reads: IntCounter("orama_durable_object_class_reads_total"),
    }
}

/// A class, as a running function names it.
pub(super) struct Binding {
    pub(super) caller: Arc<FunctionVersion>,
    pub(super) principal: Arc<Principal>,
    /// The function that exports the class.
    pub(super) function: FunctionName,
    pub(super) class: String,
}

impl Binding {
    fn key(&self) -> Key {
        Key {
            namespace: self.caller.namespace.clone(),
            function: self.function.clone(),
            class: self.class.clone(),
        }
    }
}

pub(super) struct BoundClass {
    pub(super) database: DatabaseId,
    pub(super) id: ClassId,
    pub(super) ids: Ids,
    /// Whether the class is known not to be a script's, so that arguments must be JSON.
    pub(super) takes_json: bool,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ClassError {
    #[error("the function \"{0}\" of this Durable Object class is disabled or does not exist")]
    NoFunction(FunctionName),
    #[error("the function \"{function}\" has no Durable Object class {class:?}")]
    NoClass {
        function: FunctionName,
        class: String,
    },
    #[error("{0}")]
    NotInvocable(String),
    #[error("the Durable Object class cannot be read, because the database is unavailable")]
    Unavailable,
}

#[derive(PartialEq, Eq, Hash)]
struct Key {
    namespace: Namespace,
    function: FunctionName,
    class: String,
}

/// Identifies a function's stable version.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Version {
    number: u64,
    /// A function that is deleted and deployed again repeats numbers.
    created_at: Timestamp,
    /// A namespace that is restored from a backup repeats versions, but has another database.
    namespace_created_at: Timestamp,
}

/// Concurrent callers share one read.
type Slot = Arc<OnceCell<Arc<BoundClass>>>;

struct Cache(Mutex<LruCache<Key, (Version, Slot)>>);

impl Cache {
    /// The slot of a class. It is empty if it was last used with another version.
    fn slot(&self, key: Key, version: Version) -> Slot {
        let mut slots = self.0.lock();
        if let Some((cached, slot)) = slots.get(&key)
            && *cached == version
        {
            return Arc::clone(slot);
        }
        let slot = Slot::default();
        slots.insert(key, (version, Arc::clone(&slot)));
        slot
    }
}

pub(super) struct Classes {
    store: Store,
    meta: MetaStore,
    cache: Cache,
    metrics: Metrics,
}

impl Classes {
    pub(super) fn new(
        store: Store,
        meta: MetaStore,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self {
            store,
            meta,
            cache: Cache(Mutex::new(LruCache::new(CACHED_MAX))),
            metrics: Metrics::register(registry)?,
        })
    }

    /// Finds the class, and checks that the caller may invoke the stable version of its function.
    pub(super) async fn resolve(&self, binding: &Binding) -> Result<Arc<BoundClass>, ClassError> {
        let caller = &binding.caller;
        let stable = self
            .meta
            .resolve(&caller.namespace, &binding.function, None);
        let no_function = || ClassError::NoFunction(binding.function.clone());
        let stable = stable.ok_or_else(no_function)?;
        check_invocable_by(&stable, &binding.principal, Some(&caller.name))
            .map_err(|error| ClassError::NotInvocable(error.message))?;
        let namespace = self.meta.namespace(&caller.namespace);
        let version = Version {
            number: stable.version,
            created_at: stable.created_at,
            namespace_created_at: namespace.ok_or_else(no_function)?.created_at,
        };
        let slot = self.cache.slot(binding.key(), version);
        // Only the module tells the language, and a caller's node need not have it. But a script's classes need this mode.
        let takes_json = stable.spec.options.compatibility != Compatibility::Workers;
        let read = || Box::pin(self.read(binding, version, takes_json));
        let class = slot.get_or_try_init(read).await;
        if let Err(ClassError::NoClass { .. }) = class {
            // Otherwise unknown names would push the classes of other tenants out of the cache.
            self.forget(binding);
        }
        class.cloned()
    }

    /// Drops a cached class that its owner does not know.
    pub(super) fn forget(&self, binding: &Binding) {
        self.cache.0.lock().remove(&binding.key());
    }

    async fn read(
        &self,
        binding: &Binding,
        version: Version,
        takes_json: bool,
    ) -> Result<Arc<BoundClass>, ClassError> {
        let namespace = &binding.caller.namespace;
        let function = &binding.function;
        let database = DatabaseId {
            namespace: namespace.clone(),
            created_at: version.namespace_created_at,
        };
        self.metrics.reads.inc();
        let class = self
            .store
            .class_by_name(&database, function, &binding.class)
            .await
            .map_err(|error| {
                tracing::debug!(%namespace, %error, "a Durable Object class cannot be read");
                ClassError::Unavailable
            })?
            .ok_or_else(|| ClassError::NoClass {
                function: function.clone(),
                class: binding.class.clone(),
            })?;
        Ok(Arc::new(BoundClass {
            database,
            id: class.id,
            ids: Ids::new(&class.key),
            takes_json,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_is_shared_until_the_version_changes_or_it_is_pushed_out() {
        let cache = Cache(Mutex::new(LruCache::new(1)));
        let slot = |class: &str, created_at| {
            let key = Key {
                namespace: Namespace::parse("shop").unwrap(),
                function: FunctionName::parse("cart").unwrap(),
                class: class.to_owned(),
            };
            let version = Version {
                number: 1,
                created_at: Timestamp(created_at),
                namespace_created_at: Timestamp(0),
            };
            cache.slot(key, version)
        };
        let first = slot("Cart", 1);
        assert!(Arc::ptr_eq(&first, &slot("Cart", 1)));
        let redeployed = slot("Cart", 2);
        assert!(!Arc::ptr_eq(&first, &redeployed));
        slot("Other", 2);
        assert!(!Arc::ptr_eq(&redeployed, &slot("Cart", 2)));
    }
}
