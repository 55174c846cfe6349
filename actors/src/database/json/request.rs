//! The requests of `db_transaction`, `db_query_batch` and `db_interactive`.
//!
//! Unknown fields in a function's request are ignored, like on other Orama servers, so that a function for
//! another release still works. In a client's request they are rejected. A field that occurs twice is always an
//! error.
//!
//! The SDKs send `exact_ops` in place of `ops`: their parameters are bound by number, and values keep their types.

use std::time::Duration;

use orama_cluster::{SqlQuery, number_parameters};
use orama_proto::limits::SQL_TRANSACTION_OPS_MAX;
use orama_proto::sql::{
    OpKind, ReadLevel, ReadOptions, RowFormat, SqlCode, SqlError, SqlOp, SqlValue,
};
use serde_json::value::RawValue;

use super::fields::{Fields, UnknownFields};
use super::value::{elements, quote_for_error};

/// `{"ops":[{"kind","sql","args"}],"arrays","literal"}`.
#[derive(Debug, Clone, PartialEq)]
pub struct TransactionRequest {
    pub ops: Vec<SqlOp>,
    pub format: RowFormat,
    /// Whether the message of `exec_and_publish` has no placeholders.
    pub is_literal: bool,
}

/// `{"ops":[{"sql","args"}],"consistency","freshness","freshness_strict","arrays"}`.
#[derive(Clone, PartialEq)]
pub struct BatchRequest {
    pub queries: Vec<SqlQuery>,
    /// How fresh the rows must be.
    pub read: ReadOptions,
    /// Whether the request names a level, which overrides the function's `read_consistency`.
    pub has_level: bool,
    pub format: RowFormat,
}

/// `{"ops":[{"sql","args"}],"arrays","transaction","read_only","strict","keep_open","failure"}`.
#[derive(Clone, PartialEq)]
pub struct InteractiveRequest {
    /// It may be empty, to ask whether the transaction belongs to this invocation.
    pub queries: Vec<SqlQuery>,
    /// For statements outside a transaction.
    pub read: ReadOptions,
    pub format: RowFormat,
    /// The transaction that the statements continue.
    pub transaction: Option<u64>,
    /// Whether a transaction that they begin cannot write.
    pub is_read_only: bool,
    /// Whether such a transaction cannot commit after a failed statement that no savepoint undid.
    pub is_strict: bool,
    /// Whether they must not end the transaction, because the SDK does that.
    pub keeps_open: bool,
    /// The error of a statement that the SDK could not send.
    pub failure: Option<String>,
}

impl InteractiveRequest {
    pub fn parse(json: &[u8]) -> Result<Self, SqlError> {
        let field_names = &[
            "ops",
            "exact_ops",
            "arrays",
            "transaction",
            "read_only",
            "strict",
            "keep_open",
            "failure",
        ];
        let fields = Fields::from_request(json, &[field_names], UnknownFields::Ignored)?;
        let exact_ops = fields.raw("exact_ops");
        let format = match (exact_ops, fields.flag("arrays")?) {
            (Some(_), Some(true)) => RowFormat::TypedArrays,
            (Some(_), _) => RowFormat::TypedObjects,
            (None, _) => RowFormat::Arrays,
        };
        let transaction = fields.integer("transaction")?.map(i64::cast_unsigned);
        let queries = match exact_ops.or(fields.raw("ops")) {
            None if transaction.is_some() => Vec::new(),
            raw => ops(raw, |raw, path| query(raw, path, exact_ops.is_some()))?,
        };
        Ok(Self {
            queries,
            read: ReadOptions::default(),
            format,
            transaction,
            is_read_only: fields.flag("read_only")?.unwrap_or_default(),
            is_strict: fields.flag("strict")?.unwrap_or_default(),
            keeps_open: fields.flag("keep_open")?.unwrap_or_default(),
            failure: fields.text("failure")?.map(Into::into),
        })
    }
}

impl TransactionRequest {
    /// Reads the request of a function.
    pub fn parse(json: &[u8]) -> Result<Self, SqlError> {
        let field_names = &["ops", "exact_ops", "arrays", "literal"];
        let fields = Fields::from_request(json, &[field_names], UnknownFields::Ignored)?;
        let (raw, format) = ops_and_format(&fields)?;
        let mut request = Self::read(raw, UnknownFields::Ignored, format)?;
        if format == RowFormat::TypedObjects {
            for op in &mut request.ops {
                number_parameters(&mut op.sql);
            }
        }
        request.is_literal = fields.flag("literal")?.unwrap_or_default();
        Ok(request)
    }

    /// Reads the `ops` of a client's request.
    pub fn from_client(ops: &RawValue) -> Result<Self, SqlError> {
        Self::read(Some(ops), UnknownFields::Rejected, RowFormat::Objects)
    }

    fn read(
        raw: Option<&RawValue>,
        unknown: UnknownFields,
        format: RowFormat,
    ) -> Result<Self, SqlError> {
        let ops = ops(raw, |raw, path| {
            let fields = Fields::from_object(raw, path, &[&["kind", "sql", "args"]], unknown)?;
            let path = fields.path("kind");
            let Some(kind) = fields.text("kind")? else {
                return Err(SqlError::invalid(format!(
                    "{path} is missing: \"exec\" or \"query\""
                )));
            };
            let kind = match &*kind.to_ascii_lowercase() {
                "exec" => OpKind::Exec,
                "query" => OpKind::Query,
                _ => {
                    let quoted = quote_for_error(&kind);
                    return Err(SqlError::invalid(format!(
                        "{path} is {quoted}: only \"exec\" and \"query\" are known"
                    )));
                }
            };
            let (sql, args) = statement(&fields)?;
            Ok(SqlOp { kind, sql, args })
        })?;
        Ok(Self {
            ops,
            format,
            is_literal: false,
        })
    }
}

