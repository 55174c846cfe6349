//! Replacements for SQLite functions that are not deterministic, or that use far more time or memory than the one step
//! that they cost.
//!
//! | Functions | Why |
//! |---|---|
//! | `random`, `randomblob` | from the entry's seed ([`random`]) |
//! | `instr`, `replace`, `trim`, `ltrim`, `rtrim`, `unhex(x, y)` | SQLite's are quadratic: minutes for two texts of a megabyte ([`text`]) |
//! | `json_patch`, `jsonb_patch` | quadratic in the members of both ([`json`]) |
//! | `json_pretty` | SQLite's builds gigabytes before it looks at the limit ([`json`]) |
//!
//! Except for random numbers, the results equal SQLite's, which tests verify. The functions keep their innocuous and
//! deterministic flags, so indexes, CHECKs and generated columns may use them.
//!
//! [`vector`] adds functions that SQLite does not have.

mod json;
mod originals;
mod random;
#[cfg(test)]
mod tests;
mod text;
mod trim;
pub(crate) mod vector;

use std::sync::Arc;

use parking_lot::Mutex;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::{ToSqlOutput, Value, ValueRef};
use rusqlite::{Connection, Error, ToSql, ffi};

use self::originals::Originals;
pub(super) use self::random::{Generator, entropy};

/// SQLite's length limit: the documented maximum value size, plus space for a row's header and other columns.
pub(super) const LENGTH_MAX: usize = orama_proto::limits::SQL_VALUE_MAX_BYTES + 4096;

/// Replaces SQLite's functions on a connection.
pub(super) fn install(
    sqlite: &Connection,
    generator: &Arc<Mutex<Generator>>,
) -> rusqlite::Result<()> {
    random::install(sqlite, generator)?;
    let originals = Arc::new(Originals::default());
    text::install(sqlite, &originals)?;
    json::install(sqlite, &originals)?;
    vector::install(sqlite)
}

/// The flags of SQLite's own functions.
const PURE: FunctionFlags = FunctionFlags::SQLITE_UTF8
    .union(FunctionFlags::SQLITE_DETERMINISTIC)
    .union(FunctionFlags::SQLITE_INNOCUOUS);

/// The value that an SQL function returns. A TEXT may be any bytes, as in SQLite.
#[derive(Debug, PartialEq)]
enum FunctionResult {
    Null,
    Integer(i64),
    Text(Vec<u8>),
    Blob(Vec<u8>),
}

impl ToSql for FunctionResult {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(match self {
            Self::Null => ToSqlOutput::Owned(Value::Null),
            Self::Integer(number) => ToSqlOutput::Owned(Value::Integer(*number)),
            Self::Text(text) => ToSqlOutput::Borrowed(ValueRef::Text(text)),
            Self::Blob(blob) => ToSqlOutput::Borrowed(ValueRef::Blob(blob)),
        })
    }
}

fn too_big() -> Error {
    Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_TOOBIG), None)
}

/// A statement's failure with a text for the tenant.
fn sql_error(message: impl Into<String>) -> Error {
    Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_ERROR), Some(message.into()))
}
