//! Load reports, which nodes send each other several times a second.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::record::{self, RecordError};

/// The version of a [`LoadMessage`] without waiting calls, which only 0.3.23 sends.
const LOAD_VERSION_CPU: u8 = 2;
/// The version of a [`LoadMessage`] on the wire.
const LOAD_VERSION: u8 = 3;

/// The load of a node.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
pub struct LoadReport {
    /// The number of running invocations.
    pub running: u32,
    /// The number of invocations waiting for a concurrency slot.
    pub queued: u32,
    /// The number of concurrency slots.
    pub capacity: u32,
    /// The median duration of recent invocations in microseconds.
    pub latency_us: u32,
    /// Whether the node rejects forwarded invocations because it is draining or leaving.
    pub closed: bool,
}

/// What a node sends to one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LoadMessage {
    pub report: LoadReport,
    pub cpu: Option<CpuLoad>,
    /// How many SQL and cache calls of a worker wait for data groups that the recipient has a replica of.
    pub waiting_calls: u32,
}

impl LoadMessage {
    pub fn encode(&self) -> Result<Vec<u8>, RecordError> {
        record::encode(LOAD_VERSION, self)
    }

    pub fn decode(body: &[u8]) -> Result<Self, RecordError> {
        if body.first() != Some(&LOAD_VERSION_CPU) {
            return record::decode(LOAD_VERSION, body);
        }
        let (report, cpu) = record::decode(LOAD_VERSION_CPU, body)?;
        Ok(Self {
            report,
            cpu: Some(cpu),
            waiting_calls: 0,
        })
    }
}

/// The work that waits for a node's CPU, and how much CPU the node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CpuLoad {
    /// The pending CPU work that a new invocation would wait behind, in microseconds.
    pub work_us: u64,
    /// The CPU capacity available to the node, in thousandths of a core.
    pub millicores: u32,
    /// The share of that capacity that the node used recently.
    pub utilization_percent: u8,
}

impl CpuLoad {
    /// The CPU capacity in cores; never 0.
    pub fn cores(&self) -> f64 {
        f64::from(self.millicores.max(1)) / 1e3
    }

    /// The estimated time to finish the pending work.
    pub fn delay(&self) -> Duration {
        // A cast from a float saturates.
        Duration::from_micros((self.work_us as f64 / self.cores()) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn message_round_trips(running: u32, cpu: Option<(u64, u32, u8)>, waiting_calls in 0..3_u32) {
            let report = LoadReport { running, ..LoadReport::default() };
            let cpu = cpu.map(|(work_us, millicores, utilization_percent)| {
                CpuLoad { work_us, millicores, utilization_percent }
            });
            let message = LoadMessage { report, cpu, waiting_calls };
            let body = message.encode().unwrap();
            assert_eq!(LoadMessage::decode(&body).unwrap(), message);
        }

        #[test]
        fn any_bytes_are_rejected_or_decoded_without_panic(version in 0..4_u8, bytes: Vec<u8>) {
            if let Ok(LoadMessage { cpu: Some(cpu), .. }) = LoadMessage::decode(&[&[version][..], &bytes].concat()) {
                assert!(cpu.cores() > 0.0 && cpu.delay() < Duration::MAX);
            }
        }
    }
}
