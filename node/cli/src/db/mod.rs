//! `orama db …`: the SQL database of a namespace.

mod copy;
mod csv;
mod csv_import;
mod export;
mod go_times;
mod grid;
mod history;
mod import;
mod large_csv;
mod line_ends;
mod markers;
pub(crate) mod migrate;
mod progress;
mod response;
mod scrub;
mod shell;
mod slow;
mod sql_tokens;
mod staging;
mod values;

use std::time::{Duration, Instant};

use orama_proto::limits::{SQL_INDEX_MAX_SECS, SQL_STATEMENT_MAX_BYTES};
use orama_sql::{SqlErrorKind, first_word};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::App;
use super::args::{DbCommand, ReadArgs, StatementArgs};
use super::client::{Client, Response};
use super::error::{CliError, Result};
use super::interrupt::Interrupt;
use super::output::{Output, seconds};
use super::prompt::stdin_bytes;
use crate::text;

/// Longer than the gateway's statement timeout, so that the gateway times out first.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(SQL_INDEX_MAX_SECS + 30);

pub async fn run(app: &mut App, command: DbCommand) -> Result<()> {
    if let DbCommand::Copy(args) = command {
        return copy::run(app, args, &mut Interrupt::new()?).await;
    }
    let client = app.client()?;
    match command {
        DbCommand::Copy(_) => Ok(()),
        DbCommand::Slow { limit } => slow::run(app, &client, limit).await,
        DbCommand::Query {
            statement,
            read,
            csv,
            verbatim,
            at,
        } => {
            let statement = Statement::from_args(statement)?;
            let began = Instant::now();
            let mut writer = csv::CsvWriter::new(verbatim);
            let response = match at {
                Some(at) => history::query(&client, &statement, at).await,
                None => query(&client, &statement, &read).await,
            };
            let response = match response {
                Err(error) if csv && large_csv::is_result_too_large(&error) => {
                    let interrupt = &mut Interrupt::new()?;
                    return large_csv::write(app, &client, statement, at, writer, interrupt).await;
                }
                response => response.map_err(with_exec_hint)?,
            };
            app.out.json_or(&response.body, |out| {
                if csv {
                    let rows: response::Items<'_> = response.parse_borrowed()?;
                    return writer.write(out, &rows);
                }
                show_rows(out, &response, Some(began.elapsed()))
            })
        }
        DbCommand::Exec { statement } => {
            let statement = Statement::from_args(statement)?;
            let began = Instant::now();
            let response = exec(&client, &statement).await?;
            app.out.json_or(&response.body, |out| {
                show_effect(out, &response, Some(began.elapsed()))
            })
        }
        DbCommand::Scrub { yes } => scrub::run(app, &client, yes).await,
        DbCommand::Shell { read, encoding } => shell::run(app, &client, read, encoding).await,
        DbCommand::Import(args) => import::run(app, &client, args, &mut Interrupt::new()?).await,
        DbCommand::Migrate(args) => migrate::run(app, &client, args).await,
        DbCommand::Export { file, force, at } => {
            export::run(app, &client, &file, force, at, &mut Interrupt::new()?).await
        }
        DbCommand::History { limit } => history::list(app, &client, limit.get()).await,
        DbCommand::Restore(args) => history::restore(app, &client, args).await,
    }
}

/// A statement with its arguments as JSON.
#[derive(Debug, Default, Serialize)]
struct Statement {
    sql: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    args: Option<Box<RawValue>>,
}

impl Statement {
    /// A statement without arguments.
    fn plain(sql: &str) -> Self {
        Self {
            sql: sql.to_owned(),
            args: None,
        }
    }

    /// Reads a statement from the command line.
    fn from_args(arguments: StatementArgs) -> Result<Self> {
        let sql = if arguments.sql == "-" {
            let bytes = stdin_bytes(SQL_STATEMENT_MAX_BYTES)?;
            let text = text::into_text(bytes, arguments.encoding.get()).map_err(|e| {
                CliError::Usage(format!(
                    "the statement from stdin: {}",
                    text::with_encoding_hint(&e)
                ))
            })?;
            line_ends::LineEnds::default().convert(&text)
        } else {
            arguments.sql
        };
        let args = match arguments.args {
            Some(text) => Some(values::array(&text)?),
            None if arguments.values.is_empty() => None,
            None => Some(values::from_words(&arguments.values)?),
        };
        Ok(Self { sql, args })
    }

