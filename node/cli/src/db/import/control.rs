//! Recognises the statements of a file that concern its connection or its transactions, and not the data.

use orama_sql::{KeyPragma, first_word};

use crate::db::sql_tokens::leading_words;

/// More tokens than any statement here has.
const WORDS_MAX: usize = 10;
/// PRAGMAs that change how SQLite stores or caches the file, or that only report. No statement's result depends on them.
const TUNING_PRAGMAS: [&str; 19] = [
    "analysis_limit",
    "auto_vacuum",
    "automatic_index",
    "busy_timeout",
    "cache_size",
    "cache_spill",
    "incremental_vacuum",
    "integrity_check",
    "journal_mode",
    "journal_size_limit",
    "locking_mode",
    "mmap_size",
    "page_size",
    "quick_check",
    "shrink_memory",
    "synchronous",
    "temp_store",
    "wal_autocheckpoint",
    "wal_checkpoint",
];
/// PRAGMAs that are off on a node.
const ALWAYS_OFF: [&str; 4] = [
    "case_sensitive_like",
    "ignore_check_constraints",
    "legacy_alter_table",
    "recursive_triggers",
];

const TEMPORARY: &str = "temporary tables, views and triggers are not supported: remove TEMP, give the object a name that \
    the database does not use, and drop it at the end of the file";
const LEGACY_ALTER_TABLE: &str = "PRAGMA legacy_alter_table is not supported. To rebuild a table, write: PRAGMA \
    foreign_keys=OFF; CREATE TABLE new_t(…); INSERT INTO new_t SELECT … FROM t; DROP TABLE t; ALTER TABLE new_t RENAME TO \
    t; and drop the views and triggers that use t before that, and create them again after it";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Control {
    ForeignKeys(KeyPragma),
    /// What a dump has around its data: BEGIN, COMMIT, `writable_schema` and statistics.
    Frame,
    /// The maintenance of the file, which is the node's job, or a setting that it already has.
    Tuning,
}

/// Classifies a statement, or says why it cannot be obeyed. `None` for an ordinary statement.
pub(super) fn classify(sql: &str) -> Result<Option<Control>, String> {
    // The values of an INSERT may be long.
    let is_insert = first_word(sql).eq_ignore_ascii_case("insert");
    let owned = leading_words(sql, if is_insert { 3 } else { WORDS_MAX });
    let words: Vec<&str> = owned.iter().map(String::as_str).collect();
    Ok(Some(match words[..] {
        [
            "begin",
            "deferred" | "immediate" | "exclusive",
            ref rest @ ..,
        ]
        | ["begin" | "commit" | "end", ref rest @ ..] => match rest {
            [] | ["transaction"] | ["transaction", _] => Control::Frame,
            _ => {
                let word = words[0].to_ascii_uppercase();
                return Err(format!(
                    "{word} is followed by other text; is a semicolon missing?"
                ));
            }
        },
        ["pragma", "main", ".", name, ref rest @ ..] | ["pragma", name, ref rest @ ..] => {
            return pragma(name, rest);
        }
        ["analyze", "sqlite_schema" | "sqlite_master"] => Control::Frame,
        ["insert", "into", table] if table.starts_with("sqlite_stat") => Control::Frame,
        ["vacuum"] | ["vacuum", "main"] => Control::Tuning,
        ["create", "temp" | "temporary", ..]
        | ["create", _, "temp", ".", ..]
        | ["create", _, "if", "not", "exists", "temp", ".", ..] => return Err(TEMPORARY.into()),
        _ => return Ok(None),
    }))
}

fn pragma(name: &str, rest: &[&str]) -> Result<Option<Control>, String> {
    let value = match *rest {
        [] => None,
        ["=", value] | ["(", value, ")"] => Some(value),
        // Only sizes are negative, and no size matters.
        ["=", "-", _] | ["(", "-", _, ")"] => Some("-"),
        _ => {
            return Err(format!(
                "PRAGMA {name} is not understood; is a semicolon missing?"
            ));
        }
    };
    let is_on = match value {
        Some("on" | "true" | "yes" | "1") => Some(true),
        Some("off" | "false" | "no" | "0") => Some(false),
        _ => None,
    };
    Ok(Some(match (name, is_on) {
        ("foreign_keys", Some(is_on)) => Control::ForeignKeys(KeyPragma::Enforce(is_on)),
        ("defer_foreign_keys", Some(is_on)) => Control::ForeignKeys(KeyPragma::Defer(is_on)),
        ("foreign_keys" | "defer_foreign_keys", None) if value.is_some() => {
            return Err(format!("PRAGMA {name} must be ON or OFF"));
        }
        // A statement that would need `writable_schema` fails by itself.
        ("foreign_keys" | "writable_schema", _) => Control::Frame,
        ("legacy_alter_table", Some(true)) => return Err(LEGACY_ALTER_TABLE.into()),
        (_, Some(false)) if ALWAYS_OFF.contains(&name) => Control::Tuning,
        ("encoding", _) if matches!(value, Some("utf-8" | "utf8")) => Control::Tuning,
        _ if TUNING_PRAGMAS.contains(&name) => Control::Tuning,
        _ => return Ok(None),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_is_left_out_only_if_all_of_it_is_understood() {
        let off = Some(Control::ForeignKeys(KeyPragma::Enforce(false)));
        for (sql, expected) in [
            ("PRAGMA foreign_keys = 'OFF'", off),
            ("pragma main.\"foreign_keys\"(0) -- why", off),
            ("PRAGMA foreign_keys", Some(Control::Frame)),
            ("BEGIN IMMEDIATE TRANSACTION", Some(Control::Frame)),
            ("END", Some(Control::Frame)),
            ("ANALYZE \"sqlite_master\"", Some(Control::Frame)),
            (
                "INSERT INTO \"sqlite_stat1\" VALUES(1)",
                Some(Control::Frame),
            ),
            ("PRAGMA cache_size = -2000", Some(Control::Tuning)),
            ("PRAGMA legacy_alter_table = OFF", Some(Control::Tuning)),
            ("VACUUM", Some(Control::Tuning)),
            ("VACUUM INTO 'copy.db'", None),
            ("PRAGMA recursive_triggers = ON", None),
            ("PRAGMA user_version = -1", None),
            ("CREATE TABLE temp(n)", None),
        ] {
            assert_eq!(classify(sql), Ok(expected), "{sql}");
        }
        for (sql, words) in [
            ("BEGIN TRANSACTION\nCREATE TABLE t(n)", "semicolon"),
            ("COMMIT\nDELETE FROM t", "semicolon"),
            ("PRAGMA foreign_keys=OFF\nDROP TABLE t", "semicolon"),
            ("PRAGMA foreign_keys = of", "ON or OFF"),
            ("PRAGMA legacy_alter_table = 1", "RENAME TO t"),
            ("CREATE TEMPORARY TABLE t(n)", "remove TEMP"),
            ("CREATE TABLE IF NOT EXISTS temp.t(n)", "remove TEMP"),
        ] {
            assert!(classify(sql).unwrap_err().contains(words), "{sql}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_key_pragma_means_what_it_means_to_a_replica(
            sql in "(PRAGMA|pragma) (defer_)?foreign_keys( |/\\*a\\*/|=|\\(|\\)|ON|off|1|x|'|é){0,5}",
        ) {
            let found = classify(&sql);
            if let Some(pragma) = KeyPragma::parse(&sql) {
                proptest::prop_assert_eq!(found, Ok(Some(Control::ForeignKeys(pragma))));
            }
        }
    }
}
