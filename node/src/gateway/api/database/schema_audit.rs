//! Describes schema changes for the audit log. A record gets the verb and the object's name, and never the rest of a
//! statement, which may hold data.

use orama_actors::reports::audit::AuditScope;
use orama_cluster::{is_comment, tokens_and_comments, unquoted};
use orama_proto::sql::SqlOp;

use crate::gateway::audit::{MIGRATION, SCHEMA_CHANGE};

/// `orama db migrate` creates this table, if it is missing, in the transaction of each migration.
const MIGRATIONS_TABLE: &str = orama_proto::platform_sql!(MIGRATIONS_TABLE);
const KINDS: [&str; 4] = ["TABLE", "INDEX", "VIEW", "TRIGGER"];
/// Words between the verb and the kind of object, and between the kind and the name.
const MODIFIERS: [&str; 4] = ["UNIQUE", "VIRTUAL", "TEMP", "TEMPORARY"];
const CONDITIONS: [&str; 3] = ["IF", "NOT", "EXISTS"];

/// Gives the current request an audit record if a statement changes the schema.
pub(super) fn describe(ops: &[SqlOp]) {
    let mut changes: Vec<_> = ops.iter().filter_map(|op| change(&op.sql)).collect();
    let total_changes = changes.len();
    changes.retain(|(verb, name)| verb != "CREATE TABLE" || name != MIGRATIONS_TABLE);
    if total_changes == 0 {
        return;
    }
    let action = if changes.len() < total_changes {
        MIGRATION
    } else {
        SCHEMA_CHANGE
    };
    AuditScope::describe(|record| {
        action.clone_into(&mut record.action);
        if let Some((_, name)) = changes.first() {
            record.resource.clone_from(name);
            let descriptions = changes.iter().map(|(verb, name)| format!("{verb} {name}"));
            record.detail("statements", descriptions.collect::<Vec<_>>().join("; "));
        }
    });
}

/// The verb and object name of a schema change, such as `("DROP TABLE", "notes")`. `None` for other statements.
fn change(sql: &str) -> Option<(String, String)> {
    let is_any_of =
        |token: &str, words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(token));
    let mut tokens = tokens_and_comments(sql).map(|(_, token)| token);
    let mut next =
        |skipped: &[&str]| tokens.find(|token| !is_comment(token) && !is_any_of(token, skipped));
    // SQLite skips empty statements at the start.
    let verb = next(&[";"]).filter(|verb| is_any_of(verb, &["CREATE", "ALTER", "DROP"]))?;
    let kind = next(&MODIFIERS).filter(|kind| is_any_of(kind, &KINDS))?;
    let name = unquoted(next(&CONDITIONS)?);
    Some((format!("{verb} {kind}").to_ascii_uppercase(), name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_change_is_audited_by_its_verb_and_name_only() {
        let described = |sql| change(sql).map(|(verb, name)| format!("{verb} {name}"));
        for (sql, expected) in [
            ("create table t(n default 'hidden')", "CREATE TABLE t"),
            ("CREATE TABLE t AS SELECT 1234", "CREATE TABLE t"),
            ("DROP TABLE IF EXISTS \"my notes\"", "DROP TABLE my notes"),
            ("/* a */ ALTER -- b\n TABLE [t] ADD n", "ALTER TABLE t"),
            (
                "CREATE UNIQUE INDEX IF NOT EXISTS i ON t(n)",
                "CREATE INDEX i",
            ),
            ("DROP TABLE /* a */ \"a\"\"b\"", "DROP TABLE a\"b"),
            ("\u{feff}DROP VIEW v", "DROP VIEW v"),
            (" ; ;DROP TABLE t", "DROP TABLE t"),
        ] {
            assert_eq!(described(sql).as_deref(), Some(expected), "{sql}");
        }
        for sql in [
            "",
            "INSERT INTO t VALUES('DROP TABLE t')",
            "-- DROP TABLE t",
        ] {
            assert_eq!(described(sql), None, "{sql}");
        }
    }

    proptest::proptest! {
        #[test]
        fn audited_name_comes_from_the_statement(
            sql in "(CREATE|;DROP|alter) TABLE( |IF|TABLE|é|\"|\\[|/\\*|\\*/|--|\n|;|\u{feff}|x){0,12}",
        ) {
            if let Some((_, name)) = change(&sql) {
                proptest::prop_assert!(name.split('"').all(|part| sql.contains(part)));
            }
        }
    }
}
