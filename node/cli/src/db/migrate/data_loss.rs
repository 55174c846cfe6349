//! Finds migrations that would drop or empty a table with rows.
//!
//! A database with rows but without a record of migrations was usually imported, and its migrations are about to run a
//! second time. The check reads the statements as written, so it does not see the effects of triggers.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::sql::quote_identifier;
use orama_sql::unquoted;
use serde::de::IgnoredAny;

use crate::client::Client;
use crate::db::csv_import::query_rows;
use crate::db::import::Script;
use crate::db::sql_tokens::tokens;
use crate::error::Result;

/// What a statement does to the rows of a table. Names are in lower case.
#[derive(Debug, PartialEq, Eq)]
enum Effect {
    Drop(String),
    /// `rows` is the statement from `FROM` on.
    Delete {
        table: String,
        rows: String,
    },
    Rename {
        from: String,
        to: String,
    },
    /// An `INSERT … SELECT` of all rows. `selected` has the tokens between `SELECT` and `FROM`.
    Copy {
        from: String,
        to: String,
        selected: Vec<String>,
    },
}

/// Follows the rows of the existing tables through the pending migrations.
pub(super) struct Tracker<'a> {
    client: &'a Client,
    /// For each table name, the existing table whose rows it has at this point.
    origins: BTreeMap<String, String>,
}

impl<'a> Tracker<'a> {
    /// `tables` has the names of the existing tables, in lower case.
    pub(super) fn new(client: &'a Client, tables: &BTreeSet<String>) -> Self {
        let origins = tables
            .iter()
            .map(|name| (name.clone(), name.clone()))
            .collect();
        Self { client, origins }
    }

    /// A table that would lose all its rows in the next migration.
    pub(super) async fn lost_table(&mut self, migration: &Script) -> Result<Option<String>> {
        let mut dropped = Vec::new();
        for step in &migration.steps {
            let Some(effect) = effect(&step.op.sql) else {
                continue;
            };
            match effect {
                Effect::Drop(table) => {
                    dropped.extend(
                        self.origins
                            .remove(&table)
                            .map(|origin| (table, origin, step.has_keys_off)),
                    );
                }
                Effect::Delete { table, rows } => {
                    if let Some(origin) = self.origins.get(&table)
                        && self.deletes_all(origin, &rows).await?
                    {
                        return Ok(Some(table));
                    }
                }
                Effect::Rename { from, to } => {
                    if let Some(origin) = self.origins.remove(&from) {
                        self.origins.insert(to, origin);
                    }
                }
                Effect::Copy { from, to, selected } => {
                    if let Some(origin) = self.origins.get(&from).cloned()
                        && self.has_all_columns(&origin, &selected).await?
                    {
                        self.origins.entry(to).or_insert(origin);
                    }
                }
            }
        }
        for (table, origin, has_keys_off) in dropped {
            // Prisma and Drizzle alter a table by replacing it with a copy. With foreign keys on, the drop would cascade.
            let is_replaced = has_keys_off && self.origins.get(&table) == Some(&origin);
            if !is_replaced && self.has_rows(&origin).await? {
                return Ok(Some(origin));
            }
        }
        Ok(None)
    }

    async fn has_rows(&self, table: &str) -> Result<bool> {
        self.returns_row(&format!(
            "SELECT 1 FROM {} LIMIT 1",
            quote_identifier(table)
        ))
        .await
    }

    async fn deletes_all(&self, table: &str, rows: &str) -> Result<bool> {
        if !self.has_rows(table).await? {
            return Ok(false);
        }
        // The line end closes a comment.
        let sql = format!(
            "SELECT 1 WHERE (SELECT count(*) {rows}\n) < (SELECT count(*) FROM {})",
            quote_identifier(table)
        );
        // A condition that cannot be evaluated before the migration may match every row.
        Ok(!self.returns_row(&sql).await.unwrap_or(false))
    }

    async fn returns_row(&self, sql: &str) -> Result<bool> {
        let rows: Vec<IgnoredAny> = query_rows(self.client, sql, &[]).await?;
        Ok(!rows.is_empty())
    }

    async fn has_all_columns(&self, table: &str, selected: &[String]) -> Result<bool> {
        let columns = super::database::column_names(self.client, table).await?;
        Ok(selected == ["*"] || columns.iter().all(|it| selected.contains(it)))
    }
}

fn effect(sql: &str) -> Option<Effect> {
    let (offsets, tokens): (Vec<usize>, Vec<String>) = tokens(sql).unzip();
    let words: Vec<&str> = tokens.iter().map(String::as_str).collect();
    let position = |keyword| words.iter().position(|word| *word == keyword);
    match words.as_slice() {
        ["drop", "table", "if", "exists", rest @ ..] | ["drop", "table", rest @ ..] => {
            Some(Effect::Drop(table_name(rest)?.0))
        }
        ["delete" | "with", ..] => {
            let from = position("delete")? + 1;
            Some(Effect::Delete {
                table: table_name(words.get(from + 1..)?)?.0,
                rows: sql[offsets[from]..].to_owned(),
            })
        }
        ["alter", "table", rest @ ..] => match table_name(rest)? {
            (from, ["rename", "to", to]) => Some(Effect::Rename {
                from,
                to: unquoted(to),
            }),
            _ => None,
        },
        ["insert", "into", rest @ ..] => {
            let from = position("from")?;
            let selected = words.get(position("select")? + 1..from)?;
            let (source, filter) = table_name(&words[from + 1..])?;
            filter.is_empty().then_some(Effect::Copy {
                from: source,
                to: table_name(rest)?.0,
                selected: selected.iter().copied().map(unquoted).collect(),
            })
        }
        _ => None,
    }
}

/// The table that the tokens begin with, without its schema, and the tokens after it.
fn table_name<'a>(words: &'a [&'a str]) -> Option<(String, &'a [&'a str])> {
    match words {
        [_, ".", name, rest @ ..] | [name, rest @ ..] => Some((unquoted(name), rest)),
        [] => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn statements_that_keep_rows_have_no_effect() {
        for sql in [
            "CREATE TRIGGER a AFTER INSERT ON b BEGIN DELETE FROM t; END",
            "INSERT INTO t VALUES ('DROP TABLE t')",
            "INSERT INTO copy SELECT * FROM t WHERE id > 1",
            "WITH a AS (SELECT 'delete' FROM t) UPDATE t SET \"delete\" = 1",
            "ALTER TABLE t RENAME a TO b",
            "DROP INDEX t",
        ] {
            assert_eq!(effect(sql), None, "{sql}");
        }
    }

    proptest! {
        #[test]
        fn a_dropped_table_is_recognised_however_it_is_written(
            name in "[aBé\"'. /*-]{1,8}",
            gap in "( |\n|/\\* a \\*/|-- a\n){1,2}",
            prefix in "(IF EXISTS )?(main\\.|\\[main\\] \\. )?",
            noise in "(delete |insert into |drop table )(from |select |[aé\"'`.\\[/* -]){0,12}",
        ) {
            for quoted in [quote_identifier(&name), format!("[{name}]"), format!("`{name}`")] {
                let sql = format!("Drop{gap}TABLE{gap}{prefix}{quoted}");
                prop_assert_eq!(effect(&sql), Some(Effect::Drop(name.to_ascii_lowercase())));
            }
            effect(&noise);
        }
    }
}
