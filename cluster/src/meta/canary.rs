//! The rules of canary releases. A running canary is always its function's newest version, and the stable version
//! does not change until the canary ends.

use std::sync::Arc;

use orama_proto::command::{CanaryUpdate, MetaRejection, MetaResponse};
use orama_proto::function::{FunctionOptions, FunctionSpec, FunctionStatus, FunctionVersion};
use orama_proto::{FunctionName, Namespace};

use super::apply::{Applier, Outcome, missing};
use super::catalog::Function;
use super::functions::{add_version, deployed_function};
use super::{MetaStore, triggers};

impl Function {
    pub(super) fn canary(&self) -> Option<&Arc<FunctionVersion>> {
        self.versions.values().next_back().filter(|v| v.is_canary())
    }

    pub(super) fn check_no_canary(&self) -> Result<(), MetaRejection> {
        self.canary().map_or(Ok(()), |canary| {
            let name = &canary.name;
            let version = canary.version;
            Err(MetaRejection::Canary(format!(
                "version {version} of {name} is a running canary: promote or abort it first"
            )))
        })
    }
}

/// Checks that a function may get a new version with these settings.
pub(super) fn check_deploy(
    function: Option<&Function>,
    spec: &FunctionSpec,
) -> Result<(), MetaRejection> {
    function.map_or(Ok(()), Function::check_no_canary)?;
    if spec.options.canary().is_none_or(|it| it.ended_at.is_some()) {
        return Ok(());
    }
    // The gateway applies these before it knows the client, and so before it chooses a version.
    let shared = |spec: &FunctionSpec| {
        let public = spec.is_public;
        let options = &spec.options;
        (public, options.own_auth, options.own_cors, options.site)
    };
    let stable = function.and_then(Function::latest);
    let reason = match stable.filter(|stable| stable.status == FunctionStatus::Active) {
        Some(stable) if shared(&stable.spec) == shared(spec) => return Ok(()),
        Some(_) => "a canary cannot change `public`, `own_auth`, `own_cors` or `site`",
        None => "a canary needs a stable version that is enabled",
    };
    let message = format!("{reason}: deploy this version without a canary");
    Err(MetaRejection::Canary(message))
}

impl Applier<'_> {
    pub(super) fn update_canary(&mut self, update: CanaryUpdate) -> Outcome {
        let namespace = &update.namespace;
        let name = &update.name;
        let version = update.version;
        let options = FunctionOptions::read(update.options);
        let contents = self.catalog.namespace_mut(namespace)?;
        let stored = deployed_function(contents, name)?
            .versions
            .get(&version)
            .ok_or_else(|| missing("version", format!("{name}@{version}")))?;
        if !stored.is_canary() {
            let message = format!("the canary {name}@{version} has already ended");
            return if stored.spec.options.canary_state() == options.canary_state() {
                Ok(MetaResponse::Unchanged)
            } else {
                Err(MetaRejection::Canary(message).into())
            };
        }
        let mut next = FunctionVersion::clone(stored);
        next.spec.options = options;
        next.updated_at = self.at;
        if next.is_aborted() {
            next.status = FunctionStatus::Inactive;
        }
        if let Some(wanted) = update.triggers {
            triggers::check_replacement(contents, name, &wanted)?;
            triggers::replace(contents, namespace, name, wanted, self.at, self.changes)?;
        }
        let record = deployed_function(contents, name)?.record.clone();
        add_version(contents, next, record, self.changes).map(|_| MetaResponse::Done)
    }
}

impl MetaStore {
    /// A function's running canary.
    pub fn canary(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
    ) -> Option<Arc<FunctionVersion>> {
        self.read_function(namespace, name, |f| f.canary().cloned())
    }

    /// Like [`Self::resolve`]. If no version is given, it also returns the running canary.
    pub fn resolve_with_canary(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> (Option<Arc<FunctionVersion>>, Option<Arc<FunctionVersion>>) {
        if version.is_some() {
            return (self.resolve(namespace, name, version), None);
        }
        let both = |f: &Function| Some((Some(f.latest_active()?.clone()), f.canary().cloned()));
        self.read_function(namespace, name, both)
            .unwrap_or_default()
    }

    /// Checks a deploy against the rules of canaries in advance, for dry runs.
    pub fn check_deploy(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        spec: &FunctionSpec,
    ) -> Result<(), MetaRejection> {
        self.read(|catalog| {
            let contents = catalog.contents(namespace);
            check_deploy(contents.and_then(|it| it.functions.get(name)), spec)
        })
    }
}
