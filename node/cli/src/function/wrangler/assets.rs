//! Reads the section `assets`, or the output directory and `_routes.json` of a Pages project.

use std::path::{Path, PathBuf};

use orama_proto::asset_routing::AssetRouting;
use serde::Deserialize;

use super::Config;
use super::settings::WorkerFirst;
use crate::error::{CliError, Result};
use crate::function::project::read_text;

const PAGES_DIRECTORY: &str = "pages_build_output_dir";
/// The compatibility date from which `assets_navigation_prefers_asset_serving` is the default.
const NAVIGATION_DATE: &str = "2025-04-01";

#[derive(Deserialize)]
struct PagesRoutes {
    include: Vec<String>,
    #[serde(default)]
    exclude: Vec<String>,
}

pub fn are_declared(config: &Config) -> bool {
    config.is_pages() || config.settings.assets.is_some()
}

/// The directory of the assets, which must have been built.
pub fn directory(config: &Config) -> Result<PathBuf> {
    let key = if config.is_pages() {
        PAGES_DIRECTORY
    } else if config.settings.site.is_some() {
        "site.bucket"
    } else {
        "assets.directory"
    };
    let dir = config
        .pages_dir()
        .or_else(|| config.assets_dir())
        .filter(|dir| dir.is_dir());
    dir.ok_or_else(|| config.invalid(key, "there is no such directory; build the project first"))
}

/// The patterns of the server code that frameworks write among their static assets.
pub const SERVER_CODE: [&str; 3] = ["/_worker.js", "/_worker.js.map", "/_worker.bundle"];

/// Patterns of files that are never published. The directory may be the project itself.
pub fn hidden(config: &Config) -> Vec<&str> {
    let mut patterns = vec![
        "/function.yaml",
        "/wrangler.{toml,json,jsonc}",
        // Rules apply even if `.assetsignore` lists them, as SvelteKit's does. Nodes do not serve them.
        "!/_headers",
        "!/_redirects",
    ];
    patterns.extend(SERVER_CODE);
    if let Some(site) = &config.settings.site {
        patterns.extend(site.exclude.iter().map(String::as_str));
        patterns.push("node_modules");
    }
    if config.is_pages() {
        patterns.extend(["/_routes.json", "/functions", "node_modules"]);
    }
    patterns
}

pub fn routing(config: &Config) -> Result<Option<AssetRouting>> {
    let settings = &config.settings;
    let assets = settings.assets.clone().unwrap_or_default();
    let run_worker_first = match (config.pages_dir(), assets.run_worker_first) {
        (Some(dir), _) => pages_routes(config, &dir)?,
        _ if settings.main.is_none() => vec!["!/*".into()],
        (_, Some(WorkerFirst::Always(true))) => vec!["/*".into()],
        (_, Some(WorkerFirst::Patterns(patterns))) => patterns,
        (_, Some(WorkerFirst::Always(false)) | None) => Vec::new(),
    };
    let has_flag = |name: &str| settings.has_flag(name);
    let is_recent = settings.compatibility_date.as_deref() >= Some(NAVIGATION_DATE);
    let routing = AssetRouting {
        html_handling: assets.html_handling,
        not_found_handling: assets.not_found_handling,
        run_worker_first,
        navigation_prefers_assets: has_flag("assets_navigation_prefers_asset_serving")
            || is_recent && !has_flag("assets_navigation_has_no_effect"),
        pages_project: config.is_pages(),
    };
    routing
        .validate()
        .map_err(|error| config.invalid("assets", error.message))?;
    Ok(are_declared(config).then_some(routing))
}

/// Without `_routes.json`, a project's code gets every request, and passes it on to `env.ASSETS` if it has no route.
fn pages_routes(config: &Config, dir: &Path) -> Result<Vec<String>> {
    let file = dir.join("_routes.json");
    if !file.is_file() {
        let code = [
            dir.join("_worker.js"),
            config.path("functions"),
            config.path("_worker.bundle"),
        ];
        let is_static = dir.is_dir() && !code.iter().any(|path| path.exists());
        return Ok(Vec::from_iter((!is_static).then(|| "/*".into())));
    }
    let routes: PagesRoutes = serde_json::from_str(&read_text(&file)?)
        .map_err(|error| CliError::in_file(&file, error))?;
    let excluded = routes.exclude.iter().map(|pattern| format!("!{pattern}"));
    Ok(excluded.chain(routes.include).collect())
}
