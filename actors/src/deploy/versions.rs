//! Changes to deployed functions: roll back, promote, abort, enable, disable, delete.

use orama_proto::command::{CanaryUpdate, MetaCommand};
use orama_proto::function::{Canary, CanaryState, FunctionVersion, Origin};
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, FunctionName, Namespace, RequestId};

use super::prepare::Preparation;
use super::triggers::{TriggerChanges, new_trigger, trigger_changes};
use super::{Deployer, Published, Triggers};

impl Deployer {
    /// Publishes a copy of version `to` as the next version, and restores its triggers. The trigger changes are `None`
    /// if the version has no record of its triggers. Durable Object classes stay as they are.
    pub async fn rollback(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
        to: u64,
        principal: &Principal,
    ) -> Result<(Published, Option<TriggerChanges>), ApiError> {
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
        if options.is_implicit_site() {
            self.check_site(namespace, name, None)?;
        }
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
        // Going back to one version must not open all the others.
        let stable = self.meta.function(namespace, name, None);
        if stable.is_some_and(|stable| stable.spec.options.private_versions) {
            options = options.with_private_versions();
        }
        let command = MetaCommand::DeployFunctionWith {
            deploy: Box::new(copy),
            options: options.text().to_owned(),
            triggers,
        };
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
    ) -> Result<(), ApiError> {
        if let Some(next) = self.successor_preparation(namespace, name, version) {
            self.prepare_everywhere(&next).await;
        }
        let command = MetaCommand::DeleteFunction {
            namespace: namespace.clone(),
            name: name.clone(),
            version,
        };
        self.meta.change(request_id, command).await?;
        self.events.workflows().function_deleted(namespace);
        Ok(())
    }

    /// If `version` is the current version, returns the preparation of the version that takes over after its deletion.
    fn successor_preparation(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Option<Preparation> {
        // Versions are sorted newest first.
        let mut versions = self.meta.versions(namespace, name)?;
        versions.retain(|version| version.is_released());
        match versions.as_slice() {
            [latest, next, ..] if Some(latest.version) == version => {
                Some(Preparation::for_version(next))
            }
            _ => None,
        }
    }
}
