//! Binds statement arguments and encodes result rows as JSON.

mod json;

use std::collections::HashMap;

use orama_proto::limits::SQL_VALUE_MAX_BYTES;
use orama_proto::sql::{RowFormat, Rows, SqlCode, SqlError, SqlValue};
use rusqlite::types::{ToSqlOutput, ValueRef};
use rusqlite::{ErrorCode, Statement};

use super::connection::{Connection, Failure};
use super::raw;

/// Limits of a result.
#[derive(Debug, Clone, Copy)]
pub(super) struct Caps {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

/// The size that a column name counts for beyond its length.
const NAME_BYTES: usize = 8;
/// Up to this many names are compared with each other, which is faster than hashing them.
const FEW_COLUMNS: usize = 32;

/// Binds all arguments; there must be as many as the statement has parameters.
pub(super) fn bind(
    conn: &Connection,
    statement: &mut Statement<'_>,
    args: &[SqlValue],
) -> Result<(), Failure> {
    let expected = statement.parameter_count();
    if expected != args.len() {
        return Err(Failure::Statement(SqlError::invalid(format!(
            "the statement has {}, {} given",
            pluralize(expected, "parameter"),
            match args.len() {
                1 => "1 argument was".to_owned(),
                n => format!("{n} arguments were"),
            }
        ))));
    }
    for (at, arg) in args.iter().enumerate() {
        let value = match arg {
            SqlValue::Null => ValueRef::Null,
            SqlValue::Integer(i) => ValueRef::Integer(*i),
            SqlValue::Real(r) => ValueRef::Real(*r),
            SqlValue::Text(text) => ValueRef::Text(text.as_bytes()),
            SqlValue::Blob(blob) => ValueRef::Blob(blob),
        };
        if let ValueRef::Text(bytes) | ValueRef::Blob(bytes) = value {
            conn.record_value_size(bytes.len());
        }
        if let Err(error) = statement.raw_bind_parameter(at + 1, ToSqlOutput::Borrowed(value)) {
            if error.sqlite_error_code() == Some(ErrorCode::TooBig) {
                let number = at + 1;
                let message =
                    format!("argument {number} is over the limit of {SQL_VALUE_MAX_BYTES} bytes");
                return Err(SqlError::new(SqlCode::PayloadTooLarge, message).into());
            }
            return Err(conn.failure(error));
        }
    }
    Ok(())
}

fn pluralize(n: usize, noun: &str) -> String {
    match n {
        0 => format!("no {noun}s"),
        1 => format!("1 {noun}"),
        n => format!("{n} {noun}s"),
    }
}

/// Collects the rows of a bound statement. At the limits in `caps` it stops and sets `Rows::truncated`.
pub(super) fn collect(
    statement: &mut Statement<'_>,
    format: RowFormat,
    caps: Caps,
) -> rusqlite::Result<Rows> {
    let names = |statement: &Statement<'_>| match format {
        RowFormat::Objects | RowFormat::TypedObjects => unique_column_names(statement),
        RowFormat::Arrays => column_names(statement),
        RowFormat::TypedArrays => column_names_with_types(statement),
    };
    let mut result = Rows {
        json: b"[".to_vec(),
        ..Rows::default()
    };
    let mut encoder = None;
    // The bytes that remain after the column names.
    let mut bytes = caps.bytes;
    let mut rows = statement.raw_query();
    while let Some(row) = rows.next()? {
        if result.count as usize >= caps.rows {
            result.truncated = true;
            break;
        }
        // Read the column names after the first step. Before it, a cached statement may reflect an older schema.
        let encoder = encoder.get_or_insert_with(|| {
            result.columns = names(row.as_ref());
            bytes = caps.bytes.saturating_sub(names_bytes(&result.columns));
            json::Encoder::new(format, &result.columns)
        });
        let row_start = result.json.len();
        if row_start > 1 {
            result.json.push(b',');
        }
        // Encode outside the memory limit: SQLite copies a text to add a NUL terminator, and rusqlite does not expect
        // that to fail. The result's size limit bounds these copies.
        if !raw::uncounted(|| encoder.row(row, &mut result.json, bytes))? {
            result.json.truncate(row_start);
            result.truncated = true;
            break;
        }
        result.count += 1;
    }
    drop(rows);
    result.json.push(b']');
    if encoder.is_none() {
        result.columns = names(statement);
    }
    if names_bytes(&result.columns) > caps.bytes {
        result.columns.clear();
        result.truncated = true;
    }
    Ok(result)
}