impl BatchRequest {
    /// # Errors
    /// An error that names the wrong op or field.
    pub fn parse(json: &[u8]) -> Result<Self, SqlError> {
        let field_names = &[
            "ops",
            "exact_ops",
            "consistency",
            "freshness",
            "freshness_strict",
            "arrays",
        ];
        let fields = Fields::from_request(json, &[field_names], UnknownFields::Ignored)?;
        let level = fields.text("consistency")?;
        let read = read_options(
            level.as_deref().map(|level| ("consistency", level)),
            fields.text("freshness")?.as_deref(),
            fields.flag("freshness_strict")?.unwrap_or_default(),
        )?;
        let (raw, format) = ops_and_format(&fields)?;
        let is_exact = format == RowFormat::TypedObjects;
        let queries = ops(raw, |raw, path| query(raw, path, is_exact))?;
        Ok(Self {
            queries,
            read,
            has_level: level.is_some_and(|level| !level.is_empty()),
            format,
        })
    }
}

fn ops_and_format<'a>(fields: &Fields<'a>) -> Result<(Option<&'a RawValue>, RowFormat), SqlError> {
    Ok(match (fields.raw("exact_ops"), fields.flag("arrays")?) {
        (Some(ops), _) => (Some(ops), RowFormat::TypedObjects),
        (None, Some(true)) => (fields.raw("ops"), RowFormat::Arrays),
        (None, _) => (fields.raw("ops"), RowFormat::Objects),
    })
}

/// Reads `[{"sql","args","exact"}]`. Each statement says how it is bound, because D1's can be among the SDK's.
pub(in crate::database) fn parse_statements(json: &[u8]) -> Result<Vec<SqlQuery>, SqlError> {
    let raw: &RawValue = serde_json::from_slice(json)
        .map_err(|_| SqlError::invalid("the statements are not valid JSON"))?;
    ops(Some(raw), |raw, path| query(raw, path, false))
}

fn query(raw: &RawValue, path: String, is_exact: bool) -> Result<SqlQuery, SqlError> {
    let field_names = &["sql", "args", "exact"];
    let fields = Fields::from_object(raw, path, &[field_names], UnknownFields::Ignored)?;
    let (mut sql, args) = statement(&fields)?;
    if is_exact || fields.flag("exact")? == Some(true) {
        number_parameters(&mut sql);
    }
    Ok(SqlQuery { sql, args })
}

fn ops<T>(
    raw: Option<&RawValue>,
    read: impl Fn(&RawValue, String) -> Result<T, SqlError>,
) -> Result<Vec<T>, SqlError> {
    let Some(raw) = raw else {
        return Err(SqlError::invalid(format!(
            "ops is missing: an array of 1 to {SQL_TRANSACTION_OPS_MAX}"
        )));
    };
    let (ops, count) = elements(raw, SQL_TRANSACTION_OPS_MAX, "ops")?;
    match count {
        0 => Err(SqlError::invalid(format!(
            "ops is empty: 1 to {SQL_TRANSACTION_OPS_MAX} are expected"
        ))),
        1..=SQL_TRANSACTION_OPS_MAX => {
            let ops = ops.into_iter().enumerate();
            ops.map(|(index, raw)| read(raw, format!("ops[{index}]")))
                .collect()
        }
        _ => Err(SqlError::new(
            SqlCode::TooManyStatements,
            format!("{count} ops, the limit is {SQL_TRANSACTION_OPS_MAX}"),
        )),
    }
}

fn statement(fields: &Fields<'_>) -> Result<(String, Vec<SqlValue>), SqlError> {
    let invalid_sql = |problem: &str| {
        Err(SqlError::invalid(format!(
            "{} is {problem}",
            fields.path("sql")
        )))
    };
    match fields.text("sql")? {
        None => invalid_sql("missing"),
        Some(sql) if sql.trim().is_empty() => invalid_sql("empty"),
        Some(sql) => Ok((sql.into_owned(), fields.args("args")?)),
    }
}

/// Parses the consistency options of a read. `level` is a field name, for errors, and its case-insensitive value.
/// `freshness` is a duration such as `2s`.
///
/// # Errors
/// `INVALID_ARGUMENT` that names the field.
pub fn read_options(
    level: Option<(&str, &str)>,
    freshness: Option<&str>,
    strict: bool,
) -> Result<ReadOptions, SqlError> {
    let level = match level {
        None => ReadLevel::default(),
        Some((field, value)) => match &*value.to_ascii_lowercase() {
            "" | "linearizable" | "strong" | "auto" => ReadLevel::Linearizable,
            "weak" => ReadLevel::Weak,
            "none" => ReadLevel::None,
            _ => {
                let quoted = quote_for_error(value);
                return Err(SqlError::invalid(format!(
                    "{field} is {quoted}: only \"none\", \"weak\", \"strong\" and \"linearizable\" are known"
                )));
            }
        },
    };
    Ok(ReadOptions {
        level,
        freshness: freshness.map_or(Ok(None), parse_freshness)?,
        strict,
        ..ReadOptions::default()
    })
}

/// Empty and zero mean no limit, as in rqlite.
fn parse_freshness(text: &str) -> Result<Option<Duration>, SqlError> {
    if text.is_empty() {
        return Ok(None);
    }
    match orama_proto::quantities::parse_duration_with_unit(text) {
        Some(duration) => Ok(Some(duration).filter(|d| !d.is_zero())),
        None => Err(SqlError::invalid(format!(
            "freshness is {}: a duration such as \"2s\", \"500ms\" or \"1m30s\" is expected",
            quote_for_error(text)
        ))),
    }
}
