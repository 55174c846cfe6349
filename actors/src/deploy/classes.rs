//! Changes the Durable Object classes of functions, as the last step before their versions are published.
//!
//! The classes are in the namespace's database and the versions in the metadata, so no transaction covers both. If
//! publishing fails, the old version still finds a renamed class under its former name.

use orama_cluster::meta::AuditScope;
use orama_proto::command::MetaCommand;
use orama_proto::durable_objects::{AppliedClassChanges, ClassMigrations, ClassRename};
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::Principal;
use orama_proto::sql::DatabaseId;
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, Scope};

use super::{Deployer, FunctionSettings};
use crate::database::api_error;
use crate::durable_objects::migrations::{self, Deletion, Plan};
use crate::durable_objects::store::{ClassError, ClassSummary};
use crate::errors;
use crate::metadata::NamespaceFlag;

/// How often a change is planned again because a deploy on another node changed the classes first.
const REPLANS_MAX: usize = 3;

/// The change to one function's classes, with all that is needed to plan it again.
pub(super) struct ClassUpdate {
    database: DatabaseId,
    function: FunctionName,
    declared: Vec<String>,
    migrations: ClassMigrations,
    has_admin_scope: bool,
    plan: Plan,
}

impl ClassUpdate {
    fn into_applied(self) -> AppliedClassChanges {
        AppliedClassChanges {
            function: self.function.to_string(),
            tags: self.plan.tags,
            created: self.plan.created,
            renamed: self.plan.renamed,
            deleted: self.plan.deleted.into_iter().map(|it| it.name).collect(),
        }
    }
}

impl Deployer {
    /// Returns `None` if the deploy changes nothing. A function without classes or migrations needs no database.
    pub(super) async fn plan_classes(
        &self,
        namespace: &Namespace,
        principal: &Principal,
        function: &FunctionSettings,
    ) -> Result<Option<ClassUpdate>, ApiError> {
        let declared = &function.spec.options.durable_objects;
        if declared.is_empty() && function.class_migrations.is_empty() {
            return Ok(None);
        }
        function.class_migrations.validate()?;
        let mut update = ClassUpdate {
            database: DatabaseId {
                namespace: namespace.clone(),
                created_at: self.meta.existing_namespace(namespace)?.created_at,
            },
            function: function.name.clone(),
            declared: declared.clone(),
            migrations: function.class_migrations.clone(),
            has_admin_scope: principal.has_scope(Scope::Admin),
            plan: Plan::default(),
        };
        update.plan = self.plan_update(&update).await?;
        if function.canary.is_none() {
            return Ok((!update.plan.is_empty()).then_some(update));
        }
        if update.plan.changes.is_empty() {
            // Tags without an effect wait for the next deploy.
            return Ok(None);
        }
        Err(ApiError::validation(format!(
            "a canary cannot add, rename or delete Durable Object classes, because objects run the stable version: \
             deploy this version of {} without a canary",
            function.name
        )))
    }

    async fn plan_update(&self, update: &ClassUpdate) -> Result<Plan, ApiError> {
        let ClassUpdate {
            database, function, ..
        } = update;
        // Tags first: if another deploy commits between the reads, the plan repeats a tag and so cannot be applied.
        let tags = self
            .objects
            .applied_tags(database, function)
            .await
            .map_err(|error| api_error(&error))?;
        let mut classes = self
            .objects
            .classes(database)
            .await
            .map_err(|error| api_error(&error))?;
        classes.retain(|class| class.function == *function);
        migrations::plan(&classes, &tags, &update.declared, &update.migrations)
            .map_err(|error| ApiError::validation(format!("{function}: {error}")))
    }

    /// Rejects deletions that the caller may not make or has not confirmed. The error names all of them.
    pub(super) async fn check_deletions(&self, updates: &[ClassUpdate]) -> Result<(), ApiError> {
        let mut rejected = Vec::new();
        for update in updates {
            for deletion in &update.plan.deleted {
                let is_confirmed = update.migrations.confirm_delete.contains(&deletion.name);
                if !(update.has_admin_scope && is_confirmed) {
                    rejected.push((update, deletion));
                }
            }
        }
        let Some(&(first, deletion)) = rejected.first() else {
            return Ok(());
        };
        if !first.has_admin_scope {
            let message = format!(
                "deleting the Durable Object class {} of {} needs an API key with the scope admin",
                deletion.name, first.function
            );
            return Err(ApiError::new(ErrorCode::Forbidden, message));
        }
        // The error is useful without the sizes too.
        let summaries = self
            .objects
            .class_summaries(&first.database)
            .await
            .unwrap_or_default();
        let mut losses = Vec::new();
        let mut flags = Vec::new();
        for (update, deletion) in rejected {
            losses.push(describe_loss(&update.function, deletion, &summaries));
            flags.push(format!("--delete-class {}", deletion.name));
        }
        let message = format!(
            "this deploy would permanently delete Durable Object classes with the storage and alarms of all their \
             objects: {}. Bindings of other Workers to these classes would fail. Nothing was changed. To confirm, \
             deploy with `{}`",
            losses.join("; "),
            flags.join(" ")
        );
        Err(ApiError::new(ErrorCode::ConfirmationRequired, message))
    }

