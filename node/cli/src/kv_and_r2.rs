//! `orama kv …` and `orama r2 …`: the entries of KV namespaces and R2 buckets.

mod entry;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use orama_proto::Timestamp;
use orama_proto::api::kv_and_r2::{ObjectInfo, ObjectPage, Store, StoreKind, StoreList};
use serde_json::json;

use self::entry::Entry;
use self::upload::put_all;
use crate::App;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::function::project::Project;
use crate::function::wrangler::bindings;
use crate::output::{last_used, printable};
use crate::storage::TRANSFER_TIMEOUT;
use crate::table::Table;

const VALUE_PATH: &[&str] = &["objects", "value"];

#[derive(Debug, Args)]
pub struct Key {
    /// The `id` of a KV namespace, a `bucket_name`, or in a Wrangler project the name of a binding
    store: String,
    /// The key
    key: String,
}

#[derive(Debug, Subcommand)]
pub enum ObjectCommand {
    /// List the keys of a store, or without STORE the stores
    #[command(visible_alias = "ls")]
    List {
        /// The `id` of a KV namespace, a `bucket_name`, or in a Wrangler project the name of a binding
        store: Option<String>,
        /// List only keys that start with this
        prefix: Option<String>,
    },
    /// Write a value to stdout
    Get(Key),
    /// Set a key
    Put {
        #[command(flatten)]
        at: Key,
        /// The text, or @FILE
        #[arg(allow_negative_numbers = true)]
        value: String,
    },
    /// Delete a key
    #[command(visible_alias = "rm")]
    Delete(Key),
    /// Set many keys; an interrupted import can be repeated
    Import {
        /// The `id` of a KV namespace, a `bucket_name`, or in a Wrangler project the name of a binding
        store: String,
        /// A folder with a file for each key, or for KV a JSON file of `wrangler kv bulk`
        path: PathBuf,
        /// The encoding of a JSON file
        #[command(flatten)]
        encoding: crate::args::EncodingArgs,
    },
}

pub async fn run(app: &mut App, kind: StoreKind, command: ObjectCommand) -> Result<()> {
    let client = app.client()?;
    let bound = bound_stores(app, kind)?;
    let name = |store: String| {
        // A store's own name takes precedence over a binding's.
        let is_store = bound.values().any(|it| *it == store);
        let resolved = bound.get(&store).filter(|_| !is_store);
        let name = resolved.cloned().unwrap_or(store);
        Store { kind, name }.to_string()
    };
    let (store, entries) = match command {
        ObjectCommand::List { store, prefix } => {
            if let Some(store) = store {
                return list(app, &name(store), &prefix.unwrap_or_default()).await;
            }
            let StoreList { stores, .. } =
                client.get(&["objects", "stores"], &[]).await?.parse()?;
            let stores: Vec<String> = stores
                .iter()
                .filter_map(|store| store.parse::<Store>().ok())
                .filter(|store| store.kind == kind)
                .map(|store| store.name)
                .collect();
            let lines = printable(&stores.join("\n"));
            return app.out.value_or_line(&json!({ "stores": stores }), lines);
        }
        ObjectCommand::Get(Key { store, key }) => {
            let query = [("store", &*name(store)), ("key", &*key)];
            let mut to = std::io::stdout();
            let file = Path::new("stdout");
            let get = client.download(VALUE_PATH, &query, &mut to, file, TRANSFER_TIMEOUT);
            return get.await.map(drop);
        }
        ObjectCommand::Delete(Key { store, key }) => {
            let query = [("store", &*name(store)), ("key", &*key)];
            let response = client.delete_with_query(VALUE_PATH, &query).await?;
            return app.out.body_or_line(&response, "Deleted.");
        }
        ObjectCommand::Put { at, value } => {
            let entry = match value.strip_prefix('@') {
                Some(file) => Entry::of_file(kind, at.key, Path::new(file))?,
                None => Entry::new(at.key, value.into()),
            };
            (name(at.store), vec![entry])
        }
        ObjectCommand::Import {
            store,
            path,
            encoding,
        } => {
            if kind == StoreKind::Kv && !path.is_dir() {
                (name(store), entry::read_bulk_file(&path, encoding.get())?)
            } else {
                (name(store), entry::read_folder(kind, &path, "")?)
            }
        }
    };
    entries.iter().try_for_each(|entry| entry.check(kind))?;
    put_all(&client, &store, &entries).await?;
    let count = entries.len();
    let out = &mut app.out;
    out.value_or_line(&json!({ "stored": count }), format!("Keys stored: {count}"))
}

/// The store of each binding, if the working directory is in a Wrangler project.
fn bound_stores(app: &mut App, kind: StoreKind) -> Result<BTreeMap<String, String>> {
    let config =
        match Project::open_for_gateway(Path::new("."), app.target()?.environment.as_deref()) {
            Ok(project) => project.wrangler,
            Err(CliError::NotFound(_)) => None,
            Err(error) => return Err(error),
        };
    let Some(config) = config else {
        return Ok(BTreeMap::new());
    };
    let stores = match kind {
        StoreKind::Kv => bindings::kv_stores(&config),
        StoreKind::R2 | StoreKind::Uploads => bindings::r2_stores(&config),
    };
    Ok(BTreeMap::from_iter(stores))
}

/// Stores the files of a folder whose keys do not exist, and returns their number.
pub(crate) async fn import_missing(
    client: &Client,
    store: &Store,
    dir: &Path,
    prefix: &str,
) -> Result<usize> {
    let mut entries = entry::read_folder(store.kind, dir, prefix)?;
    let store = store.to_string();
    let existing = BTreeSet::from_iter(
        objects(client, &store, prefix)
            .await?
            .into_iter()
            .map(|it| it.key),
    );
    entries.retain(|entry| !existing.contains(&entry.key));
    put_all(client, &store, &entries).await?;
    Ok(entries.len())
}

async fn objects(client: &Client, store: &str, prefix: &str) -> Result<Vec<ObjectInfo>> {
    let mut objects = Vec::new();
    let mut cursor = None::<String>;
    loop {
        let mut query = vec![("store", store), ("prefix", prefix)];
        query.extend(cursor.as_deref().map(|cursor| ("cursor", cursor)));
        let page: ObjectPage = client.get(&["objects", "keys"], &query).await?.parse()?;
        objects.extend(page.objects);
        let Some(next) = page.cursor else { break };
        cursor = Some(next);
    }
    Ok(objects)
}

async fn list(app: &mut App, store: &str, prefix: &str) -> Result<()> {
    let objects = objects(&app.client()?, store, prefix).await?;
    if app.out.json() {
        return app.out.value(&json!({ "objects": objects }));
    }
    let time = |millis: Option<u64>| last_used(millis.map(|at| Timestamp(at.saturating_mul(1000))));
    let mut table = Table::new(&["KEY", "BYTES", "STORED", "EXPIRES"]);
    for object in objects {
        let stored = time(Some(object.uploaded));
        let expires = time(object.expires);
        table.row([object.key, object.size.to_string(), stored, expires]);
    }
    app.out.table(&table, "No keys.")
}
