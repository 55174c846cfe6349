//! Functions: deploy, list, show, versions, enable, roll back, delete.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_actors::deploy::{Deploy, FunctionSettings, Published};
use orama_proto::api::{
    DeployResponse, EnabledResponse, FunctionList, RollbackRequest, RollbackResponse,
    TriggerChanges, VersionList,
};
use orama_proto::asset_archive::AssetArchive;
use orama_proto::function::{FunctionInfo, FunctionVersion, VersionSettings};
use orama_proto::journal::UsedResource;
use orama_proto::limits::JSON_BODY_MAX_BYTES;
use orama_proto::trigger::TriggerSource;
use orama_proto::{ApiError, FunctionName};

use super::parameters::functions::{ALL_VERSIONS, CALLS, DISCARD, IF_VERSION, SETTINGS, SIZES};
use super::{Api, HttpResult};
use crate::gateway::json_body::parse_json;
use crate::gateway::path::FunctionRef;
use crate::gateway::pipeline::Call;
use crate::gateway::{deploy, respond};

pub(super) fn not_found(name: &FunctionName, version: Option<u64>) -> ApiError {
    ApiError::not_found(match version {
        None => format!("Function not found: \"{name}\""),
        Some(version) => format!("Function not found: no version {version} of \"{name}\""),
    })
}

/// Describes a version, with all its settings if `settings` is true.
fn info(version: &FunctionVersion, settings: bool) -> FunctionInfo {
    FunctionInfo {
        settings: settings.then(|| VersionSettings::from(&version.spec)),
        ..FunctionInfo::from(version)
    }
}

fn published(message: String, published: Published) -> DeployResponse {
    DeployResponse {
        message,
        function: FunctionInfo::from(&published.function),
        replaces: published.replaces,
        ready_nodes: published.ready_nodes,
        late_nodes: published.late_nodes,
        warnings: published.warnings,
        class_changes: published.class_changes,
    }
}

impl Api {
    pub(super) async fn list_functions(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        let namespace = call.namespace()?;
        let meta = self.platform.meta();
        let mut functions = meta.functions(&namespace);
        if call.get(&ALL_VERSIONS)? {
            let versions = functions
                .iter()
                .filter_map(|it| meta.versions(&namespace, &it.name));
            functions = versions.flatten().collect();
        }
        let ((calls, silent), (uses, _)) = if call.get(&CALLS)? {
            let calls = self.platform.logs().calls(&namespace);
            futures::try_join!(calls, self.platform.logs().uses(&namespace))?
        } else {
            Default::default()
        };
        let info = |function: &Arc<FunctionVersion>| FunctionInfo {
            canary_version: meta.canary(&namespace, &function.name).map(|it| it.version),
            calls: calls.get(&function.name).copied(),
            last_used: uses
                .get(&UsedResource::Function(function.name.clone()))
                .copied(),
            ..FunctionInfo::from(&**function)
        };
        let mut functions: Vec<FunctionInfo> = functions.iter().map(info).collect();
        self.add_urls(call, &mut functions)?;
        respond::ok(&FunctionList {
            count: functions.len(),
            functions,
            silent,
        })
    }

    pub(super) async fn deploy(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let replaces = call.get(&IF_VERSION)?;
        let form = deploy::read(&call.request, call.body.take(), &namespace, &self.uploads).await?;
        let deploy = Deploy {
            namespace,
            function: FunctionSettings {
                replaces,
                ..form.function
            },
            wasm: form.wasm,
            assets: form.assets,
            principal: Arc::clone(&call.principal),
        };
        let deployer = self.platform.deployer();
        let deployed = deployer.deploy(&call.request_id, deploy).await?;
        let message = "Function deployed successfully".into();
        let mut response = published(message, deployed);
        self.add_urls(&call, [&mut response.function])?;
        respond::created(&response)
    }

    pub(super) async fn get_function(&self, call: &Call) -> HttpResult {
        let found = self.named_version(call).await?;
        let settings = call.get(&SETTINGS)?;
        let canary = self.platform.meta().canary(&found.namespace, &found.name);
        let mut function = FunctionInfo {
            canary_version: canary.map(|canary| canary.version),
            start: Some(self.platform.deployer().start_info(&found)),
            ..info(&found, settings)
        };
        self.add_urls(call, [&mut function])?;
        respond::ok(&function)
    }

    /// The version that the path names.
    pub(super) async fn named_version(
        &self,
        call: &Call,
    ) -> Result<Arc<FunctionVersion>, ApiError> {
        let requested = FunctionRef::parse(call.capture(0))?;
        self.await_consistency(call).await?;
        let meta = self.platform.meta();
        let found = meta.function(&call.namespace()?, &requested.name, requested.version);
        found.ok_or_else(|| not_found(&requested.name, requested.version))
    }

