//! Keeps a namespace's host with the function that serves it.

use orama_proto::function::KnownOptions;
use orama_proto::{ApiError, ContentId, FunctionName, Namespace};

use super::{Deployer, FunctionSettings};
use crate::errors;

/// What the other functions of an atomic deploy mean for the site.
#[derive(Default)]
pub(super) struct OtherFunctions {
    /// The one that is to be the site.
    pub(super) site: Option<FunctionName>,
    /// Whether the current site gets a new version, which gives up the host unless it is `site` too.
    pub(super) replace_site: bool,
}

impl Deployer {
    /// Fails if a function is to be the site and another one is. A Worker that serves no requests, which is known only
    /// after its top level has run, becomes private instead.
    pub(super) async fn settle_site(
        &self,
        namespace: &Namespace,
        function: &mut FunctionSettings,
        module: ContentId,
        others: &OtherFunctions,
    ) -> Result<(), ApiError> {
        let FunctionSettings { name, spec, .. } = function;
        if !spec.options.is_implicit_site() {
            return self.check_site(namespace, name, &spec.options, others);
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
        self.check_site(namespace, name, &spec.options, others)
    }

    /// Fails if a version with these options would take the host from another function.
    pub(super) fn check_site(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        options: &KnownOptions,
        others: &OtherFunctions,
    ) -> Result<(), ApiError> {
        let current = || self.meta.site(namespace).filter(|_| !others.replace_site);
        let site = others.site.clone().or_else(current);
        let Some(site) = site.filter(|site| options.site && site != name) else {
            return Ok(());
        };
        let beside = if options.wrangler {
            "give it a function.yaml with the lines `wrangler: true` and `site: false`"
        } else {
            "remove `site: true` from its function.yaml"
        };
        Err(ApiError::validation(format!(
            "{name} would replace function {site} as the site of namespace {namespace}. To deploy it beside {site}, \
             {beside}. To move the site, set `site: false` in {site}, and publish both with `orama deploy`"
        )))
    }
}
