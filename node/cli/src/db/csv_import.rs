//! `orama db import FILE.csv --table NAME`: imports a CSV file into a table, which is created if necessary. The import
//! is atomic, unless it has too many rows for one transaction.

mod columns;
mod dates;
mod file;
mod inference;
mod numbers;
mod records;
mod staged;
mod thousands;

use orama_proto::sql::quote_identifier;
use serde::de::DeserializeOwned;

use self::columns::Column;
use self::file::{CsvFile, CsvOptions, TableColumn};
use self::staged::Transfer;
use super::import::blocking;
use super::staging::{self, AbortOutcome};
use super::{Statement, progress, select, values};
use crate::App;
use crate::args::{DecimalMark, ImportArgs};
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;
use crate::prompt::file_bytes;

/// The size limit of a file, which is read into memory.
const FILE_MAX_BYTES: usize = 1 << 30;
/// The row limit of an atomic import into an existing table. More rows take too long for one transaction.
const ATOMIC_ROWS_MAX: usize = 500_000;
pub(super) const NOT_IMPORTED: &str = "nothing was imported";

/// # Errors
/// After an error nothing was imported, unless the import ran in chunks.
pub(super) async fn run(
    app: &mut App,
    client: &Client,
    args: &ImportArgs,
    table: &str,
    interrupt: &mut Interrupt,
) -> Result<()> {
    let invalid = |invalid| CliError::in_file(&args.file, invalid).and(NOT_IMPORTED);
    let file = args.file.clone();
    let options = CsvOptions {
        encoding: Some(args.encoding.get()),
        separator: args.separator,
        null: args.null.clone(),
        from: args.from,
        skip_lines: args.skip_lines.unwrap_or(0),
        decimal_mark: args.decimal_mark.map(DecimalMark::character),
        date_order: args.date_order,
        verbatim: args.verbatim,
        times: args.times,
    };
    progress::reading(app, &args.file);
    let parsed = blocking(move || {
        file_bytes(&file, FILE_MAX_BYTES).map(|bytes| CsvFile::parse(bytes, options))
    });
    let parsed = interrupt.run_with_note(parsed, NOT_IMPORTED).await??;
    let csv_file = parsed.map_err(invalid)?;
    let sql = "SELECT name, type, \"notnull\" FROM pragma_table_info(?)";
    let table_columns: Vec<TableColumn> = query_rows(client, sql, &[table]).await?;
    let table_exists = !table_columns.is_empty();
    if table_exists && !args.types.is_empty() {
        return Err(CliError::Usage(format!(
            "--types applies only to a new table, and the table {table:?} already exists"
        )));
    }
    let columns = if table_exists {
        csv_file.match_columns(&table_columns).map_err(invalid)?
    } else {
        csv_file.infer_columns(&args.types).map_err(invalid)?
    };
    if args.date_order.is_some() && !columns.iter().any(Column::holds_times) {
        return Err(CliError::Usage(
            "--date-order needs a column of the type DATE or DATETIME. For a new table, add --types COLUMN=DATE".into(),
        ));
    }
    if !table_exists {
        warn_about_types(app, &csv_file, &columns);
    }
    if csv_file.empty_rows > 0 {
        app.out.warn(format_args!(
            "{} row(s) have no value in any column",
            csv_file.empty_rows
        ));
    }
    if let Some(line) = csv_file.leading_space {
        app.out.warn(format_args!(
            "line {line}: a cell begins with a space, which text columns keep; to drop such spaces, put one after \
             every separator of the header"
        ));
    }
    if !args.dry_run {
        let transfer = Transfer::new(client, &csv_file, table, table_exists, &columns);
        let is_chunked = args.chunked || args.from > 1 || csv_file.rows > ATOMIC_ROWS_MAX;
        if (table_exists && is_chunked) || !import_atomically(app, &transfer, interrupt).await? {
            transfer.in_chunks(app, interrupt).await?;
        }
    }
    let new_columns = (!table_exists).then_some(&columns);
    report(app, &csv_file, table, new_columns, args.dry_run)
}

/// Imports all rows atomically. Returns `false` if they are too many for one transaction.
async fn import_atomically(
    app: &mut App,
    transfer: &Transfer<'_>,
    interrupt: &mut Interrupt,
) -> Result<bool> {
    transfer.begin().await?;
    let mut is_loaded = false;
    let import = async {
        transfer.load(app).await?;
        is_loaded = true;
        transfer.commit().await
    };
    let Err(error) = interrupt.run_until_signal(import).await else {
        return Ok(true);
    };
    let is_too_large = matches!(&error, CliError::Api(failure) if staging::is_too_large(failure));
    match transfer.stage.abort().await {
        AbortOutcome::Committed => Ok(true),
        AbortOutcome::Aborted if is_loaded && transfer.table_exists && is_too_large => {
            app.out.warn(
                "too many rows for one transaction: importing in chunks, each committed separately",
            );
            Ok(false)
        }
        AbortOutcome::Aborted => Err(error.and(NOT_IMPORTED)),
        AbortOutcome::Unknown(cause) => Err(error.and(format_args!(
            "cannot remove the staged rows ({cause}): if table {} still exists, {NOT_IMPORTED}, and you can drop it",
            transfer.stage.table
        ))),
    }
}

/// Warns about inferred column types that the user may not intend.
fn warn_about_types(app: &mut App, csv_file: &CsvFile, columns: &[Column]) {
    let has_type = |name: &str, declared: &str| {
        let mut columns = columns.iter();
        columns.any(|column| column.name == name && column.declared == declared)
    };
    for (name, outlier) in csv_file.outliers() {
        if has_type(name, "TEXT") {
            let line = outlier.line;
            let text = &outlier.text;
            let advice = if outlier.is_ambiguous {
                "if that is a number, name the file's decimal mark with --decimal-mark".into()
            } else {
                format!("--null {text:?} imports such cells as NULL")
            };
            app.out.warn(format_args!(
                "column {name:?} becomes TEXT instead of numeric because line {line} has {text:?}; {advice}"
            ));
        }
    }
}

/// Prints the result of an import or a dry run. `new_columns` holds the columns if the table is new.
fn report(
    app: &mut App,
    csv_file: &CsvFile,
    table: &str,
    new_columns: Option<&Vec<Column>>,
    dry_run: bool,
) -> Result<()> {
    let rows = csv_file.rows;
    if app.out.json() {
        let mut response =
            serde_json::json!({"table": table, "rows": rows, "created": new_columns.is_some()});
        if dry_run {
            response["dry_run"] = true.into();
        }
        return app.out.value(&response);
    }
    if let Some(columns) = new_columns {
        let columns: Vec<String> = columns.iter().map(Column::definition).collect();
        let verb = if dry_run { "Would create" } else { "Created" };
        let table = quote_identifier(table);
        app.out.line(format!(
            "{verb} table {table}({}). --types COLUMN=TYPE chooses another type.",
            columns.join(", ")
        ))?;
    }
    if dry_run {
        app.out.line(format!("{rows} row(s) fit; {NOT_IMPORTED}."))
    } else {
        app.out.line(format!("Imported {rows} row(s)."))
    }
}

/// Runs an internal query and parses its rows.
pub(super) async fn query_rows<T: DeserializeOwned>(
    client: &Client,
    sql: &str,
    texts: &[&str],
) -> Result<Vec<T>> {
    let mut statement = Statement::plain(sql);
    statement.args = Some(values::array(&serde_json::json!(texts).to_string())?);
    select(client, &statement).await
}

#[cfg(test)]
#[path = "csv_import_tests.rs"]
mod tests;
