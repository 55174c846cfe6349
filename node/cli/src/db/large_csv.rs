//! `orama db query --csv` for results that exceed the response limit: runs the query locally, on a downloaded copy of
//! the database.

use orama_proto::Timestamp;
use orama_proto::sql::{Rows, SqlError};
use orama_sql::{Query, query_file};
use tokio::sync::mpsc;

use super::export::temporary;
use super::import::blocking;
use super::{Statement, csv, history, response, values};
use crate::App;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;

/// How many batches of rows are read in advance.
const READ_AHEAD: usize = 4;

/// Whether a query was rejected because its result is too large.
pub(super) fn is_result_too_large(error: &CliError) -> bool {
    matches!(error, CliError::Api(failure) if failure.status == 413)
}

/// Streams all rows as CSV.
pub(super) async fn write(
    app: &mut App,
    client: &Client,
    statement: Statement,
    at: Option<Timestamp>,
    mut writer: csv::CsvWriter,
    interrupt: &mut Interrupt,
) -> Result<()> {
    app.out
        .progress("The result is too large for one response; downloading a copy of the database.");
    let (copy, mut copy_file) = temporary("db")?;
    let download = history::download(client, at, &mut copy_file, &copy.0);
    interrupt.run_until_signal(download).await?;
    drop(copy_file);
    let args = match &statement.args {
        Some(args) => values::parsed(args)?,
        None => Vec::new(),
    };
    let query = Query {
        sql: statement.sql,
        args,
        own: false,
    };
    let (sender, mut receiver) = mpsc::channel::<Rows>(READ_AHEAD);
    let file = copy.0.to_path_buf();
    let reading = blocking(move || {
        query_file(&file, &query, |rows| {
            sender.blocking_send(rows.clone()).is_ok()
        })
    });
    let writing = async {
        while let Some(rows) = receiver.recv().await {
            let items = serde_json::from_slice(&rows.json)
                .map_err(|e| CliError::Failed(format!("a row cannot be read: {e}")))?;
            let columns = rows.columns.clone();
            writer.write(&mut app.out, &response::Items { items, columns })?;
        }
        Ok::<(), CliError>(())
    };
    let failed = |error: SqlError| CliError::Failed(error.to_string());
    tokio::select! {
        (read, written) = async { tokio::join!(reading, writing) } => {
            written?;
            read?.map_err(failed)
        }
        () = interrupt.next() => Err(CliError::Interrupted("interrupted".into())),
    }
}
