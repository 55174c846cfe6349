//! Per-statement timing statistics of a database, for finding slow queries.
//!
//! Statements are identified by their text with literals removed. Bound values never reach this module. The
//! statistics are in memory, per node, and reset at a restart.

use std::collections::HashMap;
use std::time::Duration;

use orama_proto::sql::StatementStats;

use super::dump::{without_literals, without_quoted_strings};

/// How many statements are tracked per database. A new statement evicts the statement with the least total time.
pub(super) const STATEMENTS_MAX: usize = 50;
/// Bytes of a text that are remembered.
pub(super) const TEXT_MAX_BYTES: usize = 1000;
/// How much of a text is scanned, before its values are removed.
const SCANNED_BYTES: usize = 4 * TEXT_MAX_BYTES;

/// The timing of one execution.
pub(super) struct StatementTiming {
    text: String,
    took: Duration,
    /// Rows that were read because there was no index to find the right ones.
    scanned: u64,
}

impl StatementTiming {
    pub(super) fn new(sql: &str, took: Duration, scanned: u64) -> Self {
        Self {
            text: without_values(sql),
            took,
            scanned,
        }
    }
}

/// The beginning of a statement, with a `?` for every value.
pub(super) fn without_values(sql: &str) -> String {
    let prefix = sql.get(..sql.floor_char_boundary(SCANNED_BYTES));
    let mut text = without_literals(prefix.unwrap_or_default());
    text.truncate(text.floor_char_boundary(TEXT_MAX_BYTES));
    text
}

/// The statements of one database, by their texts.
#[derive(Default)]
pub(super) struct Statements(HashMap<String, StatementStats>);

impl Statements {
    pub(super) fn add(&mut self, timings: Vec<StatementTiming>) {
        for timing in timings {
            let micros = u64::try_from(timing.took.as_micros()).unwrap_or(u64::MAX);
            if self.0.len() >= STATEMENTS_MAX && !self.0.contains_key(&timing.text) {
                let cheapest = self
                    .0
                    .iter()
                    .min_by_key(|(_, stats)| stats.micros)
                    .map(|(text, _)| text.clone());
                cheapest.and_then(|text| self.0.remove(&text));
            }
            let stats = self
                .0
                .entry(timing.text)
                .or_insert_with_key(|sql| StatementStats {
                    sql: sql.clone(),
                    ..StatementStats::default()
                });
            stats.add(&StatementStats {
                sql: String::new(),
                runs: 1,
                micros,
                longest_micros: micros,
                scanned: timing.scanned,
            });
        }
    }

    pub(super) fn all(&self) -> Vec<StatementStats> {
        // Quoted strings are redacted here, because doing it for every execution would be slow.
        let redact = |stats: &StatementStats| StatementStats {
            sql: without_quoted_strings(&stats.sql),
            ..stats.clone()
        };
        self.0.values().map(redact).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_are_removed_from_statement_text() {
        for (sql, text) in [
            (
                "SELECT  *\nFROM t WHERE a='it''s' AND b = -1.5 -- why\n AND c = x'ab'",
                "SELECT * FROM t WHERE a=? AND b = -? AND c = ?",
            ),
            (
                "INSERT INTO \"a b\"(c1) VALUES (?1, 0x10, 1e5, :name)",
                "INSERT INTO \"a b\"(c1) VALUES (?, ?, ?, :name)",
            ),
        ] {
            assert_eq!(StatementTiming::new(sql, Duration::ZERO, 0).text, text);
        }
    }

    #[test]
    fn strings_in_double_quotes_are_not_shown() {
        let mut statements = Statements::default();
        let sql = r#"SELECT "t"."a" FROM "t" WHERE b = "secret""#;
        statements.add(vec![StatementTiming::new(sql, Duration::ZERO, 0)]);
        assert_eq!(
            statements.all()[0].sql,
            r#"SELECT "t"."a" FROM "t" WHERE b = ?"#
        );
    }

    #[test]
    fn slowest_statements_survive_eviction() {
        let mut statements = Statements::default();
        let timings =
            |name: &str, millis| StatementTiming::new(name, Duration::from_millis(millis), 7);
        statements.add(vec![timings("slow", 1000), timings("slow", 2000)]);
        for n in 0..3 * STATEMENTS_MAX {
            statements.add(vec![timings(&format!("quick_{n}"), 1)]);
        }
        let all = statements.all();
        assert_eq!(all.len(), STATEMENTS_MAX);
        let slow = all.iter().find(|stats| stats.sql == "slow").unwrap();
        assert_eq!(
            (slow.runs, slow.micros, slow.longest_micros, slow.scanned),
            (2, 3_000_000, 2_000_000, 14)
        );
        statements.add(vec![timings(&"é".repeat(5000), 1)]);
        assert!(
            statements
                .all()
                .iter()
                .all(|stats| stats.sql.len() <= TEXT_MAX_BYTES)
        );
    }
}
