//! Deploys a function. Every step that can fail runs before the single command that publishes the version, so an
//! incomplete version is never visible.

use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::asset_archive::{self, AssetArchive};
use orama_proto::asset_rules;
use orama_proto::command::{MetaCommand, MetaResponse};
use orama_proto::function::{Compatibility, FunctionVersion};
use orama_proto::invocation::Principal;
use orama_proto::limits::WASM_MAX_BYTES;
use orama_proto::{ApiError, ContentId, ErrorCode, Namespace, NodeId, RequestId, boxed_future};
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};

use super::prepare::Preparation;
use super::site::OtherFunctions;
use super::{Deploy, Deployer, FunctionSettings, Published};
use crate::errors;

const MODE_CHANGES: &str = "the deployed script has the mode from before 0.4. In this build, listing `env` includes \
    secrets, and calls that are not awaited are dropped. Check the code against the changelog of 0.4.0, and then add \
    `compatibility: workers` to function.yaml";

/// The maximum number of concurrent deploys, each of a different namespace. A deploy holds a module in memory, and
/// mostly waits for other nodes.
pub(super) const CONCURRENT_DEPLOYS_MAX: usize = 8;
/// The timeout for replicating a module to a quorum of the voters.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);
/// More time for each MiB of static assets, which can be 250 files on a peer's disk.
const TIME_PER_ASSET_MIB: Duration = Duration::from_secs(1);
/// How long a deploy waits for its namespace's permit and the node's permit.
const DEPLOY_PERMIT_TIMEOUT: Duration = Duration::from_secs(30);

impl Deployer {
    /// Validates, compiles, stores and publishes a module as the next version.
    #[boxed_future]
    pub async fn deploy(
        &self,
        request_id: &RequestId,
        deploy: Deploy,
    ) -> Result<Published, ApiError> {
        let result = self.try_deploy(request_id, deploy).await;
        let label = match &result {
            Ok(_) => "ok",
            Err(error) if error.code.status() < 500 => "refused",
            Err(_) => "failed",
        };
        self.metrics.deploys.with_label_values(&[label]).inc();
        result
    }

    async fn try_deploy(
        &self,
        request_id: &RequestId,
        deploy: Deploy,
    ) -> Result<Published, ApiError> {
        let Deploy {
            namespace,
            mut function,
            wasm,
            assets,
            principal,
        } = deploy;
        // Makes a drain wait for the deploy.
        let _request = self.invoker.admission.begin();
        let voters = self.cluster.voters();
        function.spec.validate()?;
        check_size(wasm.len())?;
        self.meta.namespace_confirmed(&namespace).await?;
        // The deploys of a namespace share one permit, so that one tenant's slow deploys do not delay other tenants.
        let namespace_semaphore = self.namespace_permits.for_key(&namespace);
        // Hold the permits until the version is published. Cleanup needs all permits, so it cannot delete the module
        // while that is still unreferenced.
        let _permits = self.acquire_permits(&namespace_semaphore).await?;
        if let Some(assets) = assets {
            let has_rules = function.spec.options.asset_routing.is_none();
            let assets = self.whole_archive(&namespace, assets).await?;
            let assets = self.store_assets(assets, has_rules).await?;
            function.spec.options = function.spec.options.with_assets(assets);
        }
        let wasm_bytes = wasm.len() as u64;
        let module = self
            .store_module(wasm, Some((&namespace, &mut function)))
            .await?;
        self.settle_site(
            &namespace,
            &mut function,
            module,
            &OtherFunctions::default(),
        )
        .await?;
        let classes = self.plan_classes(&namespace, &principal, &function).await?;
        let classes = Vec::from_iter(classes);
        let preparation = Preparation::new(module, &function.name, &function.spec);
        let name = function.name.clone();
        let replaces = function.replaces;
        self.check_start(&namespace, &function, module).await?;
        let version = self
            .new_version(&namespace, &principal, function, module, wasm_bytes)
            .await?;
        self.check_deletions(&classes).await?;
        let command = match replaces {
            None => version,
            Some(newest) => MetaCommand::PublishTogether {
                namespace,
                expected: vec![(name, newest)],
                versions: vec![version],
            },
        };
        self.publish_prepared(request_id, &[preparation], classes, command, &voters)
            .await?
            .into_single()
    }

