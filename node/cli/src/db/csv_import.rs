//! `orama db import FILE.csv --table NAME`: imports a CSV file into a table, which is created if necessary. The import
//! is atomic, unless it has too many rows for one transaction.

mod columns;
mod file;
mod records;
mod staged;
mod thousands;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use self::columns::Column;
use self::file::{CsvFile, CsvOptions, TableColumn};
pub(super) use self::staged::quoted;
use self::staged::{RemovalResult, Transfer};
use super::import::blocking;
use super::{Statement, progress, query, values};
use crate::App;
use crate::args::{ImportArgs, ReadArgs};
use crate::client::Client;
use crate::error::CliError;
use crate::interrupt::Interrupt;
use crate::prompt::file_bytes;

/// Largest file, which is read as a whole.
const FILE_MAX_BYTES: usize = 1 << 30;
/// The row limit of an atomic import into an existing table. More rows take too long for one transaction.
const ATOMIC_ROWS_MAX: usize = 500_000;
const NOTHING: &str = "nothing was imported";

/// # Errors
/// After an error nothing was imported, unless the import ran in chunks.
pub(super) async fn run(
    app: &mut App,
    client: &Client,
    args: &ImportArgs,
    table: &str,
    interrupt: &mut Interrupt,
) -> Result<(), CliError> {
    let wrong = |wrong| CliError::Failed(format!("{}: {wrong}; {NOTHING}", args.file.display()));
    let file = args.file.clone();
    let reading = CsvOptions {
        encoding: args.encoding,
        separator: args.separator,
        null: args.null.clone(),
        from: args.from,
    };
    progress::reading(app, &args.file);
    let looked = blocking(move || {
        let bytes = file_bytes(&file, FILE_MAX_BYTES)?;
        Ok(CsvFile::of(bytes, reading))
    });
    let sheet = tokio::select! {
        looked = looked => looked??.map_err(wrong)?,
        () = interrupt.next() => return Err(CliError::Interrupted("interrupted".into()).and(NOTHING)),
    };
    let known: Vec<TableColumn> = rows_of(
        client,
        "SELECT name, type, \"notnull\" FROM pragma_table_info(?)",
        &[table],
    )
    .await?;
    let exists = !known.is_empty();
    if exists && !args.types.is_empty() {
        return Err(CliError::Usage(format!(
            "--types applies only to a new table, and the table {table:?} already exists"
        )));
    }
    let columns = match exists {
        true => sheet.columns_of(&known).map_err(wrong)?,
        false => sheet.own_columns(&args.types).map_err(wrong)?,
    };
    if !exists {
        say_types(app, &sheet, &columns);
    }
    if sheet.empty_rows > 0 {
        app.out.warn(format_args!(
            "{} row(s) have no value in any column",
            sheet.empty_rows
        ));
    }
    if let Some(line) = sheet.leading_space {
        app.out.warn(format_args!(
            "line {line}: a cell begins with a space, which text columns keep; to drop such spaces, put one after \
             every separator of the header"
        ));
    }
    if !args.dry_run {
        let transfer = Transfer::new(client, &sheet, table, exists, &columns);
        let many = args.chunked || args.from > 1 || sheet.rows > ATOMIC_ROWS_MAX;
        if (exists && many) || !import_atomically(app, &transfer, interrupt).await? {
            transfer.in_chunks(app, interrupt).await?;
        }
    }
    report(
        app,
        &sheet,
        table,
        (!exists).then_some(&columns),
        args.dry_run,
    )
}

/// Imports all rows atomically. Returns `false` if they are too many for one transaction.
async fn import_atomically(
    app: &mut App,
    transfer: &Transfer<'_>,
    interrupt: &mut Interrupt,
) -> Result<bool, CliError> {
    transfer.begin().await?;
    let done = tokio::select! {
        done = transfer.run(app) => done,
        () = interrupt.next() => Err(CliError::Interrupted("interrupted".into())),
    };
    let Err(error) = done else { return Ok(true) };
    match transfer.remove().await {
        RemovalResult::Arrived => Ok(true),
        RemovalResult::Yes if transfer.is_too_much(&error) => {
            app.out.warn(
                "too many rows for one transaction: importing in chunks, each committed separately",
            );
            Ok(false)
        }
        RemovalResult::Yes => Err(error.and(NOTHING)),
        RemovalResult::Unknown(why) => Err(error.and(format_args!(
            "cannot remove the staged rows ({why}): if table {} still exists, {NOTHING}, and you can drop it",
            transfer.stage()
        ))),
    }
}

/// Says which types the columns of a new table get, where another one may be meant.
fn say_types(app: &mut App, sheet: &CsvFile, columns: &[Column]) {
    let has_type = |name: &str, declared: &str| {
        let mut columns = columns.iter();
        columns.any(|column| column.name == name && column.declared == declared)
    };
    for (name, cell) in sheet.ambiguous_decimals() {
        if has_type(name, "REAL") {
            app.out.warn(format_args!(
                "in column {name:?}, {:?} on line {} is read as a decimal number; if it has a thousands separator, save the file without those",
                cell.text, cell.line
            ));
        }
    }
    for (name, exception) in sheet.exceptions() {
        if has_type(name, "TEXT") {
            let (line, text) = (exception.line, &exception.text);
            let advice = match exception.is_ambiguous {
                true => "if that is a number, save the file without thousands separators".into(),
                false => format!("--null {text:?} imports such cells as NULL"),
            };
            app.out.warn(format_args!(
                "column {name:?} becomes TEXT instead of numeric because line {line} has {text:?}; {advice}"
            ));
        }
    }
}

/// Reports what was done, or would be. `made` has the columns of a new table.
fn report(
    app: &mut App,
    sheet: &CsvFile,
    table: &str,
    made: Option<&Vec<Column>>,
    dry_run: bool,
) -> Result<(), CliError> {
    let rows = sheet.rows;
    if app.out.json() {
        let mut answer =
            serde_json::json!({"table": table, "rows": rows, "created": made.is_some()});
        if dry_run && let Some(answer) = answer.as_object_mut() {
            answer.insert("dry_run".into(), true.into());
        }
        return app.out.value(&answer);
    }
    if let Some(columns) = made {
        let columns: Vec<String> = columns.iter().map(Column::definition).collect();
        let verb = if dry_run { "Would create" } else { "Created" };
        let table = staged::quoted(table);
        app.out.line(format!(
            "{verb} table {table}({}). --types COLUMN=TYPE chooses another type.",
            columns.join(", ")
        ))?;
    }
    match dry_run {
        true => app.out.line(format!("{rows} row(s) fit; {NOTHING}.")),
        false => app.out.line(format!("Imported {rows} row(s).")),
    }
}

/// Runs a query of the command's own.
pub(super) async fn rows_of<T: DeserializeOwned>(
    client: &Client,
    sql: &str,
    texts: &[&str],
) -> Result<Vec<T>, CliError> {
    #[derive(Deserialize)]
    struct Response<T> {
        items: Vec<T>,
    }
    let mut statement = Statement::plain(sql);
    statement.args = Some(values::array(&serde_json::json!(texts).to_string())?);
    let answer = query(client, &statement, &ReadArgs::default()).await?;
    Ok(answer.parse::<Response<T>>()?.items)
}

#[cfg(test)]
#[path = "csv_import_tests.rs"]
mod tests;
