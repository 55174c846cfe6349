//! Cluster-wide reports for operators: the audit log, storage sizes, hourly usage and recent traffic.

pub mod audit;
pub(crate) mod platform_db;
pub mod stats;
pub(crate) mod storage_usage;
pub mod usage;
