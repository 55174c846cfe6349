//! Cluster-wide reports for operators: the audit log, hourly usage and recent traffic.

pub mod audit;
pub(crate) mod platform_db;
pub mod stats;
pub mod usage;
