//! Bodies of `/v1/rqlite/*`. An unknown field is an error that names it. Values stay JSON until they are bound,
//! so that 64-bit integers stay exact.

use std::borrow::Cow;

use orama_actors::database::{Fields, TransactionRequest, UnknownFields};
use orama_cluster::{SqlQuery, first_word};
use orama_proto::limits::SQL_TRANSACTION_OPS_MAX;
use orama_proto::sql::{Counters, MigrationChecks, OpKind, SchemaChecks, SqlError, SqlOp};
use orama_proto::{ApiError, Timestamp};
use serde_json::value::RawValue;

use super::freshness::{self, RequestedFreshness};
use super::select::{Join, Options, Select, Where, checked_identifier, non_empty};
use super::to_api_error;

/// The maximum length of each list in a structured request, which is also SQLite's column limit.
const LIST_MAX: usize = 2_000;
/// The maximum number of columns in `criteria`.
const CRITERIA_MAX: usize = 1_000;
/// The maximum number of tables that one restore names.
const RESTORED_TABLES_MAX: usize = 100;
/// The fields of [`Options`].
const OPTIONS: &[&str] = &[
    "select", "joins", "where", "group_by", "order_by", "limit", "offset",
];

/// Parses the body of `query`.
///
/// # Errors
/// 400 that names the invalid field, as for all bodies in this file.
pub(super) fn query(body: &[u8]) -> Result<(SqlQuery, RequestedFreshness), ApiError> {
    let fields = request(body, &[&["sql", "args"], freshness::FIELDS])?;
    Ok((statement(&fields)?, RequestedFreshness::read(&fields)?))
}

/// Parses the body of `exec`.
pub(super) fn exec(body: &[u8]) -> Result<SqlOp, ApiError> {
    let fields = request(body, &[&["sql", "args"]])?;
    Ok(SqlOp {
        kind: OpKind::Exec,
        sql: required(&fields, "sql")?,
        args: fields.args("args").map_err(to_api_error)?,
    })
}

/// Parses the body of `find`, or of `find-one` if `one` is set. Options may also be top-level fields, but `options`
/// takes precedence.
pub(super) fn find(body: &[u8], one: bool) -> Result<(SqlQuery, RequestedFreshness), ApiError> {
    let known_fields = &[
        &["table", "criteria", "options"],
        OPTIONS,
        freshness::FIELDS,
    ];
    let fields = request(body, known_fields)?;
    let read = || -> Result<Select<'_>, SqlError> {
        let top_level = options(&fields)?;
        let nested = match fields.raw("options") {
            Some(raw) => options(&Fields::from_object(
                raw,
                "options".to_owned(),
                &[OPTIONS],
                UnknownFields::Rejected,
            )?)?,
            None => Options::default(),
        };
        Ok(Select {
            table: fields.text("table")?.unwrap_or_default(),
            alias: None,
            criteria: fields.pairs("criteria", CRITERIA_MAX)?,
            options: nested.or(top_level),
            one,
        })
    };
    let query = read().map_err(to_api_error)?.build()?;
    Ok((query, RequestedFreshness::read(&fields)?))
}

/// Parses the body of `select`. The flag is true if only one row is requested.
pub(super) fn select(body: &[u8]) -> Result<(SqlQuery, RequestedFreshness, bool), ApiError> {
    let known_fields = &[&["table", "alias", "one"], OPTIONS, freshness::FIELDS];
    let fields = request(body, known_fields)?;
    let read = || -> Result<Select<'_>, SqlError> {
        Ok(Select {
            table: fields.text("table")?.unwrap_or_default(),
            alias: fields.text("alias")?,
            criteria: Vec::new(),
            options: options(&fields)?,
            one: fields.flag("one")?.unwrap_or_default(),
        })
    };
    let select = read().map_err(to_api_error)?;
    let query = select.build()?;
    Ok((query, RequestedFreshness::read(&fields)?, select.one))
}

