//! The runtime of functions without a node around it.

use std::sync::Arc;

use bytes::Bytes;
use orama_actors::budget::MemoryBudget;
use orama_actors::outbound::{Egress, Outbound};
use orama_actors::platform::HostServices;
use orama_actors::runtime::{
    Call, Compiler, ModuleLimits, Outcome, PreparedModule, Runtime, RuntimeOptions, SlowLane, Start,
};
use orama_proto::function::{FunctionOptions, FunctionSpec, FunctionStatus, FunctionVersion};
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ContentId, FunctionName, Namespace, RequestId, Timestamp};
use tempfile::TempDir;

use crate::in_process::StartMode;

/// A standalone runtime. Its functions can use outbound HTTP, but no other node service.
pub struct Engine {
    runtime: Runtime,
    slow_lane: Arc<SlowLane>,
    request_id: RequestId,
    principal: Arc<Principal>,
    _compiled: TempDir,
}

/// A function that is ready to run.
pub struct Guest {
    module: Arc<PreparedModule>,
    function: Arc<FunctionVersion>,
}

impl Engine {
    /// Creates an engine with this egress policy.
    ///
    /// # Errors
    /// The directory for compiled modules cannot be created.
    pub fn new(egress: Egress) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let registry = prometheus::Registry::new();
        let options = RuntimeOptions {
            shares_code_with: None,
            compiled_dir: dir.path().to_owned(),
            compiler: Compiler::InProcess,
            max_instances: 8,
            warm_memory: 32 << 20,
            module_limits: ModuleLimits {
                bytes: 1 << 30,
                files: 1_000,
            },
            memory: MemoryBudget::register(1 << 30, &registry)?,
        };
        let outbound = Outbound::new(egress, Arc::new(Arc::default), &registry)?;
        let imports = HostServices::imports_without_node(Arc::new(outbound));
        Ok(Self {
            runtime: Runtime::new(options, imports, &registry)?,
            slow_lane: Arc::default(),
            request_id: RequestId::random(),
            principal: Arc::new(Principal::Anonymous),
            _compiled: dir,
        })
    }

    /// Compiles a module.
    ///
    /// # Errors
    /// The module is invalid.
    pub async fn prepare(&self, wasm: Bytes, mode: StartMode) -> anyhow::Result<Guest> {
        let options = match mode {
            StartMode::Initialize => r#"{"snapshot":false}"#,
            StartMode::Snapshot => "",
        };
        let spec = FunctionSpec {
            options: FunctionOptions::read(options.into()),
            ..FunctionSpec::default()
        };
        let cid = ContentId::of(&wasm);
        let bytes = wasm.len() as u64;
        let now = Timestamp::now();
        Ok(Guest {
            module: self.runtime.prepare(cid, wasm).await?,
            function: Arc::new(FunctionVersion {
                function_id: "bench".into(),
                namespace: Namespace::parse("bench")?,
                name: FunctionName::parse("guest")?,
                version: 1,
                wasm_cid: cid,
                wasm_bytes: bytes,
                spec,
                status: FunctionStatus::Active,
                created_at: now,
                updated_at: now,
                created_by: "bench".into(),
                rolled_back_from: None,
            }),
        })
    }

    /// Builds the input of one invocation.
    pub fn call(&self, guest: &Guest, input: Bytes) -> Call {
        Call {
            request_id: self.request_id.clone(),
            function: Arc::clone(&guest.function),
            principal: Arc::clone(&self.principal),
            kind: InvocationKind::Request,
            trigger: Trigger::Http,
            lineage: Lineage::ROOT,
            http_request: None,
            client: None,
            input,
            memory: None,
            slow_lane: Arc::clone(&self.slow_lane),
            event_guard: Default::default(),
            activity: None,
            long_requests: None,
            connections: None,
        }
    }

    /// Takes a snapshot, from which later invocations of the guest start.
    ///
    /// # Errors
    /// The guest does not support snapshots.
    pub async fn take_snapshot(&self, guest: &Guest, wasm: Bytes) -> anyhow::Result<()> {
        let program = guest.module.program(&guest.function);
        let wasm = async { Ok(wasm) };
        match self
            .runtime
            .take_snapshot(&guest.module, &program, wasm)
            .await
        {
            Start::Snapshot(..) => Ok(()),
            other => anyhow::bail!("there is no snapshot: {other:?}"),
        }
    }

    /// Runs an invocation on the calling thread.
    pub async fn run(&self, guest: &Guest, call: Call) -> Outcome {
        self.runtime.run(&guest.module, call).await
    }
}
