//! Estimates the length of a statement with all views and CTEs inlined.
//!
//! SQLite expands them recursively before anything else. Twenty views that each reference the previous one twice
//! make a million copies, and no budget is checked meanwhile. The size is therefore estimated from the text first.
//! The estimate is an upper bound and is the same on every replica, because it depends only on the statement and
//! the schema. A name, however quoted, counts as the view of that name wherever a table may appear (see
//! [`scanned_text::TableContext`]). The growth of column expressions is handled by [`columns`].

mod columns;
mod scanned_text;
mod units;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use orama_proto::sql::{SqlCode, SqlError, quote_identifier};

use self::columns::Shape;
use self::scanned_text::{ExpandedSizes, ScannedText};
use self::units::Units;
use super::inline::Verdicts;
use super::{Connection, Failure, Mode, meter};
use crate::dump::external_content;
use crate::tokens::{Token, Tokens};

/// The maximum expanded size of a statement. Compiling it takes several hundred times as much memory, and up to two
/// seconds.
pub(super) const EXPANDED_MAX: u64 = 1 << 20;

/// The maximum expanded size of a whole schema. ALTER and integrity checks compile all of it, and one write may fire
/// many triggers.
const EXPANDED_SCHEMA_MAX: u64 = 16 << 20;
/// The maximum size of a table with its generated columns expanded, so that one program can read them all.
const EXPANDED_TABLE_MAX: u64 = 512 << 10;
/// The maximum size of a schema's SQL text, which every connection parses and keeps in memory.
const SCHEMA_TEXT_MAX: u64 = 1 << 20;
/// SQLite itself stops at a thousand copies of a CTE, so a text of this length without views needs no check.
const SHORT: usize = EXPANDED_MAX as usize / 1024;
/// The size and number of cached statements.
const REMEMBERED_BYTES: usize = 4096;
const REMEMBERED_MAX: usize = 64;

/// The cost of compiling a byte of expanded views and CTEs. That takes 0.1 to 0.9 µs, and a step about 0.04 µs. The
/// statement's own text is bounded, and therefore free.
const STEPS_PER_BYTE: u64 = 16;
/// The cost per byte of checking and reloading the schema after a change, which takes 0.1 to 0.3 µs.
const SCHEMA_STEPS_PER_BYTE: u64 = 1;

/// Costs of views and statements that a connection remembers.
#[derive(Debug, Default)]
pub(super) struct ExpansionCache {
    views: Option<Arc<Views>>,
    /// The schema version of the cached data. A writer sets it only after a schema change.
    schema: Option<i64>,
    /// The bytes that expansion adds to each accepted statement.
    accepted: HashMap<Box<str>, u64>,
    pub(super) verdicts: Verdicts,
}

