//! Unit tests of JavaScript projects: `orama function init-tests`, and the plugin that their Vitest configuration loads.

use std::fs;
use std::path::Path;

use orama_proto::manifest::FILE_NAME;
use serde_json::json;

use super::project::Project;
use super::wrangler::{self, bindings, d1};
use crate::App;
use crate::error::{CliError, Result};
use crate::new_file::write_with_parents;

pub const CONFIG: (&str, &str) = (
    "vitest.config.mjs",
    include_str!("scaffold/js/vitest.config.mjs"),
);
pub const PACKAGE: (&str, &str) = ("package.json", include_str!("scaffold/js/package.json.txt"));
/// The name of [`CONFIG`] in a project that already has a configuration for Vitest.
const SECOND_CONFIG: &str = "vitest.orama.config.mjs";
/// Node.js finds the project's Vitest from here, and no deploy, watcher or test run searches it.
const PLUGIN_DIR: &str = "node_modules/.cache/orama";
/// The rest of `orama.d.ts` declares the globals that `wrangler types` also declares.
const GLOBALS_HEADING: &str = "\n// The globals of Workers.";

/// Adds the missing files to an existing project, and updates its type declarations.
pub fn init(app: &mut App, dir: &Path) -> Result<()> {
    let dir = fs::canonicalize(dir).map_err(CliError::file("cannot open", dir))?;
    let config = config_name(&dir);
    let mut files = Vec::new();
    for (file, text) in [(config, CONFIG.1), PACKAGE] {
        if !dir.join(file).exists() {
            files.push((file, text));
        }
    }
    let declarations = match orama_js::DECLARATIONS.split_once(GLOBALS_HEADING) {
        Some((modules, _)) if wrangler::is_project(&dir) => modules,
        _ => orama_js::DECLARATIONS,
    };
    files.push(("orama.d.ts", declarations));
    for (file, text) in &files {
        write_with_parents(&dir.join(file), text)?;
    }
    let names = Vec::from_iter(files.iter().map(|(file, _)| *file));
    if app.out.json() {
        return app.out.value(&json!({ "files": names }));
    }
    app.out.line(format!("Wrote {}", names.join(", ")))?;
    app.out.line("")?;
    app.out.line("Next steps:")?;
    if dir.join("tsconfig.json").exists() {
        app.out
            .line("  Make sure that `include` in tsconfig.json covers orama.d.ts")?;
    }
    app.out.line("  npm install --save-dev vitest@4")?;
    app.out.line(format!("  npx vitest run --config {config}"))
}

/// Vitest reads `vite.config.*` only if there is no `vitest.config.*`, so a new [`CONFIG`] would replace either.
fn config_name(dir: &Path) -> &'static str {
    let existing = ["vitest", "vite"].into_iter().find_map(|tool| {
        let extensions = ["ts", "mts", "cts", "js", "mjs", "cjs"].into_iter();
        let mut files = extensions.map(|extension| dir.join(format!("{tool}.config.{extension}")));
        files.find_map(|file| fs::read_to_string(file).ok())
    });
    if existing.is_some_and(|text| !text.contains("vitest-plugin")) {
        SECOND_CONFIG
    } else {
        CONFIG.0
    }
}

/// Writes the plugin and the runtime, and prints the plugin's argument as JSON. `dir` may also be a directory of
/// several projects, which has no variables or bindings.
pub fn write_plugin(app: &mut App, dir: &Path) -> Result<()> {
    let dir = fs::canonicalize(dir).map_err(CliError::file("cannot open", dir))?;
    let mut migrations = dir.join("migrations");
    let mut vars = json!({});
    let mut declared = None;
    if dir.join(FILE_NAME).exists() || wrangler::is_project(&dir) {
        let project = Project::open_for_tests(&dir)?;
        vars = json!(project.manifest.spec.env_vars);
        if let Some(config) = &project.wrangler {
            declared = Some(bindings::declared(
                config,
                project.manifest.name.as_str(),
                &orama_js::Features::default(),
            )?);
            migrations = d1::migrations(&project)?.map_or(migrations, |source| source.dir);
        }
    }
    let has_migrations = fs::read_dir(migrations).is_ok_and(|mut entries| entries.next().is_some());
    let plugin_dir = dir.join(PLUGIN_DIR);
    for (file, text) in orama_js::vitest_files(declared.as_deref()) {
        let path = plugin_dir.join(file);
        // Another test run may be reading the file.
        if !fs::read_to_string(&path).is_ok_and(|existing| existing == text) {
            write_with_parents(&path, text)?;
        }
    }
    let binary = std::env::current_exe().map_err(CliError::file("cannot find", "orama"))?;
    app.out.value(&json!({
        "plugin": plugin_dir.join(orama_js::VITEST_PLUGIN).to_string_lossy(),
        "binary": binary.to_string_lossy(),
        "directory": dir.to_string_lossy(),
        "vars": vars,
        "hasMigrations": has_migrations,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_declarations_end_with_the_globals() {
        let (modules, globals) = orama_js::DECLARATIONS.split_once(GLOBALS_HEADING).unwrap();
        assert!(modules.contains("declare module \"orama/test\""));
        assert!(globals.contains("declare const WebSocketPair"));
    }

    #[test]
    fn an_existing_configuration_of_vite_or_vitest_stays_in_effect() {
        for file in ["vite.config.js", "vitest.config.ts"] {
            let dir = tempfile::tempdir().unwrap();
            assert_eq!(config_name(dir.path()), CONFIG.0);
            fs::write(dir.path().join(file), "export default {}").unwrap();
            assert_eq!(config_name(dir.path()), SECOND_CONFIG, "{file}");
        }
    }
}
