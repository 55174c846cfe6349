//! Tracks a guest's memory: its limit, its peak, and whether it hit the limit.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use orama_proto::limits::{KIB, MIB};
use wasmtime::ResourceLimiter;

use super::engine::WASM_STACK_BYTES;
use super::failure::Stop;
use super::headroom::Headroom;
use crate::budget::{Reservation, with_guard};

/// The maximum memory that a guest uses besides its linear memory: its stack, its tables and its log.
pub(crate) const GUEST_BYTES: usize = MIB;

/// A result up to this size counts as a part of [`GUEST_BYTES`].
const UNCOUNTED_OUTPUT: usize = 16 * KIB;

/// An element of a table, with its part of the references to functions.
const TABLE_ELEMENT_BYTES: usize = 16;

/// Limits and counts the linear memory of one instance.
#[derive(Default)]
pub(crate) struct MemoryAccount {
    limit: usize,
    headroom: Headroom,
    /// The node's memory that is reserved for the guest. A guest outside of any call has none.
    reserved: Option<Arc<Reservation>>,
    /// The size of the linear memory, including its initial size.
    linear: usize,
    /// The most memory that its additional stacks could take at once.
    stacks: usize,
    /// The memory of its files in `/tmp`.
    pub(super) files: usize,
    files_peak: usize,
    table_elements: usize,
    /// The largest result that the host has kept for it.
    output: Cell<usize>,
    /// The size that it started with, in bytes.
    initial: usize,
    /// The largest size that it had, in bytes.
    pub(crate) peak: usize,
    /// Whether the guest asked for more than its limit. `memory.grow` returns -1 then, as on a machine that is
    /// out of memory, and the guest may continue.
    pub(crate) hit_limit: bool,
}

impl MemoryAccount {
    pub(crate) fn new(
        limit: usize,
        headroom: Headroom,
        reserved: Option<Arc<Reservation>>,
    ) -> Self {
        let node_max_bytes = reserved.as_ref().map_or(usize::MAX, |r| r.max_bytes());
        Self {
            // A small node may have less memory than the function's limit.
            limit: limit.min(node_max_bytes.saturating_sub(GUEST_BYTES)),
            headroom,
            reserved,
            ..Self::default()
        }
    }

    pub(super) fn set_reservation(&mut self, reserved: Option<Arc<Reservation>>) {
        self.reserved = reserved;
        self.output.set(0);
    }

    pub(super) fn reservation(&self) -> Option<&Arc<Reservation>> {
        self.reserved.as_ref()
    }

    pub(super) fn bytes_with_output(&self) -> usize {
        self.bytes() + self.output.get()
    }

    /// Its tables, its files and its result, which stay when it is packed.
    pub(super) fn host_bytes(&self) -> usize {
        self.table_elements * TABLE_ELEMENT_BYTES + self.files + self.output.get()
    }

    /// The memory of the instance, without a result.
    pub(super) fn bytes(&self) -> usize {
        self.linear + self.stacks + self.files + GUEST_BYTES
    }

    /// Whether the instance has hit its memory limit or used more than half of it.
    /// With `only_growth`, half of the part that was free at its start.
    pub(super) fn is_over_half(&self, only_growth: bool) -> bool {
        let start = if only_growth { self.initial } else { 0 };
        self.hit_limit || self.peak > start.midpoint(self.limit)
    }

    pub(crate) fn limit_mb(&self) -> u32 {
        u32::try_from(self.limit / MIB).unwrap_or(u32::MAX)
    }

    /// An empty reservation of the guest's namespace, for work that can outlive the guest.
    pub(crate) fn separate_reservation(&self) -> Option<Reservation> {
        self.reserved.as_ref().map(|reserved| reserved.split(0))
    }

    /// Counts the memory of a result that the host keeps for the guest.
    pub(crate) fn keep(&self, output: usize) -> Result<(), Stop> {
        match output {
            0..=UNCOUNTED_OUTPUT => Ok(()),
            _ => {
                self.output.set(self.output.get().max(output));
                self.reserve(self.linear + output)
            }
        }
    }

    /// Counts more bytes of files, and returns false if they do not fit. Files take at most half of the limit, so that
    /// the guest has memory left to handle that.
    pub(super) fn add_files(&mut self, bytes: usize) -> Result<bool, Stop> {
        let files = self.files.saturating_add(bytes);
        if files > (self.limit / 2).min(self.limit.saturating_sub(self.peak)) {
            return Ok(false);
        }
        self.reserve(self.linear + self.output.get() + bytes)?;
        self.files = files;
        self.files_peak = self.files_peak.max(files);
        Ok(true)
    }

    pub(super) fn remove_files(&mut self, bytes: usize) {
        self.files -= bytes;
    }

    /// The peak of its linear memory, and that of its files since the last call of this.
    pub(super) fn take_peak(&mut self) -> usize {
        let files = std::mem::replace(&mut self.files_peak, self.files);
        (self.peak + files).min(self.limit.max(self.peak))
    }

    /// Reserves memory for this number of additional stacks.
    pub(crate) fn count_stacks(&mut self, stacks: u32) -> Result<(), Stop> {
        self.stacks = self.stacks.max(stacks as usize * WASM_STACK_BYTES);
        self.reserve(self.linear)
    }

    /// Returns the result with its part of the reserved memory, which is held until the result is sent.
    pub(crate) fn hand_over(&self, output: Vec<u8>) -> Bytes {
        match &self.reserved {
            Some(reserved) if output.len() > UNCOUNTED_OUTPUT => {
                let memory = reserved.split(output.len());
                with_guard(output, memory)
            }
            _ => Bytes::from(output),
        }
    }

    fn reserve(&self, bytes: usize) -> Result<(), Stop> {
        let bytes = bytes + self.stacks + self.files + GUEST_BYTES;
        let try_grow = |reserved: &Arc<Reservation>| reserved.grow_to(bytes);
        if self.reserved.as_ref().is_none_or(try_grow) {
            Ok(())
        } else {
            Err(Stop::NodeMemory)
        }
    }
}

impl ResourceLimiter for MemoryAccount {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> Result<bool, wasmtime::Error> {
        // Headroom is free at instantiation. On growth it counts against the limit, unless the guest never uses it.
        let headroom = self.headroom.bytes as usize;
        let counted = if current == 0 || self.headroom.unused {
            desired.saturating_sub(headroom)
        } else {
            desired
        };
        if counted.saturating_add(self.files) > self.limit {
            self.hit_limit = true;
            return Ok(false);
        }
        // Exceeding the module's own maximum is not counted as a rejection.
        if maximum.is_some_and(|maximum| desired > maximum) {
            return Ok(false);
        }
        let linear = if self.headroom.unused {
            counted
        } else {
            desired
        };
        // If the node is out of memory, stop the guest. Returning -1 from `memory.grow` would look like the function's
        // own limit.
        self.reserve(linear)?;
        if current == 0 {
            self.initial = counted;
        }
        self.linear = linear;
        self.peak = self.peak.max(counted);
        Ok(true)
    }

    fn table_growing(
        &mut self,
        _current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> Result<bool, wasmtime::Error> {
        let is_allowed = desired <= super::engine::MAX_TABLE_ELEMENTS
            && maximum.is_none_or(|maximum| desired <= maximum);
        if is_allowed {
            self.table_elements = self.table_elements.max(desired);
        }
        Ok(is_allowed)
    }
}
