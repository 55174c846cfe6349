//! Tests that finished functions leave a limited amount of memory resident, however many there were.
//!
//! This test has a process of its own, because it measures that process.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::sync::Arc;

use bytes::Bytes;
use orama_actors::budget::MemoryBudget;
use orama_actors::runtime::{
    Call, Compiler, ImportTable, ModuleLimits, PreparedModule, Runtime, RuntimeOptions,
};
use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion};
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ContentId, FunctionName, Namespace, RequestId, Timestamp};

const MIB: usize = 1 << 20;
const SLOTS: usize = 64;
const WARM: usize = 16 * MIB;
/// The memory that does not belong to functions: stacks, the pool's bookkeeping and the test itself.
const OVERHEAD: usize = 16 * MIB;

/// Writes to each page of 8 MiB, then sleeps for some milliseconds.
fn page_touching_module(number: usize, sleep: usize) -> Bytes {
    let wat = format!(
        r#"(module
  (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 129) (data (i32.const 512) "{number}")
  (func (export "_start") (local $at i32)
    (loop $next
      (i32.store (i32.add (local.get $at) (i32.const 4092)) (i32.const 1))
      (br_if $next (i32.lt_u
        (local.tee $at (i32.add (local.get $at) (i32.const 4096))) (i32.const 8388608))))
    (i32.store (i32.const 16) (i32.const 1))
    (i64.store (i32.const 24) (i64.const {}))
    (if (call $poll (i32.const 0) (i32.const 64) (i32.const 1) (i32.const 128)) (then unreachable))))"#,
        sleep * 1_000_000
    );
    Bytes::from(wat::parse_str(wat).unwrap())
}

async fn prepare(runtime: &Runtime, wasm: Bytes) -> Arc<PreparedModule> {
    runtime.prepare(ContentId::of(&wasm), wasm).await.unwrap()
}

async fn run(runtime: &Runtime, module: &Arc<PreparedModule>) {
    let function = FunctionVersion {
        function_id: "id".into(),
        namespace: Namespace::parse("tenant").unwrap(),
        name: FunctionName::parse("touch").unwrap(),
        version: 1,
        wasm_cid: ContentId::of(b""),
        wasm_bytes: 0,
        spec: FunctionSpec::default(),
        status: FunctionStatus::Active,
        created_at: Timestamp(0),
        updated_at: Timestamp(0),
        created_by: String::new(),
        rolled_back_from: None,
    };
    let call = Call {
        request_id: RequestId::random(),
        function: Arc::new(function),
        principal: Arc::new(Principal::Anonymous),
        kind: InvocationKind::Request,
        trigger: Trigger::Http,
        lineage: Lineage::ROOT,
        http_request: None,
        client: None,
        input: Bytes::new(),
        memory: None,
        slow_lane: Arc::default(),
        event_guard: Default::default(),
        activity: None,
        long_requests: None,
        connections: None,
    };
    runtime.run(module, call).await.result.unwrap();
}

/// The anonymous memory of this process.
fn resident() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.unwrap().trim().strip_suffix(" kB").unwrap();
    kib.parse::<usize>().unwrap() * 1024
}

fn gauge(registry: &prometheus::Registry, name: &str) -> usize {
    let families = registry.gather();
    let family = families.iter().find(|family| family.name() == name);
    family.unwrap().get_metric()[0].get_gauge().get_value() as usize
}

#[tokio::test]
async fn resident_memory_stays_within_the_warm_limit() {
    let dir = tempfile::tempdir().unwrap();
    let registry = prometheus::Registry::new();
    let options = RuntimeOptions {
        shares_code_with: None,
        compiled_dir: dir.path().to_owned(),
        compiler: Compiler::InProcess,
        max_instances: SLOTS as u32,
        warm_memory: WARM,
        module_limits: ModuleLimits {
            bytes: 1 << 30,
            files: 1_000,
        },
        memory: MemoryBudget::register(1 << 30, &registry).unwrap(),
    };
    let runtime = Runtime::new(options, ImportTable::default(), &registry).unwrap();
    let mut modules = Vec::new();
    for number in 0..2 * SLOTS {
        modules.push(prepare(&runtime, page_touching_module(number, 0)).await);
    }
    let slow = prepare(&runtime, page_touching_module(0, 300)).await;
    let before = resident();
    let check = |when: &str, min: usize| {
        let grown = resident().saturating_sub(before);
        assert!(grown < WARM + OVERHEAD, "{when}: {} MiB", grown / MIB);
        let warm = gauge(&registry, "orama_runtime_warm_memory_bytes");
        assert!((min..=WARM).contains(&warm), "{when}: {warm} bytes");
    };
    for module in &modules {
        run(&runtime, module).await;
    }
    let warm = gauge(&registry, "orama_runtime_warm_memory_bytes");
    assert_eq!(warm, 0, "functions that were called once keep nothing");
    let grown = resident().saturating_sub(before);
    assert!(grown < OVERHEAD, "called once: {} MiB", grown / MIB);
    let twice = async |module| {
        run(&runtime, module).await;
        run(&runtime, module).await;
    };
    twice(&modules[0]).await;
    let warm = gauge(&registry, "orama_runtime_warm_memory_bytes");
    // If the kernel cannot report which pages were used, each slot keeps only a little memory.
    let scans = warm > 64 * 1024;
    if !scans {
        orama_proto::report_skipped!("the kernel lacks PAGEMAP_SCAN");
    }
    assert!(
        !scans || warm >= 2 * WARM / SLOTS,
        "one function alone has more than an equal share: {warm}"
    );
    for module in &modules {
        twice(module).await;
    }
    check("one after the other", if scans { WARM / 2 } else { 1 });
    // Use all slots concurrently. Running guests keep every page that they touch.
    futures::future::join_all((0..SLOTS).map(|_| run(&runtime, &slow))).await;
    check("all at once", if scans { WARM / 4 } else { 1 });
    let limit = gauge(&registry, "orama_runtime_warm_memory_limit_bytes");
    assert_eq!(limit, WARM);
}
