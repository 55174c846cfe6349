//! `orama db shell`: runs statements from stdin in order. An interactive shell continues after an error; a script stops
//! at its first error.

mod input;

use std::io::IsTerminal;
use std::time::Instant;

use orama_proto::limits::SQL_STATEMENT_MAX_BYTES;
use orama_sql::{KeyPragma, SqlLines, SqlTooLong};

use self::input::{Event, Input};
use super::{Statement, exec, exec_without_foreign_keys, query, show_effect, show_rows, writes};
use crate::App;
use crate::args::{EncodingArgs, ReadArgs};
use crate::client::Client;
use crate::error::{CliError, Result};

const HELP: &str = "\
A statement ends with a semicolon, may span several lines, and runs in its own transaction.
Ctrl-C abandons the current statement. Ctrl-D exits the shell.

.tables          list tables and views
.schema [TABLE]  show CREATE statements
.level [LEVEL]   show or set the read consistency: none, weak or linearizable (alias: strong)
.timer on|off    show how long each statement takes
.help            show this text
.quit            exit (alias: .exit)";

/// Lists tables and views, except those of SQLite and of the platform.
const TABLES: &str = "SELECT name, type FROM sqlite_master WHERE type IN ('table', 'view') \
    AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' AND name NOT LIKE '\\_orama\\_%' ESCAPE '\\' \
    ORDER BY name";
/// The statements that created the schema.
const SCHEMA: &str = "SELECT sql FROM sqlite_master WHERE sql IS NOT NULL \
    AND tbl_name NOT LIKE 'sqlite\\_%' ESCAPE '\\' AND tbl_name NOT LIKE '\\_orama\\_%' ESCAPE '\\'";

/// # Errors
/// When the input cannot be read. A script also fails with its first error and that error's line. An interactive shell
/// only prints such errors.
pub(super) async fn run(
    app: &mut App,
    client: &Client,
    read: ReadArgs,
    encoding: EncodingArgs,
) -> Result<()> {
    let is_interactive = std::io::stdin().is_terminal();
    let mut shell = Shell::new(read, is_interactive);
    if is_interactive {
        app.out.progress(format_args!(
            "Connected to {}. Enter `.help` for help.",
            client.url()
        ));
    }
    shell
        .run(app, client, Input::stdin(is_interactive, encoding.get())?)
        .await
}

/// Whether the shell continues.
#[derive(Debug, PartialEq, Eq)]
enum ShellState {
    Line,
    End,
}

struct Shell {
    read: ReadArgs,
    /// Whether stdin is a terminal.
    is_interactive: bool,
    timer: bool,
    /// Whether foreign keys are checked. As in `sqlite3`, `PRAGMA foreign_keys` sets this for the statements
    /// after it. The shell tracks the setting itself, because the gateway keeps no state between requests.
    foreign_keys: bool,
    lines: SqlLines,
}

impl Shell {
    fn new(read: ReadArgs, is_interactive: bool) -> Self {
        Self {
            read,
            is_interactive,
            timer: is_interactive,
            foreign_keys: true,
            lines: SqlLines::new(SQL_STATEMENT_MAX_BYTES),
        }
    }

    async fn run(&mut self, app: &mut App, client: &Client, mut input: Input) -> Result<()> {
        let mut line_ends = super::line_ends::LineEnds::default();
        loop {
            if self.is_interactive {
                app.out.prompt(if self.lines.is_blank() {
                    "orama> "
                } else {
                    "   ...> "
                });
            }
            match input.next().await {
                Ok(Event::Line(line)) => {
                    for line in line_ends.convert(&(line + "\n")).split_terminator('\n') {
                        if self.line(app, client, &mut input, line).await? == ShellState::End {
                            return Ok(());
                        }
                    }
                }
                Ok(Event::Interrupt) => {
                    // The terminal has shown ^C and dropped the unfinished line.
                    app.out.progress("");
                    if !self.lines.clear() {
                        app.out.progress("Ctrl-D or .quit ends the shell.");
                    }
                }
                Ok(Event::End) => break,
                Err(error) => return Err(error.at(line_label(self.lines.line_count() + 1))),
            }
        }
        if self.is_interactive {
            app.out.progress("");
            if self.lines.clear() {
                app.out.warn("the unfinished statement was not run");
            }
            return Ok(());
        }
        // The last statement of a script may have no semicolon.
        match self.lines.rest() {
            Ok(Some(last)) => {
                let statement = Statement::plain(&last.sql);
                self.attempt(app, client, &mut input, &statement, last.line)
                    .await
            }
            Ok(None) => Ok(()),
            Err(line) => Err(CliError::Failed(
                "the statement or comment that begins here is unterminated; it was not run".into(),
            )
            .at(line_label(line))),
        }
    }

    async fn line(
        &mut self,
        app: &mut App,
        client: &Client,
        input: &mut Input,
        line: &str,
    ) -> Result<ShellState> {
        if self.lines.is_blank() && line.trim_start().starts_with('.') {
            let at = self.lines.line_count() + 1;
            // Push an empty line in place of the dot command, to keep line numbers correct.
            self.lines.push("");
            return match self.command(app, client, input, line.trim()).await {
                Ok(next) => Ok(next),
                Err(error) => self.handle_error(app, error, at).map(|()| ShellState::Line),
            };
        }
        for parsed in self.lines.push(line) {
            match parsed {
                Ok(parsed) => {
                    let statement = Statement::plain(&parsed.sql);
                    self.attempt(app, client, input, &statement, parsed.line)
                        .await?;
                }
                Err(SqlTooLong { line }) => {
                    let advice = if self.is_interactive {
                        "it is skipped up to its semicolon"
                    } else {
                        "`orama db import` sends long values as parameters"
                    };
                    let error = CliError::Failed(format!(
                        "the statement is longer than the limit of {SQL_STATEMENT_MAX_BYTES} bytes; {advice}"
                    ));
                    self.handle_error(app, error, line)?;
                }
            }
        }
        Ok(ShellState::Line)
    }

