//! Changes to deployed functions: roll back, enable, disable, delete.

use orama_proto::command::MetaCommand;
use orama_proto::function::Origin;
use orama_proto::invocation::Principal;
use orama_proto::topology::Release;
use orama_proto::{ApiError, FunctionName, Namespace, RequestId};

use super::prepare::Preparation;
use super::triggers::{TriggersAfter, new_trigger, triggers_after};
use super::{Deployer, Published, Triggers};

impl Deployer {
    /// Publishes a copy of version `to` as the next version, with the triggers that came with it. `None` when
    /// nothing is known of these, or a member of the cluster has a release that cannot bring them back.
    pub async fn rollback(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
        to: u64,
        principal: &Principal,
    ) -> Result<(Published, Option<TriggersAfter>), ApiError> {
        let copy = MetaCommand::RollbackFunction {
            namespace: namespace.clone(),
            name: name.clone(),
            to,
            created_by: principal.wallet().to_owned(),
        };
        // If there is no such version, nothing is prepared and the command returns the error.
        let wanted = self.meta.function(namespace, name, Some(to));
        let Some(wanted) =
            wanted.filter(|_| self.meta.topology().all_know(Release::ATOMIC_DEPLOYS))
        else {
            let version = self.meta.function(namespace, name, Some(to));
            let preparation = version.as_deref().map(Preparation::of);
            let published = self
                .publish_prepared(request_id, preparation.as_slice(), copy)
                .await?;
            return Ok((published.only()?, None));
        };
        let options = &wanted.spec.options;
        let after = options.origin.as_ref().map(|of_version| {
            let present = self.meta.triggers(namespace, Some(name));
            let newest = self.meta.function(namespace, name, None);
            let of_newest = newest.and_then(|newest| newest.spec.options.origin.clone());
            let present = present.iter().map(|trigger| trigger.record.source.clone());
            triggers_after(
                present.collect(),
                &of_newest.unwrap_or_default(),
                of_version,
            )
        });
        let triggers = after.as_ref().map(|after| {
            let all = after.back.iter().chain(&after.stay);
            all.cloned().map(new_trigger).collect::<Vec<_>>()
        });
        self.expect_events_of(namespace, triggers.as_deref())
            .await?;
        let origin = match &options.origin {
            Some(of_version) => Origin {
                by: self.label(namespace, principal),
                ..of_version.clone()
            },
            // The triggers stay as they are, and so are those of the copy.
            None => self.origin(namespace, name, principal, &Triggers::default()),
        };
        let command = MetaCommand::DeployFunctionWith {
            deploy: Box::new(copy),
            options: options.with_origin(&origin).text().to_owned(),
            triggers,
        };
        let published = self
            .publish_prepared(request_id, &[Preparation::of(&wanted)], command)
            .await?;
        Ok((published.only()?, after))
    }

    /// Lets a disabled function run again. Returns how many events wait for it, if they can be counted.
    pub async fn enable(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
    ) -> Result<Option<u64>, ApiError> {
        if let Some(version) = self.meta.function(namespace, name, None) {
            self.prepare_everywhere(&Preparation::of(&version)).await;
        }
        // A function can be enabled while its database cannot be read.
        let waiting = self.events.waiting(namespace, name).await.ok();
        let command = MetaCommand::SetFunctionEnabled {
            namespace: namespace.clone(),
            name: name.clone(),
            enabled: true,
        };
        self.meta.change(request_id, command).await?;
        Ok(waiting)
    }

    /// Disables a function. Returns how many events wait for it; `None` when its events are thrown away, because
    /// that was asked for or a member of the cluster has a release that cannot do otherwise.
    pub async fn disable(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
        discard: bool,
    ) -> Result<Option<u64>, ApiError> {
        let (namespace, name) = (namespace.clone(), name.clone());
        // Older members throw the events away, and cannot read the command that says otherwise.
        if discard || !self.meta.topology().all_know(Release::EVENT_COUNTS) {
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
        let waiting = self.events.waiting(&namespace, &name).await;
        waiting.map(Some).map_err(|mut error| {
            let known = "the function is disabled; its pending events could not be counted";
            error.message = format!("{known}: {}", error.message);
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
        if let Some(next) = self.answers_without(namespace, name, version) {
            self.prepare_everywhere(&next).await;
        }
        let command = MetaCommand::DeleteFunction {
            namespace: namespace.clone(),
            name: name.clone(),
            version,
        };
        self.meta.change(request_id, command).await?;
        self.events.function_deleted(namespace);
        Ok(())
    }

    /// What the version needs that calls run after `version` is deleted, if it is the current one.
    fn answers_without(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Option<Preparation> {
        // Versions are sorted newest first.
        let versions = self.meta.versions(namespace, name)?;
        match versions.as_slice() {
            [latest, next, ..] if Some(latest.version) == version => Some(Preparation::of(next)),
            _ => None,
        }
    }
}
