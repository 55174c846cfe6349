//! Fails a migration in which `DROP TABLE` deletes or changes rows of a table that outlives it.
//!
//! With foreign keys on, SQLite empties a table before it drops it, which runs `ON DELETE` actions and their triggers.
//! That is harmless only if the affected tables are dropped too, and nothing copies their remaining rows first.

use std::collections::BTreeMap;

use orama_proto::sql::{SqlCode, SqlError};

use crate::authorizer::FirstWord;
use crate::connection::{Connection, Failure};
use crate::error_kind::{CASCADE, CASCADING_DROP};

/// A table in which a `DROP TABLE` has changed rows.
struct Affected {
    /// The position of that statement.
    dropped_at: usize,
    name_then: String,
    name: String,
}

#[derive(Default)]
pub(super) struct DropGuard {
    /// Whether no other statement may run the action of a foreign key either.
    rejects_cascades: bool,
    /// The affected tables that still exist, by root page.
    affected: BTreeMap<i64, Affected>,
    /// The first affected table that a later statement has read.
    copied: Option<Affected>,
}

impl DropGuard {
    pub(super) fn new(rejects_cascades: bool) -> Self {
        Self {
            rejects_cascades,
            ..Self::default()
        }
    }

    /// Runs the statement at position `at`.
    pub(super) fn watch<T>(
        &mut self,
        conn: &Connection,
        at: usize,
        sql: &str,
        run: impl FnOnce() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let word = FirstWord::first(sql);
        if !self.rejects_cascades || word == Some(FirstWord::Drop) {
            return self.watch_drops(conn, at, word, run);
        }
        let (result, changed) = conn.changed_tables(|| self.watch_drops(conn, at, word, run));
        let done = result?;
        match conn.cascaded_table(&changed)? {
            Some(table) => {
                let message = format!("{CASCADE}: {table}");
                Err(SqlError::new(SqlCode::ConstraintViolation, message).into())
            }
            None => Ok(done),
        }
    }

    fn watch_drops<T>(
        &mut self,
        conn: &Connection,
        at: usize,
        word: Option<FirstWord>,
        run: impl FnOnce() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        if word == Some(FirstWord::Drop) {
            let (result, changed) = conn.changed_tables(run);
            let done = result?;
            for (root_page, name) in self.follow_schema(conn)? {
                if changed.contains_key(name.as_bytes()) {
                    self.affected.entry(root_page).or_insert(Affected {
                        dropped_at: at,
                        name_then: name.clone(),
                        name,
                    });
                }
            }
            Ok(done)
        } else if self.affected.is_empty() {
            run()
        } else if word == Some(FirstWord::Alter) {
            let done = run()?;
            self.follow_schema(conn)?;
            Ok(done)
        } else {
            let (result, read) = conn.read_tables(run);
            if self.copied.is_none() {
                self.copied = self
                    .affected
                    .extract_if(.., |_, table| {
                        read.contains(&table.name.to_ascii_lowercase())
                    })
                    .next()
                    .map(|(_, table)| table);
            }
            result
        }
    }

    /// Forgets dropped tables before their root page is reused, and follows renames. Returns all tables.
    fn follow_schema(&mut self, conn: &Connection) -> Result<BTreeMap<i64, String>, Failure> {
        let tables = conn.tables_by_root_page()?;
        self.affected.retain(|root_page, table| {
            tables
                .get(root_page)
                .map(|name| table.name.clone_from(name))
                .is_some()
        });
        Ok(tables)
    }

    /// The position and error of the first `DROP TABLE` whose changes outlast the statements so far.
    pub(super) fn violation(&self) -> Option<(usize, SqlError)> {
        let table = self
            .affected
            .values()
            .chain(&self.copied)
            .min_by_key(|table| table.dropped_at)?;
        let message = format!("{CASCADING_DROP}: {}", table.name_then);
        Some((
            table.dropped_at,
            SqlError::new(SqlCode::ConstraintViolation, message),
        ))
    }
}
