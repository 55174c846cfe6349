//! Keeps full-text indexes right when `--replace` replaces their table, which runs none of its triggers.

use orama_proto::sql::{OpKind, SqlOp, quote_identifier};
use orama_sql::{external_content, is_search_table, unquoted};
use serde::Deserialize;

use crate::client::Client;
use crate::db::csv_import::{NOT_IMPORTED, query_rows};
use crate::db::sql_tokens::tokens;
use crate::error::{CliError, Result};

#[derive(Deserialize)]
struct SchemaObject {
    kind: String,
    name: String,
    owner: String,
    sql: String,
}

impl SchemaObject {
    fn mentions(&self, name: &str) -> bool {
        tokens(&self.sql).any(|(_, word)| unquoted(&word) == name)
    }
}

/// The statements that rebuild the indexes whose content is this table, or a view of it.
///
/// # Errors
/// If a trigger of the table fills an index that cannot be rebuilt.
pub(super) async fn rebuilds(client: &Client, table: &str) -> Result<Vec<SqlOp>> {
    let sql = "SELECT type AS kind, lower(name) AS name, lower(tbl_name) AS owner, sql FROM sqlite_schema \
        WHERE type <> 'index' AND sql IS NOT NULL";
    let objects: Vec<SchemaObject> = query_rows(client, sql, &[]).await?;
    let table = table.to_ascii_lowercase();
    let mut contents = vec![table.as_str()];
    while let Some(view) = objects.iter().find(|it| {
        it.kind == "view"
            && !contents.contains(&&*it.name)
            && contents.iter().any(|name| it.mentions(name))
    }) {
        contents.push(&view.name);
    }
    let mut ops = Vec::new();
    for index in objects
        .iter()
        .filter(|it| it.kind == "table" && is_search_table(&it.sql))
    {
        let fills_it = |it: &SchemaObject| {
            it.kind == "trigger" && it.owner == table && it.mentions(&index.name)
        };
        let content = external_content(&index.sql).map(|it| it.to_ascii_lowercase());
        if content.is_some_and(|content| contents.contains(&&*content)) {
            let name = quote_identifier(&index.name);
            ops.push(SqlOp {
                kind: OpKind::Exec,
                sql: format!("INSERT INTO {name}({name}) VALUES('rebuild')"),
                args: Vec::new(),
            });
        } else if let Some(trigger) = objects.iter().find(|it| fills_it(it)) {
            return Err(CliError::Failed(format!(
                "the trigger {} fills the full-text index {}, which would keep the old rows; {NOT_IMPORTED}. Drop that \
                 trigger, and import the index too, with --table {} --replace",
                trigger.name, index.name, index.name
            )));
        }
    }
    Ok(ops)
}
