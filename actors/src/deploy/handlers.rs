//! Warns of triggers for which a script has no handler.

use orama_proto::trigger::TriggerSource;
use orama_proto::{FunctionName, Namespace};

use super::Deployer;

impl Deployer {
    /// Returns a warning for each trigger that the current version has no handler for. Only scripts declare their
    /// handlers, and only since release 0.2.13.
    pub async fn missing_handlers(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
    ) -> Vec<String> {
        let triggers = self.meta.triggers(namespace, Some(name));
        let function = self.meta.function(namespace, name, None);
        let Some(function) = function.filter(|_| !triggers.is_empty()) else {
            return Vec::new();
        };
        // Skip modules that are not scripts, because loading them might require compiling.
        let origin = function.spec.options.origin.as_ref();
        if origin.is_none_or(|origin| origin.engine.is_none()) {
            return Vec::new();
        }
        let module = self.modules.get(function.wasm_cid).await.ok();
        let Some(script) = module.as_ref().and_then(|module| module.script.as_ref()) else {
            return Vec::new();
        };
        let script = &script.description;
        let warning = |source: &TriggerSource| {
            let (kind, handler) = match source {
                TriggerSource::Topic(_) if script.lacks_message_handler => ("topic", "`message`"),
                TriggerSource::Schedule(_) if script.lacks_schedule_handler => {
                    ("schedule", "`scheduled` or `message`")
                }
                _ => return None,
            };
            let source = source.as_str();
            Some(format!(
                "function {name} is triggered by the {kind} {source:?} but exports no handler {handler}, \
                 so these invocations will fail"
            ))
        };
        let sources = triggers.iter().map(|trigger| &trigger.record.source);
        sources.filter_map(warning).collect()
    }
}