    pub(super) async fn get_module(&self, call: &Call) -> HttpResult {
        let found = self.named_version(call).await?;
        let module = self.platform.admin().backup_module(found.wasm_cid).await?;
        Ok(respond::bytes("application/wasm", module))
    }

    async fn named_assets(&self, call: &Call) -> Result<AssetArchive, ApiError> {
        let pages = self.named_version(call).await?.spec.options.pages;
        pages.ok_or_else(|| ApiError::not_found("this version has no static assets"))
    }

    pub(super) async fn asset_pieces(&self, call: &Call) -> HttpResult {
        let pages = self.named_assets(call).await?;
        respond::ok(
            &self
                .platform
                .deployer()
                .asset_pieces(&call.namespace()?, pages)
                .await?,
        )
    }

    pub(super) async fn download_assets(&self, call: &Call) -> HttpResult {
        let pages = self.named_assets(call).await?;
        let archive = self.platform.admin().backup_module(pages.cid).await?;
        Ok(respond::bytes("application/x-tar", archive))
    }

    pub(super) async fn delete_function(&self, call: &Call) -> HttpResult {
        let FunctionRef { name, version } = FunctionRef::parse(call.capture(0))?;
        let if_version = call.get(&IF_VERSION)?;
        self.platform
            .deployer()
            .delete_function(
                &call.request_id,
                &call.namespace()?,
                &name,
                version,
                if_version,
            )
            .await?;
        super::admin::message("Function deleted successfully")
    }

    pub(super) async fn versions(&self, call: &Call) -> HttpResult {
        let name = FunctionRef::without_version(call.capture(0))?;
        self.await_consistency(call).await?;
        let versions = self
            .platform
            .meta()
            .versions(&call.namespace()?, &name)
            .ok_or_else(|| not_found(&name, None))?;
        let settings = call.get(&SETTINGS)?;
        let mut added_asset_bytes = BTreeMap::new();
        if call.get(&SIZES)? {
            let oldest_first = versions.iter().rev();
            let (numbers, archives): (Vec<_>, Vec<_>) = oldest_first
                .filter_map(|it| Some((it.version, it.spec.options.pages?.cid)))
                .unzip();
            let added = self.platform.deployer().added_asset_bytes(archives).await;
            added_asset_bytes.extend(
                numbers
                    .iter()
                    .map(u64::to_string)
                    .zip(added.unwrap_or_default()),
            );
        }
        respond::ok(&VersionList {
            added_asset_bytes,
            count: versions.len(),
            versions: versions.iter().map(|v| info(v, settings)).collect(),
        })
    }

    pub(super) async fn set_enabled(&self, call: &Call, enabled: bool) -> HttpResult {
        let name = FunctionRef::without_version(call.capture(0))?;
        let deployer = self.platform.deployer();
        let namespace = call.namespace()?;
        let waiting = if enabled {
            deployer.enable(&call.request_id, &namespace, &name).await?
        } else {
            let discard = call.get(&DISCARD)?;
            deployer
                .disable(&call.request_id, &namespace, &name, discard)
                .await?
        };
        respond::ok(&EnabledResponse {
            status: "ok".into(),
            function: name.into(),
            enabled,
            waiting,
        })
    }

    pub(super) async fn rollback(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let FunctionRef { name, version, .. } = FunctionRef::parse(call.capture(0))?;
        let body = call.read_uncompressed(JSON_BODY_MAX_BYTES).await?;
        let requested = match version {
            Some(version) if matches!(body.trim_ascii(), b"" | b"{}") => RollbackRequest {
                version,
                widen_access: false,
                if_version: None,
            },
            _ => parse_json("rollback", &body)?,
        };
        if version.is_some_and(|version| version != requested.version) {
            return Err(ApiError::validation(
                "the path and the body name different versions",
            ));
        }
        if requested.version == 0 {
            return Err(ApiError::validation("version must be 1 or more (got 0)"));
        }
        let deployer = self.platform.deployer();
        let (copy, triggers) = deployer
            .rollback(
                &call.request_id,
                &namespace,
                &name,
                &requested,
                &call.principal,
            )
            .await?;
        let message = format!(
            "Function rolled back to version {} as version {}",
            requested.version, copy.function.version
        );
        let texts = |sources: Vec<TriggerSource>| {
            let texts = sources.iter().map(|source| source.as_str().to_owned());
            texts.collect()
        };
        respond::ok(&RollbackResponse {
            deployed: published(message, copy),
            triggers: triggers.map(|after| TriggerChanges {
                back: texts(after.restored),
                gone: texts(after.removed),
                stay: texts(after.unchanged),
            }),
        })
    }
}
