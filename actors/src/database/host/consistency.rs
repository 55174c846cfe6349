//! Chooses the consistency of an invocation's reads, and tracks its session for `read_consistency: session`.
//!
//! Any other I/O restarts the session, because the guest may have learned of a newer write through it.

use orama_cluster::QueryResponse;
use orama_proto::function::ReadConsistency;
use orama_proto::sql::{ReadLevel, ReadOptions, SqlError};

use super::database_use;
use crate::runtime::guest::Guest;

/// The options for a read that starts now. At every level, it sees the invocation's writes.
pub(super) fn begin_read(guest: &mut Guest, mut read: ReadOptions, has_level: bool) -> ReadOptions {
    let uses_sessions = guest.function.spec.options.read_consistency == ReadConsistency::Session;
    let restarts = std::mem::take(&mut guest.restarts_read_session);
    let database = database_use(guest);
    database.bookmark.take_if(|_| restarts);
    read.at_least = database.written.max(database.bookmark.unwrap_or(0));
    if uses_sessions && !has_level {
        read.level = match database.bookmark {
            Some(_) => ReadLevel::Session,
            None => ReadLevel::SessionStart,
        };
    }
    read
}

/// Advances the session. A read without a bookmark may have seen any state, so the session restarts.
pub(super) fn end_read(guest: &mut Guest, result: &Result<QueryResponse, SqlError>) {
    let bookmark = result.as_ref().ok().and_then(|response| response.bookmark);
    guest.restarts_read_session |= bookmark.is_none();
    let database = database_use(guest);
    database.bookmark = database.bookmark.max(bookmark);
}
