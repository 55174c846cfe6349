//! Finds the snapshot for a call, and requests or takes a missing one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use orama_proto::function::FunctionVersion;
use orama_proto::gather::{Lookup, Program};
use tokio::sync::mpsc;

use super::{ModuleError, PreparedModule, Runtime, SnapshotRequest, Start};

/// If the queue of requests is full, a function requests its snapshot again after this many calls.
const CALLS_UNTIL_REQUEUE: u32 = 16;

impl Runtime {
    /// The snapshot that a call starts from. Requests a snapshot if the function has none yet.
    pub(super) fn snapshot_for(
        &self,
        module: &Arc<PreparedModule>,
        function: &Arc<FunctionVersion>,
    ) -> Option<Arc<PreparedModule>> {
        if function.spec.options.snapshot == Some(false) {
            return None;
        }
        let (start, ends_at) = self.start_of(module, function);
        let should_request = match start {
            Some(Start::Snapshot(snapshot, _)) => {
                return snapshot.fits(&function.spec).then_some(snapshot);
            }
            Some(Start::Plain(calls)) => calls.fetch_sub(1, Ordering::Relaxed) == 1,
            Some(Start::Requested | Start::Unsupported(_)) => false,
            None => true,
        };
        if should_request {
            let program = Program {
                ends_at,
                ..module.program(function)
            };
            self.request_snapshot(module, function, program);
        }
        None
    }

    /// See [`PreparedModule::start_of`].
    pub(crate) fn start_of(
        &self,
        module: &PreparedModule,
        function: &FunctionVersion,
    ) -> (Option<Start>, Option<Lookup>) {
        let namespace = &function.namespace;
        module.start_of(function, |lookup| {
            self.inner.idle.meta().is_some_and(|meta| match lookup {
                Lookup::Secret(name) => meta.secret(namespace, name).is_some(),
                Lookup::AllSecrets => !meta.secrets(namespace).is_empty(),
            })
        })
    }

    /// Queues a request for a snapshot.
    fn request_snapshot(
        &self,
        module: &Arc<PreparedModule>,
        function: &Arc<FunctionVersion>,
        program: Program,
    ) {
        let request = SnapshotRequest {
            module: module.clone(),
            function: function.clone(),
            program: program.clone(),
        };
        // The state is set before the request is sent, so that it cannot overwrite the result.
        if module.starts.set(&program, Start::Requested)
            && self.inner.snapshot_sender.try_send(request).is_err()
        {
            let postponed = Start::postponed(CALLS_UNTIL_REQUEUE);
            module.starts.set(&program, postponed);
        }
    }

    /// Whether a snapshot of the program is on the disk.
    pub fn has_snapshot(&self, program: &Program) -> bool {
        self.inner.modules.has_snapshot(program)
    }

    /// Like [`Self::has_snapshot`], but first tries to fetch a missing one from a member.
    pub(crate) async fn fetch_snapshot(&self, module: &PreparedModule, program: &Program) -> bool {
        let _making = module.starts.making.lock().await;
        module.script.is_none() && self.inner.modules.fetch_snapshot(program).await
    }

    /// Whether a deploy is published before its snapshot is ready.
    pub(crate) fn defers_snapshots(&self) -> bool {
        self.inner.modules.is_for_development()
    }

    /// Deletes the snapshots that hold environment variables and the compiled functions, except those of these versions.
    pub(crate) async fn sweep_outdated(
        &self,
        keep: &[Arc<FunctionVersion>],
    ) -> Result<(), ModuleError> {
        let programs = keep
            .iter()
            .map(|it| Program::of(it.wasm_cid, &it.name, &it.spec));
        self.inner.modules.sweep_outdated(programs.collect()).await
    }

    /// The receiver of snapshot requests. Only the first call returns it.
    pub fn snapshot_requests(&self) -> Option<mpsc::Receiver<SnapshotRequest>> {
        self.inner.snapshot_receiver.lock().take()
    }

    /// Postpones a requested snapshot for many calls.
    pub fn postpone_snapshot(&self, request: &SnapshotRequest) {
        request.module.starts.set(&request.program, Start::failed());
    }

    /// Makes a snapshot from the module's bytes, or finds it on disk. Calls of the function then start from it, if
    /// it can be used. The future must run to its end, since other callers wait for its result.
    pub async fn take_snapshot(
        &self,
        module: &Arc<PreparedModule>,
        program: &Program,
        wasm: impl Future<Output = Result<Bytes, String>>,
    ) -> Start {
        let _making = module.starts.making.lock().await;
        if !module.starts.set(program, Start::Requested) {
            let too_many = || Start::Unsupported("too many functions run the same module".into());
            let existing = module.starts.get(program);
            return existing.unwrap_or_else(too_many);
        }
        let _running = self.inner.ticker.enter();
        let modules = &self.inner.modules;
        modules.take_snapshot(module, program, wasm).await
    }
}
