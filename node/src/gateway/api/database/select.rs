//! Builds SQL from structured requests (`find`, `find-one`, `select`).
//!
//! Names of tables and columns in criteria are quoted, and values are bound. Fields that other Orama servers accept as
//! SQL (`select`, `on`, `expr`, `group_by`, `order_by`) are the tenant's own and are copied unchanged. This is safe
//! because the database checks every statement. Each fragment ends with a newline, so that a comment in it cannot hide
//! the next fragment.

use std::borrow::Cow;
use std::fmt::Write;

use orama_actors::database::{abbreviate, argument, quote_for_error};
use orama_cluster::SqlQuery;
use orama_proto::ApiError;
use orama_proto::limits::SQL_PARAMETERS_MAX;
use orama_proto::sql::{SqlValue, quote_identifier};
use serde_json::value::RawValue;

use super::to_api_error;

/// A structured query.
#[derive(Debug)]
pub(super) struct Select<'a> {
    /// `users`, `users u` or `users AS u`. Any other text is used whole as the table name.
    pub(super) table: Cow<'a, str>,
    /// An alias of the table.
    pub(super) alias: Option<Cow<'a, str>>,
    /// Columns with the values that they must have, in the order of the body.
    pub(super) criteria: Vec<(Cow<'a, str>, &'a RawValue)>,
    pub(super) options: Options<'a>,
    /// Whether only the first row is requested.
    pub(super) one: bool,
}

/// The options of both `find` and `select`.
#[derive(Debug, Default)]
pub(super) struct Options<'a> {
    /// Columns as SQL; all of them if there are none.
    pub(super) columns: Option<Vec<Cow<'a, str>>>,
    pub(super) joins: Option<Vec<Join<'a>>>,
    pub(super) wheres: Option<Vec<Where<'a>>>,
    pub(super) group_by: Option<Vec<Cow<'a, str>>>,
    pub(super) order_by: Option<Vec<Cow<'a, str>>>,
    /// The maximum number of rows; no limit if it is negative.
    pub(super) limit: Option<i64>,
    /// Rows to skip.
    pub(super) offset: Option<i64>,
}

impl Options<'_> {
    /// Fills missing options from `other`.
    pub(super) fn or(self, other: Self) -> Self {
        Self {
            columns: self.columns.or(other.columns),
            joins: self.joins.or(other.joins),
            wheres: self.wheres.or(other.wheres),
            group_by: self.group_by.or(other.group_by),
            order_by: self.order_by.or(other.order_by),
            limit: self.limit.or(other.limit),
            offset: self.offset.or(other.offset),
        }
    }
}

#[derive(Debug)]
pub(super) struct Join<'a> {
    /// `INNER` if it is empty.
    pub(super) kind: Cow<'a, str>,
    pub(super) table: Cow<'a, str>,
    /// The condition as SQL.
    pub(super) on: Cow<'a, str>,
}

#[derive(Debug)]
pub(super) struct Where<'a> {
    /// The operator that joins this condition to the previous one: `AND` if it is empty.
    pub(super) conj: Cow<'a, str>,
    pub(super) expr: Cow<'a, str>,
    pub(super) args: Vec<SqlValue>,
}

