//! The errors of SQLite that imports react to.
//!
//! The API has no separate codes for them, so this module tells them apart by SQLite's wording.

use crate::error::ApiFailure;

#[derive(Clone, Copy)]
pub(super) enum SqliteError {
    NoSuchTable,
    /// A table, view, index or trigger already has the name.
    NameInUse,
    TableExists,
    /// A schema change would break a view or trigger.
    BrokenDependent,
    ForeignKey,
}

impl SqliteError {
    pub(super) fn caused(self, failure: &ApiFailure) -> bool {
        let says = |text| failure.message.contains(text);
        match self {
            Self::NoSuchTable => says("no such table"),
            Self::NameInUse => says("already exists"),
            Self::TableExists => says("table") && says("already exists"),
            Self::BrokenDependent => says("error in "),
            Self::ForeignKey => says("FOREIGN KEY"),
        }
    }
}
