//! Changes to deployed functions: roll back, promote, abort, enable, disable, delete.

use std::sync::Arc;

use orama_proto::api::RollbackRequest;
use orama_proto::command::{CanaryUpdate, MetaCommand};
use orama_proto::function::{
    Canary, CanaryState, FunctionSpec, FunctionStatus, FunctionVersion, Origin,
};
use orama_proto::invocation::Principal;
use orama_proto::topology::Release;
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, RequestId};

use super::prepare::Preparation;
use super::site::OtherFunctions;
use super::triggers::{TriggerChanges, new_trigger, trigger_changes};
use super::{Deployer, Published, Triggers};

impl Deployer {
    /// Publishes a copy of a version as the next version, and restores its triggers. The trigger changes are `None`
    /// if the version has no record of its triggers. Durable Object classes stay as they are, and a disabled function
    /// stays disabled.
    pub async fn rollback(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
        request: &RollbackRequest,
        principal: &Principal,
    ) -> Result<(Published, Option<TriggerChanges>), ApiError> {
        let to = request.version;
        self.meta.catch_up().await?;
        self.check_current(namespace, name, request.if_version)?;
        let copy = MetaCommand::RollbackFunction {
            namespace: namespace.clone(),
            name: name.clone(),
            to,
            created_by: principal.wallet().to_owned(),
        };
        // If there is no such version, nothing is prepared and the command returns the error.
        let Some(target) = self.meta.function(namespace, name, Some(to)) else {
            let published = self
                .publish_prepared(request_id, &[], Vec::new(), copy, &self.cluster.voters())
                .await?;
            return Ok((published.into_single()?, None));
        };
        let options = &target.spec.options;
        let stable = self.meta.function(namespace, name, None);
        if let Some(stable) = stable.as_ref().filter(|_| !request.widen_access) {
            let remedy = format!(
                "if that is intended, run `orama function rollback {name} {to} --widen-access`"
            );
            check_access(stable, &target, &remedy)?;
        }
        self.check_site(namespace, name, options, &OtherFunctions::default())?;
        self.check_classes_exist(&target).await?;
        let queue = self.events.queue();
        queue.check_consumers(namespace, name, &options.queue_consumers)?;
        let changes = options.origin.as_ref().map(|target_origin| {
            let existing = self.meta.triggers(namespace, Some(name));
            let newest = self.meta.function(namespace, name, None);
            let newest_origin = newest.and_then(|newest| newest.spec.options.origin.clone());
            let existing = existing.iter().map(|trigger| trigger.record.source.clone());
            trigger_changes(
                existing.collect(),
                &newest_origin.unwrap_or_default(),
                target_origin,
            )
        });
        let triggers = changes.as_ref().map(|changes| {
            let sources = changes.restored.iter().chain(&changes.unchanged);
            sources.cloned().map(new_trigger).collect::<Vec<_>>()
        });
        self.activate_queue_for(namespace, triggers.as_deref())
            .await?;
        let origin = match &options.origin {
            Some(target_origin) => Origin {
                by: self.label(namespace, principal),
                canary: None,
                ..target_origin.clone()
            },
            // The triggers do not change, and are recorded as the copy's triggers.
            None => self.origin(namespace, name, principal, &Triggers::default()),
        };
        let mut options = options.with_origin(&origin);
        // During an upgrade, nodes of 0.3.23 would otherwise open the older versions.
        if stable.is_some_and(|stable| stable.spec.options.private_versions) {
            options = options.with_private_versions();
        }
        let deploy = MetaCommand::DeployFunctionWith {
            deploy: Box::new(copy),
            options: options.text().to_owned(),
            triggers,
        };
        let command = self.guarded(namespace, name, request.if_version, deploy);
        let published = self
            .publish_prepared(
                request_id,
                &[Preparation::for_version(&target)],
                Vec::new(),
                command,
                &self.cluster.voters(),
            )
            .await?;
        Ok((published.into_single()?, changes))
    }

    /// Makes a rollback or a delete depend on the function's state at the moment when it is applied. Nodes of 0.3.23
    /// cannot do that, so during an upgrade only [`Self::check_current`] protects an enabled function.
    fn guarded(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        if_version: Option<u64>,
        command: MetaCommand,
    ) -> MetaCommand {
        let would_enable =
            command.rolled_back().is_some() && self.meta.resolve(namespace, name, None).is_none();
        if !would_enable && !self.cluster.topology().all_nodes_support(Release::V0_4) {
            return command;
        }
        MetaCommand::PublishTogether {
            namespace: namespace.clone(),
            expected: Vec::from_iter(if_version.map(|version| (name.clone(), version))),
            versions: vec![command],
        }
    }

    /// Fails unless `expected` is the current version. Its error comes before those that the newer version causes.
    fn check_current(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        expected: Option<u64>,
    ) -> Result<(), ApiError> {
        match (expected, self.meta.function(namespace, name, None)) {
            (Some(expected), Some(current)) if current.version != expected => {
                let message = format!(
                    "the current version of {name} is now {}, not {expected}; nothing was changed",
                    current.version
                );
                Err(ApiError::new(ErrorCode::Conflict, message))
            }
            _ => Ok(()),
        }
    }

