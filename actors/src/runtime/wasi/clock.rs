//! `clock_res_get` and `clock_time_get`.

use orama_proto::clock;
use wasmtime::Caller;

use super::{Errno, to_errno};
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::split;

pub(super) const TABLE: &[Import] = &[
    import!([no_effect, errno] clock_res_get(id: u32, resolution: u32) -> u32 = |caller, id, to| to_errno(put_resolution(caller, id, to))),
    import!([no_effect, errno] clock_time_get(id: u32, precision: u64, time: u32) -> u32 = |caller, id, _, to| to_errno(put_time(caller, id, to))),
];

/// A clock of WASI preview 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clock {
    Realtime,
    /// Counts from the guest's start, so that guests learn nothing about the machine.
    Monotonic,
    /// The process and thread CPU clocks. Both report the time elapsed since the invocation started.
    Cpu,
}

impl Clock {
    pub(super) fn from_id(id: u32) -> Result<Self, Errno> {
        match id {
            0 => Ok(Self::Realtime),
            1 => Ok(Self::Monotonic),
            2 | 3 => Ok(Self::Cpu),
            _ => Err(Errno::INVAL),
        }
    }

    /// The time in nanoseconds.
    pub(super) fn now(self, guest: &Guest) -> u64 {
        let elapsed = || u64::try_from(guest.started.elapsed().as_nanos()).unwrap_or(u64::MAX);
        match self {
            Self::Realtime => u64::try_from(clock::now().as_nanos()).unwrap_or(u64::MAX),
            Self::Monotonic => elapsed().saturating_add(guest.monotonic_start),
            Self::Cpu => elapsed(),
        }
    }
}

fn put_resolution(caller: &mut Caller<'_, Guest>, id: u32, out_ptr: u32) -> Result<(), Errno> {
    Clock::from_id(id)?;
    let (mut memory, _) = split(caller);
    Ok(memory.put_u64(out_ptr, 1)?)
}

fn put_time(caller: &mut Caller<'_, Guest>, id: u32, out_ptr: u32) -> Result<(), Errno> {
    let clock = Clock::from_id(id)?;
    let (mut memory, guest) = split(caller);
    Ok(memory.put_u64(out_ptr, clock.now(guest))?)
}
