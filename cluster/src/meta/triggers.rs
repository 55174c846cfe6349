//! Applies the commands for triggers. A trigger belongs to a function's name, not to a version, and is deleted with the
//! last version.

use std::sync::Arc;

use orama_proto::command::MetaResponse;
use orama_proto::trigger::{NewTrigger, TriggerRecord, TriggerSource};
use orama_proto::{FunctionName, Namespace, Timestamp, limits};

use super::apply::{ApplyError, Outcome, check_limit, exists, missing, put, remove};
use super::catalog::{NamespaceContents, Trigger};
use super::keys;
use orama_raft::Change;

/// Finds the function's trigger with this source.
fn find_by_source<'a>(
    contents: &'a NamespaceContents,
    function: &FunctionName,
    source: &TriggerSource,
) -> Option<&'a Arc<Trigger>> {
    let mut all = contents.triggers.values();
    all.find(|existing| existing.record.function == *function && existing.record.source == *source)
}

fn insert(
    contents: &mut NamespaceContents,
    trigger: TriggerRecord,
    changes: &mut Vec<Change>,
) -> Result<(), ApplyError> {
    let key = keys::trigger(&trigger.namespace, &trigger.id);
    put(changes, key, &trigger)?;
    contents.insert_trigger(trigger);
    Ok(())
}

/// Adds a trigger, unless the function already has a trigger with the same source.
pub(super) fn add(
    contents: &mut NamespaceContents,
    trigger: TriggerRecord,
    changes: &mut Vec<Change>,
) -> Outcome {
    let function = contents.functions.get(&trigger.function);
    if function.is_none_or(|f| f.versions.is_empty()) {
        return Err(missing("function", &trigger.function));
    }
    if find_by_source(contents, &trigger.function, &trigger.source).is_some() {
        return Ok(MetaResponse::Unchanged);
    }
    if contents.triggers.contains_key(&trigger.id) {
        return Err(exists("trigger", &trigger.id));
    }
    let count = contents.triggers.len();
    check_limit(
        "triggers of a namespace",
        count,
        limits::TRIGGERS_PER_NAMESPACE,
    )?;
    insert(contents, trigger, changes)?;
    Ok(MetaResponse::Done)
}

/// Removes a trigger of a function.
pub(super) fn delete(
    contents: &mut NamespaceContents,
    namespace: &Namespace,
    function: &FunctionName,
    id: &str,
    changes: &mut Vec<Change>,
) -> Outcome {
    let existing = contents.triggers.get(id);
    if existing.is_none_or(|trigger| trigger.record.function != *function) {
        return Err(missing("trigger", id));
    }
    contents.triggers.remove(id);
    remove(changes, keys::trigger(namespace, id));
    Ok(MetaResponse::Done)
}

/// Checks that replacing a function's triggers keeps the namespace within its limit.
pub(super) fn check_replacement(
    contents: &NamespaceContents,
    function: &FunctionName,
    wanted: &[NewTrigger],
) -> Result<(), ApplyError> {
    let others = contents
        .triggers
        .values()
        .filter(|existing| existing.record.function != *function);
    // `check_limit` tests whether one more item fits, so subtract one from the final count.
    let count = (others.count() + wanted.len()).saturating_sub(1);
    check_limit(
        "triggers of a namespace",
        count,
        limits::TRIGGERS_PER_NAMESPACE,
    )
}

/// Replaces a function's triggers. A trigger with an unchanged source keeps its id.
pub(super) fn replace(
    contents: &mut NamespaceContents,
    namespace: &Namespace,
    function: &FunctionName,
    wanted: Vec<NewTrigger>,
    at: Timestamp,
    changes: &mut Vec<Change>,
) -> Result<(), ApplyError> {
    remove_matching(contents, namespace, function, changes, |existing| {
        !wanted.iter().any(|new| new.source == existing.source)
    });
    for new in wanted {
        if find_by_source(contents, function, &new.source).is_none() {
            let trigger = TriggerRecord {
                id: new.id,
                namespace: namespace.clone(),
                function: function.clone(),
                source: new.source,
                created_at: at,
            };
            insert(contents, trigger, changes)?;
        }
    }
    Ok(())
}

/// Removes the function's triggers that match a predicate.
pub(super) fn remove_matching(
    contents: &mut NamespaceContents,
    namespace: &Namespace,
    function: &FunctionName,
    changes: &mut Vec<Change>,
    should_remove: impl Fn(&TriggerRecord) -> bool,
) {
    contents.triggers.retain(|id, existing| {
        let stays = existing.record.function != *function || !should_remove(&existing.record);
        if !stays {
            remove(changes, keys::trigger(namespace, id));
        }
        stays
    });
}
