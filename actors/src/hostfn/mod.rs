//! Helpers for all host functions, and the families that need no service of the node. See OVERVIEW.md.
//!
//! A service has its own family in its `host.rs`, and `platform/host.rs` lists them all.

pub(crate) mod bytes;
mod caller_context;
pub(crate) mod context;
pub(crate) mod crypto;
pub(crate) mod last_error;
pub(crate) mod log;
pub(crate) mod message;
pub(crate) mod native;
pub(crate) mod not_offered;
pub(crate) mod sql_session;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod trigger;
pub(crate) mod web;

pub use caller_context::CallerContext;
