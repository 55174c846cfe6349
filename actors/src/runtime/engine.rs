//! The wasmtime engine with its pool of instances.
//!
//! Every number here was chosen by measuring invocations: the pool creates an instance in microseconds,
//! resident memory together with `PAGEMAP_SCAN` avoids the page faults of every call after the first, and
//! copy-on-write images let thousands of instances share one module's data.

use std::num::NonZeroUsize;
use std::sync::Arc;

use orama_proto::limits::{KIB, MEMORY_MAX_MB, MIB};
use serde::{Deserialize, Serialize};
use wasmtime::{
    Config, Enabled, Engine, InstanceAllocationStrategy, OptLevel, PoolingAllocationConfig,
    RegallocAlgorithm, Strategy,
};

use super::compiled_functions::CompiledFunctions;
use super::warm_memory::WarmShares;

/// The largest linear memory of an instance.
pub(crate) const MAX_MEMORY_BYTES: usize = MEMORY_MAX_MB as usize * MIB;
/// The largest table, in elements. Standard Go needs about 6,500.
pub(crate) const MAX_TABLE_ELEMENTS: usize = 65_536;
/// The stack of a guest; using more is a trap.
pub(crate) const WASM_STACK_BYTES: usize = 512 * 1024;
/// The stack of the fiber on which a guest runs. It has room for the guest's stack and for host functions. Its
/// lower half is never used, so that `release_stack_below` is safe at any depth.
pub(super) const FIBER_STACK_BYTES: usize = 3 * WASM_STACK_BYTES;
/// The stack with [`Tuning::FastCompilation`], whose frames are many times as large. Unused pages take no memory.
const DEVELOPMENT_STACK_BYTES: usize = 32 * WASM_STACK_BYTES;
/// Other engines capture no stack, because every exit of a guest would pay for it.
const DEVELOPMENT_BACKTRACE_FRAMES: usize = 48;
/// The limits on additional stacks for deep recursion (see `script/stacks.rs`): per instance, and per node.
pub(super) const STACKS_PER_INSTANCE: u32 = 24;
pub(super) const SPARE_STACKS: u32 = 2048;
/// Memory for managing one instance. It grows with the functions in a module's table and with its globals.
const MAX_INSTANCE_BYTES: usize = 4 * MIB;
/// An image up to this size is mapped copy-on-write, however sparse it is. With a higher limit, a module with
/// two bytes of data that are far apart could take as much disk space as their distance.
const DENSE_IMAGE_BYTES: u64 = 16 * MIB as u64;
/// The maximum memory that a free slot keeps resident on a kernel that cannot say which pages were used, so that all of
/// them must be cleared after every call.
const RESIDENT_WITHOUT_SCAN: usize = 64 * KIB;

/// Creates the engine. Finished instances keep at most `warm_memory` resident for the next ones (see
/// `warm_memory.rs`).
///
/// On kernels before 6.7, which lack `PAGEMAP_SCAN`, the slots keep little resident memory.
pub(crate) fn engine(
    max_instances: u32,
    warm_memory: usize,
    tuning: Tuning,
) -> Result<Engine, wasmtime::Error> {
    let share = WarmShares::new(max_instances, warm_memory);
    let create = |scan| {
        let mut config = config(max_instances, share, scan);
        if tuning == Tuning::FastCompilation {
            use_development_stacks(&mut config);
        }
        Engine::new(&config)
    };
    match create(Enabled::Yes) {
        Ok(engine) => Ok(engine),
        Err(scan_error) => {
            let engine = create(Enabled::No)?;
            tracing::warn!(
                reason = %format_args!("{scan_error:#}"),
                "PAGEMAP_SCAN is not available on this kernel: instances cause more page faults"
            );
            Ok(engine)
        }
    }
}

/// The second engine of a development node, for code from [`Tuning::Winch`]. It has no pool, because the first engine's
/// may take most of the address space and of the mappings.
pub(crate) fn winch() -> Result<Engine, wasmtime::Error> {
    let mut config = config(1, WarmShares::new(1, 0), Enabled::No);
    config
        .strategy(Strategy::Winch)
        .allocation_strategy(InstanceAllocationStrategy::OnDemand);
    use_development_stacks(&mut config);
    Engine::new(&config)
}

