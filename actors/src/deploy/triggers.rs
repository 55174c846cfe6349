//! Computes how deploys and rollbacks change a function's triggers, and records the origin of each version.
//!
//! Triggers belong to a function's name. Each version records the triggers that were deployed with it, so that a
//! rollback can distinguish them from manually added triggers.

use orama_proto::function::Origin;
use orama_proto::invocation::Principal;
use orama_proto::trigger::{NewTrigger, TriggerSource};
use orama_proto::{ApiError, FunctionName, Namespace};

use super::{Deployer, Triggers};
use crate::events::check_trigger;

impl Deployer {
    /// The triggers of a function after a deploy. Existing triggers are kept if the deploy does not mention their kind.
    pub(super) fn wanted_triggers(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        wanted: Triggers,
    ) -> Result<Option<Vec<NewTrigger>>, ApiError> {
        if wanted == Triggers::default() {
            return Ok(None);
        }
        let existing = self.meta.triggers(namespace, Some(function));
        let existing_of_kind = |is_topic: bool| {
            let sources = existing.iter().map(|trigger| trigger.record.source.clone());
            sources.filter(move |s| matches!(s, TriggerSource::Topic(_)) == is_topic)
        };
        let mut sources: Vec<TriggerSource> = match wanted.topics {
            Some(topics) => topics.into_iter().map(TriggerSource::Topic).collect(),
            None => existing_of_kind(true).collect(),
        };
        match wanted.schedules {
            Some(schedules) => sources.extend(schedules.into_iter().map(TriggerSource::Schedule)),
            None => sources.extend(existing_of_kind(false)),
        }
        // Existing triggers are not validated again, because the rules may have become stricter.
        let is_new =
            |source: &&TriggerSource| !existing.iter().any(|t| t.record.source == **source);
        sources.iter().filter(is_new).try_for_each(check_trigger)?;
        Ok(Some(sources.into_iter().map(new_trigger).collect()))
    }

    /// Activates the namespace's queue if the function will have triggers.
    pub(super) async fn activate_queue_for(
        &self,
        namespace: &Namespace,
        triggers: Option<&[NewTrigger]>,
    ) -> Result<(), ApiError> {
        match triggers {
            None | Some([]) => Ok(()),
            Some(_) => self.events.queue().expect_events(namespace).await,
        }
    }

    /// The origin to record in a new version. Triggers that the deploy does not mention are copied from the previous
    /// version's origin or, if it has none, from the function's current triggers.
    pub(super) fn origin(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        principal: &Principal,
        triggers: &Triggers,
    ) -> Origin {
        let previous = self
            .meta
            .function(namespace, function, None)
            .and_then(|previous| previous.spec.options.origin.clone())
            .unwrap_or_else(|| {
                let existing = self.meta.triggers(namespace, Some(function));
                let mut topics = Vec::new();
                let mut schedules = Vec::new();
                for trigger in existing {
                    match trigger.record.source.clone() {
                        TriggerSource::Topic(topic) => topics.push(topic),
                        TriggerSource::Schedule(schedule) => schedules.push(schedule),
                    }
                }
                Origin {
                    topics: Some(topics).filter(|topics| !topics.is_empty()),
                    schedules: Some(schedules).filter(|schedules| !schedules.is_empty()),
                    ..Origin::default()
                }
            });
        Origin {
            by: self.label(namespace, principal),
            topics: triggers.topics.clone().or(previous.topics),
            schedules: triggers.schedules.clone().or(previous.schedules),
            engine: None,
            bindings: None,
            canary: None,
        }
    }

    /// A credential's display name: the label of an API key, or its id when it has none.
    pub(super) fn label(&self, namespace: &Namespace, principal: &Principal) -> String {
        let Principal::ApiKey { key_id, .. } = principal else {
            return principal.wallet().to_owned();
        };
        let keys = self.meta.api_keys(namespace);
        let key = keys.iter().find(|key| key.id == *key_id);
        let label = key.map(|key| key.label.clone());
        label
            .filter(|label| !label.is_empty())
            .unwrap_or_else(|| key_id.clone())
    }
}

pub(super) fn new_trigger(source: TriggerSource) -> NewTrigger {
    NewTrigger {
        id: orama_proto::time_ordered_id(),
        source,
    }
}

/// How a rollback changes a function's triggers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TriggerChanges {
    /// Triggers of the target version that are restored.
    pub restored: Vec<TriggerSource>,
    /// Triggers that are removed, because they came with the replaced version.
    pub removed: Vec<TriggerSource>,
    /// Triggers that were added manually, or that both versions have.
    pub unchanged: Vec<TriggerSource>,
}

pub(super) fn trigger_changes(
    existing: Vec<TriggerSource>,
    newest: &Origin,
    version: &Origin,
) -> TriggerChanges {
    let wanted: Vec<_> = version.triggers().collect();
    let restored = wanted
        .iter()
        .filter(|source| !existing.contains(source))
        .cloned()
        .collect();
    let (removed, unchanged) = existing.into_iter().partition(|source| {
        newest.triggers().any(|trigger| trigger == *source) && !wanted.contains(source)
    });
    TriggerChanges {
        restored,
        removed,
        unchanged,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rollback_reverts_deployed_triggers_and_keeps_manual_triggers() {
        let topic = |name: &str| TriggerSource::Topic(name.into());
        let origin_with = |topics: &[&str]| Origin {
            topics: Some(topics.iter().map(|name| (*name).to_owned()).collect()),
            ..Origin::default()
        };
        let existing = vec![topic("new"), topic("both"), topic("by-hand")];
        let changes = trigger_changes(
            existing,
            &origin_with(&["new", "both"]),
            &origin_with(&["old", "both"]),
        );
        let expected = TriggerChanges {
            restored: vec![topic("old")],
            removed: vec![topic("new")],
            unchanged: vec![topic("both"), topic("by-hand")],
        };
        assert_eq!(changes, expected);
    }
}