/// Passes the rows of a bound statement to `take` in batches of about this many bytes, until it returns false. There is
/// at least one batch.
pub(super) fn stream(
    statement: &mut Statement<'_>,
    bytes: usize,
    mut take: impl FnMut(&Rows) -> bool,
) -> rusqlite::Result<()> {
    let mut batch = Rows::default();
    let mut encoder = None;
    let mut rows = statement.raw_query();
    while let Some(row) = rows.next()? {
        let encoder = encoder.get_or_insert_with(|| {
            batch.columns = unique_column_names(row.as_ref());
            json::Encoder::new(RowFormat::Objects, &batch.columns)
        });
        batch.json.push(if batch.count == 0 { b'[' } else { b',' });
        raw::uncounted(|| encoder.row(row, &mut batch.json, usize::MAX))?;
        batch.count += 1;
        if batch.json.len() >= bytes {
            batch.json.push(b']');
            if !take(&batch) {
                return Ok(());
            }
            batch.count = 0;
            batch.json.clear();
        }
    }
    drop(rows);
    if encoder.is_none() {
        batch.columns = unique_column_names(statement);
    }
    if batch.count == 0 {
        batch.json.push(b'[');
    }
    batch.json.push(b']');
    take(&batch);
    Ok(())
}

/// Bytes that the columns' names count for in a result.
fn names_bytes(columns: &[String]) -> usize {
    columns.iter().map(|name| name.len() + NAME_BYTES).sum()
}

/// The size that counts against the result limit.
pub(super) fn bytes_of(rows: &Rows) -> usize {
    rows.json.len() + names_bytes(&rows.columns)
}

fn column_names(statement: &Statement<'_>) -> Vec<String> {
    statement.column_names().map(str::to_owned).collect()
}

/// A column that is an expression has an empty type.
fn column_names_with_types(statement: &Statement<'_>) -> Vec<String> {
    let describe = |column: rusqlite::Column<'_>| {
        let declared = column.decl_type().unwrap_or_default();
        format!("{}{}{declared}", column.name(), RowFormat::TYPE_SEPARATOR)
    };
    statement.columns().map(describe).collect()
}

/// The column names, with a number appended to duplicates.
fn unique_column_names(statement: &Statement<'_>) -> Vec<String> {
    let mut names = column_names(statement);
    let is_first = |(at, name): (usize, &String)| !names[..at].contains(name);
    if names.len() <= FEW_COLUMNS && names.iter().enumerate().all(is_first) {
        return names;
    }
    // Original names take precedence over generated names.
    let mut last_suffixes: HashMap<String, usize> = HashMap::with_capacity(names.len());
    let mut duplicates = Vec::new();
    for (at, name) in names.iter().enumerate() {
        if last_suffixes.insert(name.clone(), 0).is_some() {
            duplicates.push(at);
        }
    }
    for at in duplicates {
        let name = &mut names[at];
        let mut number = last_suffixes.get(name).copied().unwrap_or(0);
        let numbered = loop {
            number += 1;
            let numbered = format!("{name}:{number}");
            if !last_suffixes.contains_key(&numbered) {
                break numbered;
            }
        };
        last_suffixes.insert(name.clone(), number);
        last_suffixes.insert(numbered.clone(), 0);
        *name = numbered;
    }
    names
}

#[cfg(test)]
mod tests;
