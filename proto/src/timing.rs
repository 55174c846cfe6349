//! Where the time of an attempt went.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where the time of an attempt went, in microseconds. `cpu_us`, `sql_us`, `fetch_us` and `other_us` add up to the
/// attempt's duration, so calls that run in parallel are not counted twice. `queue_us` comes before the duration.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Timing {
    /// Waiting to start on the node that ran it: for a concurrency slot, memory, the module and the CPU.
    pub queue_us: u64,
    /// Running the function, or being ready to run while other functions use its thread.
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
    /// The queue time and the duration together.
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