fn use_development_stacks(config: &mut Config) {
    config
        .wasm_backtrace_max_frames(NonZeroUsize::new(DEVELOPMENT_BACKTRACE_FRAMES))
        .max_wasm_stack(DEVELOPMENT_STACK_BYTES)
        .async_stack_size(DEVELOPMENT_STACK_BYTES + FIBER_STACK_BYTES);
}

/// What a compiler is tuned for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tuning {
    FastCode,
    /// Only for development: wasmtime gives no security guarantees for its single-pass register allocator.
    FastCompilation,
    /// What [`Self::FastCompilation`] uses for standard Go, whose modules are large and need few WebAssembly features.
    Winch,
}

/// An engine that only compiles, with `functions` as its incremental cache.
pub(super) fn compiling(
    functions: Option<Arc<CompiledFunctions>>,
    tuning: Tuning,
) -> Result<Engine, wasmtime::Error> {
    let mut config = config(1, WarmShares::new(1, 0), Enabled::No);
    match tuning {
        Tuning::FastCode => &mut config,
        Tuning::FastCompilation => {
            config.cranelift_regalloc_algorithm(RegallocAlgorithm::SinglePass)
        }
        Tuning::Winch => config.strategy(Strategy::Winch),
    };
    if let Some(functions) = functions {
        config.enable_incremental_compilation(functions)?;
    }
    Engine::new(&config)
}

/// An engine for a single instance whose stack can be inspected. It is slower.
pub(crate) fn observing() -> Result<Engine, wasmtime::Error> {
    Engine::new(config(1, WarmShares::new(1, 0), Enabled::No).guest_debug(true))
}

fn config(max_instances: u32, share: WarmShares, scan: Enabled) -> Config {
    let mut config = Config::new();
    config
        .cranelift_opt_level(OptLevel::Speed)
        .memory_init_cow(true)
        .memory_guaranteed_dense_image_size(DENSE_IMAGE_BYTES)
        .epoch_interruption(true)
        .consume_fuel(false)
        .wasm_backtrace_max_frames(None)
        .max_wasm_stack(WASM_STACK_BYTES)
        .async_stack_size(FIBER_STACK_BYTES)
        // Disabled because only the component model needs it, and it adds overhead to every `Store`.
        .concurrency_support(false)
        // Guests for WASI preview 1 do not need these features, and they are not tested here.
        .wasm_threads(false)
        .wasm_memory64(false)
        .wasm_multi_memory(false)
        .wasm_function_references(false)
        .wasm_gc(false)
        .wasm_exceptions(false)
        .gc_support(false)
        .allocation_strategy(pool(max_instances, share, scan));
    config
}

fn pool(max_instances: u32, share: WarmShares, scan: Enabled) -> PoolingAllocationConfig {
    let memory = match scan {
        Enabled::No => share.memory.min(RESIDENT_WITHOUT_SCAN),
        _ => share.memory,
    };
    let warm_slots = u32::try_from(share.full_slots()).unwrap_or(u32::MAX);
    let mut pool = PoolingAllocationConfig::new();
    // A script is two instances: its state and its engine.
    pool.total_core_instances(max_instances.saturating_mul(2))
        .total_memories(max_instances)
        .total_tables(max_instances)
        .total_stacks(stacks(max_instances))
        .total_gc_heaps(0)
        .max_unused_warm_slots(warm_slots.min(max_instances))
        .max_memory_size(MAX_MEMORY_BYTES)
        .table_elements(MAX_TABLE_ELEMENTS)
        .max_core_instance_size(MAX_INSTANCE_BYTES)
        .linear_memory_keep_resident(memory)
        .table_keep_resident(share.table)
        .pagemap_scan(scan);
    pool
}

fn stacks(max_instances: u32) -> u32 {
    let spare_stacks = SPARE_STACKS.min(max_instances.saturating_mul(STACKS_PER_INSTANCE));
    // A host function that hands bytes to a guest calls its allocator on a second fiber.
    max_instances.saturating_mul(2).saturating_add(spare_stacks)
}

/// The memory mappings of a full pool. A stack has a guard page. A linear memory has its image, a part before and
/// after that, and a guard.
pub(super) fn mappings(max_instances: u32) -> usize {
    2 * stacks(max_instances) as usize + 4 * max_instances as usize
}
