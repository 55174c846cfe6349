//! Decides which finished instances leave their memory resident for the next ones.
//!
//! The pool keeps an instance's pages resident after resetting them, so the next call has no page faults. It has only a
//! per-slot limit, and dividing the node's budget among thousands of slots would leave each too little. So the per-slot
//! limit is high, and this module enforces the budget: an instance returns its pages to the kernel if its function is
//! rarely called or the budget is used up.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use orama_proto::limits::{KIB, MIB};
use rustix::mm::{Advice, madvise};
use rustix::param::page_size;
use wasmtime::{Engine, PoolingAllocatorMetrics, Store};

use super::engine::{FIBER_STACK_BYTES, WASM_STACK_BYTES};
use super::guest::Guest;

/// A call keeps its memory when the call before it began at most this many seconds earlier.
const RECENT_SECONDS: u64 = 10;
/// How often unused memory is returned to the kernel.
pub(super) const RELEASE_INTERVAL: Duration = Duration::from_secs(5);
const HOST_PAGE: usize = 4 * KIB;
/// The maximum resident memory of a slot, on a large node and on a small node. Standard Go runs without page faults
/// with 512 KiB, and other guests with less.
const SLOT_MAX_BYTES: usize = 4 * MIB;
const SLOT_USUAL_BYTES: usize = MIB;
/// Slots keep more than usual if the limit covers `MANY_SLOTS`, and less if it does not cover `FEW_SLOTS`.
const MANY_SLOTS: usize = 256;
const FEW_SLOTS: usize = 16;
/// The maximum resident memory of a table. Standard Go's takes 52 KiB.
const TABLE_MAX_BYTES: usize = 64 * KIB;

/// How the limit of warm memory is divided.
#[derive(Debug, Clone, Copy)]
pub(super) struct WarmShares {
    /// For the table of each slot.
    pub(super) table: usize,
    /// For all tables together, unless very many slots were used.
    tables: usize,
    /// For all linear memories together.
    memories: usize,
    /// The maximum for one linear memory.
    pub(super) memory: usize,
}

impl WarmShares {
    pub(super) fn new(slots: u32, limit: usize) -> Self {
        // Rounds down to whole pages, because the pool would round up.
        let pages = |bytes: usize| bytes / HOST_PAGE * HOST_PAGE;
        let slots = slots.max(1) as usize;
        // Most slots are only for waiting instances. If their tables take more than a quarter, memories get less.
        let table = pages((limit / 4 * 3 / slots).min(TABLE_MAX_BYTES));
        let tables = (table * slots).min(limit / 4);
        let memories = limit - tables;
        let memory = (memories / MANY_SLOTS).clamp(SLOT_USUAL_BYTES, SLOT_MAX_BYTES);
        Self {
            table,
            tables,
            memories,
            memory: pages(memory.min(memories / FEW_SLOTS)),
        }
    }

    /// How many full slots fit into the limit. Once that many are free, the pool reuses the least recently used slot,
    /// so that idle functions do not crowd out busy functions.
    pub(super) fn full_slots(&self) -> usize {
        self.memories / self.memory.max(1)
    }
}

/// When a module's last call began, in seconds of [`WarmMemory`]'s clock.
#[derive(Default)]
pub(crate) struct LastCall(AtomicU64);

/// The memory that the free slots of the pool keep.
pub(super) struct WarmMemory {
    pool: Option<PoolingAllocatorMetrics>,
    shares: WarmShares,
    /// How many more instances may keep their memory before the pool's usage is queried again. That query takes one
    /// lock per CPU.
    allowance: AtomicUsize,
    began: Instant,
}

impl WarmMemory {
    pub(super) fn new(engine: &Engine, slots: u32, limit: usize) -> Self {
        Self {
            pool: engine.pooling_allocator_metrics(),
            shares: WarmShares::new(slots, limit),
            allowance: AtomicUsize::new(0),
            began: Instant::now(),
        }
    }

    /// Records a call of a module. Returns `None` if its calls are too rare to keep memory resident.
    pub(super) fn for_call(&self, last: &LastCall) -> Option<&Self> {
        // The offset makes the initial value 0 count as not recent.
        let now = self.began.elapsed().as_secs() + RECENT_SECONDS + 1;
        let previous_call = last.0.swap(now, Ordering::Relaxed);
        (now.saturating_sub(previous_call) <= RECENT_SECONDS).then_some(self)
    }

