//! Lists, reads, exports, imports and deletes the objects of a namespace. Reads use committed rows, and wake no object.

mod archive;
mod export;
mod graph;
mod keys;

use orama_proto::api::durable_objects::{
    DurableClass, DurableClassList, DurableObjectDeleted, DurableObjectInfo, DurableObjectPage,
};
use orama_proto::durable_objects::{ObjectId, ObjectKey, validate_classes};
use orama_proto::limits::DURABLE_ALARM_RETRIES_MAX;
use orama_proto::sql::DatabaseId;
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace};

use super::DurableObjects;
use super::ids::Ids;
use super::instances::Maintenance;
use super::store::{
    Alarm, Class, ClassChange, ClassError, ClassSummary, ObjectRow, ObjectSummary, Usage,
};
use crate::database::api_error;
use crate::metadata::Metadata;
pub use archive::IMPORT_MEMORY_BYTES;
pub(super) use export::EXPORTS_PER_NAMESPACE;
pub use export::ObjectExport;

/// A class, by its current name or a former one.
pub struct ClassName {
    pub function: FunctionName,
    pub class: String,
}

/// An object in its class.
pub enum ObjectAddress {
    Id(ObjectId),
    Name(String),
}

/// Which objects of a class are listed.
#[derive(Clone, Copy)]
pub enum ObjectFilter {
    All,
    ExhaustedAlarms,
}

/// The objects of one namespace, for one request.
pub struct ObjectAdmin<'a> {
    objects: &'a DurableObjects,
    meta: &'a Metadata,
    database: DatabaseId,
}

impl<'a> ObjectAdmin<'a> {
    pub async fn open(
        objects: &'a DurableObjects,
        meta: &'a Metadata,
        namespace: Namespace,
    ) -> Result<Self, ApiError> {
        let created_at = meta.namespace_confirmed(&namespace).await?.created_at;
        Ok(Self {
            objects,
            meta,
            database: DatabaseId {
                namespace,
                created_at,
            },
        })
    }

    pub async fn classes(&self) -> Result<DurableClassList, ApiError> {
        let summaries = self
            .objects
            .store
            .class_summaries(&self.database)
            .await
            .map_err(|error| api_error(&error))?;
        let describe = |summary: ClassSummary| DurableClass {
            declared: self.is_declared(&summary.class),
            function: summary.class.function.to_string(),
            class: summary.class.name,
            former_names: summary.class.former_names,
            objects: summary.objects,
            bytes: summary.bytes,
        };
        let classes: Vec<DurableClass> = summaries.into_iter().map(describe).collect();
        Ok(DurableClassList {
            bytes: classes.iter().map(|class| class.bytes).sum(),
            limit_bytes: self.limit_bytes(),
            classes,
        })
    }

    pub async fn list(
        &self,
        name: &ClassName,
        filter: ObjectFilter,
        after: Option<ObjectId>,
        limit: usize,
    ) -> Result<DurableObjectPage, ApiError> {
        let class = self.class(name).await?;
        let store = &self.objects.store;
        let failures_min = match filter {
            ObjectFilter::All => 0,
            ObjectFilter::ExhaustedAlarms => DURABLE_ALARM_RETRIES_MAX + 1,
        };
        let found = store
            .objects(&self.database, class.id, failures_min, after, limit + 1)
            .await
            .map_err(|error| api_error(&error))?;
        let has_more = found.len() > limit;
        let objects = Vec::from_iter(found.into_iter().take(limit).map(describe_object));
        let next = objects.last().filter(|_| has_more).map(|it| it.id.clone());
        Ok(DurableObjectPage { objects, next })
    }

    /// Resolves an address. The object need not have stored anything.
    pub async fn find(
        &self,
        name: &ClassName,
        address: &ObjectAddress,
    ) -> Result<ObjectKey, ApiError> {
        let class = self.class(name).await?;
        let ids = Ids::new(&class.key);
        let id = match address {
            ObjectAddress::Id(id) => {
                let checked = ids.check(*id, None);
                checked
                    .map_err(|_| ApiError::validation("the id does not belong to this class"))?;
                *id
            }
            ObjectAddress::Name(name) => ids.named(name.as_bytes()),
        };
        Ok(ObjectKey {
            class: class.id,
            id,
        })
    }

