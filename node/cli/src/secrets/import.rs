//! `orama secrets import`: sets the secrets of a dotenv file, such as Wrangler's `.dev.vars`.

use std::path::{Path, PathBuf};

use encoding_rs::Encoding;
use orama_proto::api::SecretList;
use serde_json::json;

use super::dotenv::{DEV_VARS, Dialect, read};
use crate::App;
use crate::error::{CliError, Result};
use crate::function::wrangler::Config;
use crate::text::with_encoding_hint;

/// In a `.env` file, names with these prefixes usually hold an operator's credentials.
const TOOL_PREFIXES: [&str; 2] = ["ORAMA_", "CLOUDFLARE_"];

/// What happens to a secret that is set already. Its value cannot be compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    Fail,
    Overwrite,
    Skip,
}

pub async fn run(
    app: &mut App,
    file: Option<PathBuf>,
    on_existing: Existing,
    encoding: &'static Encoding,
) -> Result<()> {
    let target = app.target()?;
    let is_development = target.is_development();
    let environment = target.environment;
    let config = match Config::find_original(Path::new("."), environment.as_deref()) {
        // A named file does not depend on the configuration.
        Err(_) if file.is_some() => None,
        config => config?,
    };
    let settings = config.as_ref().map(|config| &config.settings);
    let is_variable = |name: &str| settings.is_some_and(|it| it.vars.contains_key(name));
    let is_hyperdrive =
        |name: &str| settings.is_some_and(|it| it.hyperdrive.iter().any(|it| it.binding == name));
    let is_chosen_by_wrangler = file.is_none();
    let files = match file {
        Some(file) => vec![file],
        None => {
            let files = wranglers_files(Path::new(""), environment.as_deref(), config.is_some());
            if let [file] = &files[..]
                && !file.exists()
            {
                return Err(CliError::Usage(format!(
                    "there is no {DEV_VARS} here; name the file to import"
                )));
            }
            if is_development {
                files
            } else {
                without_development_files(files)?
            }
        }
    };
    let from_dot_env = is_chosen_by_wrangler && files.iter().all(|it| is_dot_env(it));
    let required = settings
        .map(|it| &it.secrets.required)
        .filter(|names| is_chosen_by_wrangler && !names.is_empty());
    let secrets = read(&files, encoding, with_encoding_hint, Dialect::Unknown)?;
    let client = app.client()?;
    let existing: SecretList = client.get(&["functions", "secrets"], &[]).await?.parse()?;
    let mut imported = Vec::new();
    let mut skipped = Vec::new();
    for (name, value) in &secrets {
        let reason = if value.is_empty() {
            "its value is empty"
        } else if required.is_some_and(|names| !names.contains(name))
            && !is_variable(name)
            && !is_hyperdrive(name)
        {
            "it is in neither secrets.required nor vars"
        } else if from_dot_env
            && required.is_none()
            && TOOL_PREFIXES.iter().any(|it| name.starts_with(it))
        {
            "it configures a tool; name the file to import it"
        } else if from_dot_env && value.contains('$') {
            return Err(CliError::Failed(format!(
                "Wrangler would expand the $ in {name}; nothing was imported. Name the file to import it as written"
            )));
        } else if on_existing == Existing::Skip && existing.secrets.contains(name) {
            "it is set already"
        } else {
            imported.push(name);
            continue;
        };
        app.out.warn(format_args!("skipped {name}: {reason}"));
        skipped.push(name);
    }
    let set_already = imported
        .iter()
        .filter(|name| existing.secrets.contains(name));
    let set_already = Vec::from_iter(set_already.map(|name| name.as_str())).join(", ");
    if on_existing == Existing::Fail && !set_already.is_empty() {
        return Err(CliError::Failed(format!(
            "set already: {set_already}; nothing was imported. Add --overwrite to replace them, or --skip-existing to keep them"
        )));
    }
    for name in &imported {
        super::set(&client, name, &secrets[*name]).await?;
    }
    let overridden = Vec::from_iter(imported.iter().filter(|name| is_variable(name)));
    let files = Vec::from_iter(files.iter().map(|file| file.display().to_string()));
    let mut text = format!(
        "Imported {} secret(s) from {}.",
        imported.len(),
        files.join(", ")
    );
    for name in &imported {
        text += &format!("\n  {name}");
        if is_variable(name) {
            text += " (overrides the variable in `vars`)";
        }
    }
    let json =
        json!({"files": files, "imported": imported, "skipped": skipped, "overridden": overridden});
    app.out.value_or_line(&json, text)
}

/// Keeps the files that are named for the environment. The others hold a developer's keys.
fn without_development_files(mut files: Vec<PathBuf>) -> Result<Vec<PathBuf>> {
    files.retain(|file| {
        ![DEV_VARS, ".env", ".env.local"]
            .map(Path::new)
            .contains(&file.as_path())
    });
    if files.is_empty() {
        return Err(CliError::Failed(format!(
            "there is no {DEV_VARS}.ENVIRONMENT for this environment, and {DEV_VARS} and .env are only for development; \
             name the file to import"
        )));
    }
    Ok(files)
}

/// The files that `wrangler dev` would load. Only a Worker falls back to `.env` files, since in other projects those
/// usually hold the settings of tools.
pub(super) fn wranglers_files(
    dir: &Path,
    environment: Option<&str>,
    is_worker: bool,
) -> Vec<PathBuf> {
    let named = std::env::var("CLOUDFLARE_ENV").ok();
    let environment = named.as_deref().filter(|it| !it.is_empty()).or(environment);
    let existing = |name: &str| Some(dir.join(name)).filter(|file| file.is_file());
    let own = environment.and_then(|name| existing(&format!("{DEV_VARS}.{name}")));
    let mut files = Vec::from_iter(own.or_else(|| existing(DEV_VARS)));
    if files.is_empty() && is_worker {
        let own = environment.map(|name| format!(".env.{name}"));
        for name in std::iter::once(".env").chain(own.as_deref()) {
            files.extend(existing(name));
            files.extend(existing(&format!("{name}.local")));
        }
        // The environment `local` names `.env.local` a second time.
        files.dedup();
    }
    if files.is_empty() {
        // Reading it reports that it is missing.
        files.push(dir.join(DEV_VARS));
    }
    files
}

fn is_dot_env(file: &Path) -> bool {
    file.to_string_lossy().starts_with(".env")
}