impl Select<'_> {
    /// Builds the statement with its arguments.
    ///
    /// # Errors
    /// 400 that names the field.
    pub(super) fn build(&self) -> Result<SqlQuery, ApiError> {
        let options = &self.options;
        let table = Table::parse(&self.table, self.alias.as_deref(), "table")?;
        let mut sql = String::from("SELECT ");
        let columns = list(options.columns.as_deref(), "select")?;
        sql.push_str(columns.as_deref().unwrap_or("*"));
        push(&mut sql, format_args!("\nFROM {}", table.sql()?));
        for (index, join) in options.joins.iter().flatten().enumerate() {
            push_join(&mut sql, join, &format!("joins[{index}]"))?;
        }
        let mut args = Vec::new();
        self.push_conditions(&mut sql, &mut args, &table)?;
        if let Some(group_by) = list(options.group_by.as_deref(), "group_by")? {
            push(&mut sql, format_args!("\nGROUP BY {group_by}"));
        }
        if let Some(order_by) = list(options.order_by.as_deref(), "order_by")? {
            push(&mut sql, format_args!("\nORDER BY {order_by}"));
        }
        let limit = match options.limit {
            Some(limit) if !self.one || (0..=1).contains(&limit) => Some(limit),
            _ if self.one => Some(1),
            // SQLite requires a LIMIT before OFFSET; -1 means no limit.
            _ => options.offset.map(|_| -1),
        };
        if let Some(limit) = limit {
            push(&mut sql, format_args!("\nLIMIT {limit}"));
        }
        if let Some(offset) = options.offset {
            push(&mut sql, format_args!(" OFFSET {offset}"));
        }
        Ok(SqlQuery { sql, args })
    }

    fn push_conditions(
        &self,
        sql: &mut String,
        args: &mut Vec<SqlValue>,
        table: &Table<'_>,
    ) -> Result<(), ApiError> {
        let mut comparisons = Vec::new();
        for (key, value) in &self.criteria {
            let column = table.column(key)?;
            let path = || format!("criteria.{}", abbreviate(key));
            match argument(value, path).map_err(to_api_error)? {
                SqlValue::Null => comparisons.push(format!("{column} IS NULL")),
                value => {
                    comparisons.push(format!("{column} = ?"));
                    args.push(value);
                }
            }
        }
        let criteria = comparisons.join(" AND ");
        let mut wheres = String::new();
        for (index, condition) in self.options.wheres.iter().flatten().enumerate() {
            let path = format!("where[{index}]");
            let operator = match condition.conj.trim() {
                "" => "AND",
                conj if conj.eq_ignore_ascii_case("AND") => "AND",
                conj if conj.eq_ignore_ascii_case("OR") => "OR",
                _ => {
                    return Err(ApiError::validation(format!(
                        "{path}.conj: must be \"AND\" or \"OR\""
                    )));
                }
            };
            if index > 0 {
                push(&mut wheres, format_args!(" {operator} "));
            }
            let expr = non_empty(&condition.expr, &format!("{path}.expr"))?;
            push(&mut wheres, format_args!("({expr}\n)"));
            args.extend_from_slice(&condition.args);
        }
        let conditions = match (criteria.is_empty(), wheres.is_empty()) {
            (true, true) => return Ok(()),
            (false, true) => criteria,
            (true, false) => wheres,
            (false, false) => format!("({criteria}) AND ({wheres})"),
        };
        push(sql, format_args!("\nWHERE {conditions}"));
        if args.len() > SQL_PARAMETERS_MAX {
            return Err(ApiError::validation(format!(
                "criteria and where have {} values together, the limit is {SQL_PARAMETERS_MAX}",
                args.len()
            )));
        }
        Ok(())
    }
}

fn push(sql: &mut String, text: std::fmt::Arguments<'_>) {
    // Writing into a string does not fail.
    let _ = sql.write_fmt(text);
}

fn push_join(sql: &mut String, join: &Join<'_>, path: &str) -> Result<(), ApiError> {
    let kind = join.kind.to_ascii_uppercase();
    let words: Vec<&str> = kind.split_whitespace().collect();
    let kind = match words.as_slice() {
        [] | ["JOIN"] | ["INNER"] | ["INNER", "JOIN"] => "JOIN",
        ["LEFT"] | ["LEFT", "JOIN"] | ["LEFT", "OUTER"] | ["LEFT", "OUTER", "JOIN"] => "LEFT JOIN",
        ["RIGHT"] | ["RIGHT", "JOIN"] | ["RIGHT", "OUTER"] | ["RIGHT", "OUTER", "JOIN"] => {
            "RIGHT JOIN"
        }
        ["FULL"] | ["FULL", "JOIN"] | ["FULL", "OUTER"] | ["FULL", "OUTER", "JOIN"] => "FULL JOIN",
        ["CROSS"] | ["CROSS", "JOIN"] => "CROSS JOIN",
        _ => {
            return Err(ApiError::validation(format!(
                "{path}.kind: must be \"INNER\", \"LEFT\", \"RIGHT\", \"FULL\" or \"CROSS\""
            )));
        }
    };
    let table = Table::parse(&join.table, None, &format!("{path}.table"))?;
    push(sql, format_args!("\n{kind} {}", table.sql()?));
    match join.on.trim() {
        "" if kind == "CROSS JOIN" => {}
        on => {
            let on = non_empty(on, &format!("{path}.on"))?;
            push(sql, format_args!(" ON ({on}\n)"));
        }
    }
    Ok(())
}

