//! Per-statement timing statistics of a database, for finding slow queries.
//!
//! Statements are identified by their text with literals removed. Bound values never reach this module. The
//! statistics are in memory, per node, and reset at a restart.

use std::collections::HashMap;
use std::time::Duration;

use orama_proto::sql::StatementUse;

use super::dump::{without_literals, without_quoted_strings};

/// Statements that are remembered of a database. A new one takes the place of the one that took least.
pub(super) const STATEMENTS_MAX: usize = 50;
/// Bytes of a text that are remembered.
pub(super) const TEXT_MAX_BYTES: usize = 1000;
/// Bytes of a text that are looked at, of which values may be left out.
const LOOKED_AT_BYTES: usize = 4 * TEXT_MAX_BYTES;

/// A statement that ran.
pub(super) struct Ran {
    text: String,
    took: Duration,
    /// Rows that were read because there was no index to find the right ones.
    scanned: u64,
}

impl Ran {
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
    let looked_at = sql.get(..sql.floor_char_boundary(LOOKED_AT_BYTES));
    let mut text = without_literals(looked_at.unwrap_or_default());
    text.truncate(text.floor_char_boundary(TEXT_MAX_BYTES));
    text
}

/// The statements of one database, by their texts.
#[derive(Default)]
pub(super) struct Statements(HashMap<String, StatementUse>);

impl Statements {
    pub(super) fn add(&mut self, ran: Vec<Ran>) {
        for one in ran {
            let micros = u64::try_from(one.took.as_micros()).unwrap_or(u64::MAX);
            if self.0.len() >= STATEMENTS_MAX && !self.0.contains_key(&one.text) {
                let least = self.0.iter().min_by_key(|(_, known)| known.micros);
                let least = least.map(|(text, _)| text.clone());
                least.and_then(|text| self.0.remove(&text));
            }
            let known = self.0.entry(one.text);
            let known = known.or_insert_with_key(|sql| StatementUse {
                sql: sql.clone(),
                ..StatementUse::default()
            });
            known.add(&StatementUse {
                sql: String::new(),
                runs: 1,
                micros,
                longest_micros: micros,
                scanned: one.scanned,
            });
        }
    }

    pub(super) fn all(&self) -> Vec<StatementUse> {
        // Not when a statement runs, because this is slow.
        let shown = |known: &StatementUse| StatementUse {
            sql: without_quoted_strings(&known.sql),
            ..known.clone()
        };
        self.0.values().map(shown).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_no_part_of_a_statement() {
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
            assert_eq!(Ran::new(sql, Duration::ZERO, 0).text, text);
        }
    }

    #[test]
    fn strings_in_double_quotes_are_not_shown() {
        let (mut statements, sql) = (
            Statements::default(),
            r#"SELECT "t"."a" FROM "t" WHERE b = "secret""#,
        );
        statements.add(vec![Ran::new(sql, Duration::ZERO, 0)]);
        assert_eq!(
            statements.all()[0].sql,
            r#"SELECT "t"."a" FROM "t" WHERE b = ?"#
        );
    }

    #[test]
    fn those_that_take_most_are_kept() {
        let mut statements = Statements::default();
        let ran = |name: &str, millis| Ran::new(name, Duration::from_millis(millis), 7);
        statements.add(vec![ran("slow", 1000), ran("slow", 2000)]);
        for n in 0..3 * STATEMENTS_MAX {
            statements.add(vec![ran(&format!("quick_{n}"), 1)]);
        }
        let all = statements.all();
        assert_eq!(all.len(), STATEMENTS_MAX);
        let slow = all.iter().find(|known| known.sql == "slow").unwrap();
        assert_eq!(
            (slow.runs, slow.micros, slow.longest_micros, slow.scanned),
            (2, 3_000_000, 2_000_000, 14)
        );
        statements.add(vec![ran(&"é".repeat(5000), 1)]);
        assert!(
            statements
                .all()
                .iter()
                .all(|known| known.sql.len() <= TEXT_MAX_BYTES)
        );
    }
}
