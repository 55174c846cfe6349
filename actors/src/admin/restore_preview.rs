//! Compares a database's past and current schema, to show what a restore would do besides reverting rows.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use orama_cluster::{SchemaUses, SqlQuery};
use orama_proto::api::database::DatabaseRestorePreview;
use orama_proto::sql::{ReadOptions, Rows, SqlError};
use orama_proto::{ApiError, Namespace, RequestId, Timestamp, platform_sql};
use serde::Deserialize;

use super::Admin;
use crate::database::tables::{params, platform_query, read_rows};
use crate::database::{SqlCaller, api_error};
use crate::errors::internal;

const SCHEMA_TIMEOUT: Duration = Duration::from_secs(10);

/// A row of the schema query: a table, a view or a trigger. A table has one row per parent table whose deletes cascade
/// to it.
#[derive(Deserialize)]
struct Entry {
    kind: Kind,
    /// For a trigger, the name of its table.
    name: String,
    parent: Option<String>,
    /// Empty for an ordinary table.
    sql: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Table,
    Virtual,
    View,
    Trigger,
}

fn schema_query() -> SqlQuery {
    let sql = r#"SELECT iif(t.sql LIKE 'CREATE VIRTUAL%', 'virtual', t.type) AS kind, lower(t.tbl_name) AS name,
        lower(k."table") AS parent, iif(t.rootpage, '', t.sql) AS sql FROM sqlite_schema AS t
        LEFT JOIN pragma_foreign_key_list(t.tbl_name) AS k
        ON t.type = 'table' AND k.on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT')
        WHERE t.type <> 'index' AND t.tbl_name NOT GLOB 'sqlite_*' AND t.tbl_name NOT GLOB '_orama_*'
        AND t.tbl_name <> ?1 AND NOT EXISTS (SELECT 1 FROM sqlite_schema AS v
        WHERE v.type = 'table' AND v.sql LIKE 'CREATE VIRTUAL%' AND t.tbl_name IN
        (v.name || '_data', v.name || '_idx', v.name || '_content', v.name || '_docsize', v.name || '_config'))"#;
    platform_query(sql, params![platform_sql!(WALLET_SESSIONS_TABLE)])
}

fn entries(rows: Result<Rows, SqlError>) -> Result<Vec<Entry>, ApiError> {
    let entries = rows.and_then(|rows| read_rows(&rows));
    entries.map_err(|error| api_error(&error))
}

impl Admin {
    /// The effects of restoring the `requested` tables, or the whole database if the list is empty.
    pub async fn preview_restore(
        &self,
        (namespace, request_id): (&Namespace, &RequestId),
        at: Timestamp,
        requested: &[String],
    ) -> Result<DatabaseRestorePreview, ApiError> {
        let past = entries(self.query_at(namespace, at, schema_query()).await?)?;
        let caller = SqlCaller::new(namespace, request_id);
        let read = ReadOptions::default();
        let deadline = Instant::now() + SCHEMA_TIMEOUT;
        let query = self.sql.query(caller, vec![schema_query()], read, deadline);
        let mut response = query.await.map_err(|error| api_error(&error))?;
        let current = entries(response.results.pop().ok_or_else(internal)?)?;
        Ok(compare(&past, &current, requested))
    }
}

fn compare(
    past_schema: &[Entry],
    current_schema: &[Entry],
    requested: &[String],
) -> DatabaseRestorePreview {
    let past = table_names(past_schema);
    let current = table_names(current_schema);
    let restored: BTreeSet<String> = match requested {
        [] => &past | &current,
        _ => requested
            .iter()
            .map(|name| name.to_ascii_lowercase())
            .collect(),
    };
    let children = past_schema
        .iter()
        .filter_map(|table| Some((table.parent.clone()?, table.name.clone())));
    let mut links = Vec::from_iter(children);
    let cascaded = reachable(&restored, &links);
    for (index, table) in [past_schema, current_schema]
        .into_iter()
        .flat_map(indexed_tables)
    {
        links.extend([(index.clone(), table.clone()), (table, index)]);
    }
    DatabaseRestorePreview {
        dropped: (&(&current - &past) & &restored).into_iter().collect(),
        cascaded,
        related: reachable(&restored, &links),
        missing: (&(&past - &current) - &restored).into_iter().collect(),
    }
}

fn table_names(schema: &[Entry]) -> BTreeSet<String> {
    let tables = schema
        .iter()
        .filter(|it| matches!(it.kind, Kind::Table | Kind::Virtual));
    tables.map(|table| table.name.clone()).collect()
}

fn indexed_tables(schema: &[Entry]) -> Vec<(String, String)> {
    let mut uses = SchemaUses::default();
    for entry in schema {
        match entry.kind {
            Kind::Table => uses.add_table(&entry.name),
            Kind::Virtual => uses.add_index(&entry.name, &entry.sql),
            Kind::View => uses.add_view(&entry.name, &entry.sql),
            Kind::Trigger => uses.add_trigger(&entry.name, &entry.sql),
        }
    }
    uses.indexed_tables()
}

/// The other tables to which links lead from `start`.
fn reachable(start: &BTreeSet<String>, links: &[(String, String)]) -> Vec<String> {
    let mut found = start.clone();
    while let Some((_, to)) = links
        .iter()
        .find(|(from, to)| found.contains(from) && !found.contains(to))
    {
        found.insert(to.clone());
    }
    (&found - start).into_iter().collect()
}
