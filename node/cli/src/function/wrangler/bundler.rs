//! The option `wrangler` of `bundle.mjs`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Serialize;

use super::Config;
use super::settings::{ModuleKind, Rule};

/// All paths are absolute. An absent option is left out, because esbuild rejects null.
#[derive(Serialize)]
pub struct Options<'a> {
    config_dir: Option<String>,
    alias: &'a BTreeMap<String, String>,
    define: &'a BTreeMap<String, String>,
    rules: Vec<Rule>,
    no_bundle: bool,
    keep_names: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tsconfig: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    jsx_factory: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    jsx_fragment: Option<&'a str>,
    module_root: Option<String>,
    is_pages: bool,
}

pub fn options(config: &Config) -> Options<'_> {
    let settings = &config.settings;
    let absolute = |path: PathBuf| {
        let path = std::path::absolute(path).ok()?;
        Some(path.to_string_lossy().into_owned())
    };
    let tsconfig = settings.tsconfig.as_ref().map(|path| config.path(path));
    let mut rules = settings.rules.clone();
    if config.is_pages() {
        rules.push(Rule {
            kind: ModuleKind::EsModule,
            globs: vec!["**/*.js".to_owned(), "**/*.mjs".to_owned()],
        });
    }
    Options {
        config_dir: absolute(config.path(".")),
        alias: &settings.alias,
        define: &settings.define,
        rules,
        no_bundle: settings.no_bundle,
        keep_names: settings.keep_names,
        tsconfig: tsconfig.and_then(absolute),
        jsx_factory: settings.jsx_factory.as_deref(),
        jsx_fragment: settings.jsx_fragment.as_deref(),
        module_root: module_root(config).and_then(absolute),
        is_pages: config.is_pages(),
    }
}

/// The directory whose files Wrangler deploys as modules even if nothing imports them by name.
pub fn module_root(config: &Config) -> Option<PathBuf> {
    let settings = &config.settings;
    if let Some(output) = config.pages_dir() {
        return Some(output.join("_worker.js")).filter(|worker| worker.is_dir());
    }
    if !settings
        .find_additional_modules
        .unwrap_or(settings.no_bundle)
    {
        return None;
    }
    match &settings.base_dir {
        Some(dir) => Some(config.path(dir)),
        None => Some(config.main()?.with_file_name(".")),
    }
}
