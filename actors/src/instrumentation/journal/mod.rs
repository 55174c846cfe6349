//! Invocation records: written to disk without delaying responses, and collected from all nodes for queries. See
//! `OVERVIEW.md`.

mod actor;
mod gather;
mod handle;
mod key_uses;
mod metrics;
mod pages;
mod queue;
mod reader;
#[cfg(test)]
mod sample;
mod sender;
mod stats;

pub(crate) use gather::{FLUSH_TIMEOUT, Gather};
pub(crate) use handle::{Journal, JournalOptions};
pub use key_uses::{KeyUses, LastKeyUses};
pub use reader::LogReader;
