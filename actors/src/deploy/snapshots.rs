//! Builds startup snapshots from module blobs, either during a deploy or in the background when an invocation requests
//! one. Background builds run one at a time.

use std::sync::{Arc, Weak};
use std::time::Instant;

use orama_proto::function::{FunctionSpec, FunctionVersion, StartInfo};
use orama_proto::gather::Program;
use orama_proto::limits::{MEMORY_MAX_MB, MIB};
use orama_proto::{ApiError, ContentId, Namespace};
use tokio::sync::mpsc;

use super::Deployer;
use crate::runtime::{PreparedModule, SnapshotRequest, Start};

impl Deployer {
    /// Whether invocations of a version start from a snapshot on this node, and if not, why.
    pub fn start_info(&self, function: &FunctionVersion) -> StartInfo {
        let without_snapshot = |reason: String| StartInfo {
            snapshot: false,
            micros: None,
            reason: Some(reason),
        };
        let module = self.runtime.loaded(&function.wasm_cid);
        if let Some(script) = module.as_ref().and_then(|module| module.script.as_ref()) {
            let env_names = self.env_names(&function.namespace, &function.spec);
            let variable_read = script.description.env_reads.first_of(env_names);
            return StartInfo {
                snapshot: variable_read.is_none(),
                micros: None,
                reason: variable_read.map(|name| format!("its top level reads {name}")),
            };
        }
        let start = module.and_then(|module| self.runtime.start_of(&module, function).0);
        match start {
            _ if function.spec.options.snapshot == Some(false) => {
                without_snapshot("it is deployed with `snapshot: false`".into())
            }
            Some(Start::Snapshot(module, _)) if !module.fits(&function.spec) => {
                without_snapshot("the snapshot has more memory than this version may".into())
            }
            Some(Start::Snapshot(_, duration)) => StartInfo {
                snapshot: true,
                micros: u64::try_from(duration.as_micros()).ok(),
                reason: None,
            },
            Some(Start::Requested) => without_snapshot("a snapshot is being made".into()),
            Some(Start::Unsupported(why)) => without_snapshot(why.to_string()),
            Some(Start::Plain(_)) => {
                without_snapshot("a snapshot is put off until after more calls".into())
            }
            None => without_snapshot("a snapshot is made at its first call on this node".into()),
        }
    }

    /// Rejects a script whose top-level code failed. The failure is ignored if that code read a variable or secret that
    /// the function has at runtime.
    pub(super) fn check_top_level(
        &self,
        namespace: &Namespace,
        spec: &FunctionSpec,
        module: &ContentId,
    ) -> Result<(), ApiError> {
        if let Some(module) = self.runtime.loaded(module)
            && let Some(script) = &module.script
            && let reads = &script.description.env_reads
            && let Some(failure) = reads.failure()
            && reads.first_of(self.env_names(namespace, spec)).is_none()
        {
            return Err(ApiError::validation(failure));
        }
        Ok(())
    }

    /// Warns if a script cannot start from its snapshot. There is no warning with `reuse`, which makes cold starts
    /// rare.
    pub(super) fn top_level_warning(&self, function: &FunctionVersion) -> Option<String> {
        if function.spec.options.reuse {
            return None;
        }
        self.runtime.loaded(&function.wasm_cid)?.script.as_ref()?;
        let name = &function.name;
        let reason = self.start_info(function).reason?;
        Some(format!(
            "function {name} runs its top-level code in every invocation, because {reason}; \
             reading it in a handler is faster"
        ))
    }

    /// Warns if a script's snapshot leaves less than a quarter of the function's memory for its invocations.
    pub(super) fn memory_warning(&self, function: &FunctionVersion) -> Option<String> {
        let module = self.runtime.loaded(&function.wasm_cid)?;
        module.script.as_ref()?;
        let used = module.initial_memory_bytes();
        if used <= function.spec.memory_limit_bytes() / 4 * 3 {
            return None;
        }
        let name = &function.name;
        let used_mb = used.div_ceil(MIB);
        let limit_mb = function.spec.memory_limit_mb;
        let remedy = if limit_mb < MEMORY_MAX_MB {
            format!("raise `memory` in function.yaml, up to {MEMORY_MAX_MB}")
        } else {
            "make the script smaller".to_owned()
        };
        Some(format!(
            "function {name} has little memory left for an invocation, because its code and top level take \
             {used_mb} of its {limit_mb} MB; {remedy}"
        ))
    }

    /// The names of a function's variables and secrets.
    fn env_names(&self, namespace: &Namespace, spec: &FunctionSpec) -> std::vec::IntoIter<String> {
        let mut names: Vec<String> = spec.env_vars.keys().cloned().collect();
        let secrets = self.meta.secrets(namespace);
        names.extend(secrets.iter().map(|name| name.as_str().to_owned()));
        names.into_iter()
    }

    /// Builds a snapshot, or loads it from disk. The work continues if the caller is cancelled.
    pub(super) async fn take_snapshot(&self, module: Arc<PreparedModule>, program: Program) {
        let start = module.starts.get(&program);
        if start.is_some_and(|start| start.is_settled()) {
            return;
        }
        let runtime = self.runtime.clone();
        let blobs = self.blobs.clone();
        let task = tokio::spawn(async move {
            let started_at = Instant::now();
            let wasm = async { blobs.get(program.module).await.map_err(|e| e.to_string()) };
            let start = runtime.take_snapshot(&module, &program, wasm).await;
            let name = &program.function;
            let elapsed = started_at.elapsed();
            match start {
                Start::Unsupported(why) => {
                    tracing::debug!(%name, %why, "a function starts without a snapshot");
                }
                Start::Snapshot(..) => {
                    tracing::info!(%name, ?elapsed, "a function starts from a snapshot");
                }
                // The reason of a failure has been logged already.
                Start::Plain(_) | Start::Requested => {}
            }
        });
        if let Err(error) = task.await
            && error.is_panic()
        {
            tracing::error!(%error, "making a snapshot was interrupted");
        }
    }
}

/// Runs until the platform is dropped.
pub(super) async fn run(deployer: Weak<Deployer>, mut requests: mpsc::Receiver<SnapshotRequest>) {
    while let Some(request) = requests.recv().await {
        let Some(deployer) = deployer.upgrade() else {
            return;
        };
        let namespace = &request.function.namespace;
        let name = &request.function.name;
        let newest = deployer.meta.function(namespace, name, None);
        if newest.is_some_and(|newest| newest.version > request.function.version) {
            // Old versions are rarely invoked. If this one stays in use, its snapshot is requested again.
            deployer.runtime.postpone_snapshot(&request);
            continue;
        }
        deployer
            .take_snapshot(request.module, request.program)
            .await;
    }
}
