//! Reads the section `assets`, or the output directory and `_routes.json` of a Pages project.

use std::path::{Path, PathBuf};

use orama_proto::asset_routing::AssetRouting;
use serde::Deserialize;

use super::Config;
use crate::error::{CliError, Result};
use crate::function::project::read_text;

const PAGES_DIRECTORY: &str = "pages_build_output_dir";
const WORKER_FIRST: &str = "assets.run_worker_first";
/// The compatibility date from which `assets_navigation_prefers_asset_serving` is the default.
const NAVIGATION_DATE: &str = "2025-04-01";

#[derive(Deserialize)]
struct PagesRoutes {
    include: Vec<String>,
    #[serde(default)]
    exclude: Vec<String>,
}

pub fn are_declared(config: &Config) -> bool {
    config.is_pages() || config.has("assets")
}

/// The directory of the assets, which must have been built.
pub fn directory(config: &Config) -> Result<PathBuf> {
    let key = if config.is_pages() {
        PAGES_DIRECTORY
    } else {
        "assets.directory"
    };
    let dir = config.path_at(key).filter(|dir| dir.is_dir());
    dir.ok_or_else(|| config.invalid(key, "there is no such directory; build the project first"))
}

/// Patterns of files that are never published. The directory may be the project itself.
pub fn hidden(config: &Config) -> Vec<&'static str> {
    let mut patterns = vec![
        "/_worker.js",
        "/_worker.js.map",
        "/_worker.bundle",
        "/function.yaml",
        "/wrangler.{toml,json,jsonc}",
        // Rules apply even if `.assetsignore` lists them, as SvelteKit's does. Nodes do not serve them.
        "!/_headers",
        "!/_redirects",
    ];
    if config.is_pages() {
        patterns.extend(["/_routes.json", "/functions", "node_modules"]);
    }
    patterns
}

pub fn routing(config: &Config) -> Result<Option<AssetRouting>> {
    if !matches!(&*config.get::<String>("assets.base_path")?, "" | "/") {
        return Err(config.invalid(
            "assets.base_path",
            "it is not supported; move the files into a folder of that name",
        ));
    }
    let is_first = config.value(WORKER_FIRST).as_bool();
    let run_worker_first = match (config.path_at(PAGES_DIRECTORY), is_first) {
        (Some(dir), _) => pages_routes(config, &dir)?,
        _ if !config.has("main") => vec!["!/*".into()],
        (_, Some(is_first)) => Vec::from_iter(is_first.then(|| "/*".into())),
        (_, None) => config.get(WORKER_FIRST)?,
    };
    let flags: Vec<String> = config.get("compatibility_flags")?;
    let has_flag = |name: &str| flags.iter().any(|flag| flag == name);
    let is_recent = config.value("compatibility_date").as_str() >= Some(NAVIGATION_DATE);
    let routing = AssetRouting {
        html_handling: config.get("assets.html_handling")?,
        not_found_handling: config.get("assets.not_found_handling")?,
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
