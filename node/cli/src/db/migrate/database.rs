//! Reads a database's tables and its record of migrations, and writes that record.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::platform_sql;
use orama_proto::sql::{OpKind, SqlOp, SqlValue};
use orama_sql::SqlErrorKind;
use serde::Deserialize;

use crate::client::Client;
use crate::db::csv_import::query_rows;
use crate::db::import::{Batch, ForeignKeys};
use crate::db::{Statement, select};
use crate::error::{CliError, Result};

pub(super) const TABLE: &str = platform_sql!(MIGRATIONS_TABLE);
pub(super) const CREATE_TABLE: &str = concat!(
    "CREATE TABLE IF NOT EXISTS ",
    platform_sql!(MIGRATIONS_TABLE),
    "(name TEXT PRIMARY KEY, digest TEXT NOT NULL, applied_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP)"
);
const LIST_APPLIED: &str = "SELECT name, digest FROM orama_migrations";
const LIST_TABLES: &str =
    "SELECT lower(name) AS name FROM sqlite_schema WHERE type IN ('table', 'view')";

#[derive(Deserialize)]
struct Row {
    name: String,
    #[serde(default)]
    digest: String,
}

/// Runs a query with the column `name`.
pub(super) async fn names(client: &Client, sql: &str) -> Result<BTreeSet<String>> {
    let rows: Vec<Row> = select(client, &Statement::plain(sql)).await?;
    Ok(rows.into_iter().map(|row| row.name).collect())
}

/// The tenant's own tables and views, in lower case.
pub(super) async fn tables(client: &Client) -> Result<BTreeSet<String>> {
    let mut tables = names(client, LIST_TABLES).await?;
    tables.retain(|name| {
        ![TABLE, platform_sql!(WALLET_SESSIONS_TABLE)].contains(&name.as_str())
            && !name.starts_with("sqlite_")
            && !name.starts_with("_orama_")
    });
    Ok(tables)
}

/// The columns of a table, in lower case.
pub(super) async fn column_names(client: &Client, table: &str) -> Result<BTreeSet<String>> {
    let sql = "SELECT lower(name) AS name FROM pragma_table_info(?)";
    let rows: Vec<Row> = query_rows(client, sql, &[table]).await?;
    Ok(rows.into_iter().map(|row| row.name).collect())
}

/// The applied migrations with their digests.
pub(super) async fn applied_digests(client: &Client) -> Result<BTreeMap<String, String>> {
    match select::<Vec<Row>>(client, &Statement::plain(LIST_APPLIED)).await {
        Ok(rows) => Ok(rows.into_iter().map(|row| (row.name, row.digest)).collect()),
        Err(CliError::Api(failure))
            if failure.sql_kind() == Some(SqlErrorKind::NoSuchTable(TABLE)) =>
        {
            Ok(BTreeMap::new())
        }
        Err(error) => Err(error),
    }
}

pub(super) fn op(sql: &str, args: &[&str]) -> SqlOp {
    SqlOp {
        kind: OpKind::Exec,
        sql: sql.to_owned(),
        args: args
            .iter()
            .map(|arg| SqlValue::Text((*arg).to_owned()))
            .collect(),
    }
}

/// Changes of the record that run no migration. A concurrent run may make the same changes.
#[derive(Default)]
pub(super) struct RecordChanges {
    /// New names by old name.
    pub(super) renamed: BTreeMap<String, String>,
    /// Digests by name, for new and existing rows.
    pub(super) digests: BTreeMap<String, String>,
}

impl RecordChanges {
    /// Makes all changes in one transaction.
    pub(super) async fn save(&self, client: &Client) -> Result<()> {
        if self.renamed.is_empty() && self.digests.is_empty() {
            return Ok(());
        }
        let rename =
            "UPDATE OR IGNORE orama_migrations SET name = value FROM json_each(?) WHERE name = key";
        let record = "INSERT INTO orama_migrations(name, digest) SELECT key, value FROM json_each(?) WHERE true \
            ON CONFLICT DO UPDATE SET digest = excluded.digest";
        let mut batch = Batch::new(ForeignKeys::default());
        batch.push_op(&op(CREATE_TABLE, &[]));
        for (sql, pairs) in [(rename, &self.renamed), (record, &self.digests)] {
            batch.push_op(&op(sql, &[&serde_json::json!(pairs).to_string()]));
        }
        batch.send(client).await
    }
}
