//! Calls SQLite's built-in functions on behalf of our wrappers, which check the arguments first. It uses a separate
//! in-memory connection that is opened on first use.

use std::borrow::Cow;

use parking_lot::Mutex;
use rusqlite::limits::Limit;
use rusqlite::types::{ToSqlOutput, ValueRef};
use rusqlite::{Connection, OpenFlags};

use super::super::raw;
use super::{FunctionResult, LENGTH_MAX};

/// Shared by the functions of one connection.
#[derive(Debug, Default)]
pub(super) struct Originals(Mutex<Option<Connection>>);

impl Originals {
    /// Runs a SELECT of one value, which must not be a REAL.
    pub(super) fn call(
        &self,
        sql: &'static str,
        args: &[ValueRef<'_>],
    ) -> rusqlite::Result<FunctionResult> {
        let mut connection = self.0.lock();
        let sqlite = match &mut *connection {
            Some(sqlite) => sqlite,
            none => none.insert(open()?),
        };
        let mut statement = sqlite.prepare_cached(sql)?;
        let bound = args.iter().map(|arg| ToSqlOutput::Borrowed(*arg));
        statement.query_row(rusqlite::params_from_iter(bound), |row| {
            Ok(match row.get_ref(0)? {
                ValueRef::Null | ValueRef::Real(_) => FunctionResult::Null,
                ValueRef::Integer(number) => FunctionResult::Integer(number),
                ValueRef::Text(text) => FunctionResult::Text(text.to_vec()),
                ValueRef::Blob(blob) => FunctionResult::Blob(blob.to_vec()),
            })
        })
    }

    /// A value's text as `sqlite3_value_text` gives it; `None` for NULL.
    pub(super) fn text<'a>(&self, value: ValueRef<'a>) -> rusqlite::Result<Option<Cow<'a, [u8]>>> {
        Ok(match value {
            ValueRef::Null => None,
            ValueRef::Text(bytes) | ValueRef::Blob(bytes) => Some(Cow::Borrowed(bytes)),
            ValueRef::Integer(number) => Some(Cow::Owned(number.to_string().into_bytes())),
            ValueRef::Real(_) => match self.call("SELECT CAST(?1 AS TEXT)", &[value])? {
                FunctionResult::Text(text) => Some(Cow::Owned(text)),
                _ => None,
            },
        })
    }
}

fn open() -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
        | OpenFlags::SQLITE_OPEN_CREATE
        | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let sqlite = Connection::open_with_flags_and_vfs(":memory:", flags, raw::VFS)?;
    let length = i32::try_from(LENGTH_MAX).unwrap_or(i32::MAX);
    sqlite.set_limit(Limit::SQLITE_LIMIT_LENGTH, length)?;
    sqlite.set_prepared_statement_cache_capacity(8);
    Ok(sqlite)
}
