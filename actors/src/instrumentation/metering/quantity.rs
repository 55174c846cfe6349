//! The quantities that are metered, and sums of them.

use std::ops::{AddAssign, Index, IndexMut};

/// Something that a namespace uses. `OVERVIEW.md` says where each is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quantity {
    /// HTTP requests that arrived at this node, including rejected ones.
    Requests,
    /// Attempts that started on this node.
    Invocations,
    /// Attempts that failed, timed out or were cancelled.
    FailedInvocations,
    CpuMicros,
    /// The peak memory of each attempt times its duration.
    MemoryMibMillis,
    /// The time for which SQLite ran statements on this node.
    SqlMicros,
    /// Published messages.
    Messages,
    /// Bytes read from clients.
    BytesIn,
    /// Bytes written to clients.
    BytesOut,
}

impl Quantity {
    pub const ALL: [Self; 9] = [
        Self::Requests,
        Self::Invocations,
        Self::FailedInvocations,
        Self::CpuMicros,
        Self::MemoryMibMillis,
        Self::SqlMicros,
        Self::Messages,
        Self::BytesIn,
        Self::BytesOut,
    ];
}

/// An amount of each quantity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals([u64; Quantity::ALL.len()]);

impl Index<Quantity> for Totals {
    type Output = u64;

    fn index(&self, quantity: Quantity) -> &u64 {
        &self.0[quantity as usize]
    }
}

impl IndexMut<Quantity> for Totals {
    fn index_mut(&mut self, quantity: Quantity) -> &mut u64 {
        &mut self.0[quantity as usize]
    }
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        for quantity in Quantity::ALL {
            self[quantity] = self[quantity].saturating_add(other[quantity]);
        }
    }
}
