//! Atomic deploys: publishes versions of several functions, either all or none.
//!
//! Their modules are uploaded first, one per request, so that no request is larger than a single deploy.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use orama_proto::command::MetaCommand;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::Principal;
use orama_proto::trigger::TriggerSource;
use orama_proto::{
    ApiError, ContentId, ErrorCode, FunctionName, Namespace, RequestId, boxed_future,
};
use subtle::ConstantTimeEq;

use super::prepare::Preparation;
use super::publish::check_size;
use super::site::OtherFunctions;
use super::{AtomicDeployment, Deployer, FunctionSettings, Publication, StoredModule};
use crate::secrets::vault::hex;

impl Deployer {
    /// Compiles and stores a module for a namespace, and has all nodes load it. Returns its content id, and a proof
    /// that the namespace has it. A module that no function runs is deleted after an hour.
    #[boxed_future]
    pub async fn upload_module(
        &self,
        namespace: &Namespace,
        wasm: Bytes,
    ) -> Result<StoredModule, ApiError> {
        let _request = self.invoker.admission.begin();
        check_size(wasm.len())?;
        self.meta.namespace_confirmed(namespace).await?;
        let namespace_semaphore = self.namespace_permits.for_key(namespace);
        let _permits = self.acquire_permits(&namespace_semaphore).await?;
        let cid = self.store_module(wasm, None).await?;
        self.prepare_everywhere(&Preparation::for_module(cid)).await;
        let proof = self.proof(namespace, cid);
        Ok(StoredModule { cid, proof })
    }

    /// Like [`Self::upload_module`], for a static asset archive.
    #[boxed_future]
    pub async fn upload_assets(
        &self,
        namespace: &Namespace,
        archive: Bytes,
    ) -> Result<StoredModule, ApiError> {
        let _request = self.invoker.admission.begin();
        self.meta.namespace_confirmed(namespace).await?;
        let namespace_semaphore = self.namespace_permits.for_key(namespace);
        let _permits = self.acquire_permits(&namespace_semaphore).await?;
        let archive = self.whole_archive(namespace, archive).await?;
        let cid = self.store_assets(archive, false).await?.cid;
        let proof = self.proof(namespace, cid);
        Ok(StoredModule { cid, proof })
    }

    /// Publishes versions with one command. Unchanged functions keep their version, and are returned separately.
    ///
    /// # Errors
    /// An error for the client. Then nothing was published.
    #[boxed_future]
    pub async fn publish_atomically(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        principal: &Principal,
        publications: Vec<Publication>,
        dry_run: bool,
    ) -> Result<(AtomicDeployment, Vec<FunctionVersion>), ApiError> {
        let _request = self.invoker.admission.begin();
        let namespace_semaphore = self.namespace_permits.for_key(namespace);
        // Held to the end, so that no module is deleted meanwhile.
        let _permits = self.acquire_permits(&namespace_semaphore).await?;
        self.meta.catch_up().await?;
        self.meta.existing_namespace(namespace)?;
        let voters = self.cluster.voters();
        let mut names = BTreeSet::new();
        let mut preparations = Vec::new();
        let mut expected = Vec::new();
        let mut versions = Vec::new();
        let mut unchanged = Vec::new();
        let mut classes = Vec::new();
        let site = self.meta.site(namespace);
        let mut others = OtherFunctions {
            site: None,
            replace_site: (publications.iter()).any(|it| site.as_ref() == Some(&it.function.name)),
        };
        let mut consumers = BTreeMap::new();
        for Publication {
            mut function,
            module,
            assets,
        } in publications
        {
            let name = function.name.clone();
            if !names.insert(name.clone()) {
                let message = format!("function {name} is named twice");
                return Err(ApiError::validation(message));
            }
            self.check_ownership(namespace, &module)?;
            if let Some(assets) = assets {
                self.check_ownership(namespace, &assets)?;
                let archive = self.read_blob(assets.cid).await?;
                let has_rules = function.spec.options.asset_routing.is_none();
                let assets = self.store_assets(archive, has_rules).await?;
                function.spec.options = function.spec.options.with_assets(assets);
            }
            self.settle_site(namespace, &mut function, module.cid, &others)
                .await?;
            if function.spec.options.site {
                others.site = Some(name.clone());
            }
            expected.extend(function.replaces.map(|newest| (name.clone(), newest)));
            let update = self.plan_classes(namespace, principal, &function).await?;
            // A change of classes always comes with a version, whose audit record lists it.
            if update.is_none()
                && let Some(equivalent) = self.equivalent_version(namespace, &function, module.cid)
            {
                unchanged.push(equivalent);
                continue;
            }
            classes.extend(update);
            claim_queues(&mut consumers, &function)?;
            preparations.push(Preparation::new(module.cid, &name, &function.spec));
            let command = self
                .version_command(namespace, principal, function, module.cid, dry_run)
                .await
                .map_err(|mut error| {
                    error.message = format!("{name}: {}", error.message);
                    error
                })?;
            versions.push(command);
        }
        self.check_deletions(&classes).await?;
        let is_empty = versions.is_empty();
        let command = MetaCommand::PublishTogether {
            namespace: namespace.clone(),
            expected,
            versions,
        };
        if is_empty || dry_run {
            self.meta
                .check_size(&command)
                .map_err(crate::errors::propose)?;
            return Ok((AtomicDeployment::default(), unchanged));
        }
        let published = self.publish_prepared(request_id, &preparations, classes, command, &voters);
        Ok((published.await?, unchanged))
    }

