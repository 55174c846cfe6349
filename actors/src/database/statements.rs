//! Runs statements that are not marked as reads or writes, as D1's API and Go's database/sql require.

use std::time::Instant;

use orama_cluster::{Parameters, QueryResponse, SqlQuery, Written, first_word, sql_statements};
use orama_proto::limits::{SQL_BODY_MAX_BYTES, SQL_TRANSACTION_OPS_MAX};
use orama_proto::sql::{
    OpKind, ReadOptions, SqlCode, SqlError, SqlHint, SqlOp, SqlOutcome, SqlValue,
};

use super::{Sql, SqlCaller};

/// The result of [`Sql::run_statements`], with one entry for each text.
pub enum ReadOrWrite {
    /// No statement writes, so they ran on one snapshot and without a log entry.
    Read(Result<QueryResponse, SqlError>),
    /// They ran as one transaction.
    Write(Result<Written, SqlError>),
}

/// Whether a statement reads or writes, judged by its first word.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Access {
    Read,
    /// Only SQLite can tell.
    Unknown,
    Write,
}

impl Access {
    fn of(sql: &str) -> Self {
        let word = first_word(sql);
        let is_one_of = |words: &[&str]| {
            words
                .iter()
                .any(|keyword| keyword.eq_ignore_ascii_case(word))
        };
        if is_one_of(&["select", "values", "explain"]) {
            Self::Read
        } else if is_one_of(&["with", "pragma"]) {
            Self::Unknown
        } else {
            Self::Write
        }
    }
}

impl Sql {
    /// Runs SQL strings atomically. If a string has several statements, they share its arguments, and the last
    /// provides the result.
    pub(super) async fn run_statements(
        &self,
        caller: SqlCaller<'_>,
        texts: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> ReadOrWrite {
        match split(texts) {
            Ok((statements, ends)) => {
                self.run_split(caller, statements, &ends, read, deadline)
                    .await
            }
            Err(error) => ReadOrWrite::Read(Err(error)),
        }
    }

    /// Like [`Self::run_statements`], for the result of [`split`].
    pub(super) async fn run_split(
        &self,
        caller: SqlCaller<'_>,
        mut statements: Vec<SqlQuery>,
        ends: &[usize],
        read: ReadOptions,
        deadline: Instant,
    ) -> ReadOrWrite {
        let access = statements.iter().map(|it| Access::of(&it.sql)).max();
        if access != Some(Access::Write) {
            let queries = match access {
                Some(Access::Unknown) => statements.clone(),
                _ => std::mem::take(&mut statements),
            };
            let result = self.query(caller, queries, read, deadline).await;
            if statements.is_empty() || !result.as_ref().is_ok_and(needs_write) {
                return ReadOrWrite::Read(result.map(|mut response| {
                    let first_error = |earlier: Result<_, _>, later| earlier.and(later);
                    response.results = per_text(response.results, ends, first_error);
                    response
                }));
            }
        }
        let ops = statements.into_iter().map(exec_op).collect();
        let mut result = self.execute(caller, ops, deadline).await;
        if let Ok(written) = &mut result {
            outcome_per_text(&mut written.outcome, ends);
        }
        ReadOrWrite::Write(result)
    }
}

/// Turns the outcome of statements into that of the texts which they came from.
pub(super) fn outcome_per_text(outcome: &mut SqlOutcome, ends: &[usize]) {
    match outcome {
        SqlOutcome::Committed(done) => {
            *done = per_text(std::mem::take(done), ends, |earlier, mut later| {
                later.rows_affected += earlier.rows_affected;
                if later.last_insert_id == 0 {
                    later.last_insert_id = earlier.last_insert_id;
                }
                later
            });
        }
        SqlOutcome::RolledBack { failed, before, .. } => {
            let text = ends.partition_point(|end| *end <= *failed as usize);
            *failed = u32::try_from(text).unwrap_or(u32::MAX);
            before.clear();
        }
    }
}

pub(super) fn exec_op(SqlQuery { sql, args }: SqlQuery) -> SqlOp {
    let kind = OpKind::Exec;
    SqlOp { kind, sql, args }
}

fn needs_write(response: &QueryResponse) -> bool {
    let mut results = response.results.iter();
    results.any(|result| matches!(result, Err(error) if error.hint == Some(SqlHint::Execute)))
}

/// The statements of the texts, and for each text the index after its last statement.
pub(super) fn split(texts: Vec<SqlQuery>) -> Result<(Vec<SqlQuery>, Vec<usize>), SqlError> {
    let mut statements = Vec::with_capacity(texts.len());
    let mut ends = Vec::with_capacity(texts.len());
    for mut text in texts {
        // A text without any statement stays as it is, and SQLite's connection rejects it.
        if text.sql.contains(';') && sql_statements(&text.sql).next().is_some() {
            let spans = sql_statements(&text.sql).take(SQL_TRANSACTION_OPS_MAX + 1);
            let first = statements.len();
            statements.extend(spans.map(|span| SqlQuery {
                sql: span.sql.to_owned(),
                args: Vec::new(),
            }));
            share_arguments(&mut statements[first..], std::mem::take(&mut text.args));
        } else {
            statements.push(text);
        }
        if statements.len() > SQL_TRANSACTION_OPS_MAX {
            let message = format!("more than {SQL_TRANSACTION_OPS_MAX} statements");
            return Err(SqlError::new(SqlCode::TooManyStatements, message));
        }
        ends.push(statements.len());
    }
    Ok((statements, ends))
}

/// Gives each statement the next arguments, as many as it has parameters. If all parameters have numbers, those may
/// instead count through the whole text. Arguments that fit neither rule go to the last statement, for its error.
fn share_arguments(statements: &mut [SqlQuery], mut args: Vec<SqlValue>) {
    if statements.len() > 1 && !args.is_empty() {
        let parameters = Vec::from_iter(statements.iter().map(|it| Parameters::of(&it.sql)));
        let counts = parameters.iter().map(|it| it.count);
        if counts.clone().fold(0, usize::saturating_add) == args.len() {
            for (statement, count) in statements.iter_mut().zip(counts).rev() {
                statement.args = args.split_off(args.len() - count);
            }
            return;
        }
        if parameters.iter().all(|it| it.are_numbered) && counts.clone().max() == Some(args.len()) {
            let copies = counts.clone().map(|count| &args[..count]);
            let add = |bytes: usize, argument: &SqlValue| {
                Some(bytes + argument.log_bytes()).filter(|it| *it <= SQL_BODY_MAX_BYTES)
            };
            if copies.flatten().try_fold(0, add).is_some() {
                for (statement, count) in statements.iter_mut().zip(counts) {
                    statement.args = args[..count].to_vec();
                }
                return;
            }
        }
    }
    if let Some(last) = statements.last_mut() {
        last.args = args;
    }
}

/// Whether no statement of the texts can write.
pub(super) fn only_read(texts: &[SqlQuery]) -> bool {
    let mut statements = texts.iter().flat_map(|text| sql_statements(&text.sql));
    statements.all(|statement| Access::of(statement.sql) == Access::Read)
}

/// Combines the results of each text's statements into one.
fn per_text<T>(results: Vec<T>, ends: &[usize], combine: impl Fn(T, T) -> T) -> Vec<T> {
    if results.len() == ends.len() {
        return results;
    }
    let mut results = results.into_iter();
    let mut start = 0;
    let combined = ends.iter().filter_map(|end| {
        let count = end - std::mem::replace(&mut start, *end);
        results.by_ref().take(count).reduce(&combine)
    });
    combined.collect()
}