    /// Runs a line that begins with a dot.
    async fn command(
        &mut self,
        app: &mut App,
        client: &Client,
        input: &mut Input,
        line: &str,
    ) -> Result<ShellState> {
        let mut words = line.trim_end_matches(';').split_whitespace();
        let command = words.next().unwrap_or_default().to_ascii_lowercase();
        let argument = words.next();
        // Keyword arguments are case-insensitive.
        let word = argument.map(str::to_ascii_lowercase);
        let unknown_command = || {
            Err(CliError::Usage(format!(
                "{line:?} is not a shell command; `.help` lists the commands"
            )))
        };
        if words.next().is_some() {
            return unknown_command();
        }
        match (command.as_str(), word.as_deref()) {
            (".quit" | ".exit", None) => return Ok(ShellState::End),
            (".help", None) => app.out.line(HELP)?,
            (".tables", None) => {
                self.execute_interruptibly(app, client, input, &Statement::plain(TABLES))
                    .await?;
            }
            (".schema", _) => self.schema(app, client, argument).await?,
            (".timer", Some("on")) => self.timer = true,
            (".timer", Some("off")) => self.timer = false,
            (".level", Some(level @ ("none" | "weak" | "strong" | "linearizable"))) => {
                self.read.level = Some(level.to_owned());
            }
            (".level", None) => {
                let level = self.read.level.as_deref().unwrap_or("linearizable");
                app.out.line(level)?;
            }
            _ => return unknown_command(),
        }
        Ok(ShellState::Line)
    }

    async fn schema(&self, app: &mut App, client: &Client, table: Option<&str>) -> Result<()> {
        let mut statement = Statement::plain(SCHEMA);
        if let Some(table) = table {
            statement.sql.push_str(" AND tbl_name = ? COLLATE NOCASE");
            let args = serde_json::json!([table.trim_matches('"')]);
            statement.args = Some(super::values::array(&args.to_string())?);
        }
        statement.sql.push_str(" ORDER BY tbl_name, rowid");
        let response = query(client, &statement, &self.read).await?;

        #[derive(serde::Deserialize)]
        struct SchemaRow {
            sql: String,
        }
        let out = &mut app.out;
        out.response(&response, |out, rows: super::Rows<Vec<SchemaRow>>| {
            if let (Some(table), true) = (table, rows.items.is_empty()) {
                return Err(CliError::Failed(format!("there is no table {table}")));
            }
            for row in rows.items {
                out.line(format!("{};", crate::output::printable(&row.sql)))?;
            }
            Ok(())
        })
    }

    /// Runs a statement and shows its error.
    async fn attempt(
        &mut self,
        app: &mut App,
        client: &Client,
        input: &mut Input,
        statement: &Statement,
        line: usize,
    ) -> Result<()> {
        if let Some(KeyPragma::Enforce(on)) = KeyPragma::parse(&statement.sql) {
            self.foreign_keys = on;
            if !on {
                if self.is_interactive {
                    app.out
                        .progress("Foreign keys are not enforced until PRAGMA foreign_keys=ON.");
                }
                return Ok(());
            }
        }
        self.execute_interruptibly(app, client, input, statement)
            .await
            .or_else(|error| self.handle_error(app, error, line))
    }

    /// Runs a statement until it ends or is interrupted.
    async fn execute_interruptibly(
        &self,
        app: &mut App,
        client: &Client,
        input: &mut Input,
        statement: &Statement,
    ) -> Result<()> {
        tokio::select! {
            result = self.execute(app, client, statement) => result,
            () = input.interrupted() => {
                let caveat = if statement.reads() { "" } else { "; it is unknown whether it was committed" };
                Err(CliError::Failed(format!("stopped waiting for the statement{caveat}")))
            }
        }
    }

    async fn execute(&self, app: &mut App, client: &Client, statement: &Statement) -> Result<()> {
        let began = Instant::now();
        if statement.reads() {
            match query(client, statement, &self.read).await {
                // `WITH … INSERT` looks like a query but writes.
                Err(error) if writes(&error) => {}
                response => {
                    let response = response?;
                    let elapsed = self.timer.then(|| began.elapsed());
                    return app
                        .out
                        .json_or(&response.body, |out| show_rows(out, &response, elapsed));
                }
            }
        }
        let response = if self.foreign_keys {
            exec(client, statement).await?
        } else {
            exec_without_foreign_keys(client, statement).await?
        };
        let elapsed = self.timer.then(|| began.elapsed());
        app.out
            .json_or(&response.body, |out| show_effect(out, &response, elapsed))
    }

    /// Shows an error on a terminal, or ends a script with it.
    fn handle_error(&self, app: &mut App, error: CliError, line: usize) -> Result<()> {
        // Stdout is closed, so the shell ends.
        if matches!(error, CliError::StdoutClosed) {
            return Err(error);
        }
        if !self.is_interactive {
            return Err(error.at(line_label(line)));
        }
        app.out.failure(&error);
        Ok(())
    }
}

fn line_label(line: usize) -> String {
    format!("line {line}")
}

#[cfg(test)]
#[path = "shell_tests.rs"]
mod tests;
