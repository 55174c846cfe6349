//! Finds triggers and queues for which a script has no handler.

use orama_proto::function::{FunctionSpec, FunctionVersion};
use orama_proto::trigger::TriggerSource;
use orama_proto::{ApiError, ContentId, FunctionName, Namespace};

use super::Deployer;

impl Deployer {
    /// Rejects a consumer that would fail on every message. The module must be loaded.
    pub(super) fn check_queue_handler(
        &self,
        spec: &FunctionSpec,
        module: &ContentId,
    ) -> Result<(), ApiError> {
        let module = self.runtime.loaded(module);
        let script = module.as_ref().and_then(|module| module.script.as_ref());
        if let Some(consumer) = spec.options.queue_consumers.first()
            && script.is_some_and(|script| script.description.lacks_queue_handler)
        {
            return Err(ApiError::validation(format!(
                "the function consumes queue {:?} but exports no handler `queue`: add the handler, or remove the \
                 queue from `queues.consumers`",
                consumer.queue
            )));
        }
        Ok(())
    }

    /// Returns a warning for each handler of a Worker that no event reaches. The module must be loaded.
    pub(super) fn uncalled_handlers(&self, function: &FunctionVersion) -> Vec<String> {
        let module = self.runtime.loaded(&function.wasm_cid);
        let script = module.as_ref().and_then(|module| module.script.as_ref());
        let Some(script) = script.filter(|_| function.spec.options.reports_uncalled_handlers())
        else {
            return Vec::new();
        };
        let name = &function.name;
        let warning = |handler: &String| {
            format!("function {name} exports the handler `{handler}`, which Orama never calls")
        };
        let handlers = &script.description.uncalled_handlers;
        handlers.iter().map(warning).collect()
    }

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
