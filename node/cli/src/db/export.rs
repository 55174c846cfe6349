//! `orama db export`: writes the database as an SQLite file or as SQL. The file is written atomically, even when the
//! command is interrupted.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::time::Duration;

use orama_proto::Timestamp;
use orama_sql::{Dump, DumpError};

use super::history;
use super::import::Kind;
use crate::App;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;
use crate::new_file::{PartialFile, Target};

/// The timeout of the whole download.
pub(super) const EXPORT_TIMEOUT: Duration = Duration::from_secs(3600);

pub(super) async fn run(
    app: &mut App,
    client: &Client,
    file: &Path,
    force: bool,
    at: Option<Timestamp>,
    interrupt: &mut Interrupt,
) -> Result<()> {
    let kind = Kind::from_extension(file)?;
    let target = Target::check(file, force, "backup.db")?.private();
    // Dropping the download removes the partial file.
    let download = write(client, kind, at, &target);
    let note = format!("{} was not written", file.display());
    let bytes = interrupt.run_with_note(download, &note).await?;
    app.out.wrote_file(file, bytes)
}

/// Creates a temporary file for a copy of a database.
pub(super) fn temporary(extension: &str) -> Result<(PartialFile, File)> {
    let target = Target::check(&std::env::temp_dir().join("orama-copy"), true, "")?;
    PartialFile::create(&target.private(), extension)
}

/// Returns the length of the file.
async fn write(client: &Client, kind: Kind, at: Option<Timestamp>, target: &Target) -> Result<u64> {
    let (copy, mut writer) = PartialFile::create(target, "part")?;
    let received = history::download(client, at, &mut writer, &copy.0).await?;
    if kind == Kind::Database {
        copy.publish(target)?;
        return Ok(received);
    }
    drop(writer);
    let (dump, out) = PartialFile::create(target, "sql.part")?;
    let database_path = copy.0.to_path_buf();
    let dump_path = dump.0.to_path_buf();
    let dump_task = tokio::task::spawn_blocking(move || as_sql(&database_path, out, &dump_path));
    let bytes = dump_task
        .await
        .map_err(|e| CliError::Failed(format!("writing the SQL dump failed: {e}")))??;
    dump.publish(target)?;
    Ok(bytes)
}

/// Why the statements could not be written.
#[derive(derive_more::From)]
enum WriteError {
    Dump(DumpError),
    Write(io::Error),
}

/// Writes an SQLite file as an SQL dump. Like `sqlite3 .dump`, it uses one transaction with foreign keys off, so that
/// the dump loads quickly and table order does not matter.
fn as_sql(database_path: &Path, dump_file: File, dump_path: &Path) -> Result<u64> {
    let mut out = BufWriter::new(dump_file);
    let write = |out: &mut BufWriter<File>| -> Result<(), WriteError> {
        let dump = Dump::open(database_path)?;
        out.write_all(b"PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n")?;
        dump.each::<WriteError>(|statement| {
            out.write_all(statement.to_sql().as_bytes())?;
            out.write_all(b";\n")?;
            Ok(())
        })?;
        out.write_all(b"COMMIT;\n")?;
        Ok(())
    };
    write(&mut out).map_err(|error| match error {
        WriteError::Dump(error) => {
            CliError::Failed(format!("the database cannot be written as SQL: {error}"))
        }
        WriteError::Write(error) => CliError::file("cannot write", dump_path)(error),
    })?;
    let file = out
        .into_inner()
        .map_err(|e| CliError::file("cannot write", dump_path)(e.into_error()))?;
    let bytes = file.metadata().map(|meta| meta.len()).unwrap_or(0);
    Ok(bytes)
}

#[cfg(test)]
#[path = "export_tests.rs"]
mod tests;
