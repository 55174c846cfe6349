//! Estimates the length of a statement with all views and CTEs inlined.
//!
//! SQLite expands them recursively before anything else. Twenty views that each reference the previous one twice
//! make a million copies, and no budget is checked meanwhile. The size is therefore estimated from the text first.
//! The estimate is an upper bound and is the same on every replica, because it depends only on the statement and
//! the schema. A name, however quoted, counts as the view of that name wherever a table may appear (see
//! [`scanned_text::Place`]). The growth of column expressions is handled by [`columns`].

mod columns;
mod scanned_text;
mod units;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use orama_proto::sql::{SqlCode, SqlError};

use self::columns::Shape;
use self::scanned_text::{ScannedText, Weights};
use self::units::Units;
use super::inline::Verdicts;
use super::{Connection, Failure, Mode, meter};
use crate::dump::external_content;
use crate::tokens::{Token, Tokens};

/// Bytes of text that a statement may have when all is written out: SQLite needs some hundred times this in memory
/// to compile it, and up to two seconds.
pub(super) const EXPANDED_MAX: u64 = 1 << 20;

/// The same of all views, triggers and tables of a database together: some statements compile them all (ALTER, a
/// check of the file), and one change may set off many triggers.
const EXPANDED_SCHEMA_MAX: u64 = 16 << 20;
/// The same of a table whose generated columns are written out: reading them all has to fit into a program.
const EXPANDED_TABLE_MAX: u64 = 512 << 10;
/// Bytes of the texts of a schema: every connection parses and keeps them.
const SCHEMA_TEXT_MAX: u64 = 1 << 20;
/// SQLite itself ends WITH after a thousand copies, so a text of this length, without views, needs no look.
const SHORT: usize = EXPANDED_MAX as usize / 1024;
/// Texts of up to this are remembered, this many.
const REMEMBERED_BYTES: usize = 4096;
const REMEMBERED_MAX: usize = 64;

/// Steps that compiling a byte costs that is not in a statement's text, but in those of views and WITHs that it
/// names: 0.1 to 0.9 µs were measured, a step takes some 0.04 µs. The text itself costs nothing: it is bounded.
const STEPS_A_BYTE: u64 = 16;
/// Steps for a byte of the schema, which is weighed and loaded anew after each statement that changes it: 0.1 to
/// 0.3 µs.
const SCHEMA_STEPS_A_BYTE: u64 = 1;

/// Costs of views and statements that a connection remembers.
#[derive(Debug, Default)]
pub(super) struct ExpansionCache {
    views: Option<Arc<Views>>,
    /// The schema's version that all this is of: always of a reader, of a writer after a change.
    schema: Option<i64>,
    /// The weight of statements that are short enough.
    fine: HashMap<Box<str>, u64>,
    pub(super) verdicts: Verdicts,
}