    /// Whether it looks like a statement that only reads.
    fn reads(&self) -> bool {
        let word = first_word(&self.sql).to_ascii_uppercase();
        matches!(
            word.as_str(),
            "SELECT" | "WITH" | "VALUES" | "PRAGMA" | "EXPLAIN"
        )
    }
}

/// Sends a statement that reads.
async fn query(client: &Client, statement: &Statement, read: &ReadArgs) -> Result<Response> {
    #[derive(Serialize)]
    struct Body<'a> {
        sql: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        level: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        freshness: Option<&'a str>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        freshness_strict: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        args: Option<&'a RawValue>,
    }
    let body = Body {
        sql: &statement.sql,
        level: read.level.as_deref(),
        freshness: read.freshness.as_deref(),
        freshness_strict: read.freshness_strict,
        args: statement.args.as_deref(),
    };
    let path = ["rqlite", "query"];
    client.post_within(&path, &body, STATEMENT_TIMEOUT).await
}

/// The response to a query whose rows have a known type.
#[derive(serde::Deserialize)]
struct Rows<T> {
    items: T,
}

/// Runs a query at the default read consistency and parses its list of rows.
async fn select<T: DeserializeOwned>(client: &Client, statement: &Statement) -> Result<T> {
    let response = query(client, statement, &ReadArgs::default()).await?;
    Ok(response.parse::<Rows<T>>()?.items)
}

/// Sends a statement that writes.
async fn exec(client: &Client, statement: &Statement) -> Result<Response> {
    client
        .post_within(&["rqlite", "exec"], statement, STATEMENT_TIMEOUT)
        .await
}

/// Sends a statement that writes, without checking foreign keys.
async fn exec_without_foreign_keys(client: &Client, statement: &Statement) -> Result<Response> {
    #[derive(Serialize)]
    struct Op<'a> {
        kind: &'static str,
        #[serde(flatten)]
        statement: &'a Statement,
    }
    #[derive(Serialize)]
    struct Body<'a> {
        ops: [Op<'a>; 2],
        return_results: bool,
    }
    #[derive(serde::Deserialize)]
    struct TransactionResponse {
        results: [Box<RawValue>; 2],
    }
    let off = Statement::plain("PRAGMA foreign_keys=OFF");
    let ops = [&off, statement].map(|statement| Op {
        kind: "exec",
        statement,
    });
    let body = Body {
        ops,
        return_results: true,
    };
    let path = ["rqlite", "transaction"];
    let mut response = client.post_within(&path, &body, STATEMENT_TIMEOUT).await?;
    let [_, effect] = response.parse::<TransactionResponse>()?.results;
    response.body = effect.get().as_bytes().to_vec().into();
    Ok(response)
}

/// Whether the gateway rejected a query because it writes.
fn writes(error: &CliError) -> bool {
    matches!(error, CliError::Api(failure) if failure.status == 400
        && failure.sql_kind() == Some(SqlErrorKind::WriteInQuery))
}

/// Suggests `orama db exec` if a query was rejected because it writes.
fn with_exec_hint(mut error: CliError) -> CliError {
    if writes(&error)
        && let CliError::Api(failure) = &mut error
    {
        failure.advice = Some("`orama db exec` runs statements that write".into());
    }
    error
}

fn show_rows(out: &mut Output, response: &Response, elapsed: Option<Duration>) -> Result<()> {
    let rows: response::Items<'_> = response.parse_borrowed()?;
    print_table(out, &rows)?;
    let count = match rows.items.len() {
        1 => "1 row".to_owned(),
        n => format!("{n} rows"),
    };
    out.line(with_time(count, elapsed))
}

fn show_effect(out: &mut Output, response: &Response, elapsed: Option<Duration>) -> Result<()> {
    let effect: response::Effect<'_> = response.parse_borrowed()?;
    if let Some(items) = effect.rows {
        let columns = Vec::new();
        print_table(out, &response::Items { items, columns })?;
    }
    let mut text = match effect.rows_affected {
        1 => "1 row affected".to_owned(),
        n => format!("{n} rows affected"),
    };
    if effect.last_insert_id != 0 {
        text.push_str(&format!(", last insert id {}", effect.last_insert_id));
    }
    out.line(with_time(text, elapsed))
}

fn print_table(out: &mut Output, rows: &response::Items<'_>) -> Result<()> {
    grid::table(rows)
        .lines(grid::terminal_width())
        .try_for_each(|line| out.line(line))
}

fn with_time(text: String, elapsed: Option<Duration>) -> String {
    match elapsed {
        Some(elapsed) => format!("({text}, {})", seconds(elapsed)),
        None => format!("({text})"),
    }
}

#[cfg(test)]
mod tests;
