//! Keeps a deploy from leaving older versions public unnoticed.

use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion};

use super::Deployer;

impl Deployer {
    /// Warns once, when a new version looks private or drops `private_versions`, and older versions are open to anybody.
    pub(super) fn public_versions_warning(&self, function: &FunctionVersion) -> Option<String> {
        let name = &function.name;
        // Versions are sorted newest first.
        let mut older = self.meta.versions(&function.namespace, name)?;
        older.retain(|other| other.version < function.version && other.is_released());
        let spec = &function.spec;
        let previous = &older.first()?.spec;
        let reopens = previous.options.private_versions && !covers_older_versions(spec);
        let becomes_private = only_looks_private(spec) && !only_looks_private(previous);
        if !reopens && !becomes_private {
            return None;
        }
        older.retain(|other| other.status == FunctionStatus::Active && is_open(&other.spec));
        if older.is_empty() {
            return None;
        }
        let labels = older
            .iter()
            .map(|it| format!("{name}@{}", it.version))
            .collect::<Vec<_>>()
            .join(", ");
        let advice = if function.spec.options.has_preview_urls() {
            "deploy without `preview_urls = true`"
        } else {
            "deploy with `private_versions: true` in function.yaml"
        };
        let state = if is_open(spec) {
            "no longer has private versions, so"
        } else {
            "is not public, but"
        };
        Some(format!(
            "{name} {state} anybody can still invoke {labels}; to close older versions, {advice}"
        ))
    }
}

/// Whether a version's own settings admit anonymous clients.
fn is_open(spec: &FunctionSpec) -> bool {
    spec.is_public && !spec.is_internal && spec.options.invocable_by.is_empty()
}

/// Whether a version rejects anonymous clients, but has no rule that also covers older versions.
fn only_looks_private(spec: &FunctionSpec) -> bool {
    !is_open(spec) && !covers_older_versions(spec)
}

fn covers_older_versions(spec: &FunctionSpec) -> bool {
    spec.options.private_versions || !spec.options.invocable_by.is_empty()
}
