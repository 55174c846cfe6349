//! Where the time of an attempt went.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where the time of an attempt went, in microseconds. The five times add up to the wait before its start and its
/// duration, so calls that run in parallel are not counted twice.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Timing {
    /// Waiting on the node that ran it: for a concurrency slot, memory and the module, and for the CPU, also after
    /// the start.
    pub queue_us: u64,
    /// Running the function.
    pub cpu_us: u64,
    /// Waiting for SQL statements.
    pub sql_us: u64,
    /// Waiting for outbound HTTP requests and their bodies.
    pub fetch_us: u64,
    /// Waiting for anything else, such as timers, KV, R2, other functions and the client.
    pub other_us: u64,
    /// The number of SQL calls. A batch or a transaction in one call counts once.
    pub sql_calls: u32,
    /// The number of outbound HTTP requests.
    pub fetch_calls: u32,
    /// The number of other calls to the platform that can wait. Timers are not counted.
    pub other_calls: u32,
}

impl Timing {
    /// The wait before the start and the duration together.
    pub fn total_us(&self) -> u64 {
        let parts = [
            self.queue_us,
            self.cpu_us,
            self.sql_us,
            self.fetch_us,
            self.other_us,
        ];
        parts.into_iter().fold(0, u64::saturating_add)
    }
}