    /// Rejects a rollback to a version that declares a class which has been deleted.
    pub(super) async fn check_classes_exist(
        &self,
        target: &FunctionVersion,
    ) -> Result<(), ApiError> {
        let namespace = &target.namespace;
        let function = &target.name;
        let current = self.meta.function(namespace, function, None);
        let in_use = current
            .map(|it| it.spec.options.durable_objects.clone())
            .unwrap_or_default();
        for class in &target.spec.options.durable_objects {
            // A declared class cannot be deleted, so most rollbacks work without the database.
            if in_use.contains(class) {
                continue;
            }
            let database = DatabaseId {
                namespace: namespace.clone(),
                created_at: self.meta.existing_namespace(namespace)?.created_at,
            };
            let found = self.objects.class_by_name(&database, function, class).await;
            if found.map_err(|error| api_error(&error))?.is_none() {
                let message = format!(
                    "version {} of {function} declares the Durable Object class {class}, which was deleted with its \
                     objects: deploy that version's source instead, which creates an empty class",
                    target.version
                );
                return Err(ApiError::new(ErrorCode::Conflict, message));
            }
        }
        Ok(())
    }

    /// Applies the updates that precede `command`, in one transaction for each function, and adds them to `applied`.
    pub(super) async fn apply_classes(
        &self,
        updates: Vec<ClassUpdate>,
        command: &MetaCommand,
        applied: &mut Vec<AppliedClassChanges>,
    ) -> Result<(), ApiError> {
        let Some(first) = updates.first() else {
            return Ok(());
        };
        self.check_expected_versions(command).await?;
        let flagged = NamespaceFlag::DURABLE_OBJECTS.set(&self.meta, &first.database.namespace);
        flagged.await.map_err(errors::propose)?;
        for mut update in updates {
            self.apply_update(&mut update).await?;
            if !update.plan.is_empty() {
                applied.push(update.into_applied());
            }
        }
        Ok(())
    }

    /// Fails early where `command` would, so that a deploy that has lost a race deletes nothing.
    async fn check_expected_versions(&self, command: &MetaCommand) -> Result<(), ApiError> {
        let MetaCommand::PublishTogether {
            namespace,
            expected,
            ..
        } = command
        else {
            return Ok(());
        };
        self.meta.catch_up().await?;
        for (name, version) in expected {
            let newest = self.meta.function(namespace, name, None);
            if newest.map_or(0, |newest| newest.version) != *version {
                let message =
                    format!("function {name} was changed by another request; nothing was deployed");
                return Err(ApiError::new(ErrorCode::Conflict, message));
            }
        }
        Ok(())
    }

    async fn apply_update(&self, update: &mut ClassUpdate) -> Result<(), ApiError> {
        let mut replans = 0;
        while !update.plan.is_empty() {
            let ClassUpdate {
                database,
                function,
                plan,
                ..
            } = &*update;
            // Before the change, which may take effect even if the client disconnects.
            audit(function, plan);
            let changed =
                self.objects
                    .change_classes(database, function, &plan.tags, &plan.changes);
            match changed.await {
                Ok(()) => break,
                Err(ClassError::Conflict) if replans < REPLANS_MAX => replans += 1,
                Err(error @ ClassError::Conflict) => {
                    return Err(ApiError::new(ErrorCode::Conflict, error.to_string()));
                }
                Err(error @ ClassError::TooMany) => {
                    return Err(ApiError::validation(error.to_string()));
                }
                Err(ClassError::Sql(error)) => return Err(api_error(&error)),
            }
            update.plan = self.plan_update(update).await?;
            audit(&update.function, &update.plan);
            self.check_deletions(std::slice::from_ref(&*update)).await?;
        }
        Ok(())
    }
}

/// Adds to the error of a deploy that it has changed classes nevertheless.
pub(super) fn note_changes(mut error: ApiError, applied: &[AppliedClassChanges]) -> ApiError {
    if !applied.is_empty() {
        let functions = Vec::from_iter(applied.iter().map(|it| it.function.as_str()));
        error.message += &format!(
            "; the Durable Object classes of {} were already changed, so deploy again",
            functions.join(", ")
        );
    }
    error
}

fn describe_loss(function: &FunctionName, deletion: &Deletion, all: &[ClassSummary]) -> String {
    let Deletion { name, stored_name } = deletion;
    let mut text = format!("{name} of {function}");
    if stored_name != name {
        text += &format!(", which is now named {stored_name}");
    }
    let is_deleted =
        |it: &&ClassSummary| it.class.function == *function && it.class.name == *stored_name;
    if let Some(ClassSummary { objects, bytes, .. }) = all.iter().find(is_deleted) {
        text += &format!(" (objects: {objects}, bytes: {bytes})");
    }
    text
}

/// Puts a function's plan into the request's audit record, in place of an earlier plan.
fn audit(function: &FunctionName, plan: &Plan) {
    let renamed = plan
        .renamed
        .iter()
        .map(|ClassRename { from, to }| format!("{from} to {to}"));
    let deleted = plan.deleted.iter().map(|it| it.name.clone());
    let details = [
        ("classes_created", plan.created.clone()),
        ("classes_renamed", renamed.collect()),
        ("classes_deleted", deleted.collect()),
    ];
    AuditScope::describe(|record| {
        for (kind, classes) in details {
            let key = format!("{kind}.{function}");
            if classes.is_empty() {
                record.details.remove(&key);
            } else {
                record.detail(&key, classes.join(", "));
            }
        }
    });
}
