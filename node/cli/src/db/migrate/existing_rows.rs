//! Finds migrations that use a table which already has rows.
//!
//! A database with rows but without a record of migrations was usually imported, and its migrations are about to run a
//! second time.

use std::collections::BTreeSet;

use orama_proto::sql::quote_identifier;
use orama_sql::unquoted;
use serde::de::IgnoredAny;

use crate::client::Client;
use crate::db::csv_import::query_rows;
use crate::db::import::Script;
use crate::db::sql_tokens::tokens;
use crate::error::Result;

/// The first of `tables` that has rows, and that the migration names. Their names are in lower case.
pub(super) async fn used_table(
    client: &Client,
    tables: &BTreeSet<String>,
    migration: &Script,
) -> Result<Option<String>> {
    let names = migration.steps.iter().flat_map(|it| names_in(&it.op.sql));
    for table in BTreeSet::from_iter(names).intersection(tables) {
        let sql = format!("SELECT 1 FROM {} LIMIT 1", quote_identifier(table));
        let rows: Vec<IgnoredAny> = query_rows(client, &sql, &[]).await?;
        if !rows.is_empty() {
            return Ok(Some(table.clone()));
        }
    }
    Ok(None)
}

/// The names in a statement. It has none if a second run would fail or do nothing.
fn names_in(sql: &str) -> Vec<String> {
    let words = Vec::from_iter(tokens(sql).map(|(_, word)| word));
    match Vec::from_iter(words.iter().map(String::as_str))[..] {
        ["create", ..] | ["alter", "table", _, "add", ..] => Vec::new(),
        _ => words.iter().map(|word| unquoted(word)).collect(),
    }
}
