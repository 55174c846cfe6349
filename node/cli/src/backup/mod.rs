//! `orama backup …` and `orama restore`: back up a cluster to a directory or S3 bucket, and restore it.

mod archives;
mod aws_settings;
mod backend;
mod bucket;
mod bucket_lock;
mod catalog;
mod choice;
mod chunks;
mod classes;
mod database_file;
mod details;
mod extract;
mod forget;
mod key;
mod key_check;
mod list;
mod prune;
mod references;
mod restore;
mod retention;
mod retry;
mod store;
mod take;
mod uploads;
mod verify;
mod window;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use orama_proto::api::{NamespaceList, NamespaceState};
use orama_proto::backup::{BACKUP_VERSION, Manifest};
use orama_proto::{NameError, Namespace, record};
use reqwest::Method;
use serde::Serialize;

use self::backend::Access;
use self::key::BackupKey;
use self::retention::Retention;
use self::store::Store;
use super::App;
use super::client::{Client, Response};
use super::error::{CliError, Result};

/// The header with the key that wraps other keys in requests and responses.
const KEY_HEADER: &str = "orama-backup-key";
/// The timeout of a request with a database, a file or all metadata of a namespace.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5 * 3600);

/// The file that marks a directory or prefix with backups, and the directory of their manifests.
const KEY_CHECK_FILE: &str = "orama-backup";
/// The command that writes holds this file.
const LOCK_FILE: &str = "lock";
const BACKUPS_DIR: &str = "backups";

/// Names the platform's database in messages.
const PLATFORM_DATABASE: &str = "the database of usage and the audit log";

/// `orama backup …`
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, arg_required_else_help = true)]
pub struct BackupArgs {
    /// The backup destination: a directory, which is created if needed, or s3://BUCKET/PREFIX
    #[arg(required = true)]
    dir: Option<PathBuf>,
    /// Afterwards, prune as `orama backup prune --keep N` does, also if the backup is partial
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// With --keep, also keep the last backup of each of the last N days (UTC) that have one
    #[arg(long, value_name = "N", requires = "keep")]
    keep_daily: Option<u32>,
    #[command(subcommand)]
    command: Option<BackupCommand>,
}

/// Commands for existing backups.
#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// List the backups
    #[command(visible_alias = "ls")]
    List {
        /// The directory or bucket
        dir: PathBuf,
    },
    /// Check that the backups can be restored, and report damaged or missing data
    Verify {
        /// The directory or bucket
        dir: PathBuf,
        /// The backup to verify, from `orama backup list` [default: all]
        #[arg(long, value_name = "BACKUP")]
        from: Option<String>,
    },
    /// Write the database of the namespace given by --namespace as an SQLite file; needs no cluster
    Extract {
        /// The directory or bucket
        dir: PathBuf,
        /// The file to write
        file: PathBuf,
        /// The backup to read, from `orama backup list` [default: the newest]
        #[arg(long, value_name = "BACKUP")]
        from: Option<String>,
        /// Replace an existing file
        #[arg(long, short)]
        force: bool,
    },
    /// Delete old backups and the data that only they reference
    ///
    /// With --namespace, deletes only backups that were taken with the same --namespace.
    Prune {
        /// The directory or bucket
        dir: PathBuf,
        /// Keep the N newest full-cluster backups, and all namespace backups taken since the oldest of them
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
        keep: u32,
        /// Also keep the last backup of each of the last N days (UTC) that have one
        #[arg(long, value_name = "N")]
        keep_daily: Option<u32>,
        /// Count the backups of all clusters together; by default, each cluster keeps its N newest
        #[arg(long)]
        all_clusters: bool,
    },
    /// Remove the namespace given by --namespace from all backups, with the data that only it references
    ///
    /// Its audit and usage records stay. If the command is interrupted, run it again.
    Forget {
        /// The directory or bucket
        dir: PathBuf,
        /// Do not ask for confirmation
        #[arg(long, short)]
        force: bool,
    },
}

