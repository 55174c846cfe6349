//! The rules for Wrangler projects, which are public sites without asking for it.

use orama_proto::function::KnownOptions;
use orama_proto::{ApiError, ContentId, ErrorCode, FunctionName, Namespace};

use super::{Deployer, FunctionSettings};
use crate::errors;

impl Deployer {
    /// Makes a Worker private if it serves no requests, which is known only after its top level has run. Otherwise
    /// fails if another function is the site. `pending` is a site that the same deploy publishes.
    pub(super) async fn settle_site(
        &self,
        namespace: &Namespace,
        function: &mut FunctionSettings,
        module: ContentId,
        pending: Option<FunctionName>,
    ) -> Result<(), ApiError> {
        let FunctionSettings { name, spec, .. } = function;
        if !spec.options.is_implicit_site() {
            return Ok(());
        }
        let module = match self.runtime.loaded(&module) {
            Some(loaded) => loaded,
            None => {
                let wasm = self.read_blob(module).await?;
                let prepared = self.runtime.prepare(module, wasm).await;
                prepared.map_err(errors::module_at_deploy)?
            }
        };
        let script = module.script.as_ref();
        if spec.options.pages.is_none() && script.is_some_and(|it| !it.description.reads_request) {
            let mut options = KnownOptions::clone(&spec.options);
            spec.is_public = false;
            options.site = false;
            options.own_auth = false;
            spec.options = options.into();
            return Ok(());
        }
        self.check_site(namespace, name, pending)
    }

    /// Fails if a function other than `name` is the site.
    pub(super) fn check_site(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        pending: Option<FunctionName>,
    ) -> Result<(), ApiError> {
        match pending.or_else(|| self.meta.site(namespace)) {
            Some(site) if site != *name => Err(ApiError::new(
                ErrorCode::Conflict,
                format!(
                    "{name} would replace function {site} as the site of namespace {namespace}. To deploy it beside \
                     {site}, give it a function.yaml with the lines `wrangler: true` and `site: false`. Otherwise \
                     deploy it to a new namespace (`orama namespace create NAME`), or delete {site} first"
                ),
            )),
            _ => Ok(()),
        }
    }
}
