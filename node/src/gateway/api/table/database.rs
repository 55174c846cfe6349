//! Routes for the SQL database.

use orama_proto::api::database::{
    Committed, CreateTableRequest, DatabaseRestorePreview, DatabaseRestoreRequest,
    DatabaseRestored, DatabaseScrubbed, Done, DropTableRequest, Executed, FindRequest,
    HistoryResponse, Items, PastQueryRequest, RolledBack, SelectRequest, SqlExecRequest,
    SqlQueryRequest, StatementList, Tables, TransactionRequest,
};
use serde_json::Value;

use super::*;
use parameters::database::{AT, READ_OPTIONS};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(POST, "/v1/rqlite/query", DEPLOY_OR_READ, Audit::Read, LimitClass::Sql)
        .calls("DbQuery", handler!(|api, call| api.db_query(call).await))
        .with(READ_OPTIONS)
        .takes(json::<SqlQueryRequest>)
        .returns("Runs one read-only SQL statement.", &[(200, json::<Items>)]),
    on(POST, "/v1/rqlite/exec", Owner, Audit::Schema, LimitClass::Sql)
        .calls("DbExec", handler!(|api, call| api.db_exec(call).await))
        .takes(json::<SqlExecRequest>)
        .returns("Runs one SQL statement that writes.", &[(200, json::<Executed>)]),
    on(POST, "/v1/rqlite/find", READ, Audit::Read, LimitClass::Sql)
        .calls("DbFind", handler!(|api, call| api.db_find(call, false).await))
        .with(READ_OPTIONS)
        .takes(json::<FindRequest>)
        .returns("Returns the rows of a table that match the given column values.", &[(200, json::<Items>)]),
    on(POST, "/v1/rqlite/find-one", READ, Audit::Read, LimitClass::Sql)
        .calls("DbFindOne", handler!(|api, call| api.db_find(call, true).await))
        .with(READ_OPTIONS)
        .takes(json::<FindRequest>)
        .returns("Returns the first row that matches the given column values, as an object.", &[(200, json::<Value>)]),
    on(POST, "/v1/rqlite/select", READ, Audit::Read, LimitClass::Sql)
        .calls("DbSelect", handler!(|api, call| api.db_select(call).await))
        .with(READ_OPTIONS)
        .takes(json::<SelectRequest>)
        .returns("Runs a structured `SELECT`. With `one`, returns a single row as an object.", &[(200, json::<Value>)]),
    on(POST, "/v1/rqlite/transaction", DEPLOY, Audit::Schema, LimitClass::Sql)
        .calls("DbTransaction", handler!(|api, call| api.db_transaction(call).await))
        .takes(json::<TransactionRequest>)
        .returns(
            "Runs 1 to 2,000 statements in one transaction. Returns 409 if it was rolled back.",
            &[(200, json::<Committed>), (409, json::<RolledBack>)],
        ),
    on(GET, "/v1/rqlite/schema", READ, Audit::Read, LimitClass::Sql)
        .calls("DbSchema", handler!(|api, call| api.db_schema(&call).await))
        .with(READ_OPTIONS)
        .returns("Lists the tables and views of the database.", &[(200, json::<Tables>)]),
    on(GET, "/v1/rqlite/statements", READ, Audit::Read, LimitClass::Standard)
        .calls("DbStatements", handler!(|api, call| api.db_statements(&call).await))
        .returns("Lists the SQL statements that have taken the most time since the nodes started.", &[(200, json::<StatementList>)]),
    on(POST, "/v1/rqlite/create-table", Owner, Audit::Schema, LimitClass::Sql)
        .calls("DbCreateTable", handler!(|api, call| api.db_create_table(call).await))
        .takes(json::<CreateTableRequest>)
        .returns("Runs a `CREATE` statement.", &[(201, json::<Done>)]),
    on(POST, "/v1/rqlite/drop-table", Owner, Audit::Schema, LimitClass::Sql)
        .calls("DbDropTable", handler!(|api, call| api.db_drop_table(call).await))
        .takes(json::<DropTableRequest>)
        .returns("Drops a table if it exists.", &[(200, json::<Done>)]),
    on(GET, "/v1/rqlite/export", READ, Audit::Request("database.export"), LimitClass::Sql)
        .calls("DbExport", handler!(|api, call| api.db_export(&call).await))
        .returns("Downloads the database as an SQLite file.", &[(200, database)]),
    on(GET, "/v1/rqlite/history", Owner, Audit::Read, LimitClass::Sql)
        .calls("DbHistory", handler!(|api, call| api.db_history(&call).await))
        .returns("Lists large changes, schema changes and restores, and how far back the database can be restored.", &[(200, json::<HistoryResponse>)]),
    on(POST, "/v1/rqlite/history/query", Owner, Audit::Sampled("database.read_past"), LimitClass::Sql)
        .calls("DbQueryPast", handler!(|api, call| api.db_query_past(call).await))
        .takes(json::<PastQueryRequest>)
        .returns("Runs one read-only SQL statement on the database as of an earlier time.", &[(200, json::<Items>)]),
    on(GET, "/v1/rqlite/history/export", Owner, Audit::Request("database.export"), LimitClass::Sql)
        .calls("DbExportPast", handler!(|api, call| api.db_export_past(&call).await))
        .strict()
        .with(&[&AT])
        .returns("Downloads the database as of an earlier time, as an SQLite file.", &[(200, database)]),
    on(POST, "/v1/rqlite/history/preview", Owner, Audit::Read, LimitClass::Sql)
        .calls("DbRestorePreview", handler!(|api, call| api.db_restore_preview(call).await))
        .takes(json::<DatabaseRestoreRequest>)
        .returns("Names the tables that a restore would drop, and those that it should perhaps include.", &[(200, json::<DatabaseRestorePreview>)]),
    on(POST, "/v1/rqlite/history/restore", Owner, Audit::Request("database.restore"), LimitClass::Sql)
        .calls("DbRestore", handler!(|api, call| api.db_restore(call).await))
        .takes(json::<DatabaseRestoreRequest>)
        .returns("Atomically restores the database, or some of its tables, to an earlier time.", &[(200, json::<DatabaseRestored>)]),
    on(POST, "/v1/rqlite/scrub", Owner, Audit::Request("database.scrub"), LimitClass::Sql)
        .calls("DbScrub", handler!(|api, call| api.db_scrub(&call).await))
        .returns("Erases deleted rows from the database, its history, the Raft log and snapshots.", &[(200, json::<DatabaseScrubbed>)]),
];
