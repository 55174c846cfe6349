//! Finds the code of a class: the stable version of its function, and the name under which that exports the class.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::Namespace;
use orama_proto::api::NamespaceState;
use orama_proto::durable_objects::ClassId;
use orama_proto::function::FunctionVersion;
use orama_proto::sql::DatabaseId;
use parking_lot::Mutex;

use super::Rejected;
use crate::durable_objects::store::{Class, Store};
use crate::invoke::nested::CallFailure;
use crate::metadata::Metadata;

/// A class is read again after this time, because a deploy may delete it and then fail to publish its version.
const CLASS_TTL: Duration = Duration::from_secs(10);
/// How often a class is read while its function keeps changing.
const READS_MAX: usize = 4;

/// The code that the objects of a class run.
#[derive(Clone)]
pub(super) struct Program {
    pub(super) function: Arc<FunctionVersion>,
    pub(super) class_name: Arc<str>,
}

impl Program {
    fn stable(&self, meta: &Metadata) -> Option<Arc<FunctionVersion>> {
        meta.resolve(&self.function.namespace, &self.function.name, None)
    }

    /// Whether the function may run at all: it is enabled, and its namespace is neither suspended nor being restored.
    pub(super) fn is_allowed(&self, meta: &Metadata) -> bool {
        let namespace = &self.function.namespace;
        self.stable(meta).is_some()
            && !meta.is_suspended(namespace)
            && meta.namespace_state(namespace) != NamespaceState::Restoring
    }

    /// Whether the stable version does not export the class under this name.
    pub(super) fn has_lost_class(&self, meta: &Metadata) -> bool {
        self.stable(meta).is_some_and(|stable| {
            let exported = &stable.spec.options.durable_objects;
            !exported.iter().any(|name| **name == *self.class_name)
        })
    }

    /// Whether new events may still run this version.
    pub(super) fn is_current(&self, meta: &Metadata) -> bool {
        let function = &self.function;
        self.stable(meta)
            .is_some_and(|stable| Arc::ptr_eq(&stable, function))
            && !meta.is_suspended(&function.namespace)
    }
}

/// The parts of a namespace whose change retires its objects.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Environment {
    secrets_version: u64,
    is_restoring: bool,
}

impl Environment {
    pub(super) fn read(meta: &Metadata, namespace: &Namespace) -> Self {
        Self {
            secrets_version: meta.secrets_version(namespace),
            is_restoring: meta.namespace_state(namespace) == NamespaceState::Restoring,
        }
    }
}

struct Cached {
    program: Program,
    read_at: Instant,
}

/// The programs of recently used classes.
pub(super) struct Programs {
    store: Store,
    meta: Metadata,
    cache: Mutex<HashMap<(DatabaseId, ClassId), Cached>>,
}

impl Programs {
    pub(super) fn new(store: Store, meta: Metadata) -> Self {
        Self {
            store,
            meta,
            cache: Mutex::default(),
        }
    }

    pub(super) async fn resolve(
        &self,
        database: &DatabaseId,
        class: ClassId,
    ) -> Result<Program, Rejected> {
        let key = (database.clone(), class);
        if let Some(program) = self.cached(&key) {
            return Ok(program);
        }
        // Boxed, so that the future of every other call stays small.
        let result = Box::pin(self.read(database, class)).await;
        let mut cache = self.cache.lock();
        cache.retain(|other, cached| *other != key && cached.read_at.elapsed() < CLASS_TTL);
        if let Ok(program) = &result {
            let cached = Cached {
                program: program.clone(),
                read_at: Instant::now(),
            };
            cache.insert(key, cached);
        }
        result
    }

    fn cached(&self, key: &(DatabaseId, ClassId)) -> Option<Program> {
        let mut cache = self.cache.lock();
        let cached = cache.get_mut(key)?;
        if cached.read_at.elapsed() >= CLASS_TTL {
            // Other calls use the entry while this one reads.
            cached.read_at = Instant::now();
            return None;
        }
        let program = cached.program.clone();
        drop(cache);
        program.is_current(&self.meta).then_some(program)
    }

    /// A deploy changes classes before it publishes its version. So a row is only valid for a version that was already
    /// stable before the row was read.
    async fn read(&self, database: &DatabaseId, id: ClassId) -> Result<Program, Rejected> {
        let namespace = &database.namespace;
        if self.meta.is_suspended(namespace) {
            let message = format!("namespace {namespace} is suspended: contact the operator");
            return Err(CallFailure::permanent(message).into());
        }
        let mut previous: Option<Arc<FunctionVersion>> = None;
        let mut has_caught_up = false;
        for _ in 0..READS_MAX {
            let index = self.meta.applied_index();
            let class = self
                .store
                .class(database, id)
                .await
                .map_err(|error| {
                    tracing::debug!(%namespace, %error, "a Durable Object class cannot be read");
                    // The call has not started, so its caller tries again, as during any failover.
                    Rejected::NotOwner
                })?
                .ok_or(Rejected::UnknownClass)?;
            match self.program(namespace, &class) {
                Ok(program) => {
                    let function = &program.function;
                    let was_stable = previous.is_some_and(|it| Arc::ptr_eq(&it, function));
                    if was_stable || index == self.meta.applied_index() {
                        return Ok(program);
                    }
                    previous = Some(program.function);
                }
                Err(failure) if has_caught_up => return Err(failure.into()),
                Err(_) => {
                    // This node may not have applied the deploy yet. Without a leader, its own copy decides.
                    let _ = self.meta.catch_up().await;
                    has_caught_up = true;
                }
            }
        }
        Err(CallFailure::retryable("the Durable Object's function is being deployed").into())
    }

    fn program(&self, namespace: &Namespace, class: &Class) -> Result<Program, CallFailure> {
        let name = &class.function;
        let Some(function) = self.meta.resolve(namespace, name, None) else {
            return Err(CallFailure::permanent(format!(
                "the Durable Object class {} cannot run, because its function {name} is disabled or deleted",
                class.name
            )));
        };
        let exported = &function.spec.options.durable_objects;
        let Some(class_name) = exported_name(&class.name, &class.former_names, exported) else {
            return Err(CallFailure::permanent(format!(
                "version {} of function {name} does not export the Durable Object class {}",
                function.version, class.name
            )));
        };
        Ok(Program {
            class_name: class_name.into(),
            function,
        })
    }
}

/// The name under which a version exports a class. After a rollback it is a former name.
fn exported_name<'a>(name: &'a str, former: &'a [String], exported: &[String]) -> Option<&'a str> {
    let mut names = std::iter::once(name).chain(former.iter().map(String::as_str));
    names.find(|name| exported.iter().any(|it| it == name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn current_name_is_preferred_to_a_former_one() {
        let former = ["Old".to_owned()];
        let find = |exported: &[&str]| {
            let exported = Vec::from_iter(exported.iter().map(|it| (*it).to_owned()));
            exported_name("New", &former, &exported)
        };
        assert_eq!(find(&["Old", "New"]), Some("New"));
        assert_eq!(find(&["Other", "Old"]), Some("Old"));
        assert_eq!(find(&["Other"]), None);
    }
}
