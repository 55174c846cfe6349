//! Dumps rows that are too large for one statement. Their large values are first inserted in chunks into a helper
//! table, and the INSERT concatenates them. The row thus appears complete, as its constraints require.

use orama_proto::limits::{SQL_STATEMENT_MAX_BYTES, SQL_VALUE_MAX_BYTES};
use orama_proto::sql::SqlValue;

use super::row::{self, Cell};
use super::{DumpError, DumpStatement, plain};

/// The name of the helper table. A number is appended if the name is taken.
const NAME: &str = "orama_import_pieces";
/// The size of a chunk. It doubles as hexadecimal text.
const CHUNK_BYTES: usize = 112 << 10;
/// The maximum length of an INSERT with its values inlined.
const INSERT_MAX_BYTES: usize = SQL_STATEMENT_MAX_BYTES - (8 << 10);
/// Shorter values stay in the INSERT, because a reference to a chunk is about as long.
const LONG_BYTES: usize = 256;

/// The helper table, which is created on first use.
pub(super) struct ChunkTable {
    table: String,
    created: bool,
}

impl ChunkTable {
    /// Chooses a table name that is not among the lowercase names in `used_names`.
    pub(super) fn new(used_names: &std::collections::HashSet<String>) -> Self {
        let mut names = std::iter::once(NAME.to_owned())
            .chain((2..).map(|number: u64| format!("{NAME}_{number}")));
        Self {
            table: names
                .find(|name| !used_names.contains(name))
                .unwrap_or_else(|| NAME.to_owned()),
            created: false,
        }
    }

    /// Emits the statements that insert a row.
    pub(super) fn insert<E: From<DumpError>>(
        &mut self,
        table: &str,
        insert: &str,
        mut cells: Vec<Cell>,
        emit: &mut impl FnMut(DumpStatement) -> Result<(), E>,
    ) -> Result<(), E> {
        let is_chunked = self.emit_chunks(table, insert, &mut cells, emit)?;
        emit(row::insert(insert, cells))?;
        if is_chunked {
            emit(plain(format!("DELETE FROM {}", self.table)))?;
        }
        Ok(())
    }

    /// Emits a row's longest values as chunks until the rest fits into a statement. Returns whether it emitted any.
    fn emit_chunks<E: From<DumpError>>(
        &mut self,
        table: &str,
        insert: &str,
        cells: &mut [Cell],
        emit: &mut impl FnMut(DumpStatement) -> Result<(), E>,
    ) -> Result<bool, E> {
        let mut number = 0;
        loop {
            let sizes: Vec<usize> = cells.iter().map(|cell| cell.written_bytes() + 1).collect();
            if insert.len() + sizes.iter().sum::<usize>() <= INSERT_MAX_BYTES {
                return Ok(number > 0);
            }
            let longest = cells.iter_mut().zip(sizes).max_by_key(|(_, size)| *size);
            let long = longest.filter(|(cell, size)| *size > LONG_BYTES && cell.bytes().is_some());
            let Some((cell, _)) = long else {
                return Err(
                    unsupported_row(table, "has too many columns for one statement").into(),
                );
            };
            let Some((bytes, kind)) = cell.bytes() else {
                continue;
            };
            if bytes.len() > SQL_VALUE_MAX_BYTES {
                let why = format!("has a value of more than {SQL_VALUE_MAX_BYTES} bytes");
                return Err(unsupported_row(table, &why).into());
            }
            if !self.created {
                let name = &self.table;
                let sql = format!("CREATE TABLE {name}(id INTEGER PRIMARY KEY, piece BLOB)");
                emit(plain(sql))?;
                self.created = true;
            }
            let mut selects = Vec::new();
            for chunk in bytes.chunks(CHUNK_BYTES) {
                number += 1;
                emit(DumpStatement {
                    sql: format!("INSERT INTO {}(id, piece) VALUES(?, ?)", self.table),
                    args: vec![SqlValue::Integer(number), SqlValue::Blob(chunk.to_vec())],
                })?;
                selects.push(format!(
                    "(SELECT piece FROM {} WHERE id = {number})",
                    self.table
                ));
            }
            *cell = Cell::Written(format!("CAST({} AS {kind})", selects.join(" || ")));
        }
    }

    /// Drops the helper table after the last row.
    pub(super) fn end<E>(
        &self,
        emit: &mut impl FnMut(DumpStatement) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.created {
            emit(plain(format!("DROP TABLE {}", self.table)))?;
        }
        Ok(())
    }
}

fn unsupported_row(table: &str, why: &str) -> DumpError {
    DumpError::Unsupported(format!("a row of {table} {why}"))
}