#[derive(Debug)]
pub(super) struct Transaction {
    pub(super) ops: Vec<SqlOp>,
    /// Whether the response includes each op's result.
    pub(super) return_results: bool,
    pub(super) checks: SchemaChecks,
}

/// Parses the body of `transaction`.
pub(super) fn transaction(body: &[u8]) -> Result<Transaction, ApiError> {
    // Orama clients send the last two flags, which have no effect: a transaction always stops at the first error and
    // rolls back completely.
    let flags = &["return_results", "stop_on_error", "partial_results"];
    let fields = request(
        body,
        &[&["ops", "statements", "migration", "counters"], flags],
    )?;
    for flag in flags {
        fields.flag(flag).map_err(to_api_error)?;
    }
    let return_results = fields.flag("return_results").map_err(to_api_error)?;
    let statements = fields
        .texts("statements", SQL_TRANSACTION_OPS_MAX)
        .map_err(to_api_error)?
        .unwrap_or_default();
    let ops = fields.raw("ops").filter(|ops| !is_empty(ops));
    let ops = match (ops, statements.is_empty()) {
        (Some(_), false) => Err(ApiError::validation(
            "statements: cannot be given together with ops",
        )),
        (Some(ops), true) => TransactionRequest::from_client(ops)
            .map(|request| request.ops)
            .map_err(to_api_error),
        (None, true) => Err(ApiError::validation(format!(
            "ops: is required: 1 to {SQL_TRANSACTION_OPS_MAX} of {{\"kind\", \"sql\", \"args\"}}"
        ))),
        (None, false) => {
            let op = |(index, sql): (usize, Cow<'_, str>)| {
                non_empty(&sql, &format!("statements[{index}]"))?;
                Ok(exec_op(sql.into_owned()))
            };
            statements.into_iter().enumerate().map(op).collect()
        }
    };
    Ok(Transaction {
        ops: ops?,
        return_results: return_results.unwrap_or_default(),
        checks: schema_checks(&fields).map_err(to_api_error)?,
    })
}

fn schema_checks(fields: &Fields<'_>) -> Result<SchemaChecks, SqlError> {
    let counters = match fields.text("counters")?.as_deref() {
        None => None,
        Some("keep") => Some(Counters::Keep),
        Some("defer") => Some(Counters::Defer),
        Some(_) => return Err(SqlError::invalid("counters: must be \"keep\" or \"defer\"")),
    };
    Ok(SchemaChecks {
        migration: fields.raw("migration").map(migration).transpose()?,
        counters,
    })
}

fn migration(raw: &RawValue) -> Result<MigrationChecks, SqlError> {
    let known_fields: &[&[&str]] = &[&["allow_data_loss", "allow_trigger_loss", "reject_cascades"]];
    let fields = Fields::from_object(
        raw,
        "migration".to_owned(),
        known_fields,
        UnknownFields::Rejected,
    )?;
    Ok(MigrationChecks {
        allows_data_loss: fields.flag("allow_data_loss")?.unwrap_or_default(),
        allows_trigger_loss: fields.flag("allow_trigger_loss")?.unwrap_or_default(),
        rejects_cascades: fields.flag("reject_cascades")?.unwrap_or_default(),
    })
}

/// Parses the body of `create-table`, which accepts any `CREATE` statement.
pub(super) fn create_table(body: &[u8]) -> Result<SqlOp, ApiError> {
    let schema = required(&request(body, &[&["schema"]])?, "schema")?;
    if !first_word(&schema).eq_ignore_ascii_case("CREATE") {
        return Err(ApiError::validation(
            "schema: must be a CREATE statement; use /v1/rqlite/exec for other statements",
        ));
    }
    Ok(exec_op(schema))
}

/// Parses the body of `drop-table`.
pub(super) fn drop_table(body: &[u8]) -> Result<SqlOp, ApiError> {
    let table = required(&request(body, &[&["table"]])?, "table")?;
    let name = checked_identifier(table.trim(), "table")?;
    Ok(exec_op(format!("DROP TABLE IF EXISTS {name}")))
}

