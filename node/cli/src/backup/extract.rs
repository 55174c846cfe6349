//! `orama backup extract`: writes a namespace's database as an SQLite file, without a cluster.

use std::fs::File;
use std::path::Path;

use orama_proto::Namespace;
use orama_proto::backup::NamespaceBackup;
use orama_sql::{BackupDatabase, EngineFault, make_plain};

use super::choice::choose;
use super::database_file::DatabaseFile;
use super::store::Store;
use crate::App;
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;
use crate::new_file::{PartialFile, Target};
use crate::output::short_time;

/// Runs the command.
pub async fn run(
    app: &mut App,
    store: &Store,
    file: &Path,
    from: Option<String>,
    force: bool,
) -> Result<()> {
    let missing = || CliError::Usage("name the namespace to extract with --namespace".into());
    let name = app.global.namespace.as_deref().ok_or_else(missing)?;
    let name = Namespace::parse(name).map_err(|error| CliError::Usage(error.to_string()))?;
    if file
        .extension()
        .is_some_and(|it| it.eq_ignore_ascii_case("sql"))
    {
        return Err(CliError::Usage(
            "this command writes an SQLite file, not an SQL dump: choose a name such as shop.db"
                .into(),
        ));
    }
    let target = Target::check(file, force, "shop.db")?.private();
    let (backup, _) = choose(app, store, from, Some(name.as_str()))?;
    app.out.progress(format_args!(
        "Extracting {name} as of {}, from the backup {}",
        short_time(backup.copy_of(&name).copied_at),
        backup.name
    ));
    let owner = format!("the database of namespace {name}");
    let chunks = backup.chunks_of(&name).unwrap_or_default();
    let copy: NamespaceBackup = store.get_record(chunks, &owner)?;
    let extract = async {
        let database = DatabaseFile::decrypt(store, &copy.database, &owner).await?;
        let strip = |path: &Path| {
            drop(BackupDatabase::open(path)?);
            make_plain(path).map_err(|error| EngineFault::Io(error.to_string()).into())
        };
        let bytes = database.run_sql(strip).await?;
        let (partial, mut writer) = PartialFile::create(&target, "part")?;
        File::open(database.path())
            .and_then(|mut reader| std::io::copy(&mut reader, &mut writer))
            .map_err(CliError::file("cannot write", file))?;
        partial.publish(&target).map(|()| bytes)
    };
    // On an interrupt, dropping the future deletes the decrypted database.
    let mut interrupt = Interrupt::new()?;
    let bytes = interrupt
        .run_with_note(extract, "no file was written")
        .await?;
    app.out.wrote_file(file, bytes)
}
