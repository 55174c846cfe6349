//! Bodies of `/v1/rqlite/*`. These types are only for the HTTP reference: the gateway parses bodies by hand, so
//! that 64-bit integers stay exact and rows are not parsed twice.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Timestamp;
use crate::sql::StatementStats;
use crate::sql_history::HistoryChange;

/// A row: its columns by name.
type Row = BTreeMap<String, Value>;

/// The consistency level of a read. These fields may also be given as query parameters.
#[derive(Debug, JsonSchema)]
pub struct Freshness {
    /// `linearizable`, `weak` or `none`.
    pub level: Option<String>,
    /// An alias of `level`.
    pub consistency: Option<String>,
    /// With level `none`: the maximum staleness, such as `2s`.
    pub freshness: Option<String>,
    /// With `freshness`: reject the read if the replica has not applied every entry that it has received.
    pub freshness_strict: Option<bool>,
}

/// The body of `POST /v1/rqlite/query`.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct SqlQueryRequest {
    /// One read-only statement.
    pub sql: String,
    /// The parameter values: null, booleans, numbers, strings or `{"blob":"<base64>"}`.
    pub args: Option<Vec<Value>>,
    /// The consistency level.
    #[schemars(flatten)]
    pub read: Freshness,
}

/// The body of `POST /v1/rqlite/exec`.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct SqlExecRequest {
    /// One statement that writes.
    pub sql: String,
    /// The parameter values: null, booleans, numbers, strings or `{"blob":"<base64>"}`.
    pub args: Option<Vec<Value>>,
}

/// The options of `find` and `select`. Their strings are used as SQL, so pass user input in `args` to prevent SQL
/// injection.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct SelectOptions {
    /// The columns, such as `COUNT(*) AS n`. Default: all columns.
    pub select: Option<Vec<String>>,
    /// Tables to join.
    pub joins: Option<Vec<Join>>,
    /// The `WHERE` conditions.
    pub r#where: Option<Vec<Condition>>,
    /// Columns to group by.
    pub group_by: Option<Vec<String>>,
    /// Columns to sort by, such as `name DESC`.
    pub order_by: Option<Vec<String>>,
    /// The maximum number of rows to return.
    pub limit: Option<i64>,
    /// The number of rows to skip.
    pub offset: Option<i64>,
}

/// A table to join.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct Join {
    /// `INNER` (the default), `LEFT`, `RIGHT`, `FULL` or `CROSS`.
    pub kind: Option<String>,
    /// The table's name, optionally with an alias: `posts p`.
    pub table: String,
    /// The join condition. Omit it for `CROSS`.
    pub on: Option<String>,
}

/// A `WHERE` condition.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct Condition {
    /// The operator that joins this condition to the previous one: `AND` (the default) or `OR`.
    pub conj: Option<String>,
    /// SQL such as `age > ?`.
    pub expr: String,
    /// The values of its parameters.
    pub args: Option<Vec<Value>>,
}

/// The body of `POST /v1/rqlite/find` and `find-one`. The options may also be given at the top level.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct FindRequest {
    /// The table's name, optionally with an alias: `users u`.
    pub table: String,
    /// The required value of each column. Null matches NULL.
    pub criteria: Option<Row>,
    /// The query options.
    pub options: Option<SelectOptions>,
    /// The same options at the top level. Values in `options` take precedence.
    #[schemars(flatten)]
    pub beside: SelectOptions,
    /// The consistency level.
    #[schemars(flatten)]
    pub read: Freshness,
}

/// The body of `POST /v1/rqlite/select`.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct SelectRequest {
    /// The table's name.
    pub table: String,
    /// An alias of the table.
    pub alias: Option<String>,
    /// Return only the first row, or 404 if there is none.
    pub one: Option<bool>,
    /// The query options.
    #[schemars(flatten)]
    pub options: SelectOptions,
    /// The consistency level.
    #[schemars(flatten)]
    pub read: Freshness,
}