/// `orama restore …`
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The directory or bucket with the backup
    dir: PathBuf,
    /// The backup to restore, from `orama backup list` [default: the newest]
    #[arg(long, value_name = "BACKUP")]
    from: Option<String>,
    /// Restore the namespace given by --namespace under this new name; the copy accepts only its new API key until
    /// it is resumed
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Share no API key or signing key with the cluster that was backed up, and print new API keys; for drills
    #[arg(long)]
    new_keys: bool,
}

/// Runs `orama backup …`.
pub async fn run(app: &mut App, args: BackupArgs) -> Result<()> {
    let key = BackupKey::from_variables(&app.vars)?;
    let Some(command) = args.command else {
        let missing = || CliError::Usage("name a directory for the backup".into());
        let dir = args.dir.ok_or_else(missing)?;
        let retention = args
            .keep
            .map(|keep| retention(keep, args.keep_daily, false));
        return take::run(app, &Store::create(&dir, key)?, &dir, retention).await;
    };
    let access = match command {
        BackupCommand::List { .. }
        | BackupCommand::Verify { .. }
        | BackupCommand::Extract { .. } => Access::Read,
        BackupCommand::Prune { .. } | BackupCommand::Forget { .. } => Access::Delete,
    };
    let open = |dir: PathBuf| Store::open(&dir, key, access);
    match command {
        BackupCommand::List { dir } => list::run(app, &open(dir)?),
        BackupCommand::Verify { dir, from } => verify::run(app, &open(dir)?, from).await,
        BackupCommand::Extract {
            dir,
            file,
            from,
            force,
        } => extract::run(app, &open(dir)?, &file, from, force).await,
        BackupCommand::Prune {
            dir,
            keep,
            keep_daily,
            all_clusters,
        } => prune::run(app, &open(dir)?, retention(keep, keep_daily, all_clusters)),
        BackupCommand::Forget { dir, force } => forget::run(app, &open(dir)?, force).await,
    }
}

fn retention(keep: u32, keep_daily: Option<u32>, all_clusters: bool) -> Retention {
    Retention {
        keep: keep as usize,
        keep_daily: keep_daily.unwrap_or(0) as usize,
        all_clusters,
    }
}

/// Runs `orama restore`.
pub async fn restore(app: &mut App, args: RestoreArgs) -> Result<()> {
    let store = Store::open(
        &args.dir,
        BackupKey::from_variables(&app.vars)?,
        Access::Read,
    )?;
    restore::run(app, store, args).await
}

/// Sends a record. A header carries the wrapping key, so that the node can decrypt the keys in the record.
async fn send<T: Serialize>(
    client: &Client,
    store: &Store,
    path: &[&str],
    query: &[(&str, &str)],
    value: &T,
) -> Result<Response> {
    let body = record::encode(BACKUP_VERSION, value)
        .map_err(|error| CliError::Failed(format!("a record cannot be sent: {error}")))?;
    let request = client
        .build_request(Method::POST, path, query)?
        .header(KEY_HEADER, store.key().header()?);
    client
        .send(request.timeout(TRANSFER_TIMEOUT).body(body))
        .await
}

async fn namespace_states(client: &Client) -> Result<BTreeMap<Namespace, NamespaceState>> {
    let response = client.get(&["admin", "namespaces"], &[]).await?;
    let list: NamespaceList = response.parse()?;
    let parsed: Result<_, NameError> = list
        .namespaces
        .iter()
        .map(|namespace| Ok((Namespace::parse(&namespace.name)?, namespace.state)))
        .collect();
    parsed.map_err(|error| CliError::Failed(error.to_string()))
}

/// Whether a backup contains a namespace.
fn contains(manifest: &Manifest, namespace: &str) -> bool {
    namespace_names(manifest).any(|name| name == namespace)
}

fn namespace_names(manifest: &Manifest) -> impl Iterator<Item = &str> {
    manifest.namespaces.iter().map(|(name, _)| name.as_str())
}
