//! The state of an invocation's SQL. `database/session.rs` uses and updates it.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::runtime::transaction::OpenTransaction;

/// The results of `last_insert_rowid()` and `changes()`, where they are known.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SessionValues {
    pub(crate) rowid: Option<i64>,
    pub(crate) changes: Option<u64>,
}

/// The state that a single SQLite connection would keep between an invocation's statements.
#[derive(Debug)]
pub struct SqlSession {
    pub(crate) values: Mutex<SessionValues>,
    /// Set from the invocation's first interactive transaction on.
    pub(crate) transaction: OnceLock<Arc<dyn OpenTransaction>>,
}

impl Default for SqlSession {
    fn default() -> Self {
        Self {
            values: Mutex::new(SessionValues {
                rowid: Some(0),
                changes: Some(0),
            }),
            transaction: OnceLock::new(),
        }
    }
}

impl SqlSession {
    /// Marks the values as unknown. Workflows need this, because earlier steps may have run in another invocation.
    pub(crate) fn forget(&self) {
        *self.values.lock() = SessionValues::default();
    }
}
