//! Exports an object to a file, and imports it from one.

use std::path::PathBuf;

use clap::Args;
use orama_proto::api::durable_objects::DurableObjectImported;

use super::ObjectArgs;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;
use crate::new_file::{PartialFile, Target};
use crate::output::printable;
use crate::storage::{TRANSFER_TIMEOUT, streamed_body};
use crate::{App, prompt};

#[derive(Debug, Args)]
pub struct ExportArgs {
    #[command(flatten)]
    object: ObjectArgs,
    /// The file to write
    file: PathBuf,
    /// Write a tar archive with the SQL database, the keys and the alarm, for `import`
    #[arg(long)]
    whole: bool,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
pub struct ImportArgs {
    #[command(flatten)]
    object: ObjectArgs,
    /// The archive
    file: PathBuf,
    /// Do not ask for confirmation
    #[arg(long)]
    force: bool,
}

pub(super) async fn export(app: &mut App, client: &Client, args: &ExportArgs) -> Result<()> {
    let file = &args.file;
    let example = if args.whole {
        "object.tar"
    } else {
        "object.db"
    };
    let target = Target::check(file, args.force, example)?.private();
    let mut interrupt = Interrupt::new()?;
    let note = format!("{} was not written", file.display());
    // Dropping the download removes the partial file.
    let written = interrupt.run_with_note(download(client, args, &target), &note);
    let bytes = written.await?;
    if !args.whole {
        let hint = "The file has the object's SQL tables, but not its keys: `durable-object keys` prints those.";
        app.out.progress(hint);
    }
    app.out.wrote_file(file, bytes)
}

async fn download(client: &Client, args: &ExportArgs, target: &Target) -> Result<u64> {
    let object = &args.object;
    let form = if args.whole { "archive" } else { "export" };
    let (partial, mut writer) = PartialFile::create(target, "part")?;
    let path = object.class.path(&["object", form]);
    let query = [object.address()];
    let received = client.download(&path, &query, &mut writer, &partial.0, TRANSFER_TIMEOUT);
    let bytes = received.await.map_err(|error| {
        let has_started = partial.0.metadata().is_ok_and(|file| file.len() > 0);
        if has_started && !args.whole && matches!(error, CliError::Unreachable { .. }) {
            return error.and("this also happens if the object writes during its export");
        }
        error
    })?;
    partial.publish(target)?;
    Ok(bytes)
}

pub(super) async fn import(app: &mut App, client: &Client, args: &ImportArgs) -> Result<()> {
    let ImportArgs {
        object,
        file,
        force,
    } = args;
    let source = tokio::fs::File::open(file)
        .await
        .map_err(CliError::file("cannot read", file))?;
    let address = object.address();
    let question = format!(
        "Permanently replace all data of the object {:?} of class {} in {}?",
        address.1,
        object.class.class,
        app.target()?.location()
    );
    prompt::confirm(app, *force, &printable(&question)).await?;
    let path = object.class.path(&["object", "archive"]);
    let response = client
        .put_archive(
            &path,
            &[address],
            streamed_body(source, file),
            TRANSFER_TIMEOUT,
        )
        .await?;
    let imported: DurableObjectImported = response.parse()?;
    let line = if imported.replaced {
        "Replaced."
    } else {
        "Created."
    };
    app.out.body_or_line(&response, line)
}