    /// Leaves the memory of a guest that has ended for the pool to keep, if there is room.
    pub(super) fn keep(&self, store: &mut Store<Guest>) {
        if !self.has_room() {
            release_pages(store);
        }
    }

    /// Whether one more instance may keep its memory.
    fn has_room(&self) -> bool {
        let decrement = |left: usize| left.checked_sub(1);
        let allowance = &self.allowance;
        if allowance
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, decrement)
            .is_ok()
        {
            return true;
        }
        let Some(pool) = &self.pool else {
            return false;
        };
        // During a burst, use only half of the limit. The burst's slots then sit idle, and must leave room for later
        // calls.
        let limit = if pool.memories() > self.shares.full_slots() / 4 {
            self.shares.memories / 2
        } else {
            self.shares.memories
        };
        let excess = pool
            .unused_table_bytes_resident()
            .saturating_sub(self.shares.tables);
        let free = limit.saturating_sub(pool.unused_memory_bytes_resident() + excess);
        let free_slots = free.checked_div(self.shares.memory).unwrap_or(0);
        // Claim only half of the free space, because other threads may be claiming it too.
        allowance.store(free_slots / 2, Ordering::Relaxed);
        free_slots > 0
    }
}

/// Gives the pages of a guest's memory back to the kernel. The guest must not run again.
pub(super) fn release_pages(store: &mut Store<Guest>) {
    if let Some(memory) = store.data().memory {
        discard(memory.data_mut(store));
    }
}

/// Resets whole pages of a guest's memory to its module's image, or to zeros. Returns whether the kernel has done so.
#[allow(unsafe_code)]
pub(super) fn discard(bytes: &mut [u8]) -> bool {
    // SAFETY: `bytes` is borrowed exclusively, and is whole pages of a private mapping of the pool. The mapping
    // stays as it is. Only its contents change, to zeros and to the module's image, as a write through `bytes`
    // could change them, and as the pool does itself in the same way when the instance is dropped.
    let released = unsafe {
        madvise(
            bytes.as_mut_ptr().cast(),
            bytes.len(),
            Advice::LinuxDontNeed,
        )
    };
    if let Err(error) = released {
        tracing::debug!(%error, "the memory of an instance stays resident");
    }
    released.is_ok()
}

/// Returns the free pages of mimalloc and of the C heap, which SQLite uses, to the kernel. Neither does that while the
/// process is idle.
#[allow(unsafe_code)]
pub(super) fn trim_heaps() {
    use mimalloc as _;
    // SAFETY: the signatures are those of mimalloc.h and malloc.h, and any thread may call both at any time.
    unsafe extern "C" {
        safe fn mi_collect(force: bool);
        #[cfg(target_env = "gnu")]
        safe fn malloc_trim(keep: usize) -> std::ffi::c_int;
    }
    mi_collect(true);
    #[cfg(target_env = "gnu")]
    malloc_trim(0);
}

/// Trims the heaps for as long as the node runs.
pub(crate) async fn keep_heaps_trimmed() {
    loop {
        tokio::time::sleep(RELEASE_INTERVAL).await;
        let _ = tokio::task::spawn_blocking(trim_heaps).await;
    }
}

/// The most that a guest and its host functions use of a fiber's stack.
pub(super) const USED_STACK_MAX_BYTES: usize = WASM_STACK_BYTES + 64 * KIB;

/// Returns the unused pages of the calling fiber's stack to the kernel, and the address at which they end. Only a host
/// function may call it.
#[allow(unsafe_code)]
#[inline(never)]
pub(super) fn release_stack_below() -> usize {
    /// Room for the frames of `madvise` itself.
    const MARGIN: usize = 16 * KIB;
    const _: () = assert!(2 * USED_STACK_MAX_BYTES + 16 * MARGIN <= FIBER_STACK_BYTES);
    let mut here = 0_u8;
    let here = std::hint::black_box(&raw mut here);
    let end = (here.addr() - MARGIN) / page_size() * page_size();
    let start = here.with_addr(end - USED_STACK_MAX_BYTES).cast();
    // SAFETY: all stores are async, so host functions and their futures run on a fiber. Its stack is more than twice
    // what can be in use, so the range is within it, and below all of its frames.
    let released = unsafe { madvise(start, USED_STACK_MAX_BYTES, Advice::LinuxDontNeed) };
    if let Err(error) = released {
        tracing::debug!(%error, "a stack stays resident");
    }
    end
}
