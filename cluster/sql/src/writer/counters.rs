//! Keeps an import or a migration from lowering an `AUTOINCREMENT` counter. Sessions, tokens and other systems may still
//! hold an ID whose row is gone.

use std::collections::BTreeMap;

use orama_proto::sql::Counters;

use crate::authorizer::FirstWord;
use crate::connection::{Connection, Counter, Failure};
use crate::dump::has_word;

pub(super) struct CounterGuard {
    mode: Counters,
    /// By the table's name in lower case.
    before: BTreeMap<String, i64>,
    /// The counters that a rename may have moved to another name since.
    renamed: BTreeMap<String, i64>,
    has_altered: bool,
}

/// The rows of each table, by its name in lower case. A rename can leave two rows for a name.
fn by_table(counters: Vec<Counter>) -> BTreeMap<String, Vec<Counter>> {
    let mut tables = BTreeMap::<_, Vec<_>>::new();
    for counter in counters {
        let name = counter.table.to_ascii_lowercase();
        tables.entry(name).or_default().push(counter);
    }
    tables
}

fn highest(rows: &[Counter]) -> i64 {
    rows.iter().map(|row| row.value).fold(0, i64::max)
}

fn raise(counters: &mut BTreeMap<String, i64>, name: String, at_least: i64) {
    let value = counters.entry(name).or_insert(at_least);
    *value = at_least.max(*value);
}

impl CounterGuard {
    pub(super) fn begin(conn: &Connection, mode: Counters) -> Result<Self, Failure> {
        let before = by_table(conn.counters()?)
            .into_iter()
            .map(|(name, rows)| (name, highest(&rows)))
            .collect();
        Ok(Self {
            mode,
            before,
            renamed: BTreeMap::new(),
            has_altered: false,
        })
    }

    /// Call it before each statement. A table may be renamed, and then rebuilt under its new name.
    pub(super) fn before(&mut self, conn: &Connection, sql: &str) -> Result<(), Failure> {
        let word = FirstWord::first(sql);
        self.has_altered |= word == Some(FirstWord::Alter);
        if word == Some(FirstWord::Drop) && std::mem::take(&mut self.has_altered) {
            for (name, rows) in by_table(conn.counters()?) {
                raise(&mut self.renamed, name, highest(&rows));
            }
        }
        Ok(())
    }

    /// Raises each counter that is lower than before, or saves it for a later transaction.
    pub(super) fn end(self, conn: &Connection) -> Result<(), Failure> {
        let mut wanted = self.before;
        if self.mode == Counters::Keep {
            for (name, saved) in conn.due_counters()? {
                conn.delete_saved_counter(&name)?;
                raise(&mut wanted, name, saved);
            }
        }
        if !self.renamed.is_empty() {
            // The names of temporary copies are not worth saving.
            let tables = autoincrement_tables(conn)?;
            for (name, value) in self.renamed {
                if wanted.contains_key(&name) || tables.contains_key(&name) {
                    raise(&mut wanted, name, value);
                }
            }
        }
        let after = by_table(conn.counters()?);
        let rows_of = |name: &str| after.get(name).map_or(&[][..], Vec::as_slice);
        wanted.retain(|name, value| match rows_of(name) {
            [] => *value > 0,
            [row] => row.value < *value,
            _ => true,
        });
        let tables = if self.mode == Counters::Keep && !wanted.is_empty() {
            autoincrement_tables(conn)?
        } else {
            BTreeMap::new()
        };
        for (name, value) in wanted {
            let rows = rows_of(&name);
            let value = value.max(highest(rows));
            match tables.get(&name) {
                Some(table) => {
                    // SQLite uses the first row that has the table's exact spelling.
                    let in_use = rows.iter().find(|row| row.table == *table);
                    conn.set_counter(in_use.map(|row| row.rowid), table, value)?;
                }
                None => conn.save_counter(&name, value)?,
            }
        }
        Ok(())
    }
}

/// The names of the tables that have a counter, by the same name in lower case.
fn autoincrement_tables(conn: &Connection) -> Result<BTreeMap<String, String>, Failure> {
    let tables = conn
        .schema_objects()?
        .into_iter()
        .filter(|object| object.kind == "table" && has_word(&object.sql, "autoincrement"));
    Ok(tables
        .map(|table| (table.name.to_ascii_lowercase(), table.name))
        .collect())
}
