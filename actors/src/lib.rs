//! The features of a node, one folder each, and `Platform`, which wires them together.
//!
//! This crate has no HTTP server, and only `orama-cluster` opens database files.

pub mod admin;
pub mod admission;
pub mod assets;
pub mod auth;
mod block_on;
pub mod budget;
pub mod cache;
pub mod database;
pub mod deploy;
pub mod durable_objects;
mod errors;
pub mod events;
#[cfg(test)]
#[allow(dead_code, reason = "sealed values have no fixed bytes")]
#[path = "../../proto/src/golden.rs"]
mod golden;
pub mod hostfn;
pub mod instrumentation;
pub mod invoke;
mod keyed_semaphore;
mod last_uses;
pub mod media_type;
pub mod metadata;
pub mod outbound;
pub mod platform;
pub mod push;
pub mod reports;
pub mod runtime;
pub mod secrets;
pub mod services;
mod socket_pairs;
pub mod sockets;
pub mod storage;
pub mod tenant_limit;

pub use platform::{Platform, PlatformOptions};
