//! Types shared between crates, nodes and clients: identifiers, `function.yaml`, API bodies, error codes and replicated
//! commands.
//!
//! This crate has no async runtime, and only [`atomic_file`] does I/O. Its types are plain values that are validated on
//! construction, so other crates can pass them on without checking them again.
//!
//! Invariants:
//! - A [`Namespace`], [`FunctionName`] or [`SecretName`] that exists is valid.
//! - Every stored or wire type that is binary goes through [`record`], which
//!   puts a version byte in front.
//! - No type here ever holds a secret in the clear.

pub mod api;
pub mod asset_archive;
pub mod asset_pieces;
pub mod asset_routing;
pub mod asset_rules;
pub mod atomic_file;
pub mod audit;
pub mod backoff;
pub mod backup;
pub mod backup_file;
pub mod blob;
pub mod cli_version;
pub mod client;
pub mod clock;
pub mod cluster_health;
pub mod command;
pub mod content;
pub mod credentials;
pub mod domain;
pub mod durable_objects;
pub mod environment;
pub mod error;
pub mod file;
pub mod forward;
pub mod frame;
pub mod function;
pub mod gather;
#[cfg(test)]
mod golden;
#[cfg(test)]
mod golden_tests;
pub mod host_error;
pub mod http;
pub mod id;
pub mod invocation;
pub mod invocation_kind;
pub mod journal;
pub mod key_limits;
pub mod limits;
pub mod load;
pub mod log_limiter;
pub mod manifest;
pub mod metrics;
pub mod name;
mod namespace;
pub mod node_settings;
pub mod object_archive;
mod platform_sql;
pub mod quantities;
pub mod quotas;
pub mod rate_limit;
pub mod record;
pub mod sealed;
mod skipped_tests;
pub mod sql;
pub mod sql_history;
pub mod text;
pub mod time;
mod time_ordered_id;
pub mod timing;
pub mod tls;
pub mod topic;
pub mod topology;
pub mod traceparent;
pub mod trigger;
mod unknown_values;
pub mod yaml;

/// Makes an `async fn` return a boxed `dyn Future`, for cold entry points between crates. Every crate that awaits a
/// plain `async fn` compiles it again, with all the futures that it awaits or spawns.
///
/// The body becomes an `async move` block, which drops the arguments that it does not use at once.
pub use async_recursion::async_recursion as boxed_future;
pub use client::ClientId;
pub use content::ContentId;
pub use error::{ApiError, ErrorCode};
pub use id::{GroupId, NodeId, RequestId};
pub use key_limits::{KeyLimits, Scope};
pub use name::{FunctionName, NameError, SecretName, Topic};
pub use namespace::Namespace;
pub use time::Timestamp;
pub use time_ordered_id::time_ordered_id;
pub use topic::TopicPattern;
pub use topology::ClusterId;
