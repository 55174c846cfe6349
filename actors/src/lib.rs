//! The features of a node, one folder each, and `Platform`, which wires them together.
//!
//! This crate has no HTTP server, and only `orama-cluster` opens database files.

pub mod admin;
pub mod assets;
pub mod audit;
pub mod auth;
pub mod budget;
pub mod cache;
pub mod cpu;
pub mod database;
pub mod deploy;
mod errors;
pub mod events;
#[cfg(test)]
#[allow(dead_code, reason = "what is sealed here is never written twice alike")]
#[path = "../../proto/src/golden.rs"]
mod golden;
pub mod hostfn;
pub mod invoke;
pub mod journal;
mod keyed_semaphore;
mod last_uses;
mod log_limiter;
pub mod media_type;
pub mod metadata;
pub mod metering;
pub mod outbound;
pub mod platform;
mod platform_db;
pub mod push;
pub mod quotas;
pub mod rate_limit;
pub mod runtime;
pub mod secrets;
pub mod sockets;
pub mod stats;
pub mod storage;
pub mod telemetry;
pub mod usage;

pub use platform::{Platform, PlatformOptions};
