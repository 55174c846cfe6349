//! Checks after a statement or an entry has run, for violations that the authorizer cannot see.

use orama_proto::sql::{SqlCode, SqlError, quote_identifier};

use super::{Connection, Failure, Mode, failure};
use crate::raw::{self, RowChange, RowObserver as _};
use crate::{EngineFault, meter, own_tables};

impl Connection {
    /// Call this after each successful statement. It fails if the statement was not deterministic, continued after a
    /// denied allocation, or exceeded the budget since the last tick.
    pub(crate) fn verify_statement(&self) -> Result<(), Failure> {
        let changes = self.changes.lock();
        if let Some(denied) = self.denied.take().filter(|_| !changes.largest_rowid) {
            return Err(Failure::Statement(self.out_of_memory(denied)));
        }
        if changes.lost {
            let message = "a changed row could not be read";
            return Err(Failure::Fault(EngineFault::Io(message.into())));
        }
        if changes.largest_rowid {
            return Err(Failure::Statement(failure::largest_rowid()));
        }
        if self.interrupted_search() {
            let error = SqlError::new(SqlCode::DeadlineExceeded, self.interrupted());
            return Err(Failure::Statement(error));
        }
        if self.tenant == Mode::Write && !meter::charge(0) {
            return Err(Failure::Statement(self.out_of_steps()));
        }
        Ok(())
    }

    /// Call this after [`Self::verify_statement`]. It hashes the rows of a `CREATE TABLE … AS SELECT`, which SQLite
    /// does not report to hooks. That costs steps like any read.
    pub(crate) fn observe_filled_table(&self) -> Result<(), Failure> {
        let Some(table) = self.shared.take_filled() else {
            return Ok(());
        };
        let _open = self.shared.mode(Mode::Open);
        let sql = format!("SELECT * FROM main.{}", quote_identifier(&table));
        let mut statement = self.conn.prepare(&sql).map_err(|e| self.failure(e))?;
        self.run_tenant(|| {
            let columns = statement.column_count();
            let mut rows = statement.raw_query();
            while let Some(row) = rows.next()? {
                let values = (0..columns).map(|column| row.get_ref(column));
                self.changes.lock().row(&RowChange {
                    kind: b'I',
                    is_nested: false,
                    table: table.as_bytes(),
                    old_rowid: 0,
                    new_rowid: 0,
                    old: &[],
                    new: &values.collect::<Result<Vec<_>, _>>()?,
                });
            }
            Ok(())
        })
        .map_err(|error| self.failure(error))?;
        self.verify_statement()
    }

    /// Call this before releasing an entry's savepoint. It checks deferred foreign keys, which SQLite would check only
    /// at the end of the batch, and validates a changed schema.
    pub(crate) fn verify_entry(&self) -> Result<(), Failure> {
        self.verify_statement()?;
        if raw::foreign_keys_violated(&self.conn) {
            return Err(SqlError::deferred_violation().into());
        }
        self.verify_names()?;
        if self.shared.schema_changed() {
            self.check_schema_size()?;
        }
        Ok(())
    }

    /// Fails if the entry has changed the schema so that it has or refers to a reserved name.
    pub(crate) fn verify_names(&self) -> Result<(), Failure> {
        if self.shared.schema_changed() && !self.schema_is_clean()? {
            return Err(Failure::Statement(SqlError::invalid(
                "names that begin with _orama_ are reserved, and so are columns like a:12, the names that SQLite makes up for equal ones: give each column a name of its own (AS)",
            )));
        }
        Ok(())
    }

    /// Whether only platform tables have reserved names, no foreign key refers to them, and no column has a random name
    /// (from the sixth duplicate in a CREATE TABLE … AS). The authorizer sees neither a table's new name nor a key's
    /// target.
    fn schema_is_clean(&self) -> Result<bool, Failure> {
        let _open = self.shared.mode(Mode::Open);
        if !self.reserved_names_are_ours()? {
            return Ok(false);
        }
        let sql = "SELECT NOT EXISTS (
                SELECT 1 FROM main.sqlite_schema AS s, pragma_foreign_key_list(s.name) AS f
                WHERE s.type = 'table' AND f.\"table\" LIKE '\\_orama\\_%' ESCAPE '\\'
                UNION ALL
                SELECT 1 FROM main.sqlite_schema AS s, pragma_table_info(s.name) AS c
                WHERE s.type = 'table' AND s.rootpage <> 0 AND c.name GLOB '*:[0-9][0-9]*')";
        self.conn
            .prepare_cached(&self.text(sql))
            .and_then(|mut statement| statement.query_row([], |row| row.get(0)))
            .map_err(|error| self.failure(error))
    }

    fn reserved_names_are_ours(&self) -> Result<bool, Failure> {
        let sql = "SELECT name, sql FROM main.sqlite_schema
                WHERE name LIKE '\\_orama\\_%' ESCAPE '\\' AND name <> '_orama_state'";
        let is_ours = |row: &rusqlite::Row<'_>| {
            let name: String = row.get(0)?;
            let text: Option<String> = row.get(1)?;
            Ok(own_tables::is_platform_object(&name, text.as_deref()))
        };
        self.conn
            .prepare_cached(&self.text(sql))
            .and_then(|mut statement| {
                let mut checks = statement.query_map([], is_ours)?;
                checks.try_fold(true, |all, is_ours| Ok(all && is_ours?))
            })
            .map_err(|error| self.failure(error))
    }
}
