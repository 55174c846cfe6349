//! Warns of the versions that stay public when their function becomes private.

use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion};

use super::Deployer;

impl Deployer {
    /// Warns once, when a new version looks private but leaves older versions open to anybody.
    pub(super) fn public_versions_warning(&self, function: &FunctionVersion) -> Option<String> {
        let name = &function.name;
        // Versions are sorted newest first.
        let mut older = self.meta.versions(&function.namespace, name)?;
        older.retain(|other| other.version < function.version && other.is_released());
        if !only_looks_private(&function.spec) || only_looks_private(&older.first()?.spec) {
            return None;
        }
        older.retain(|other| other.status == FunctionStatus::Active && is_open(&other.spec));
        if older.is_empty() {
            return None;
        }
        let labels = older.iter().map(|it| format!("{name}@{}", it.version));
        let labels = labels.collect::<Vec<_>>().join(", ");
        let advice = if function.spec.options.wrangler {
            "deploy without `preview_urls = true`"
        } else {
            "deploy with `private_versions: true` in function.yaml"
        };
        Some(format!(
            "{name} is not public, but anybody can still invoke {labels}; to close older versions, {advice}"
        ))
    }
}

/// Whether a version's own settings admit anonymous clients.
fn is_open(spec: &FunctionSpec) -> bool {
    spec.is_public && !spec.is_internal && spec.options.invocable_by.is_empty()
}

/// Whether a version rejects anonymous clients, but has no rule that also covers older versions.
fn only_looks_private(spec: &FunctionSpec) -> bool {
    !is_open(spec) && !spec.options.private_versions && spec.options.invocable_by.is_empty()
}