    /// Compiles a module and stores it on a quorum of the nodes. Adapts a function to it, and checks that they fit.
    pub(super) async fn store_module(
        &self,
        wasm: Bytes,
        function: Option<(&Namespace, &mut FunctionSettings)>,
    ) -> Result<ContentId, ApiError> {
        let wasm_to_hash = wasm.clone();
        let cid = tokio::task::spawn_blocking(move || ContentId::of(&wasm_to_hash))
            .await
            .map_err(|_| errors::unexpected("hashing a module was interrupted"))?;
        if self.cluster.is_worker() {
            let valid = self.runtime.validate(wasm.clone()).await;
            valid.map_err(errors::module_at_deploy)?;
            // A member compiles it, and takes modules only from members.
            self.store_blob(wasm.clone(), REPLICATION_TIMEOUT).await?;
        }
        let module = self
            .runtime
            .prepare(cid, wasm.clone())
            .await
            .map_err(errors::module_at_deploy)?;
        if let Some((namespace, FunctionSettings { name, spec, .. })) = function {
            let requested = spec.options.compatibility;
            spec.adapt_to_engine(module.engine_release());
            let stable = self.meta.function(namespace, name, None);
            if spec.options.compatibility != requested
                && stable.is_some_and(|it| is_serial_script(&it))
            {
                return Err(ApiError::validation(MODE_CHANGES));
            }
            module.check(spec).map_err(errors::module_at_deploy)?;
        }
        self.meta
            .require_everywhere(self.runtime.release_needed(&module))?;
        if self.store_blob(wasm, REPLICATION_TIMEOUT).await? == cid {
            Ok(cid)
        } else {
            Err(errors::unexpected("a blob was stored under another name"))
        }
    }

    /// Checks a static asset archive and stores it on a quorum of the nodes.
    pub(super) async fn store_assets(
        &self,
        archive: Bytes,
        has_rules: bool,
    ) -> Result<AssetArchive, ApiError> {
        let archive_to_check = archive.clone();
        let bytes = archive.len() as u64;
        let check = move || {
            if has_rules {
                asset_rules::check(&archive_to_check)
            } else {
                asset_archive::index(&archive_to_check).map(drop)
            }
        };
        tokio::task::spawn_blocking(check)
            .await
            .map_err(|_| errors::unexpected("validating static assets was interrupted"))??;
        let cid = self.store_blob(archive, timeout_for_assets(bytes)).await?;
        Ok(AssetArchive { cid, bytes })
    }

    async fn store_blob(&self, blob: Bytes, timeout: Duration) -> Result<ContentId, ApiError> {
        let stored = self.blobs.store().put(blob).await;
        let cid = stored.map_err(|e| errors::blob_at_deploy(&e))?;
        // Catch up first: the quorum depends on the list of voters, which may be stale after a partition.
        if self.cluster.mesh().is_some() {
            self.meta.catch_up().await?;
        }
        // Replicate before publishing, so that the blob survives the loss of a node.
        self.blobs
            .replicate(cid, Instant::now() + timeout)
            .await
            .map_err(|error| errors::too_few(&error))?;
        Ok(cid)
    }

    /// Replicates the blobs of new versions again if the voters are no longer `earlier_voters`. A member that left
    /// during the deploy has handed over only the blobs that were published by then.
    pub(super) async fn replicate_to_new_voters(
        &self,
        versions: &[FunctionVersion],
        earlier_voters: &[NodeId],
    ) {
        if self.cluster.voters() == earlier_voters {
            return;
        }
        for (cid, bytes) in versions.iter().flat_map(FunctionVersion::blobs) {
            let deadline = Instant::now() + timeout_for_assets(bytes);
            if self.blobs.ensure(cid).await.is_err()
                || self.blobs.replicate(cid, deadline).await.is_err()
            {
                tracing::warn!(blob = %cid, "the members changed during a deploy, and a quorum of them lacks its blob");
            }
        }
    }