impl Connection {
    /// Rejects a statement whose expansion is too long, and charges for compiling it even if it is cached. Returns the
    /// size of its longest literal, or 0 for a short statement.
    pub(super) fn check_expansion(&self, sql: &str) -> Result<usize, Failure> {
        self.refresh_expansion_cache()?;
        let cached = self.expansion_cache.borrow().accepted.get(sql).copied();
        if let Some(added_bytes) = cached {
            self.charge_steps(added_bytes.saturating_mul(STEPS_PER_BYTE))?;
            return Ok(0);
        }
        let views = self.views()?;
        let mut literal_bytes = 0;
        let mut added_bytes = 0;
        if sql.len() > SHORT || !views.is_empty() || may_have_subqueries(sql) {
            let scanned = ScannedText::new(sql.as_bytes());
            let expanded = views.expanded_text(sql, &scanned);
            if expanded > EXPANDED_MAX {
                return Err(too_long(format!(
                    "sql: it has more than {EXPANDED_MAX} bytes when the views and WITHs that it names are written out"
                )));
            }
            added_bytes = expanded.saturating_sub(sql.len() as u64);
            if sql.len() > REMEMBERED_BYTES {
                literal_bytes = scanned.longest;
            }
        }
        if sql.len() <= REMEMBERED_BYTES {
            let mut expansion_cache = self.expansion_cache.borrow_mut();
            if expansion_cache.accepted.len() >= REMEMBERED_MAX {
                expansion_cache.accepted.clear();
            }
            expansion_cache.accepted.insert(sql.into(), added_bytes);
        }
        self.charge_steps(added_bytes.saturating_mul(STEPS_PER_BYTE))?;
        Ok(literal_bytes)
    }
    /// Charges steps to the current entry. A read is limited by time instead.
    pub(super) fn charge_steps(&self, steps: u64) -> Result<(), Failure> {
        if self.tenant == Mode::Read {
            return Ok(());
        }
        // Discard the work since the last statement: it came from compiling, which depends on the connection's cache.
        meter::reset();
        if meter::charge(steps) {
            Ok(())
        } else {
            Err(Failure::Statement(self.out_of_steps()))
        }
    }
    /// Clears the cache if the schema has changed. A writer tracks its own changes, and a reader checks the version.
    pub(super) fn refresh_expansion_cache(&self) -> Result<(), Failure> {
        if self.tenant == Mode::Write && !self.shared.schema_changed() {
            return Ok(());
        }
        let version = self.schema_version().map_err(|error| self.failure(error))?;
        if self.expansion_cache.borrow().schema == Some(version) {
            return Ok(());
        }
        *self.expansion_cache.borrow_mut() = ExpansionCache {
            schema: Some(version),
            ..ExpansionCache::default()
        };
        match self.tenant {
            // SQLite would otherwise recompile cached statements while they run, without any limit.
            Mode::Read => self.conn.flush_prepared_statement_cache(),
            // Check the size now, because the entry's next statement may fire triggers whose views have changed.
            _ => {
                let bytes = self.check_schema_size()?;
                self.charge_steps(bytes.saturating_mul(SCHEMA_STEPS_PER_BYTE))?;
            }
        }
        Ok(())
    }
    pub(super) fn schema_version(&self) -> rusqlite::Result<i64> {
        let _open = self.shared.mode(Mode::Open);
        self.conn
            .prepare_cached(&self.text("PRAGMA schema_version"))
            .and_then(|mut statement| statement.query_row([], |row| row.get(0)))
    }
    /// Whether a reader's cache belongs to the current schema.
    pub(super) fn schema_is_known(&self) -> bool {
        self.schema_version()
            .is_ok_and(|version| self.expansion_cache.borrow().schema == Some(version))
    }
    /// Rejects a schema that would take too long to compile, and returns its size.
    pub(super) fn check_schema_size(&self) -> Result<u64, Failure> {
        let views = self.schema_texts(VIEWS)?;
        let others = self.schema_texts(
            "SELECT type, sql FROM main.sqlite_schema WHERE type <> 'view' AND sql NOT NULL",
        )?;
        let texts = views.iter().chain(&others);
        let bytes: usize = texts.map(|(_, sql)| sql.len()).sum();
        if bytes as u64 > SCHEMA_TEXT_MAX {
            return Err(too_long(format!(
                "the schema has {bytes} bytes, it may have {SCHEMA_TEXT_MAX}"
            )));
        }
        let views = self.with_content_views(views)?;
        let mut sum = views.sum();
        for (kind, sql) in &others {
            let size = views.expanded(sql);
            if kind == "table" && size > EXPANDED_TABLE_MAX {
                return Err(too_long(format!(
                    "a table has more than {EXPANDED_TABLE_MAX} bytes when the generated columns that it names are written out"
                )));
            }
            sum = sum.saturating_add(size);
        }
        if sum > EXPANDED_SCHEMA_MAX {
            return Err(too_long(format!(
                "the schema has more than {EXPANDED_SCHEMA_MAX} bytes when all that it names is written out"
            )));
        }
        Ok(bytes as u64)
    }
    fn views(&self) -> Result<Arc<Views>, Failure> {
        if let Some(views) = &self.expansion_cache.borrow().views {
            return Ok(Arc::clone(views));
        }
        let views = Arc::new(self.with_content_views(self.schema_texts(VIEWS)?)?);
        self.expansion_cache.borrow_mut().views = Some(Arc::clone(&views));
        Ok(views)
    }
    /// Adds each external-content full-text table as a view of its content table, because FTS5 compiles a SELECT for
    /// each cursor.
    fn with_content_views(&self, mut views: Vec<(String, String)>) -> Result<Views, Failure> {
        let sql = "SELECT name, sql FROM main.sqlite_schema WHERE type = 'table' AND rootpage = 0";
        for (name, create) in self.schema_texts(sql)? {
            if let Some(content) = external_content(&create) {
                let content = quote_identifier(&content);
                views.push((name, format!("CREATE VIEW v AS SELECT * FROM {content}")));
            }
        }
        Ok(Views::new(&views))
    }
    fn schema_texts(&self, sql: &'static str) -> Result<Vec<(String, String)>, Failure> {
        let _open = self.shared.mode(Mode::Open);
        let read = || {
            let mut statement = self.conn.prepare_cached(&self.text(sql))?;
            let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?;
            rows.collect::<rusqlite::Result<_>>()
        };
        read().map_err(|error| self.failure(error))
    }
}

