//! The state of an invocation's SQL. `database/session.rs` uses and updates it.

use parking_lot::Mutex;

/// The results of `last_insert_rowid()` and `changes()`, where they are known.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SessionValues {
    pub(crate) rowid: Option<i64>,
    pub(crate) changes: Option<u64>,
}

/// The state that a single SQLite connection would keep between an invocation's statements.
#[derive(Debug)]
pub struct SqlSession(pub(crate) Mutex<SessionValues>);

impl Default for SqlSession {
    fn default() -> Self {
        Self(Mutex::new(SessionValues {
            rowid: Some(0),
            changes: Some(0),
        }))
    }
}

impl SqlSession {
    /// Marks the values as unknown. Workflows need this, because earlier steps may have run in another invocation.
    pub(crate) fn forget(&self) {
        *self.0.lock() = SessionValues::default();
    }
}
