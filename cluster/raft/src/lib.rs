//! Raft consensus: log, state machines and snapshots. This crate's `OVERVIEW.md` describes durability and failure
//! modes.
//!
//! openraft is not exposed. Callers use a [`Group`], which commits opaque bytes, and implement [`Machine`] or
//! [`DiskMachine`].

mod acknowledgements;
mod admission;
mod apply_pool;
mod apply_queues;
mod build;
mod campaign;
mod cell;
mod commands;
mod commit_notices;
mod container;
mod disk_machine;
mod disk_machine_driver;
mod divergence;
mod erase;
mod fault;
mod freshness;
#[cfg(test)]
#[path = "../../../proto/src/golden.rs"]
mod golden;
#[cfg(test)]
mod golden_tests;
mod group;
mod group_export;
mod groups;
mod hashes;
mod link;
mod log;
mod machine;
mod members;
mod metrics;
mod network;
mod offline_storage;
mod outgoing_snapshots;
mod pairs_state;
mod propose;
mod quorum_contact;
mod quorum_recovery;
mod read;
mod receive;
mod recover;
mod reserve;
mod resume;
mod send;
mod serve;
mod snapshot;
mod start;
#[cfg(test)]
mod suite;
mod terms;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
mod timing;
mod types;
mod watch;
mod wire;

pub use admission::{Admission, AdmissionPermit};
pub use disk_machine::{
    Backend, CommandLog, CommittedEntry, DiskMachine, Manifest, QueueKey, ResumePoint, Route,
};
pub use divergence::LogDivergence;
pub use fault::{OpenFault, ProposeFault, ReadFault, StorageFault};
pub use group::{ENTRY_MAX_BYTES, Group, GroupOptions, GroupView};
pub use group_export::ExportedGroups;
pub use groups::{Groups, StartMode};
#[doc(hidden)]
pub use log::LogProbe;
pub use machine::{Applied, Machine};
pub use metrics::Metrics;
pub use offline_storage::{LogEnd, OfflineStorage};
pub use pairs_state::Change;
pub use quorum_recovery::QuorumRecovery;
pub use recover::Paths;
pub use terms::Terms;
pub use timing::{HEARTBEAT_DEFAULT, HEARTBEAT_MAX};
pub use types::{MembershipRecord, Position};
pub use wire::APPEND_MAX_BYTES;
