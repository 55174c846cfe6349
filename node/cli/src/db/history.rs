//! Point-in-time recovery: `orama db history`, `orama db restore`, and `--at` of `query` and `export`.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use orama_proto::Timestamp;
use orama_proto::api::database::{
    DatabaseRestorePreview, DatabaseRestoreRequest, DatabaseRestored, HistoryResponse, ListedChange,
};
use orama_proto::sql_history::ChangeKind;
use serde::Serialize;

use super::Statement;
use super::export::EXPORT_TIMEOUT;
use crate::App;
use crate::args::DbRestoreArgs;
use crate::client::{Client, Response};
use crate::error::{CliError, Result};
use crate::output::{printable, short_time};
use crate::prompt;
use crate::table::Table;

/// Longer than the gateway's own limit, so that the gateway reports the outcome.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(660);

pub(super) async fn list(app: &mut App, client: &Client, limit: usize) -> Result<()> {
    let response = client.get(&["rqlite", "history"], &[]).await?;
    let orama = app.orama();
    let out = &mut app.out;
    out.response(&response, |out, history: HistoryResponse| {
        if let Some(warning) = history.warning {
            out.warn(warning);
        }
        let Some(since) = history.since else {
            return out.line(
                "The database has no history: the operator has turned point-in-time recovery off.",
            );
        };
        let mut table = Table::new(&["TIME", "CHANGE", "ROWS", "STATEMENT"]);
        for ListedChange { change, .. } in history.changes.iter().take(limit) {
            let (kind, rows) = match change.kind {
                ChangeKind::Rows => ("rows", change.rows_affected.to_string()),
                ChangeKind::Schema => ("schema", String::new()),
                ChangeKind::Restore => ("restore", String::new()),
            };
            let words: Vec<&str> = change.statement.split_whitespace().collect();
            table.row([
                exact_time(change.at),
                kind.to_owned(),
                rows,
                words.join(" "),
            ]);
        }
        out.table(&table, "No large changes or schema changes.")?;
        if let older @ 1.. = history.changes.len().saturating_sub(limit) {
            out.line(format!("({older} more; raise --limit to see them)"))?;
        }
        let kib = history.bytes.div_ceil(1024);
        out.line(format!(
            "\nHistory reaches back to {} ({kib} KiB).\n\
             To return to the moment before a change: {orama} db restore --at TIME [--table NAME]",
            exact_time(since)
        ))
    })
}

pub(super) async fn restore(app: &mut App, client: &Client, args: DbRestoreArgs) -> Result<()> {
    let subject = describe_tables(&args.tables);
    let at = exact_time(args.at);
    let location = app.target()?.location();
    app.out.warn(format_args!(
        "a restore reverts every change to {subject} since {at}. Passwords and sessions that your application stores \
         there go back too: old passwords and revoked sessions become valid again."
    ));
    let body = DatabaseRestoreRequest {
        at: args.at,
        tables: Some(args.tables).filter(|tables| !tables.is_empty()),
    };
    let dropped = preview(app, client, &body, args.ignore_cascades).await?;
    warn_of_pause(app, client).await;
    let question = format!("Restore {subject} of {location} to {at}?");
    prompt::confirm_unless(app, args.yes, "--yes", &question).await?;

    let path = ["rqlite", "history", "restore"];
    let orama = app.orama();
    let request = client.post_within(&path, &body, REPLAY_TIMEOUT);
    let response = request.await.map_err(|error| match &error {
        CliError::Api(failure) if failure.changed_nothing() => error,
        _ => error.and(format_args!(
            "`{orama} db history` lists the restore if it took place"
        )),
    })?;
    let out = &mut app.out;
    out.response(&response, |out, restored: DatabaseRestored| {
        let mut undo = format!("{orama} db restore --at {}", exact_time(restored.undo_at));
        for table in &restored.tables {
            undo.push_str(&table_flag(table));
        }
        let mut restored_tables = restored.tables.clone();
        restored_tables.retain(|table| !dropped.contains(&table.to_ascii_lowercase()));
        if !restored_tables.is_empty() || restored.tables.is_empty() {
            out.line(format!(
                "Restored {} to {at}.",
                describe_tables(&restored_tables)
            ))?;
        }
        if !dropped.is_empty() {
            let dropped = describe_tables(&dropped);
            out.line(format!("Dropped {dropped}, which did not exist at {at}."))?;
        }
        out.line(format!("To undo this: {undo}"))
    })
}

