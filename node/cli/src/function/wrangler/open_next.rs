//! Prepares the caches of a Next.js application before it is published, as `opennextjs-cloudflare deploy` does.

use std::fs;
use std::path::Path;

use orama_proto::api::kv_and_r2::{Store, StoreKind};
use serde_json::{Value, json};

use super::bindings::{kv_stores, r2_stores};
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::function::project::Project;
use crate::kv_and_r2::import_missing;
use crate::output::Output;

/// `build/esbuild/open-next.mjs` writes the prerendered entries here, in a folder with the build's id.
const ENTRIES: &str = ".wrangler/orama/next-cache/incremental-cache";
const DEFAULT_PREFIX: &str = "incremental-cache";
const TAG_BINDING: &str = "NEXT_TAG_CACHE_D1";
/// Each query fails if its change is needed. Older versions of OpenNext have only the first two columns.
const TAG_SCHEMA: [(&str, &str); 3] = [
    (
        "SELECT tag FROM revalidations LIMIT 0",
        "CREATE TABLE IF NOT EXISTS revalidations (tag TEXT NOT NULL UNIQUE ON CONFLICT REPLACE, \
         revalidatedAt INTEGER NOT NULL, stale INTEGER, expire INTEGER)",
    ),
    (
        "SELECT stale FROM revalidations LIMIT 0",
        "ALTER TABLE revalidations ADD COLUMN stale INTEGER",
    ),
    (
        "SELECT expire FROM revalidations LIMIT 0",
        "ALTER TABLE revalidations ADD COLUMN expire INTEGER",
    ),
];

/// A failure is only a warning, because neither a key that may only deploy nor a full store must block a release.
pub async fn prepare_caches(client: &Client, project: &Project, out: &mut Output) {
    let Some(config) = &project.wrangler else {
        return;
    };
    let has_tags = config
        .settings
        .d1_databases
        .iter()
        .any(|it| it.binding == TAG_BINDING);
    if has_tags && let Err(error) = create_tag_table(client).await {
        out.warn(format_args!(
            "cannot prepare the table `revalidations`, without which revalidateTag has no effect: {error}"
        ));
    }
    for (binding, name) in r2_stores(config).into_iter().chain(kv_stores(config)) {
        let (kind, variable) = match binding.as_str() {
            "NEXT_INC_CACHE_R2_BUCKET" => (StoreKind::R2, "NEXT_INC_CACHE_R2_PREFIX"),
            "NEXT_INC_CACHE_KV" => (StoreKind::Kv, "NEXT_INC_CACHE_KV_PREFIX"),
            _ => continue,
        };
        let own = project
            .manifest
            .spec
            .env_vars
            .get(variable)
            .map(String::as_str);
        let prefix = own.or(config.settings.vars.get(variable).and_then(Value::as_str));
        let store = Store { kind, name };
        match add_entries(client, &store, &project.dir.join(ENTRIES), prefix.unwrap_or(DEFAULT_PREFIX)).await {
            Ok(count) => out.progress(format_args!("  prerendered entries added to {binding}: {count}")),
            Err(error) => out.warn(format_args!(
                "cannot add the prerendered pages to {binding}, so their first request renders them: {error}"
            )),
        }
    }
}

async fn create_tag_table(client: &Client) -> Result<()> {
    for (query, change) in TAG_SCHEMA {
        if client
            .post(&["rqlite", "query"], &json!({ "sql": query }))
            .await
            .is_err()
        {
            client
                .post(&["rqlite", "exec"], &json!({ "sql": change }))
                .await?;
        }
    }
    Ok(())
}

async fn add_entries(client: &Client, store: &Store, dir: &Path, prefix: &str) -> Result<usize> {
    let mut count = 0;
    for build in fs::read_dir(dir).map_err(CliError::file("cannot read", dir))? {
        let build = build.map_err(CliError::file("cannot read", dir))?;
        let mut prefix = format!("{prefix}/{}/", build.file_name().display());
        while prefix.contains("//") {
            prefix = prefix.replace("//", "/");
        }
        count += import_missing(client, store, &build.path(), &prefix).await?;
    }
    Ok(count)
}