/// Parses the body of `history/query`.
pub(super) fn past_query(body: &[u8]) -> Result<(Timestamp, SqlQuery), ApiError> {
    let fields = request(body, &[&["at", "sql", "args"]])?;
    let at = time(&required(&fields, "at")?)?;
    Ok((at, statement(&fields)?))
}

/// Parses the body of `history/restore`. Returns the time and the tables; no tables means the whole database.
pub(super) fn restore(body: &[u8]) -> Result<(Timestamp, Vec<String>), ApiError> {
    let fields = request(body, &[&["at", "tables"]])?;
    let at = time(&required(&fields, "at")?)?;
    let tables = fields.texts("tables", RESTORED_TABLES_MAX);
    let Some(tables) = tables.map_err(to_api_error)? else {
        return Ok((at, Vec::new()));
    };
    // Rejects `[]`, so that a script that accidentally builds an empty list does not restore everything.
    if tables.is_empty() {
        return Err(ApiError::validation(
            "tables: is empty; omit it to restore the whole database",
        ));
    }
    for (index, table) in tables.iter().enumerate() {
        non_empty(table, &format!("tables[{index}]"))?;
    }
    Ok((at, tables.into_iter().map(Cow::into_owned).collect()))
}

/// Parses `at`. A time zone is required, because a guessed zone could be wrong by hours.
pub(super) fn time(text: &str) -> Result<Timestamp, ApiError> {
    Timestamp::parse(text).ok_or_else(|| {
        ApiError::validation(
            "at: must be an RFC 3339 time with a time zone, such as 2026-01-31T18:00:00Z",
        )
    })
}

fn request<'a>(body: &'a [u8], known_fields: &[&[&'static str]]) -> Result<Fields<'a>, ApiError> {
    Fields::from_request(body, known_fields, UnknownFields::Rejected).map_err(to_api_error)
}

fn required(fields: &Fields<'_>, name: &str) -> Result<String, ApiError> {
    let text = fields.text(name).map_err(to_api_error)?.unwrap_or_default();
    non_empty(&text, name)?;
    Ok(text.into_owned())
}

fn statement(fields: &Fields<'_>) -> Result<SqlQuery, ApiError> {
    let sql = required(fields, "sql")?;
    let args = fields.args("args").map_err(to_api_error)?;
    Ok(SqlQuery { sql, args })
}

fn exec_op(sql: String) -> SqlOp {
    SqlOp {
        kind: OpKind::Exec,
        sql,
        args: Vec::new(),
    }
}

fn options<'a>(fields: &Fields<'a>) -> Result<Options<'a>, SqlError> {
    let texts = |name| fields.texts(name, LIST_MAX);
    let nested = |raw, path, known_fields| {
        Fields::from_object(raw, path, &[known_fields], UnknownFields::Rejected)
    };
    let joins = fields.list("joins", LIST_MAX, |raw, path| {
        let fields = nested(raw, path, &["kind", "table", "on"])?;
        Ok(Join {
            kind: fields.text("kind")?.unwrap_or_default(),
            table: fields.text("table")?.unwrap_or_default(),
            on: fields.text("on")?.unwrap_or_default(),
        })
    });
    let wheres = fields.list("where", LIST_MAX, |raw, path| {
        let fields = nested(raw, path, &["conj", "expr", "args"])?;
        Ok(Where {
            conj: fields.text("conj")?.unwrap_or_default(),
            expr: fields.text("expr")?.unwrap_or_default(),
            args: fields.args("args")?,
        })
    });
    Ok(Options {
        columns: texts("select")?,
        joins: joins?,
        wheres: wheres?,
        group_by: texts("group_by")?,
        order_by: texts("order_by")?,
        limit: fields.integer("limit")?,
        offset: fields.integer("offset")?,
    })
}

/// Whether it is `[]`, with any whitespace.
fn is_empty(json: &RawValue) -> bool {
    let mut json = json.get().bytes().filter(|b| !b.is_ascii_whitespace());
    json.next() == Some(b'[') && json.next() == Some(b']')
}

#[cfg(test)]
#[path = "bodies_tests.rs"]
mod tests;
