//! Packs one waiting instance, and wakes it.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::limits::{KIB, MIB};
use rustix::param::page_size;
use rustix::time::{ClockId, clock_gettime};
use tokio::task::yield_now;
use wasmtime::{Memory, StoreContextMut};

use super::pages::{PIECE_BYTES, Piece, private_pages};
use super::{ConnectionLimit, Connections};
use crate::budget::{Reservation, RestingMemory, Woken};
use crate::runtime::guest::{Allocator, Guest};
use crate::runtime::script::release_spare_stack;
use crate::runtime::warm_memory::{USED_STACK_MAX_BYTES, discard, release_stack_below};

/// The least that a packed instance is charged.
pub(crate) const PACKED_MIN_BYTES: usize = 256 * KIB;
/// The host's memory for an instance and its connection, and for each of its operations.
const HOST_BYTES: usize = 160 * KIB;
const OPERATION_BYTES: usize = 2 * KIB;
/// Page tables stay when their pages are discarded.
const PAGE_TABLE_DIVISOR: usize = 256;
/// An instance is left as it is if it packs to more than this, or to more than half of its size.
const PACKED_MAX_BYTES: usize = 8 * MIB;
/// Other tasks run after this many bytes were packed or unpacked.
const YIELD_BYTES: usize = 2 * MIB;

/// A stream this young may be a page, which still needs all that it has reserved. Later it wakes with its own size.
const GROWING_FOR: Duration = Duration::from_secs(10);
/// How long an instance waits before it rests, so that packing takes little of the CPU.
const PATIENCE: Duration = Duration::from_millis(100);
const PATIENCE_PER_MIB: Duration = Duration::from_millis(20);
/// The same while others wait for its memory, as in a broadcast.
const URGENT_PATIENCE: Duration = Duration::from_millis(5);

thread_local!(static CPU_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) });

/// The CPU time that this thread has spent on packing and unpacking.
pub(crate) fn packing_cpu_time() -> Duration {
    CPU_TIME.get()
}

fn timed<T>(work: impl FnOnce() -> T) -> T {
    let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
    let before = now();
    let result = work();
    CPU_TIME.set(CPU_TIME.get() + now().saturating_sub(before));
    result
}

/// The charge of an instance that rests.
struct Charge {
    memory: RestingMemory,
    bytes: usize,
    /// What it needs to continue.
    awake_bytes: usize,
    /// What it had reserved, which is the recent peak of its function.
    reserved_bytes: usize,
    has_responded: bool,
    is_packed: bool,
    connections: Arc<Connections>,
}

impl Drop for Charge {
    fn drop(&mut self) {
        let metrics = &self.connections.metrics;
        metrics.bytes.sub(self.bytes as i64);
        metrics.packed.sub(self.is_packed.into());
    }
}

/// The state of an instance across its waits. After [`Self::rest`], also a cancelled one, nothing may touch its memory
/// until [`Self::reserve`] and [`Self::unpack`] have succeeded.
pub(crate) struct Sleeper {
    connections: Arc<Connections>,
    memory: Memory,
    reserved: Arc<Reservation>,
    since: Instant,
    pieces: Vec<Piece>,
    charge: Option<Charge>,
    woken: Option<Woken>,
    /// When it began to wake from being packed.
    waking_since: Option<Instant>,
    /// The size of the changed pages when it was last packed.
    changed_bytes: usize,
    /// Only in tests: the memory before it was packed.
    original: Option<Vec<u8>>,
}

impl Guest {
    /// How long it waits before it may rest, if it ever may.
    pub(crate) fn patience(&self) -> Option<Duration> {
        let connections = self.connections.as_ref()?;
        Some(match &self.sleeper {
            Some(sleeper) => sleeper.patience(),
            None if connections.verifies => Duration::ZERO,
            None => PATIENCE,
        })
    }
}

impl Sleeper {
    /// `None` for a guest outside the memory budget.
    pub(crate) fn new(guest: &Guest, connections: Arc<Connections>) -> Option<Box<Self>> {
        Some(Box::new(Self {
            connections,
            memory: guest.memory?,
            reserved: Arc::clone(guest.account.reservation()?),
            since: Instant::now(),
            pieces: Vec::new(),
            charge: None,
            woken: None,
            waking_since: None,
            changed_bytes: 0,
            original: None,
        }))
    }

    pub(crate) fn patience(&self) -> Duration {
        if self.connections.verifies {
            Duration::ZERO
        } else if self.woken.is_some() && self.reserved.has_wakers() {
            URGENT_PATIENCE
        } else {
            PATIENCE + PATIENCE_PER_MIB * (self.changed_bytes / MIB) as u32
        }
    }

    /// Resolves when the node needs the instance's memory, but not before `delay`.
    pub(crate) async fn until_needed(&mut self, delay: Duration) {
        self.woken = None;
        if self.connections.verifies {
            return;
        }
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        self.reserved.shortage().await;
    }

    pub(crate) fn is_awake(&self) -> bool {
        self.charge.is_none() && self.pieces.is_empty()
    }

