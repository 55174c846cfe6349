//! Keeps the secrets of `orama dev`'s node in step with `.dev.vars`.
//!
//! The CLI's directory has a record for each revision of a secret that was loaded here. A secret without one was set
//! explicitly, and is never changed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use encoding_rs::UTF_8;
use orama_proto::ContentId;
use orama_proto::api::SecretList;
use zeroize::Zeroizing;

use super::dotenv::{Dialect, read};
use super::import::wranglers_files;
use crate::App;
use crate::client::Client;
use crate::error::Result;
use crate::new_file::write_with_parents;

/// `None` unless the node is one of `orama dev`.
async fn revisions(client: &Client) -> Result<Option<BTreeMap<String, String>>> {
    let response = client
        .get(&["functions", "secrets"], &[("revisions", "1")])
        .await?;
    Ok(response.parse::<SecretList>()?.revisions)
}

/// A record names its revision only by a hash, so a value cannot be guessed from it.
fn fingerprint(revision: &str, value: &str) -> String {
    ContentId::of(Zeroizing::new(format!("{revision}\n{value}")).as_bytes()).to_string()
}

/// Loads the files of the Workers in `dirs`, of which later ones take precedence.
pub async fn load(app: &mut App, client: &Client, dirs: &[&Path]) -> Result<()> {
    let Some(existing) = revisions(client).await? else {
        return Ok(());
    };
    let environment = app.target()?.environment;
    let files = dirs
        .iter()
        .flat_map(|dir| wranglers_files(dir, environment.as_deref(), false));
    let mut wanted = BTreeMap::new();
    for file in files.filter(|file| file.is_file()) {
        // Wrangler skips a line that it cannot read, so the project must still be deployed.
        let Ok(secrets) = read(&[file], UTF_8, ToString::to_string, Dialect::Wrangler)
            .inspect_err(|error| app.out.warn(error))
        else {
            return Ok(());
        };
        for (name, value) in secrets {
            if wanted.get(&name).is_some_and(|other| *other != value) {
                app.out.warn(format_args!(
                    "the Workers' .dev.vars differ in {name}, but a namespace has one value"
                ));
            }
            wanted.insert(name, value);
        }
    }
    wanted.retain(|_, value| !value.is_empty());
    let records = app.home.path().join("dev-vars");
    let record_of = |revision: &str| records.join(fingerprint(revision, ""));

    let mut outdated = Vec::new();
    for (name, revision) in &existing {
        let record = record_of(revision);
        match (fs::read_to_string(&record), wanted.get(name)) {
            (Ok(loaded), Some(value)) if loaded == fingerprint(revision, value) => {
                _ = wanted.remove(name)
            }
            (Ok(_), Some(_)) => outdated.push(record),
            (Ok(_), None) => {
                client.delete(&["functions", "secrets", name]).await?;
                app.out.progress(format_args!(
                    "Removed {name}, which .dev.vars no longer has."
                ));
                outdated.push(record);
            }
            (Err(_), Some(_)) => {
                wanted.remove(name);
                let orama = app.orama();
                app.out.warn(format_args!(
                    "{name} was set explicitly, so .dev.vars does not apply to it until `{orama} secrets delete {name}`"
                ));
            }
            (Err(_), None) => {}
        }
    }
    for (name, value) in &wanted {
        super::set(client, name, value).await?;
        if let Some(revision) = revisions(client).await?.unwrap_or_default().get(name) {
            write_with_parents(&record_of(revision), fingerprint(revision, value))?;
        }
    }
    for record in outdated {
        // A record that stays matches no secret.
        let _ = fs::remove_file(record);
    }
    if !wanted.is_empty() {
        let names = Vec::from_iter(wanted.into_keys()).join(", ");
        app.out
            .progress(format_args!("Loaded from .dev.vars: {names}"));
    }
    Ok(())
}
