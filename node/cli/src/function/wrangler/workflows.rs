//! Translates `workflows`, and the workflows among `exports`.

use std::collections::BTreeMap;

use serde_json::json;

use super::config::Config;
use super::durable_objects::worker_unless_own;
use super::settings::{ExportKind, WorkflowBinding};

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