/// The body of `POST /v1/rqlite/transaction`: `ops` or `statements`, 1 to 2,000 of them.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct TransactionRequest {
    /// Statements with their arguments.
    pub ops: Option<Vec<TransactionOp>>,
    /// Statements without arguments.
    pub statements: Option<Vec<String>>,
    /// Whether the response includes the result of each statement.
    pub return_results: Option<bool>,
    /// Has no effect: a transaction always stops at the first error.
    pub stop_on_error: Option<bool>,
    /// Has no effect: a failed transaction changes nothing.
    pub partial_results: Option<bool>,
    /// Makes the transaction a migration, with the limits of building an index.
    pub migration: Option<MigrationOptions>,
    /// Keeps the `AUTOINCREMENT` counters that the transaction lowers or drops.
    pub counters: Option<crate::sql::Counters>,
}

/// How a migration is checked.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct MigrationOptions {
    /// Whether `DROP TABLE` may delete or change rows of a table that outlives the transaction. The default is false.
    pub allow_data_loss: Option<bool>,
    /// Whether a table or view that outlives the transaction may lose a trigger without a `DROP TRIGGER`. The default
    /// is false.
    pub allow_trigger_loss: Option<bool>,
    /// Whether the transaction fails if any statement runs a foreign key's action on another table, unless data loss is
    /// allowed. The default is false.
    pub reject_cascades: Option<bool>,
}

/// One statement of a transaction.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct TransactionOp {
    /// `exec` or `query`.
    pub kind: String,
    /// The SQL of the statement.
    pub sql: String,
    /// The values of its parameters.
    pub args: Option<Vec<Value>>,
}

/// The body of `POST /v1/rqlite/create-table`.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct CreateTableRequest {
    /// A `CREATE` statement.
    pub schema: String,
}

/// The body of `POST /v1/rqlite/drop-table`.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct DropTableRequest {
    /// The table's name.
    pub table: String,
}

/// The rows returned by a query.
#[derive(Debug, JsonSchema)]
pub struct Items {
    /// The rows in order.
    pub items: Vec<Row>,
    /// The number of rows.
    pub count: u64,
    /// The names of the columns, in order.
    pub columns: Vec<String>,
}

/// The response to `GET /v1/rqlite/schema`.
#[derive(Debug, JsonSchema)]
pub struct Tables {
    /// Tables and views, each with `name`, `type` and `sql`.
    pub tables: Vec<Row>,
    /// The number of tables and views.
    pub count: u64,
    /// Always `name`, `type` and `sql`.
    pub columns: Vec<String>,
}

/// The result of a statement that writes.
#[derive(Debug, JsonSchema)]
pub struct Executed {
    /// The number of rows that it changed.
    pub rows_affected: u64,
    /// The row id of the last inserted row.
    pub last_insert_id: i64,
    /// Always `ok`.
    pub execution_state: String,
    /// The rows returned by `RETURNING`.
    pub rows: Option<Vec<Row>>,
}

/// The response to a change that has no result.
#[derive(Debug, JsonSchema)]
pub struct Done {
    /// Always `ok`.
    pub status: String,
}

/// The response to a committed transaction.
#[derive(Debug, JsonSchema)]
pub struct Committed {
    /// Always `ok`.
    pub status: String,
    /// With `return_results`: the result of each `exec`, and the rows of each `query`. An `exec` with `rows` also has
    /// the names of their `columns`, in order.
    pub results: Option<Vec<Value>>,
}

/// The response to a transaction that was rolled back. Nothing was changed.
#[derive(Debug, JsonSchema)]
pub struct RolledBack {
    /// Always false.
    pub ok: bool,
    /// Always `rollback`.
    pub status: String,
    /// The zero-based index of the failed statement.
    pub failed_index: u32,
    /// A human-readable error message.
    pub error: String,
    /// A machine-readable database error code.
    pub code: String,
    /// The same as `error`.
    pub message: String,
    /// The request's id.
    pub request_id: String,
}

/// How far back a database can be restored, and the changes that someone may want to undo.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DatabaseHistory")]
pub struct HistoryResponse {
    /// The earliest time that can be read or restored. Null if there is no history.
    pub since: Option<Timestamp>,
    /// The disk space of the history on one replica.
    pub bytes: u64,
    /// Large changes, schema changes and restores, newest first.
    pub changes: Vec<ListedChange>,
    /// Present if the history is much shorter than the nodes are configured to keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A statement in a database's history.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "HistoryChange")]
pub struct ListedChange {
    #[serde(flatten)]
    pub change: HistoryChange,
    /// The table that the statement writes, alters or drops, with A to Z in lower case. Absent for other statements, and
    /// if `statement` lacks the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
}

/// The body of `POST /v1/rqlite/history/query`.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct PastQueryRequest {
    /// The time to read, with a time zone. The query sees every transaction before it.
    pub at: Timestamp,
    /// One read-only statement.
    pub sql: String,
    /// The parameter values: null, booleans, numbers, strings or `{"blob":"<base64>"}`.
    pub args: Option<Vec<Value>>,
}

