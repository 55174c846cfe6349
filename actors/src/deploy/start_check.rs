//! Rejects a web server that ends before it reaches its request, so that it does not replace a working version.

use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion};
use orama_proto::{ApiError, ContentId, ErrorCode, FunctionName, Namespace, Timestamp};

use super::{Deployer, FunctionSettings};
use crate::errors;
use crate::runtime::GuestError;

/// A version that is not published.
fn draft(
    namespace: &Namespace,
    name: &FunctionName,
    spec: &FunctionSpec,
    wasm_cid: ContentId,
) -> FunctionVersion {
    FunctionVersion {
        function_id: String::new(),
        namespace: namespace.clone(),
        name: name.clone(),
        version: 0,
        wasm_cid,
        wasm_bytes: 0,
        spec: spec.clone(),
        status: FunctionStatus::Active,
        created_at: Timestamp(0),
        updated_at: Timestamp(0),
        created_by: String::new(),
        rolled_back_from: None,
    }
}

impl Deployer {
    pub(super) async fn check_start(
        &self,
        namespace: &Namespace,
        function: &FunctionSettings,
        wasm_cid: ContentId,
    ) -> Result<(), ApiError> {
        let module = self.runtime.load(wasm_cid).await;
        let module = module.map_err(errors::module_at_deploy)?;
        let Some(module) = module.filter(|it| it.is_web_server) else {
            return Ok(());
        };
        let draft = draft(namespace, &function.name, &function.spec, wasm_cid);
        let checked = self.runtime.check_start(&module, draft).await;
        checked.map_err(|error| match error {
            GuestError::Instance(_) | GuestError::NodeMemory => ApiError::new(
                ErrorCode::ServiceUnavailable,
                "this node is too busy to check the program's start; try again",
            ),
            error => ApiError::validation(format!(
                "the program does not reach web.Serve, so it was not published: {error}"
            )),
        })
    }
}
