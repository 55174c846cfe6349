//! Loads the functions in use on a worker before it turns ready.
//!
//! It compiles as little as it can, because an autoscaler takes compiling for load and adds more cold workers.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::function::{Compatibility, FunctionVersion};
use orama_proto::gather::Program;

use super::Deployer;
use crate::errors::LoadError;
use crate::runtime::{Compile, wants_snapshot};

/// A worker turns ready after this time, whatever it has loaded.
pub(super) const DEADLINE: Duration = Duration::from_secs(60);
/// How many of the busiest functions are loaded.
const FUNCTIONS_MAX: usize = 32;

pub(super) async fn run(deployer: Weak<Deployer>) {
    let Some(deployer) = deployer.upgrade() else {
        return;
    };
    let started_at = Instant::now();
    let complete = tokio::time::timeout(DEADLINE, deployer.warm_worker())
        .await
        .is_ok();
    tracing::info!(complete, elapsed = ?started_at.elapsed(), "modules warmed up");
    deployer.warm.send_replace(true);
}

/// Whether some invocations must run on the node that receives them: streams, uploads, sockets and RPC.
fn cannot_be_forwarded(function: &FunctionVersion) -> bool {
    let options = &function.spec.options;
    options.stream
        || options.stream_request
        || options.has_socket_handlers()
        || options.compatibility == Compatibility::Workers
}

impl Deployer {
    async fn warm_worker(&self) {
        let mut to_compile = Vec::new();
        for function in self.functions_in_use().await {
            if let Ok(module) = self
                .modules
                .prefetch(function.wasm_cid, Compile::Never)
                .await
            {
                self.metrics.prefetched.with_label_values(&["loaded"]).inc();
                if wants_snapshot(&function.spec) {
                    self.fetch_snapshot(module.program(&function)).await;
                }
            } else if cannot_be_forwarded(&function) {
                to_compile.push(function.wasm_cid);
            }
        }
        for cid in to_compile {
            let result = loop {
                match self.modules.prefetch(cid, Compile::IfNeeded).await {
                    Ok(_) => break "loaded",
                    // The compiler is still running.
                    Err(LoadError::Late(_)) => {}
                    Err(_) => break "failed",
                }
            };
            self.metrics.prefetched.with_label_values(&[result]).inc();
        }
    }

    /// The current versions of the functions that ran in the last hour, the busiest first.
    async fn functions_in_use(&self) -> Vec<Arc<FunctionVersion>> {
        let mut versions = Vec::new();
        for (namespace, name) in self.statistics.busiest_functions().await {
            let (stable, canary) = self.meta.resolve_with_canary(&namespace, &name, None);
            versions.extend(stable.into_iter().chain(canary));
        }
        versions.truncate(FUNCTIONS_MAX);
        versions
    }

    /// Loads the snapshot of a loaded module, if that needs no compiler.
    pub(super) async fn fetch_snapshot(&self, program: Program) {
        if let Some(module) = self.runtime.loaded(&program.module)
            && self.runtime.fetch_snapshot(&module, &program).await
        {
            self.take_snapshot(module, program).await;
        }
    }
}