/// A table, and its name in the statement.
struct Table<'a> {
    name: &'a str,
    alias: Option<&'a str>,
    /// The field of the request that names it.
    field: String,
}

impl<'a> Table<'a> {
    fn parse(text: &'a str, alias: Option<&'a str>, field: &str) -> Result<Self, ApiError> {
        let alias = alias.map(str::trim).filter(|alias| !alias.is_empty());
        let text = non_empty(text, field)?;
        let words: Vec<&str> = text.split_whitespace().collect();
        let (name, alias) = match (words.as_slice(), alias) {
            ([name, inline_alias] | [name, "AS" | "As" | "aS" | "as", inline_alias], None)
                if is_bare_identifier(name) && is_bare_identifier(inline_alias) =>
            {
                (*name, Some(*inline_alias))
            }
            _ => (text, alias),
        };
        Ok(Self {
            name,
            alias,
            field: field.to_owned(),
        })
    }

    fn sql(&self) -> Result<String, ApiError> {
        let name = checked_identifier(self.name, &self.field)?;
        match self.alias {
            None => Ok(name),
            Some(alias) => Ok(format!("{name} AS {}", checked_identifier(alias, "alias")?)),
        }
    }

    /// A column of this table, or of another table if the key has the form `t.c`. The column is always qualified,
    /// because SQLite treats an unqualified quoted name as a string if there is no such column.
    fn column(&self, key: &str) -> Result<String, ApiError> {
        let (table, column) = match key.split_once('.') {
            Some((table, column)) => (table.trim(), column.trim()),
            None => (self.alias.unwrap_or(self.name), key.trim()),
        };
        if table.is_empty() || column.is_empty() {
            return Err(ApiError::validation(format!(
                "criteria: {} is not a valid column name",
                quote_for_error(key)
            )));
        }
        let table = checked_identifier(table, "criteria")?;
        let column = checked_identifier(column, "criteria")?;
        Ok(format!("{table}.{column}"))
    }
}

/// Whether SQL accepts the name without quotes.
fn is_bare_identifier(name: &str) -> bool {
    let mut bytes = name.bytes();
    let first = bytes.next();
    first.is_some_and(|b| b.is_ascii_alphabetic() || b == b'_')
        && bytes.all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

/// Quotes any name as an SQL identifier.
///
/// # Errors
/// 400 for a NUL, which SQLite would treat as the end of the statement.
pub(super) fn checked_identifier(name: &str, field: &str) -> Result<String, ApiError> {
    if name.contains('\0') {
        return Err(ApiError::validation(format!(
            "{field}: a name cannot hold a NUL character"
        )));
    }
    Ok(quote_identifier(name))
}

/// Trims the text, and rejects it if it is empty or contains a NUL.
pub(super) fn non_empty<'a>(text: &'a str, field: &str) -> Result<&'a str, ApiError> {
    match text.trim() {
        "" => Err(ApiError::validation(format!("{field}: is required"))),
        text if text.contains('\0') => Err(ApiError::validation(format!(
            "{field}: SQL cannot hold a NUL character"
        ))),
        text => Ok(text),
    }
}

/// Joins SQL fragments with commas; `None` when there are none.
fn list(items: Option<&[Cow<'_, str>]>, field: &str) -> Result<Option<String>, ApiError> {
    let mut sql = String::new();
    for (index, item) in items.into_iter().flatten().enumerate() {
        if index > 0 {
            sql.push_str(", ");
        }
        sql.push_str(non_empty(item, &format!("{field}[{index}]"))?);
        sql.push('\n');
    }
    Ok(Some(sql).filter(|sql| !sql.is_empty()))
}

#[cfg(test)]
#[path = "select_tests.rs"]
mod tests;
