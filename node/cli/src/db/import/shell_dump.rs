//! Recognizes the statements in dumps of the sqlite3 shell that need special treatment.

use orama_sql::{KeyPragma, SqlSpan, sql_statements};

/// Whether a statement resets the AUTOINCREMENT counters of all tables. Dumps of the sqlite3 shell do that,
/// because they are made for an empty database.
pub(super) fn resets_counters(parsed: &SqlSpan<'_>) -> bool {
    starts_with_words(parsed, &["delete", "from", "sqlite_sequence"], 4)
}

/// Resets only the counters that the file sets.
pub(super) fn reset_dumped_counters(text: &str) -> String {
    let counter_insert = ["insert", "into", "sqlite_sequence", "values"];
    let names: Vec<&str> = sql_statements(text)
        .filter(|parsed| starts_with_words(parsed, &counter_insert, counter_insert.len()))
        .filter_map(|parsed| {
            let (_, values) = parsed.sql.split_once('(')?;
            values.rsplit_once(',').map(|(name, _)| name)
        })
        .collect();
    format!(
        "DELETE FROM sqlite_sequence WHERE name IN ({})",
        names.join(",")
    )
}

/// Whether a statement inserts into the schema table, which is how the sqlite3 shell dumps a virtual table.
pub(super) fn writes_schema(parsed: &SqlSpan<'_>) -> bool {
    let writes = |table| starts_with_words(parsed, &["insert", "into", table], 3);
    writes("sqlite_schema") || writes("sqlite_master")
}

/// Whether a text is a complete dump of the sqlite3 shell with a virtual table. A failed dump ends with ROLLBACK.
pub(super) fn is_dump_with_virtual_tables(text: &str) -> bool {
    let mut statements = sql_statements(text);
    let first = statements
        .next()
        .and_then(|parsed| KeyPragma::parse(parsed.sql));
    first == Some(KeyPragma::Enforce(false))
        && memchr::memmem::find(text.as_bytes(), b"writable_schema").is_some()
        && statements.any(|parsed| writes_schema(&parsed))
        && statements
            .last()
            .is_some_and(|last| starts_with_words(&last, &["commit"], 1))
}

/// Whether a statement begins with these words.
pub(super) fn starts_with_words(parsed: &SqlSpan<'_>, words: &[&str], words_max: usize) -> bool {
    let found = parsed.words(words_max).map(str::to_ascii_lowercase);
    found.eq(words.iter().map(|word| word.to_ascii_lowercase()))
}
