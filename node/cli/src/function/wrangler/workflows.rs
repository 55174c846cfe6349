//! Translates `workflows`, and the workflows among `exports`.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_proto::limits::{RUN_KEPT_DAYS, RUN_RETENTION_MAX_SECS};
use serde_json::json;

use super::config::Config;
use super::durable_objects::worker_unless_own;
use super::settings::{ExportKind, WorkflowBinding, WorkflowDuration};
use crate::error::{CliError, Result};

const DAY_SECS: f64 = 86_400.0;

fn other_worker(config: &Config, binding: &WorkflowBinding) -> Option<String> {
    worker_unless_own(config, binding.script_name.as_ref()?, None)
}

/// The class of each workflow that this Worker runs, by the workflow's name.
pub(super) fn classes(config: &Config) -> BTreeMap<&str, &str> {
    let mut classes = BTreeMap::new();
    for binding in &config.settings.workflows {
        if other_worker(config, binding).is_none() {
            classes.insert(binding.name.as_str(), binding.class_name.as_str());
        }
    }
    for (class, export) in &config.settings.exports {
        if export.kind == ExportKind::Workflow {
            classes.insert(export.name.as_ref().unwrap_or(class), class);
        }
    }
    classes
}

/// The function's `run_retention`, if any of its workflows has a retention. They share it, so the longest one counts.
pub(super) fn run_retention(config: &Config) -> Result<Option<u64>> {
    let mut declared = Vec::new();
    for binding in &config.settings.workflows {
        if other_worker(config, binding).is_none() {
            declared.push((&binding.name, &binding.default_retention));
        }
    }
    for (class, export) in &config.settings.exports {
        if export.kind == ExportKind::Workflow {
            declared.push((
                export.name.as_ref().unwrap_or(class),
                &export.default_retention,
            ));
        }
    }
    let mut by_workflow = BTreeMap::new();
    for (name, retention) in declared {
        let Some(duration) = &retention.success_retention else {
            continue;
        };
        let invalid = || {
            CliError::Failed(format!(
                "{}: 'success_retention' of the workflow {name:?} must be milliseconds, or a duration such as \"3 days\"",
                config.file.display()
            ))
        };
        by_workflow.insert(name.as_str(), seconds(duration).ok_or_else(invalid)?);
    }
    if by_workflow.is_empty() {
        return Ok(None);
    }
    for name in classes(config).into_keys() {
        by_workflow.entry(name).or_insert(RUN_KEPT_DAYS * 86_400);
    }
    let longest = by_workflow.into_values().max();
    Ok(longest.map(|seconds| seconds.min(RUN_RETENTION_MAX_SECS.into())))
}

/// Rounds up to whole seconds.
fn seconds(duration: &WorkflowDuration) -> Option<u64> {
    let seconds = match duration {
        WorkflowDuration::Millis(millis) => millis / 1000.0,
        WorkflowDuration::Text(text) => {
            let text = text.trim().to_ascii_lowercase();
            let count = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
            let unit = match &text[count.len()..] {
                "" | "ms" | "millisecond" | "milliseconds" => 0.001,
                "s" | "sec" | "second" | "seconds" => 1.0,
                "m" | "min" | "minute" | "minutes" => 60.0,
                "h" | "hour" | "hours" => 3600.0,
                "d" | "day" | "days" => DAY_SECS,
                "week" | "weeks" => 7.0 * DAY_SECS,
                "month" | "months" => 30.0 * DAY_SECS,
                "year" | "years" => 365.25 * DAY_SECS,
                _ => return None,
            };
            count.trim_end().parse::<f64>().ok()? * unit
        }
    };
    let duration = Duration::try_from_secs_f64(seconds).ok()?;
    u64::try_from(duration.as_millis().div_ceil(1000)).ok()
}

/// The JavaScript expression that creates a binding.
pub(super) fn expression(config: &Config, binding: &WorkflowBinding) -> String {
    format!(
        "workflowBinding({})",
        json!({"worker": other_worker(config, binding), "name": binding.name})
    )
}

/// The statements that make `function` run its workflows.
pub(super) fn declarations(config: &Config, function: &str) -> String {
    let classes = classes(config);
    if classes.is_empty() && config.settings.workflows.is_empty() {
        return String::new();
    }
    format!(
        "import {{ declareWorkflows, workflowBinding }} from \"./bindings/workflow-binding.js\";\n\
         declareWorkflows({}, {});\n",
        json!(function),
        json!(classes)
    )
}

#[cfg(test)]
mod tests {
    use super::super::manifest;
    use super::super::tests::directory;
    use super::*;

    #[test]
    fn the_longest_retention_of_a_workers_own_workflows_counts() {
        let own = |name: &str, retention: serde_json::Value| {
            let retention = json!({"success_retention": retention});
            json!({"binding": name, "name": name, "class_name": "Flow", "default_retention": retention})
        };
        let without = json!({"binding": "c", "name": "c", "class_name": "Flow"});
        let foreign =
            json!({"binding": "d", "name": "d", "class_name": "Flow", "script_name": "other"});
        for (workflows, expected) in [
            (json!([without]), None),
            (json!([own("a", json!(1500)), foreign]), Some(2)),
            (
                json!([own("a", json!("1 hour")), own("b", json!(1500))]),
                Some(3600),
            ),
            (
                json!([own("a", json!("1 hour")), without]),
                Some(7 * 86_400),
            ),
        ] {
            let file = json!({"name": "shop", "main": "a.js", "workflows": workflows});
            let dir = directory(&[("wrangler.json", &file.to_string())]);
            let config = Config::find(dir.path(), None).unwrap().unwrap();
            assert!(config.findings.warnings.is_empty(), "{file}");
            let options = manifest(&config, "", None).unwrap().spec.options;
            assert_eq!(options.run_retention, expected, "{file}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_duration_means_the_same_in_every_unit(hours in 0_u32..1000, other: String) {
            let expected = Some(u64::from(hours) * 3600);
            for text in [format!("{hours} hours"), format!(" {}Min", hours * 60), format!("{}", hours * 3_600_000)] {
                assert_eq!(seconds(&WorkflowDuration::Text(text)), expected);
            }
            assert_eq!(seconds(&WorkflowDuration::Millis(f64::from(hours) * 3.6e6)), expected);
            assert_eq!(seconds(&WorkflowDuration::Millis(-1.0 - f64::from(hours))), None);
            assert_eq!(seconds(&WorkflowDuration::Text(format!("{other} fortnights"))), None);
        }
    }
}