const VIEWS: &str = "SELECT name, sql FROM main.sqlite_schema WHERE type = 'view'";

/// Whether a text may have parts that are copied: WITH, or a SELECT in another.
fn may_have_subqueries(sql: &str) -> bool {
    let occurrences = |word: &[u8]| {
        let windows = sql.as_bytes().windows(word.len());
        windows
            .filter(|window| window.eq_ignore_ascii_case(word))
            .count()
    };
    occurrences(b"select") > 1 || occurrences(b"with") > 0
}

/// The names of called functions: every name before a parenthesis, except the table of a foreign key.
pub(super) fn called_functions(sql: &str) -> Vec<String> {
    let tokens: Vec<Token<'_>> = Tokens(sql.as_bytes()).collect();
    let called = tokens.windows(3).filter_map(|window| match window {
        [before, name, Token::Other(b'(')] if !before.is(b"references") => name.name(),
        _ => None,
    });
    called
        .map(|name| String::from_utf8_lossy(name).into_owned())
        .collect()
}

fn too_long(message: String) -> Failure {
    Failure::Statement(SqlError::new(SqlCode::PayloadTooLarge, message))
}

/// The expanded length of each view, by lowercase name.
#[derive(Debug, Default, Clone)]
pub(super) struct Views {
    weights: BTreeMap<Vec<u8>, u64>,
    shapes: BTreeMap<Vec<u8>, Shape>,
}

impl Views {
    /// Makes the list from names and texts (`CREATE VIEW …`).
    pub(super) fn new(texts: &[(String, String)]) -> Self {
        // Sorted, because the size of a cycle depends on the starting point, which must be deterministic.
        let mut scanned = BTreeMap::new();
        let mut units = BTreeMap::new();
        for (name, text) in texts {
            let name = name.to_ascii_lowercase().into_bytes();
            units.insert(name.clone(), Units::new(text.as_bytes()));
            scanned.insert(name, ScannedText::new(text.as_bytes()));
        }
        let mut weights = ExpandedSizes {
            texts: &scanned,
            outer: &BTreeMap::new(),
            known: BTreeMap::new(),
        };
        let known = scanned
            .keys()
            .map(|name| (name.clone(), weights.size_of(name).unwrap_or(0)))
            .collect();
        Self {
            weights: known,
            shapes: columns::shapes(&units),
        }
    }
    /// A statement's expanded length.
    pub(super) fn expanded(&self, sql: &str) -> u64 {
        self.expanded_text(sql, &ScannedText::new(sql.as_bytes()))
    }
    fn expanded_text(&self, sql: &str, scanned: &ScannedText) -> u64 {
        let tables = scanned.expanded(&self.weights);
        if tables > EXPANDED_MAX {
            tables
        } else {
            tables.max(Units::new(sql.as_bytes()).shape(&self.shapes).total)
        }
    }
    pub(super) fn is_empty(&self) -> bool {
        self.weights.is_empty()
    }
    /// The sum over all views.
    pub(super) fn sum(&self) -> u64 {
        self.weights.iter().fold(0, |sum, (name, weight)| {
            let columns = self.shapes.get(name).map_or(0, |shape| shape.total);
            sum.saturating_add(columns.max(*weight))
        })
    }
}
