//! The rules for Wrangler projects, which are public sites without asking for it.

use orama_proto::function::KnownOptions;
use orama_proto::{ApiError, ContentId, ErrorCode, FunctionName, Namespace};

use super::{Deployer, FunctionSettings};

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
        if !(spec.options.wrangler && spec.options.site) {
            return Ok(());
        }
        let module = self.modules.get(module).await.ok();
        let script = module.as_ref().and_then(|module| module.script.as_ref());
        if spec.options.pages.is_none() && script.is_some_and(|it| !it.description.reads_request) {
            let mut options = KnownOptions::clone(&spec.options);
            (spec.is_public, options.site, options.own_auth) = (false, false, false);
            spec.options = options.into();
            return Ok(());
        }
        match pending.or_else(|| self.meta.site(namespace)) {
            Some(site) if site != *name => Err(ApiError::new(
                ErrorCode::Conflict,
                format!(
                    "{name} would replace function {site} as the site of namespace {namespace}; deploy it to a new \
                     namespace (`orama namespace create NAME`), or delete {site} first"
                ),
            )),
            _ => Ok(()),
        }
    }
}