    /// Packs the instance if that pays, and charges it as waiting. `is_on_fiber` says whether the guest has called this.
    ///
    /// # Errors
    /// The namespace's waiting instances have too much memory. The instance is intact, and keeps its reservation.
    pub(crate) async fn rest(
        &mut self,
        mut store: StoreContextMut<'_, Guest>,
        is_on_fiber: bool,
    ) -> Result<(), ConnectionLimit> {
        let guest = store.data();
        let awake_bytes = guest.account.bytes_with_output();
        let reserved_bytes = self.reserved.bytes();
        let has_responded = guest
            .http_request
            .as_ref()
            .is_none_or(|http| http.has_begun());
        let has_other_fibers =
            guest.stacks.is_nested() || matches!(guest.allocator, Allocator::Busy);
        let mut packed = None;
        if !has_other_fibers && release_spare_stack(&mut store).await.is_ok() {
            packed = self
                .pack(
                    self.memory.data_mut(&mut store),
                    (awake_bytes / 2).min(PACKED_MAX_BYTES),
                )
                .await;
        }
        let bytes = packed.map_or(awake_bytes, |packed| {
            let guest = store.data();
            let stack = if is_on_fiber { trim_own_stack() } else { 0 };
            let host =
                HOST_BYTES + OPERATION_BYTES * guest.operations.count() + guest.log.memory_bytes();
            let page_tables = self.memory.data_size(&store) / PAGE_TABLE_DIVISOR;
            (packed + stack + host + page_tables + guest.account.host_bytes())
                .max(PACKED_MIN_BYTES)
                .min(awake_bytes)
        });
        let metrics = &self.connections.metrics;
        let Some(mut memory) = self.reserved.rest(bytes) else {
            if !self.reserved.rests_heavily() {
                return Ok(());
            }
            metrics.no_memory.inc();
            return Err(ConnectionLimit::Memory);
        };
        memory.keep_room(store.data().operations.buffer_bytes(), awake_bytes);
        let is_packed = packed.is_some();
        metrics.bytes.add(memory.bytes() as i64);
        metrics.packed.add(is_packed.into());
        metrics.packs.inc_by(is_packed.into());
        self.charge = Some(Charge {
            bytes: memory.bytes(),
            memory,
            awake_bytes,
            reserved_bytes,
            has_responded,
            is_packed,
            connections: Arc::clone(&self.connections),
        });
        Ok(())
    }

    /// Returns the packed size, or gives up beyond `max_bytes`. Each piece replaces its pages, so this needs no more memory.
    async fn pack(&mut self, memory: &mut [u8], max_bytes: usize) -> Option<usize> {
        self.original = self.connections.verifies.then(|| memory.to_vec());
        self.changed_bytes = 0;
        let mut bytes = 0;
        for start in (0..memory.len()).step_by(PIECE_BYTES) {
            let Some(piece) = timed(|| Piece::pack(memory, start)) else {
                continue;
            };
            let before = self.changed_bytes;
            self.changed_bytes += piece.unpacked_bytes();
            bytes += piece.bytes();
            self.pieces.push(piece);
            if bytes > max_bytes {
                return None;
            }
            if self.changed_bytes / YIELD_BYTES > before / YIELD_BYTES {
                yield_now().await;
            }
        }
        // Comparing has mapped the pages of the image.
        timed(|| discard(memory)).then_some(bytes)
    }

    /// Waits until the instance has its whole size reserved again.
    pub(crate) async fn reserve(&mut self) -> Result<(), ConnectionLimit> {
        if let Some(charge) = &mut self.charge {
            self.waking_since = charge.is_packed.then(Instant::now);
            let may_grow = !charge.has_responded || self.since.elapsed() < GROWING_FOR;
            let expected = if may_grow {
                self.reserved.startable(charge.reserved_bytes)
            } else {
                0
            };
            self.woken = self
                .reserved
                .wake(&mut charge.memory, charge.awake_bytes.max(expected))
                .await;
            if self.woken.is_none() {
                self.connections.metrics.no_memory.inc();
                return Err(ConnectionLimit::Memory);
            }
            self.charge = None;
        }
        Ok(())
    }

    pub(crate) async fn unpack(
        &mut self,
        store: StoreContextMut<'_, Guest>,
    ) -> wasmtime::Result<()> {
        let memory = self.memory.data_mut(store);
        let mut bytes = 0;
        while let Some(piece) = self.pieces.pop() {
            bytes += piece.unpacked_bytes();
            timed(|| piece.unpack(memory))?;
            if bytes >= YIELD_BYTES {
                bytes = 0;
                yield_now().await;
            }
        }
        if let Some(since) = self.waking_since.take() {
            self.connections
                .metrics
                .wake_seconds
                .observe(since.elapsed().as_secs_f64());
        }
        match self.original.take() {
            Some(original) if original != memory => {
                Err(wasmtime::Error::msg("packing has changed its memory"))
            }
            _ => Ok(()),
        }
    }
}

/// Releases the unused part of the fiber's stack, and returns the size of the rest.
fn trim_own_stack() -> usize {
    // Beyond the top of the stack is the bottom of the next one, which is never used.
    private_pages(release_stack_below(), USED_STACK_MAX_BYTES).len() * page_size()
}