    /// Builds the command that creates a version of a stored module and sets the function's triggers.
    pub(super) async fn new_version(
        &self,
        namespace: &Namespace,
        principal: &Principal,
        function: FunctionSettings,
        wasm_cid: ContentId,
        wasm_bytes: u64,
    ) -> Result<MetaCommand, ApiError> {
        let FunctionSettings {
            name,
            mut spec,
            triggers,
            canary,
            ..
        } = function;
        // Other modules may have evicted it since it was compiled, and the checks need it.
        let module = self
            .runtime
            .load(wasm_cid)
            .await
            .map_err(errors::module_at_deploy)?;
        self.check_top_level(namespace, &spec, &wasm_cid)?;
        self.check_queue_handler(&spec, &wasm_cid)?;
        let queue = self.events.queue();
        queue.check_consumers(namespace, &name, &spec.options.queue_consumers)?;
        let mut origin = self.origin(namespace, &name, principal, &triggers);
        origin.bindings = module.as_ref().and_then(|it| it.bindings().cloned());
        origin.engine = module.and_then(|module| module.engine_release().map(str::to_owned));
        let triggers = self.wanted_triggers(namespace, &name, triggers)?;
        origin.canary = canary;
        // A canary's triggers wait in its origin until it is promoted.
        let triggers = triggers.filter(|_| canary.is_none());
        self.activate_queue_for(namespace, triggers.as_deref())
            .await?;
        spec.options = spec.options.with_origin(&origin);
        let allowed = self.meta.check_deploy(namespace, &name, &spec);
        allowed.map_err(|rejection| errors::propose(rejection.into()))?;
        if canary.is_some() {
            queue.check_canary_consumers(namespace, &spec.options.queue_consumers)?;
        }
        let options = spec.options.text().to_owned();
        let command = MetaCommand::DeployFunction {
            namespace: namespace.clone(),
            name,
            new_function_id: uuid::Uuid::new_v4().to_string(),
            wasm_cid,
            wasm_bytes,
            spec,
            created_by: principal.wallet().to_owned(),
        };
        Ok(MetaCommand::DeployFunctionWith {
            deploy: Box::new(command),
            options,
            triggers,
        })
    }

    pub(super) async fn acquire_permits<'a>(
        &'a self,
        namespace_semaphore: &'a Semaphore,
    ) -> Result<[SemaphorePermit<'a>; 2], ApiError> {
        let permits = async {
            Ok::<_, AcquireError>([
                namespace_semaphore.acquire().await?,
                self.permits.acquire().await?,
            ])
        };
        match tokio::time::timeout(DEPLOY_PERMIT_TIMEOUT, permits).await {
            Ok(Ok(permits)) => Ok(permits),
            Ok(Err(_)) => Err(ApiError::new(
                ErrorCode::ServiceUnavailable,
                "this node is shutting down",
            )),
            Err(_) => Err(ApiError::new(
                ErrorCode::ServiceUnavailable,
                format!(
                    "other deploys are running: a node takes {CONCURRENT_DEPLOYS_MAX} at once, one of each namespace; try again"
                ),
            )
            .after(5.0)),
        }
    }

    /// Proposes a command that creates versions.
    pub(super) async fn publish(
        &self,
        request_id: &RequestId,
        command: MetaCommand,
    ) -> Result<Vec<FunctionVersion>, ApiError> {
        let mut versions = match self.meta.propose_everywhere(request_id, command).await {
            Ok(MetaResponse::Version(version)) => vec![*version],
            Ok(MetaResponse::Versions(versions)) => versions,
            Ok(_) => return Err(errors::unexpected("publishing returned no version")),
            Err(error) => return Err(errors::propose(error)),
        };
        for version in &mut versions {
            // The response's wire format predates `options`, so read them from the metadata.
            let namespace = &version.namespace;
            let name = &version.name;
            let stored = self.meta.function(namespace, name, Some(version.version));
            if let Some(stored) = stored {
                version.spec.options = stored.spec.options.clone();
            }
            tracing::info!(
                %request_id,
                namespace = %version.namespace,
                function = %version.name,
                version = version.version,
                "version published"
            );
        }
        Ok(versions)
    }
}

fn timeout_for_assets(bytes: u64) -> Duration {
    REPLICATION_TIMEOUT + TIME_PER_ASSET_MIB * (bytes >> 20) as u32
}

pub(super) fn check_size(bytes: usize) -> Result<(), ApiError> {
    match bytes {
        0 => Err(ApiError::validation("WASM bytecode required")),
        1..=WASM_MAX_BYTES => Ok(()),
        _ => Err(ApiError::new(
            ErrorCode::PayloadTooLarge,
            format!("the module has {bytes} bytes, the limit is {WASM_MAX_BYTES}"),
        )),
    }
}

/// Whether a version is a script that was built before 0.4 without `compatibility: workers`.
fn is_serial_script(version: &FunctionVersion) -> bool {
    let options = &version.spec.options;
    let is_script = options
        .origin
        .as_ref()
        .is_some_and(|it| it.engine.is_some());
    is_script && options.compatibility != Compatibility::Workers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_size_must_be_1_byte_to_32_mib() {
        let status = |bytes| check_size(bytes).map_err(|e| e.code.status());
        assert_eq!(status(0), Err(400));
        assert_eq!(status(WASM_MAX_BYTES), Ok(()));
        assert_eq!(status(WASM_MAX_BYTES + 1), Err(413));
    }
}
