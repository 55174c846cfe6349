//! Inline reads: queries that run on the caller's thread, because handing them to a reader thread would cost more
//! than running them. That thread serves other requests and may have a small stack, so the work is strictly bounded.
//!
//! A connection learns which statements qualify while it runs them on a reader thread. An inline read that reaches
//! any bound is abandoned without an error, and the caller runs it on a reader thread.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::sql::{RowFormat, Rows, SqlValue};
use rusqlite::types::ValueRef;
use rusqlite::{Row, Statement, StatementStatus};

use super::Connection;
use crate::dump::first_word;
use crate::raw::{self, ScratchLimits};
use crate::rows::{self, Caps};

/// A statement qualifies while its last run took less than this.
const FAST: Duration = Duration::from_micros(200);
/// The longest statement, argument or constant. During an inline read, allocations of twice this size are denied.
const VALUE_MAX_BYTES: usize = 4096;
/// SQLite checks the deadline only in loops, so the length of the program bounds the time between two checks.
const INSTRUCTIONS_MAX: usize = 256;
/// Statements that a connection remembers.
const REMEMBERED_MAX: usize = 128;
/// Functions that take linear time, do not recurse, and draw no random numbers.
const FUNCTIONS: &str = "abs avg coalesce count current_date current_time current_timestamp date datetime ifnull \
    julianday length lower max min nullif round substr substring sum total typeof unixepoch upper";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// The statement ran once. Its program is examined only on the second run, because many statements never repeat.
    Seen,
    /// Its program is not bounded.
    Never,
    /// Its program is bounded, but its last run was slow or compiled it again.
    Slow,
    Fast,
}

/// What a connection has learned about statements under one version of the schema.
#[derive(Debug, Default)]
pub(super) struct Verdicts(HashMap<Box<str>, Verdict>);

impl Connection {
    /// Updates the verdict of a query that has just succeeded on a reader thread.
    pub(crate) fn learn(&self, sql: &str, statement: &Statement<'_>, elapsed: Duration) {
        // SQLite compiles a statement for every run if its plan depends on an argument, as for a partial index.
        let is_fast = statement.reset_status(StatementStatus::RePrepare) == 0 && elapsed < FAST;
        let verdict = match (self.verdict(sql), is_fast) {
            (Some(Verdict::Slow), true) => Verdict::Fast,
            (Some(Verdict::Fast), false) => Verdict::Slow,
            (Some(Verdict::Seen), true) if self.is_bounded(sql) => Verdict::Fast,
            (Some(Verdict::Seen), true) => Verdict::Never,
            (None, true) if sql.len() <= VALUE_MAX_BYTES => Verdict::Seen,
            _ => return,
        };
        self.remember(sql, verdict);
    }

    fn verdict(&self, sql: &str) -> Option<Verdict> {
        self.expansion_cache.borrow().verdicts.0.get(sql).copied()
    }

    fn remember(&self, sql: &str, verdict: Verdict) {
        let verdicts = &mut self.expansion_cache.borrow_mut().verdicts.0;
        if verdicts.len() >= REMEMBERED_MAX && !verdicts.contains_key(sql) {
            verdicts.clear();
        }
        verdicts.insert(sql.into(), verdict);
    }

    /// Examines the compiled program, which includes the views and generated columns that the text only names.
    fn is_bounded(&self, sql: &str) -> bool {
        let examine = || -> rusqlite::Result<bool> {
            let mut explain = self.conn.prepare(&format!("EXPLAIN {sql}"))?;
            let mut program = explain.raw_query();
            for _ in 0..=INSTRUCTIONS_MAX {
                match program.next()? {
                    Some(instruction) if is_cheap(instruction)? => {}
                    Some(_) => return Ok(false),
                    None => return Ok(true),
                }
            }
            Ok(false)
        };
        let starts_with = |word: &str| first_word(sql).eq_ignore_ascii_case(word);
        (starts_with("select") || starts_with("with")) && examine().unwrap_or(false)
    }

    /// Whether a query qualifies for an inline read. Does not call SQLite.
    pub(crate) fn may_run_inline(&self, sql: &str, args: &[SqlValue]) -> bool {
        let is_small = |arg: &SqlValue| match arg {
            SqlValue::Text(text) => text.len() <= VALUE_MAX_BYTES,
            SqlValue::Blob(blob) => blob.len() <= VALUE_MAX_BYTES,
            SqlValue::Null | SqlValue::Integer(_) | SqlValue::Real(_) => true,
        };
        self.verdict(sql) == Some(Verdict::Fast) && args.iter().all(is_small)
    }

    /// Like [`Self::begin_read`], but without scratch files. Ends with [`Self::end_read`]. Returns whether the open
    /// transaction sees the schema for which the statements were examined.
    pub(crate) fn begin_inline(&self, deadline: Instant) -> bool {
        raw::set_clock(None);
        *self.scratch.borrow_mut() = raw::limit_scratch(ScratchLimits::default());
        self.shared.begin_read(deadline, Arc::default());
        self.schema_is_known()
    }

    /// Runs a query that [`Self::may_run_inline`], inside [`raw::without_waiting`]. The statement was checked and
    /// authorized when it was compiled. If it has left the cache, the authorizer prevents compiling it here.
    pub(crate) fn query_inline(
        &self,
        (format, sql): (RowFormat, &str),
        args: &[SqlValue],
        caps: Caps,
    ) -> Option<Rows> {
        let run = || {
            let mut statement = self.conn.prepare_cached(sql).ok()?;
            rows::bind(self, &mut statement, args).ok()?;
            let started_at = Instant::now();
            let no_large_values = raw::Allowance {
                bytes: 0,
                kind: raw::StatementKind::Read,
            };
            let collect = || rows::collect(&mut statement, format, caps);
            let (rows, denied) = raw::watch(no_large_values, collect);
            self.add_timing(sql, &statement, started_at);
            rows.ok().filter(|rows| denied.is_none() && !rows.truncated)
        };
        let rows = run();
        if rows.is_none() {
            self.remember(sql, Verdict::Slow);
        }
        rows
    }
}

/// Whether a row of EXPLAIN is an instruction that takes microseconds on small values.
fn is_cheap(instruction: &Row<'_>) -> rusqlite::Result<bool> {
    let text = |column: usize| {
        instruction.get_ref(column).map(|value| match value {
            ValueRef::Text(text) => text,
            _ => b"".as_slice(),
        })
    };
    let opcode = text(1)?;
    let p1 = instruction.get::<_, i64>(2)?;
    let p4 = text(5)?;
    Ok(match opcode {
        // A table-valued function, such as json_each.
        b"VOpen" => false,
        b"Blob" => usize::try_from(p1).is_ok_and(|bytes| bytes <= VALUE_MAX_BYTES),
        // P4 is `name(number of arguments)`.
        _ if matches!(opcode, b"Function" | b"PureFunc") || opcode.starts_with(b"Agg") => {
            let name = p4.split(|byte| *byte == b'(').next().unwrap_or_default();
            let mut known = FUNCTIONS.split_whitespace();
            known.any(|known| known.as_bytes() == name)
        }
        _ => p4.len() <= VALUE_MAX_BYTES,
    })
}