impl Connection {
    /// Refuses a statement that is too long when all is written out, and charges what that costs, whether it is
    /// compiled now or was before. Answers the bytes of its longest literal, 0 where that does not matter.
    pub(super) fn weigh(&self, sql: &str) -> Result<usize, Failure> {
        self.look_at_schema()?;
        let known = self.weighed.borrow().fine.get(sql).copied();
        if let Some(written) = known {
            self.pay(written.saturating_mul(STEPS_A_BYTE))?;
            return Ok(0);
        }
        let views = self.views()?;
        let (mut literal, mut written) = (0, 0);
        if sql.len() > SHORT || !views.is_empty() || has_parts(sql) {
            let scanned = ScannedText::new(sql.as_bytes());
            let expanded = views.expanded_text(sql, &scanned);
            if expanded > EXPANDED_MAX {
                return Err(too_long(format!(
                    "sql: it has more than {EXPANDED_MAX} bytes when the views and WITHs that it names are written out"
                )));
            }
            written = expanded.saturating_sub(sql.len() as u64);
            if sql.len() > REMEMBERED_BYTES {
                literal = scanned.longest;
            }
        }
        if sql.len() <= REMEMBERED_BYTES {
            let mut weighed = self.weighed.borrow_mut();
            if weighed.fine.len() >= REMEMBERED_MAX {
                weighed.fine.clear();
            }
            weighed.fine.insert(sql.into(), written);
        }
        self.pay(written.saturating_mul(STEPS_A_BYTE))?;
        Ok(literal)
    }
    /// Takes steps of the entry that runs, the same on every replica. A read pays with its time.
    pub(super) fn pay(&self, steps: u64) -> Result<(), Failure> {
        if self.tenant == Mode::Read {
            return Ok(());
        }
        // What was noted since the last statement was by compiling, which a connection may have done before.
        meter::reset();
        match meter::charge(steps) {
            true => Ok(()),
            false => Err(Failure::Statement(self.out_of_steps())),
        }
    }
    /// Forgets what was remembered of another schema. A writer knows when it changes the schema, a reader has
    /// to ask.
    fn look_at_schema(&self) -> Result<(), Failure> {
        if self.tenant == Mode::Write && !self.shared.schema_changed() {
            return Ok(());
        }
        let version = self.schema_version().map_err(|error| self.failure(error))?;
        if self.weighed.borrow().schema == Some(version) {
            return Ok(());
        }
        *self.weighed.borrow_mut() = ExpansionCache {
            schema: Some(version),
            ..ExpansionCache::default()
        };
        match self.tenant {
            // SQLite would compile what it has anew while it runs, which nothing bounds.
            Mode::Read => self.conn.flush_prepared_statement_cache(),
            // An entry's next statement may fire triggers whose views have become others.
            _ => {
                let bytes = self.weigh_schema()?;
                self.pay(bytes.saturating_mul(SCHEMA_STEPS_A_BYTE))?;
            }
        }
        Ok(())
    }
    fn schema_version(&self) -> rusqlite::Result<i64> {
        let _open = self.shared.mode(Mode::Open);
        self.conn
            .prepare_cached(&self.text("PRAGMA schema_version"))
            .and_then(|mut statement| statement.query_row([], |row| row.get(0)))
    }
    /// Whether what a reader remembers belongs to the present schema.
    pub(super) fn schema_is_known(&self) -> bool {
        self.schema_version()
            .is_ok_and(|version| self.weighed.borrow().schema == Some(version))
    }
    /// Refuses a schema that statements could not be compiled with in time. Answers its bytes.
    pub(super) fn weigh_schema(&self) -> Result<u64, Failure> {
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
            let one = views.expanded(sql);
            if kind == "table" && one > EXPANDED_TABLE_MAX {
                return Err(too_long(format!(
                    "a table has more than {EXPANDED_TABLE_MAX} bytes when the generated columns that it names are written out"
                )));
            }
            sum = sum.saturating_add(one);
        }
        if sum > EXPANDED_SCHEMA_MAX {
            return Err(too_long(format!(
                "the schema has more than {EXPANDED_SCHEMA_MAX} bytes when all that it names is written out"
            )));
        }
        Ok(bytes as u64)
    }
    fn views(&self) -> Result<Arc<Views>, Failure> {
        if let Some(views) = &self.weighed.borrow().views {
            return Ok(Arc::clone(views));
        }
        let views = Arc::new(self.with_content_views(self.schema_texts(VIEWS)?)?);
        self.weighed.borrow_mut().views = Some(Arc::clone(&views));
        Ok(views)
    }
    /// A full-text table with external content counts as a view of it, because FTS5 compiles a SELECT for each cursor.
    fn with_content_views(&self, mut views: Vec<(String, String)>) -> Result<Views, Failure> {
        let sql = "SELECT name, sql FROM main.sqlite_schema WHERE type = 'table' AND rootpage = 0";
        for (name, create) in self.schema_texts(sql)? {
            if let Some(content) = external_content(&create) {
                let content = content.replace('"', "\"\"");
                views.push((
                    name,
                    format!("CREATE VIEW v AS SELECT * FROM \"{content}\""),
                ));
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
fn has_parts(sql: &str) -> bool {
    let times = |word: &[u8]| {
        let windows = sql.as_bytes().windows(word.len());
        windows.filter(|at| at.eq_ignore_ascii_case(word)).count()
    };
    times(b"select") > 1 || times(b"with") > 0
}

/// Names that stand where a function is called: before a bracket, but for the table of a foreign key.
pub(super) fn called(sql: &str) -> Vec<String> {
    let tokens: Vec<Token<'_>> = Tokens(sql.as_bytes()).collect();
    let called = tokens.windows(3).filter_map(|three| match three {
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

/// The length of each view's text when all is written out, by name in lower case.
#[derive(Debug, Default, Clone)]
pub(super) struct Views {
    weights: BTreeMap<Vec<u8>, u64>,
    shapes: BTreeMap<Vec<u8>, Shape>,
}

impl Views {
    /// Makes the list from names and texts (`CREATE VIEW …`).
    pub(super) fn new(texts: &[(String, String)]) -> Self {
        // Sorted: what names itself weighs by where one begins, which has to be the same everywhere.
        let mut scanned = BTreeMap::new();
        let mut units = BTreeMap::new();
        for (name, text) in texts {
            let name = name.to_ascii_lowercase().into_bytes();
            units.insert(name.clone(), Units::new(text.as_bytes()));
            scanned.insert(name, ScannedText::new(text.as_bytes()));
        }
        let mut weights = Weights {
            texts: &scanned,
            outer: &BTreeMap::new(),
            known: BTreeMap::new(),
        };
        let known = scanned
            .keys()
            .map(|name| (name.clone(), weights.of(name).unwrap_or(0)))
            .collect();
        Self {
            weights: known,
            shapes: columns::shapes(&units),
        }
    }
    /// A statement's length when all is written out.
    pub(super) fn expanded(&self, sql: &str) -> u64 {
        self.expanded_text(sql, &ScannedText::new(sql.as_bytes()))
    }
    fn expanded_text(&self, sql: &str, scanned: &ScannedText) -> u64 {
        let tables = scanned.expanded(&self.weights);
        match tables > EXPANDED_MAX {
            true => tables,
            false => tables.max(Units::new(sql.as_bytes()).shape(&self.shapes).total),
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