fn describe_tables(tables: &[String]) -> String {
    match tables {
        [] => "the database".to_owned(),
        [table] => format!("table {}", printable(table)),
        tables => format!("tables {}", printable(&tables.join(", "))),
    }
}

/// A restore writes a new file, however small its tables are.
async fn warn_of_pause(app: &mut App, client: &Client) {
    const NOTICEABLE_MIB: u64 = 128;
    #[derive(serde::Deserialize)]
    struct Size {
        page_count: u64,
    }
    let sizes =
        super::select::<Vec<Size>>(client, &super::Statement::plain("PRAGMA page_count")).await;
    // A database that cannot be read may be the reason for the restore.
    let Ok(sizes) = sizes else { return };
    // A page has 4 KiB.
    let mib = sizes.iter().map(|it| it.page_count).sum::<u64>() / 256;
    if mib >= NOTICEABLE_MIB {
        app.out.warn(format_args!(
            "a restore rewrites all {mib} MiB of the database, which serves nothing meanwhile: expect {} to {} s. A small \
             table comes back without a pause by `db export --at TIME` and `db import --table NAME --replace`",
            mib / 128,
            mib / 32
        ));
    }
}

/// Warns of a restore's side effects, and returns the tables that it drops.
async fn preview(
    app: &mut App,
    client: &Client,
    body: &DatabaseRestoreRequest,
    ignores_cascades: bool,
) -> Result<Vec<String>> {
    let path = ["rqlite", "history", "preview"];
    let preview: DatabaseRestorePreview = client
        .post_within(&path, body, REPLAY_TIMEOUT)
        .await?
        .parse()?;
    if !preview.dropped.is_empty() {
        let mut warning = format!(
            "this drops {}, which did not exist at that time",
            describe_tables(&preview.dropped)
        );
        if !preview.missing.is_empty() {
            let missing = describe_tables(&preview.missing);
            warning += &format!(". After a rename, add the old name; gone since then: {missing}");
        }
        app.out.warn(warning);
    }
    if !preview.cascaded.is_empty() && !ignores_cascades {
        let flags: String = preview
            .related
            .iter()
            .map(|table| table_flag(table))
            .collect();
        return Err(CliError::Failed(format!(
            "a delete may have cascaded to {}; nothing was changed. To restore those rows too, add{flags}. To keep \
             them as they are now, add --ignore-cascades",
            describe_tables(&preview.cascaded)
        )));
    }
    Ok(preview.dropped)
}

/// Sends a statement that reads the database as of `at`.
pub(super) async fn query(
    client: &Client,
    statement: &Statement,
    at: Timestamp,
) -> Result<Response> {
    #[derive(Serialize)]
    struct Body<'a> {
        at: Timestamp,
        #[serde(flatten)]
        statement: &'a Statement,
    }
    let path = ["rqlite", "history", "query"];
    let body = Body { at, statement };
    client.post_within(&path, &body, REPLAY_TIMEOUT).await
}

/// Downloads the database as of `at`, or else as it is now. Returns its size.
pub(super) async fn download(
    client: &Client,
    at: Option<Timestamp>,
    writer: &mut File,
    name: &Path,
) -> Result<u64> {
    let at = at.map(exact_time);
    let (path, query) = match at.as_deref() {
        Some(at) => (vec!["rqlite", "history", "export"], vec![("at", at)]),
        None => (vec!["rqlite", "export"], Vec::new()),
    };
    let download = client.download(&path, &query, writer, name, EXPORT_TIMEOUT);
    download.await
}

/// RFC 3339, always with six decimals.
fn exact_time(at: Timestamp) -> String {
    let seconds = short_time(at);
    format!("{}.{:06}Z", seconds.trim_end_matches('Z'), at.0 % 1_000_000)
}

/// ` --table NAME`, quoted so that a POSIX shell takes the name literally.
fn table_flag(name: &str) -> String {
    if name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        format!(" --table {name}")
    } else {
        format!(" --table='{}'", printable(name).replace('\'', r"'\''"))
    }
}

#[cfg(test)]
#[path = "history_tests.rs"]
mod tests;
