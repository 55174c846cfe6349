//! Atomic deploys of several functions: modules are uploaded first, then published together.

use orama_actors::deploy::{FunctionSettings, Publication, StoredModule};
use orama_proto::api::sites::PagesStored;
use orama_proto::api::{ModuleStored, NewVersion, PublishTogetherRequest, PublishTogetherResponse};
use orama_proto::function::FunctionInfo;
use orama_proto::limits::{ASSETS_MAX_BYTES, FUNCTIONS_PER_DEPLOYMENT, WASM_MAX_BYTES};
use orama_proto::{ApiError, ContentId};

use super::{Api, HttpResult, canary};
use crate::gateway::pipeline::Call;
use crate::gateway::{deploy, respond};

impl Api {
    pub(super) async fn store_module(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let read = self.large_body(&mut call, WASM_MAX_BYTES, namespace.as_str());
        let (wasm, _share) = read.await?;
        let deployer = self.platform.deployer();
        let stored = deployer.upload_module(&namespace, wasm).await?;
        respond::created(&ModuleStored {
            wasm_cid: stored.cid.to_string(),
            proof: stored.proof.unwrap_or_default(),
        })
    }

    pub(super) async fn upload_assets(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let read = self.large_body(&mut call, ASSETS_MAX_BYTES, namespace.as_str());
        let (archive, _share) = read.await?;
        let deployer = self.platform.deployer();
        let stored = deployer.upload_assets(&namespace, archive).await?;
        respond::created(&PagesStored {
            cid: stored.cid.to_string(),
            proof: stored.proof,
        })
    }

    pub(super) async fn deploy_atomically(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let request: PublishTogetherRequest = call.json("deployment").await?;
        let count = request.functions.len();
        if !(1..=FUNCTIONS_PER_DEPLOYMENT).contains(&count) {
            return Err(ApiError::validation(format!(
                "functions must have 1 to {FUNCTIONS_PER_DEPLOYMENT} entries (got {count})"
            )));
        }
        let publication = |request: orama_proto::api::Publication| {
            let pages = request
                .pages
                .map(|pages| stored("pages.cid", &pages.cid, pages.proof));
            Ok(Publication {
                function: FunctionSettings {
                    replaces: request.if_version,
                    canary: request.canary.map(canary::running).transpose()?,
                    ..deploy::settings(request.metadata, &namespace)?
                },
                module: stored("wasm_cid", &request.wasm_cid, request.proof)?,
                assets: pages.transpose()?,
            })
        };
        let publications = request
            .functions
            .into_iter()
            .map(publication)
            .collect::<Result<Vec<_>, ApiError>>()?;
        let deployer = self.platform.deployer();
        let (deployment, unchanged) = deployer
            .publish_atomically(
                &call.request_id,
                &namespace,
                &call.principal,
                publications,
                request.dry_run,
            )
            .await?;
        let published = deployment
            .functions
            .iter()
            .map(|(function, replaces)| NewVersion {
                function: FunctionInfo::from(function),
                replaces: *replaces,
            });
        let mut response = PublishTogetherResponse {
            published: published.collect(),
            unchanged: unchanged.iter().map(FunctionInfo::from).collect(),
            ready_nodes: deployment.ready_nodes,
            late_nodes: deployment.late_nodes,
            warnings: deployment.warnings,
            class_changes: deployment.class_changes,
        };
        let published = response.published.iter_mut().map(|new| &mut new.function);
        self.add_urls(&call, published.chain(&mut response.unchanged))?;
        respond::ok(&response)
    }
}

/// Parses a reference to an uploaded module or archive. Errors name `field`.
fn stored(field: &str, cid: &str, proof: Option<String>) -> Result<StoredModule, ApiError> {
    let cid =
        ContentId::parse(cid).map_err(|error| ApiError::validation(format!("{field}: {error}")))?;
    Ok(StoredModule { cid, proof })
}