/// The body of `POST /v1/rqlite/history/restore`.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct DatabaseRestoreRequest {
    /// The time to return to, with a time zone. Transactions at this time or later are undone.
    pub at: Timestamp,
    /// Restore only these tables, 1 to 100. Default: the whole database.
    pub tables: Option<Vec<String>>,
}

/// The response to `POST /v1/rqlite/history/preview`. Names are in lower case.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct DatabaseRestorePreview {
    /// Tables that the restore drops, because they did not exist under that name at that time.
    pub dropped: Vec<String>,
    /// Tables outside the restore, whose rows an `ON DELETE` action of a restored table may have deleted or changed.
    pub cascaded: Vec<String>,
    /// Tables outside the restore that belong with it: those in `cascaded`, and the full-text indexes of all these
    /// with the tables that they index.
    #[serde(default)]
    pub related: Vec<String>,
    /// Tables outside the restore that were dropped or renamed since.
    pub missing: Vec<String>,
}

/// The response to `POST /v1/rqlite/history/restore`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DatabaseRestored {
    /// The time that the database returned to.
    pub at: Timestamp,
    /// The restored tables. Empty if the whole database was restored.
    pub tables: Vec<String>,
    /// Restoring the same tables to this time undoes the restore.
    pub undo_at: Timestamp,
}

/// The response to `POST /v1/rqlite/scrub`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DatabaseScrubbed {
    /// The deadline by which the nodes erase the deleted rows from their logs and snapshots.
    pub erased_by: Timestamp,
}

/// The response to `GET /v1/rqlite/statements`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct StatementList {
    /// The statements with the highest total time, in descending order; at most 50 from each node.
    pub statements: Vec<StatementInfo>,
    /// The number of entries.
    pub count: usize,
}

/// The statistics of a statement since the nodes started.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct StatementInfo {
    /// The statement's text, with every value replaced by `?`; at most 1,000 bytes.
    pub sql: String,
    /// The number of executions.
    pub runs: u64,
    /// The total execution time in milliseconds. It excludes waiting for other statements, the disk or other nodes.
    pub total_ms: f64,
    /// The mean execution time in milliseconds.
    pub mean_ms: f64,
    /// The longest execution time in milliseconds.
    pub longest_ms: f64,
    /// The rows that an execution reads in full table scans, because no index applies.
    pub scanned_rows: u64,
}

impl From<StatementStats> for StatementInfo {
    fn from(used: StatementStats) -> Self {
        let millis = |micros: u64| micros as f64 / 1000.0;
        let runs = used.runs.max(1);
        Self {
            total_ms: millis(used.micros),
            mean_ms: millis(used.micros) / runs as f64,
            longest_ms: millis(used.longest_micros),
            scanned_rows: used.scanned / runs,
            runs: used.runs,
            sql: used.sql,
        }
    }
}

/// The response to `GET /v1/admin/cluster/groups/{group}/databases`.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct DatabaseList {
    /// The databases, by namespace and node.
    pub databases: Vec<DatabaseInfo>,
    /// The number of entries.
    pub count: usize,
}

/// A database on one replica.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct DatabaseInfo {
    /// The namespace.
    pub namespace: String,
    /// When the namespace was created. This distinguishes it from a deleted namespace of the same name.
    pub born: Timestamp,
    /// The node's id in hexadecimal.
    pub node: String,
    /// The index of the newest log entry that the replica has applied.
    pub applied: u64,
    /// A hash of all changes so far. It is the same on every replica with the same `applied`.
    pub hash: String,
    /// The size of the file in bytes.
    pub bytes: u64,
    /// Why the replica is fenced, if it is. A fenced replica is not used until it is rebuilt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fenced: Option<String>,
}