    /// Proves that a namespace has uploaded a module. Without it, anyone who knows the content id of another tenant's
    /// module could run and read that module.
    fn proofs(&self, namespace: &Namespace, module: ContentId) -> Vec<String> {
        // Credentials contain no newline, so this hash cannot collide with a credential's.
        let text = format!("module\n{namespace}\n{module}");
        let keys = self.auth.credentials.current();
        keys.proofs(&text).map(|proof| hex(&proof)).collect()
    }

    fn proof(&self, namespace: &Namespace, module: ContentId) -> Option<String> {
        self.proofs(namespace, module).into_iter().next()
    }

    fn check_ownership(
        &self,
        namespace: &Namespace,
        module: &StoredModule,
    ) -> Result<(), ApiError> {
        let given_proof = module.proof.as_deref().unwrap_or_default();
        let is_given = |proof: &String| proof.as_bytes().ct_eq(given_proof.as_bytes()).into();
        if self.proofs(namespace, module.cid).iter().any(is_given)
            || self.meta.has_module(namespace, module.cid)
        {
            return Ok(());
        }
        let cid = module.cid;
        Err(ApiError::validation(format!(
            "module {cid} does not belong to this namespace: upload it with POST /v1/modules (static assets: \
             POST /v1/pages), and send the proof from the response"
        )))
    }

    /// The newest version of a function, if it is equivalent to the version being deployed.
    fn equivalent_version(
        &self,
        namespace: &Namespace,
        function: &FunctionSettings,
        module: ContentId,
    ) -> Option<FunctionVersion> {
        let newest = self.meta.function(namespace, &function.name, None)?;
        let existing = self.meta.triggers(namespace, Some(&function.name));
        let triggers_match = |wanted: &Option<Vec<String>>, is_topic: bool| {
            let Some(wanted) = wanted else { return true };
            let sources = existing.iter().map(|trigger| &trigger.record.source);
            let of_kind = sources.filter(|s| matches!(s, TriggerSource::Topic(_)) == is_topic);
            let existing: BTreeSet<&str> = of_kind.map(TriggerSource::as_str).collect();
            wanted.iter().map(String::as_str).collect::<BTreeSet<_>>() == existing
        };
        let mut spec = function.spec.clone();
        let origin = newest.spec.options.origin.as_ref();
        spec.adapt_to_engine(origin.and_then(|origin| origin.engine.as_deref()));
        let equivalent = newest.wasm_cid == module
            && self.meta.canary(namespace, &function.name).is_none()
            && newest.spec.has_same_settings(&spec)
            && triggers_match(&function.triggers.topics, true)
            && triggers_match(&function.triggers.schedules, false);
        equivalent.then(|| FunctionVersion::clone(&newest))
    }

    /// The bytes of a module or of a static asset archive that is to be published.
    pub(super) async fn read_blob(&self, module: ContentId) -> Result<Bytes, ApiError> {
        self.blobs.get(module).await.map_err(|error| {
            tracing::warn!(%module, %error, "a module that is to be published cannot be read");
            ApiError::new(
                ErrorCode::Conflict,
                "its module or static asset archive is not stored any more: upload it again",
            )
        })
    }

    async fn version_command(
        &self,
        namespace: &Namespace,
        principal: &Principal,
        mut function: FunctionSettings,
        module: ContentId,
        dry_run: bool,
    ) -> Result<MetaCommand, ApiError> {
        let wasm = self.read_blob(module).await?;
        let bytes = wasm.len() as u64;
        self.store_module(wasm, Some((namespace, &mut function)))
            .await?;
        // A dry run precedes the migrations, whose tables the program may read when it starts.
        if !dry_run {
            self.check_start(namespace, &function, module).await?;
        }
        self.new_version(namespace, principal, function, module, bytes)
            .await
    }
}

/// Adds a function's queues to `consumers`, which has the consumer of each queue in the same deploy.
fn claim_queues(
    consumers: &mut BTreeMap<String, FunctionName>,
    function: &FunctionSettings,
) -> Result<(), ApiError> {
    let name = &function.name;
    for consumer in &function.spec.options.queue_consumers {
        let queue = &consumer.queue;
        if let Some(other) = consumers.insert(queue.clone(), name.clone()) {
            let message = format!(
                "{other} and {name} both consume queue {queue:?}, which can have only one consumer"
            );
            return Err(ApiError::new(ErrorCode::Conflict, message));
        }
    }
    Ok(())
}
