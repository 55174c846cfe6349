//! Workers Sites: the section `site`, as static assets that only the Worker serves.

use std::collections::BTreeMap;
use std::path::Path;

use orama_proto::ContentId;
use orama_proto::asset_routing::HtmlHandling;
use serde_json::json;

use super::Config;
use super::settings::{Assets, WorkerFirst};
use crate::error::{CliError, Result};
use crate::function::project::Project;
use crate::function::static_assets;

/// Sets `assets` and the default of `main`, if there is a site.
pub(super) fn apply(config: &mut Config) -> Result<()> {
    let Some(site) = &config.settings.site else {
        return Ok(());
    };
    if super::assets::are_declared(config) {
        return Err(config.invalid(
            "site",
            "it cannot be combined with 'assets' or a Pages project",
        ));
    }
    let entry = site.entry_point.as_deref().unwrap_or("workers-site");
    config
        .settings
        .main
        .get_or_insert_with(|| match Path::new(entry).extension() {
            Some(_) => entry.to_owned(),
            None => format!("{entry}/index.js"),
        });
    config.settings.assets = Some(Assets {
        directory: Some(site.bucket.clone()),
        html_handling: HtmlHandling::None,
        run_worker_first: Some(WorkerFirst::Always(true)),
        ..Assets::default()
    });
    Ok(())
}

/// The part of `declared.js` with the site's bindings. Handlers cache a file by its key, so that has its hash.
pub fn declarations(files: &BTreeMap<String, Vec<u8>>) -> String {
    let entries = files.iter().map(|(path, content)| {
        let hash = data_encoding::HEXLOWER.encode(&ContentId::of(content).digest()[..5]);
        json!([path, hash, content.len()])
    });
    let entries = json!(Vec::from_iter(entries));
    format!("import site from \"./bindings/site.js\";\nObject.assign(bindings, site({entries}));\n")
}

/// Rejects a module that has the names, hashes and sizes of other files than those that would be deployed with it.
pub fn check_module(project: &Project, module: &[u8]) -> Result<()> {
    if project
        .wrangler
        .as_ref()
        .is_none_or(|config| config.settings.site.is_none())
    {
        return Ok(());
    }
    let (_, files) = static_assets::read_files(project)?;
    if String::from_utf8_lossy(module).contains(&declarations(&files)) {
        return Ok(());
    }
    Err(CliError::Failed(
        "the files of 'site' have changed since the build; leave out --no-build".into(),
    ))
}
