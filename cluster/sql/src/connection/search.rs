//! Keeps FTS5's per-connection state from outliving an entry.
//!
//! No entry begins with a connected table. An entry that connects one runs on a freshly loaded schema, flushes after
//! each statement, and ends its transaction. Other entries only read a flag. OVERVIEW.md has the reasons.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use orama_proto::sql::SqlRules;

use super::{Connection, Failure, FirstWord, Mode};
use crate::authorizer::Search;

/// A connection's use of full-text tables. A writer resets it for each entry, and a reader never does.
#[derive(Debug, Default)]
pub(super) struct SearchUse {
    /// Set by FTS5 itself.
    pub(super) connected: Arc<AtomicBool>,
    is_reloaded: AtomicBool,
    may_create: AtomicBool,
}

impl SearchUse {
    /// Returns whether tables are still connected. Reloading the schema disconnects them.
    pub(super) fn begin_entry(&self, rules: SqlRules) -> bool {
        self.may_create.store(rules >= SqlRules::Search, Relaxed);
        self.is_reloaded.store(false, Relaxed);
        self.connected.swap(false, Relaxed)
    }

    pub(super) fn state(&self) -> Search {
        Search {
            may_create: self.may_create.load(Relaxed),
            is_connected: self.connected.load(Relaxed),
        }
    }
}

impl Connection {
    /// Whether the current or last entry has connected a full-text table.
    pub(crate) fn used_search(&self) -> bool {
        self.shared.search.connected.load(Relaxed)
    }

    /// Returns true once per entry, for the first statement that is prepared while a table is connected.
    pub(super) fn begins_search(&self) -> bool {
        self.tenant == Mode::Write
            && self.used_search()
            && !self.shared.search.is_reloaded.swap(true, Relaxed)
    }

    /// Opens a savepoint to make FTS5 write its buffered terms, so that they count toward the entry's budget and hash.
    pub(crate) fn flush_search(&self) -> Result<(), Failure> {
        if !self.used_search() {
            return Ok(());
        }
        self.shared.prepare(FirstWord::Other);
        self.shared.prepared();
        // The savepoint is not cached, so that its step counter begins at 0. FTS5's statements are authorized as the
        // tenant's.
        let open = self.shared.mode(Mode::Open);
        let savepoint = self.conn.prepare("SAVEPOINT flush");
        drop(open);
        let mut savepoint = savepoint.map_err(|error| self.failure(error))?;
        self.run_tenant(|| savepoint.raw_execute())
            .map_err(|error| self.failure(error))?;
        self.verify_statement()?;
        self.internal("RELEASE flush", &[]).map(drop)
    }
}
