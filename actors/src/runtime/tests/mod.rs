//! Tests that run whole invocations of small guests in text form.

mod bursts;
mod command;
mod environment;
mod long_requests;
mod modules;
mod reactor;
mod reuse;
mod slices;
mod snapshot;

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use orama_proto::api::push::{DeviceResult, Notification, Provider, PushReport};
use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion};
use orama_proto::host_error::HostError;
use orama_proto::invocation::{Lineage, LogLevel, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ContentId, FunctionName, Namespace, RequestId, SecretName, Timestamp};
use zeroize::Zeroizing;

use super::import::Imports;
use super::{
    Call, Compiler, ImportTable, ModuleLimits, Outcome, PreparedModule, Runtime, RuntimeOptions,
    SlowLane,
};
use crate::budget::MemoryBudget;
use crate::database::SqlStore;
use crate::hostfn::CallerContext;
use crate::hostfn::tests::cache::FakeCache;
use crate::hostfn::tests::fake_database::FakeDatabase;
use crate::outbound;
use crate::platform::HostServices;
use crate::push::PushSender;
use crate::secrets::SecretStore;

const MODULE_LIMITS: ModuleLimits = ModuleLimits {
    bytes: 1 << 30,
    files: 100,
};

/// A runtime with a directory of its own.
pub(crate) struct Node {
    pub(crate) runtime: Runtime,
    pub(crate) registry: prometheus::Registry,
    pub(crate) lane: Arc<SlowLane>,
    dir: Arc<tempfile::TempDir>,
}

impl Node {
    pub(crate) fn new() -> Self {
        Self::with(Arc::new(tempfile::tempdir().unwrap()), 256, 100)
    }

    /// Has room for this many instances, and for loaded modules with this many compiled files.
    pub(crate) fn with(dir: Arc<tempfile::TempDir>, instances: u32, files: usize) -> Self {
        let limits = ModuleLimits {
            files,
            ..MODULE_LIMITS
        };
        Self::make(dir, instances, limits, Arc::<FakeDatabase>::default())
    }

    /// Uses the given databases.
    pub(crate) fn serving(sql: Arc<dyn SqlStore>) -> Self {
        let dir = Arc::new(tempfile::tempdir().unwrap());
        Self::make(dir, 256, MODULE_LIMITS, sql)
    }

    fn make(
        dir: Arc<tempfile::TempDir>,
        instances: u32,
        module_limits: ModuleLimits,
        sql: Arc<dyn SqlStore>,
    ) -> Self {
        let registry = prometheus::Registry::new();
        let options = RuntimeOptions {
            shares_code_with: None,
            compiled_dir: dir.path().join("compiled"),
            compiler: Compiler::InProcess,
            max_instances: instances,
            warm_memory: 256 << 20,
            module_limits,
            memory: MemoryBudget::register(1 << 30, &registry).unwrap(),
        };
        Self {
            runtime: Runtime::new(options, host_functions(sql), &registry).unwrap(),
            registry,
            lane: Arc::default(),
            dir,
        }
    }

    /// Ends this runtime and starts another one on the same directory.
    pub(crate) fn restart(self) -> Self {
        let dir = self.dir.clone();
        drop(self);
        Self::with(dir, 256, 100)
    }

    pub(crate) async fn prepare(&self, wat: &str) -> Arc<PreparedModule> {
        let wasm = Bytes::from(wat::parse_str(wat).unwrap());
        self.runtime
            .prepare(ContentId::of(&wasm), wasm)
            .await
            .unwrap()
    }

    pub(crate) fn call(&self, input: &[u8]) -> Call {
        call(input, self.lane.clone())
    }

    /// Compiles a module and runs it with default settings.
    pub(crate) async fn run(&self, wat: &str, input: &[u8]) -> Outcome {
        let module = self.prepare(wat).await;
        self.runtime.run(&module, self.call(input)).await
    }

    fn gauge(&self, name: &str) -> usize {
        let families = self.registry.gather();
        let family = families.iter().find(|f| f.name() == name).unwrap();
        family.get_metric()[0].get_gauge().get_value() as usize
    }

    pub(crate) fn counter(&self, name: &str) -> u64 {
        let families = self.registry.gather();
        let family = families.iter().find(|f| f.name() == name).unwrap();
        family.get_metric()[0].get_counter().get_value() as u64
    }
}

