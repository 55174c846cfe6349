//! Everything that a node does with an invocation.
//!
//! This crate does not know HTTP, and only `orama-cluster` opens database files.

pub mod budget;
pub mod cache;
pub mod clients;
pub mod cpu;
pub mod errors;
pub mod events;
pub mod files;
#[cfg(test)]
#[allow(dead_code, reason = "what is sealed here is never written twice alike")]
#[path = "../../proto/src/golden.rs"]
mod golden;
pub mod hostfn;
pub mod identity;
pub mod journal;
mod keyed_semaphore;
mod last_uses;
mod log_limiter;
pub mod media_type;
mod namespace_flag;
pub mod outbound;
pub mod pages;
pub mod platform;
pub mod push;
pub mod router;
pub mod runtime;
pub mod sql;
pub mod vault;
pub mod worker;

pub use platform::{Platform, PlatformOptions};