    /// Gives a running canary a new state.
    pub async fn update_canary(
        &self,
        request_id: &RequestId,
        version: &FunctionVersion,
        canary: Canary,
    ) -> Result<(), ApiError> {
        let namespace = &version.namespace;
        let name = &version.name;
        let options = &version.spec.options;
        let mut origin = options.origin.clone().unwrap_or_default();
        let mut triggers = None;
        if canary.state == CanaryState::Promoted && version.is_canary() {
            let queue = self.events.queue();
            queue.check_consumers(namespace, name, &options.queue_consumers)?;
            let stable = self.meta.function(namespace, name, None);
            let old = stable
                .and_then(|stable| stable.spec.options.origin.clone())
                .unwrap_or_default();
            let new = origin.clone();
            // An origin inherits the lists that its deploy did not mention, so only a changed list is applied.
            let changed = Triggers {
                topics: new.topics.filter(|_| origin.topics != old.topics),
                schedules: new.schedules.filter(|_| origin.schedules != old.schedules),
            };
            triggers = self.wanted_triggers(namespace, name, changed)?;
            self.activate_queue_for(namespace, triggers.as_deref())
                .await?;
        }
        origin.canary = Some(canary);
        let command = MetaCommand::UpdateCanary(CanaryUpdate {
            namespace: namespace.clone(),
            name: name.clone(),
            version: version.version,
            options: options.with_origin(&origin).text().to_owned(),
            triggers,
        });
        self.meta.change(request_id, command).await
    }

    /// Lets a disabled function run again. Returns how many events wait for it, if they can be counted.
    pub async fn enable(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
    ) -> Result<Option<u64>, ApiError> {
        if let Some(version) = self.meta.function(namespace, name, None) {
            if version.status != FunctionStatus::Active {
                self.check_site(
                    namespace,
                    name,
                    &version.spec.options,
                    &OtherFunctions::default(),
                )?;
            }
            self.prepare_everywhere(&Preparation::for_version(&version))
                .await;
        }
        // Ignore errors, so that a function can be enabled even if its database is unavailable.
        let waiting = self.events.queue().waiting(namespace, name).await.ok();
        let command = MetaCommand::SetFunctionEnabled {
            namespace: namespace.clone(),
            name: name.clone(),
            enabled: true,
        };
        self.meta.change(request_id, command).await?;
        Ok(waiting)
    }

    /// Disables a function, and returns how many events wait for it. Returns `None` if its events are discarded.
    pub async fn disable(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
        discard: bool,
    ) -> Result<Option<u64>, ApiError> {
        let namespace = namespace.clone();
        let name = name.clone();
        if discard {
            let command = MetaCommand::SetFunctionEnabled {
                namespace,
                name,
                enabled: false,
            };
            return self.meta.change(request_id, command).await.map(|()| None);
        }
        let command = MetaCommand::PauseFunction {
            namespace: namespace.clone(),
            name: name.clone(),
        };
        self.meta.change(request_id, command).await?;
        let waiting = self.events.queue().waiting(&namespace, &name).await;
        waiting.map(Some).map_err(|mut error| {
            let context = "the function is disabled; its pending events could not be counted";
            error.message = format!("{context}: {}", error.message);
            error
        })
    }

    /// Deletes a function or one version.
    pub async fn delete_function(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
        if_version: Option<u64>,
    ) -> Result<(), ApiError> {
        if version.is_some() || if_version.is_some() {
            self.meta.catch_up().await?;
        }
        self.check_current(namespace, name, if_version)?;
        if let Some((current, next)) = self.succession(namespace, name, version) {
            let remedy = format!(
                "it would take over. Delete it first, or run `orama function rollback {name} {} --widen-access`",
                next.version
            );
            check_access(&current, &next, &remedy)?;
            if !current.spec.options.site {
                self.check_site(
                    namespace,
                    name,
                    &next.spec.options,
                    &OtherFunctions::default(),
                )?;
            }
            self.prepare_everywhere(&Preparation::for_version(&next))
                .await;
        }
        let command = MetaCommand::DeleteFunction {
            namespace: namespace.clone(),
            name: name.clone(),
            version,
        };
        let command = match if_version {
            Some(_) => self.guarded(namespace, name, if_version, command),
            None => command,
        };
        self.meta.change(request_id, command).await?;
        self.events.workflows().function_deleted(namespace);
        Ok(())
    }

    /// If `version` is the current version, returns it and the version that takes over after its deletion.
    fn succession(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Option<(Arc<FunctionVersion>, Arc<FunctionVersion>)> {
        // Versions are sorted newest first.
        let mut versions = self.meta.versions(namespace, name)?;
        versions.retain(|version| version.is_released());
        match versions.as_slice() {
            [latest, next, ..] if Some(latest.version) == version => {
                Some((Arc::clone(latest), Arc::clone(next)))
            }
            _ => None,
        }
    }
}

/// Fails if an older version admits callers whom the current one rejects.
fn check_access(
    current: &FunctionVersion,
    older: &FunctionVersion,
    remedy: &str,
) -> Result<(), ApiError> {
    let Some(difference) = wider_access(&current.spec, &older.spec) else {
        return Ok(());
    };
    let message = format!(
        "version {} of {} {difference}, unlike the current version {}: {remedy}",
        older.version, older.name, current.version
    );
    Err(ApiError::new(ErrorCode::Conflict, message))
}

fn wider_access(current: &FunctionSpec, older: &FunctionSpec) -> Option<&'static str> {
    let listed = &current.options.invocable_by;
    let older_listed = &older.options.invocable_by;
    let has_other_callers =
        older_listed.is_empty() || older_listed.iter().any(|it| !listed.contains(it));
    if !listed.is_empty() {
        has_other_callers.then_some("admits callers that `invocable_by` no longer lists")
    } else if older.is_internal || !older_listed.is_empty() {
        None
    } else if current.is_internal {
        Some("is not internal")
    } else {
        (older.is_public && !current.is_public).then_some("is public")
    }
}