pub(crate) fn call(input: &[u8], lane: Arc<SlowLane>) -> Call {
    Call {
        request_id: RequestId::from("7f000001-0000-4000-8000-000000000001"),
        function: Arc::new(version(FunctionSpec {
            timeout_seconds: 1,
            env_vars: [("KEY".to_owned(), "värde".to_owned())].into(),
            ..FunctionSpec::default()
        })),
        principal: Arc::new(Principal::Jwt {
            namespace: Namespace::parse("tenant").unwrap(),
            subject: "0xabc".into(),
            claims: [("role".to_owned(), "admin".to_owned())].into(),
        }),
        kind: InvocationKind::Request,
        trigger: Trigger::Http,
        lineage: Lineage::ROOT,
        http_request: None,
        client: None,
        input: Bytes::copy_from_slice(input),
        memory: None,
        slow_lane: lane,
        event_guard: Default::default(),
        activity: None,
        long_requests: None,
        connections: None,
    }
}

pub(crate) fn version(spec: FunctionSpec) -> FunctionVersion {
    FunctionVersion {
        function_id: "id".into(),
        namespace: Namespace::parse("tenant").unwrap(),
        name: FunctionName::parse("echo").unwrap(),
        version: 1,
        wasm_cid: ContentId::of(b""),
        wasm_bytes: 0,
        spec,
        status: FunctionStatus::Active,
        created_at: Timestamp(0),
        updated_at: Timestamp(0),
        created_by: String::new(),
        rolled_back_from: None,
    }
}

/// All host functions, with small fakes behind them.
fn host_functions(sql: Arc<dyn SqlStore>) -> ImportTable {
    HostServices::imports_without_node(Arc::new(outbound::tests::client()))
        .with_fake(crate::secrets::host::FAMILY, Arc::new(Secrets))
        .with_fake(crate::database::host::FAMILY, sql)
        .with_fake(crate::cache::host::FAMILY, Arc::<FakeCache>::default())
        .with_fake(crate::push::host::FAMILY, Arc::new(FakePush))
}

pub(crate) fn imports() -> Imports {
    Imports::new(host_functions(Arc::<FakeDatabase>::default()))
}

/// Fakes the devices of a few users. Ada's device id is the notification's title.
struct FakePush;

#[async_trait]
impl PushSender for FakePush {
    async fn push(
        &self,
        context: &CallerContext,
        user: &str,
        notification: &Notification,
    ) -> Result<PushReport, HostError> {
        assert_eq!(context.namespace().as_str(), "tenant");
        let report = |device: &str, problem: Option<&str>| PushReport {
            ok: problem.is_none(),
            configured: true,
            devices_attempted: 1,
            devices_succeeded: usize::from(problem.is_none()),
            results: vec![DeviceResult {
                device_id: device.into(),
                provider: Provider::Ntfy,
                success: problem.is_none(),
                http_status: Some(if problem.is_some() { 500 } else { 200 }),
                reason: None,
                message: problem.map(str::to_owned),
                unregistered: false,
            }],
            error: None,
        };
        match user {
            "ada" => Ok(report(&notification.title, None)),
            "bob" => Ok(report("phone", Some("the service is down"))),
            "nobody" => Ok(PushReport {
                ok: true,
                error: Some("push notifications are not set up".into()),
                ..PushReport::default()
            }),
            _ => Err(HostError::unavailable("the database does not answer")),
        }
    }
}

struct Secrets;

#[async_trait]
impl SecretStore for Secrets {
    async fn secret(
        &self,
        namespace: &Namespace,
        name: &SecretName,
    ) -> Result<Option<Zeroizing<Vec<u8>>>, HostError> {
        assert_eq!(namespace.as_str(), "tenant");
        match name.as_str() {
            "TOKEN" => Ok(Some(Zeroizing::new(b"s3cret".to_vec()))),
            "SEALED" => Err(HostError::unavailable("the vault is sealed")),
            "NEVER" => std::future::pending().await,
            _ => Ok(None),
        }
    }
}

pub(crate) fn lines(outcome: &Outcome, level: LogLevel) -> Vec<&str> {
    outcome
        .logs
        .iter()
        .filter(|line| line.level == level)
        .map(|line| line.message.as_str())
        .collect()
}

pub(crate) const ECHO: &str = r#"(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 2)
  (func (export "_start")
    (loop $again
      (i32.store (i32.const 0) (i32.const 1024))
      (i32.store (i32.const 4) (i32.const 65536))
      (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
      (if (i32.load (i32.const 8))
        (then
          (i32.store (i32.const 4) (i32.load (i32.const 8)))
          (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 12)))
          (br $again))))))"#;

/// Never ends.
pub(crate) const LOOP: &str =
    r#"(module (memory (export "memory") 1) (func (export "_start") (loop $l (br $l))))"#;

pub(crate) fn sleeper(milliseconds: u64) -> String {
    format!(
        r#"(module
  (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (func (export "_start")
    (i32.store (i32.const 16) (i32.const 1))
    (i64.store (i32.const 24) (i64.const {}))
    (if (call $poll (i32.const 0) (i32.const 64) (i32.const 1) (i32.const 128)) (then unreachable))))"#,
        milliseconds * 1_000_000
    )
}