    pub async fn delete(&self, key: ObjectKey) -> Result<DurableObjectDeleted, ApiError> {
        Ok(DurableObjectDeleted {
            id: key.id.to_string(),
            existed: self.maintain(key, &Maintenance::Delete).await?,
        })
    }

    /// Schedules an exhausted alarm again, with all its retries.
    pub async fn retry_alarm(&self, key: ObjectKey) -> Result<(), ApiError> {
        if !self.row(key).await?.alarm.is_some_and(Alarm::is_exhausted) {
            return Err(ApiError::not_found("the object has no exhausted alarm"));
        }
        self.maintain(key, &Maintenance::RetryAlarm).await.map(drop)
    }

    /// Deletes a class that its function no longer declares, with all its objects.
    pub async fn delete_class(&self, name: &ClassName, is_confirmed: bool) -> Result<(), ApiError> {
        let class = self.class(name).await?;
        let function = &class.function;
        if class.name != name.class {
            return Err(ApiError::validation(format!(
                "{} is a former name: the class is now named {}",
                name.class, class.name
            )));
        }
        // This node may not have applied the latest deploy yet.
        self.meta.catch_up().await?;
        if self.is_declared(&class) {
            let message = format!(
                "function {function} still declares the class {}: deploy a version without it, or delete the \
                 function, first",
                class.name
            );
            return Err(ApiError::new(ErrorCode::Conflict, message));
        }
        if !is_confirmed {
            let message = format!(
                "this would permanently delete all objects of the class: to confirm, add confirm={}",
                class.name
            );
            return Err(ApiError::new(ErrorCode::ConfirmationRequired, message));
        }
        let changes = [ClassChange::Delete {
            name: class.name.clone(),
        }];
        let store = &self.objects.store;
        let changed = store.change_classes(&self.database, function, &[], &changes);
        changed.await.map_err(|error| match error {
            ClassError::Sql(error) => api_error(&error),
            other => ApiError::new(ErrorCode::Conflict, other.to_string()),
        })
    }

    /// Has the object's owner make a change. Returns whether the object had any storage.
    async fn maintain(&self, key: ObjectKey, change: &Maintenance) -> Result<bool, ApiError> {
        let changed = self
            .objects
            .calls
            .maintain(&self.database, key, change)
            .await;
        changed.map_err(|failure| ApiError::new(ErrorCode::ServiceUnavailable, failure.message))
    }

    async fn class(&self, name: &ClassName) -> Result<Class, ApiError> {
        let ClassName { function, class } = name;
        validate_classes([class])?;
        let store = &self.objects.store;
        let found = store.class_by_name(&self.database, function, class).await;
        found.map_err(|error| api_error(&error))?.ok_or_else(|| {
            ApiError::not_found(format!(
                "function {function} has no Durable Object class {class}"
            ))
        })
    }

    async fn row(&self, key: ObjectKey) -> Result<ObjectRow, ApiError> {
        let row = self
            .objects
            .store
            .inspect(&self.database, key)
            .await
            .map_err(|error| api_error(&error))?;
        row.ok_or_else(|| ApiError::not_found("the object has stored nothing"))
    }

    /// A disabled function still declares its classes. After a rollback, it does so under a former name.
    fn is_declared(&self, class: &Class) -> bool {
        let namespace = &self.database.namespace;
        let running = self.meta.resolve(namespace, &class.function, None);
        let latest = self.meta.function(namespace, &class.function, None);
        let is_its_name = |name: &String| *name == class.name || class.former_names.contains(name);
        let mut versions = running.into_iter().chain(latest);
        versions.any(|it| it.spec.options.durable_objects.iter().any(is_its_name))
    }

    /// The room that objects have in an empty database.
    fn limit_bytes(&self) -> u64 {
        self.objects.store.room(&self.database, Usage::default())
    }
}

fn describe_object(object: ObjectSummary) -> DurableObjectInfo {
    let is_exhausted = object.attempts > DURABLE_ALARM_RETRIES_MAX;
    let failures = object.attempts.max(u32::from(object.due != object.alarm));
    DurableObjectInfo {
        id: object.id.to_string(),
        name: object.name,
        bytes: object.bytes,
        alarm: object.alarm.filter(|_| !is_exhausted),
        alarm_failures: failures,
        alarm_retry: object.due.filter(|_| failures > 0 && !is_exhausted),
        exhausted_alarm: object.alarm.filter(|_| is_exhausted),
    }
}
