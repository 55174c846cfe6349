//! Builds a function in JavaScript or TypeScript. The binary embeds the engine, so only a script that needs a
//! bundler needs other tools.

use std::fs;
use std::path::Path;

use orama_js::{Files, Script};
use orama_proto::limits::WASM_MAX_BYTES;
use tokio::process::Command;

use super::super::super::error::{CliError, Result};
use super::super::super::output::Output;
use super::super::super::prompt::file_bytes;
use super::super::project::Project;
use super::super::static_assets;
use super::super::wrangler::{OUTPUT_DIR, bindings, bundler, entry, site};
use super::{esbuild, run_compiler};

/// The output file of a `build.command` that runs a bundler.
pub const BUNDLE: &str = "function.bundle.js";
/// The bundle's source map, which maps errors to the original lines.
pub const SOURCE_MAP: &str = "function.bundle.js.map";
const NODE_ENV_FILE: &str = "function.node-env.js";
/// The modules of the runtime that use the global `Buffer`, which only a bundle has.
const NEED_BUFFER: [&str; 2] = ["node:crypto", "node:zlib"];

impl Files for Project {
    fn has(&self, name: &str) -> bool {
        Self::has(self, name)
    }

    fn read(&self, name: &str) -> Result<String, String> {
        let bytes = file_bytes(&self.dir.join(name), WASM_MAX_BYTES).map_err(|e| e.to_string())?;
        let text = crate::text::decode(&bytes).map_err(|e| format!("{name}: {e}"))?;
        Ok(text.into_owned())
    }
}

/// Writes the module for the script with the entry point `entry`, bundling it first if necessary.
pub async fn build(project: &Project, entry: &str, module: &Path, out: &mut Output) -> Result<()> {
    let reason = match Script::read(project, entry) {
        Ok(script) => match reason_to_bundle(project, &script) {
            Some(reason) => reason,
            None => return write(project, script, None, module),
        },
        Err(error) if error.needs_bundler() => error.to_string(),
        Err(error) => return Err(CliError::Build(error.to_string())),
    };
    bundle(project, entry, &reason, module, out).await
}

async fn bundle(
    project: &Project,
    entry: &str,
    reason: &str,
    module: &Path,
    out: &mut Output,
) -> Result<()> {
    out.progress("  with esbuild");
    let bundle = esbuild::bundle(project, entry, reason).await?;
    write(project, read_bundle(&bundle)?, Some(&bundle.map), module)
}

/// Runs a Wrangler project's build command, and writes its module.
pub async fn build_worker(project: &Project, module: &Path, out: &mut Output) -> Result<()> {
    let Some(config) = &project.wrangler else {
        return Ok(());
    };
    let file = config.file.display();
    let section = config.environment.as_deref();
    out.progress(format_args!(
        "  from {file} ({})",
        section.unwrap_or("top level")
    ));
    if let Some(line) = &project.manifest.build.command {
        out.progress(format_args!("  with build.command: {line}"));
        let mut command = Command::new("sh");
        command
            .arg("-c")
            .arg(super::on_save::with_project_tools(line));
        command.current_dir(project.dir.join(&config.settings.build.cwd));
        run_compiler(project, &mut command, "build.command").await?;
    }
    let entry = entry::prepare(&project.dir, config)?;
    // Wrangler always bundles. Without its packages, a script that needs no bundler can still be built.
    let can_bundle = is_installed(project, "wrangler") || is_installed(project, "esbuild");
    let settings = &config.settings;
    let must_bundle =
        !(settings.rules.is_empty() && settings.alias.is_empty() && settings.define.is_empty());
    if (can_bundle || must_bundle) && entry != format!("{OUTPUT_DIR}/assets.js") {
        bundle(project, &entry, "this Worker must be bundled", module, out).await
    } else {
        build(project, &entry, module, out).await
    }
}

/// Writes the module of the bundle that `build.command` made.
pub fn pack_bundle(project: &Project, module: &Path) -> Result<()> {
    let map = project
        .has(SOURCE_MAP)
        .then(|| project.read(SOURCE_MAP))
        .transpose()
        .map_err(CliError::Build)?;
    let script = read_bundle(&WithNodeEnv(project))?;
    write(project, script, map.as_deref(), module)
}

/// A project whose bundle sets `NODE_ENV` first. Packages such as better-auth accept insecure defaults without it.
struct WithNodeEnv<'a>(&'a Project);

impl Files for WithNodeEnv<'_> {
    fn has(&self, name: &str) -> bool {
        name == NODE_ENV_FILE || self.0.has(name)
    }

    fn read(&self, name: &str) -> Result<String, String> {
        Ok(match name {
            // Imports are hoisted. Appending this import leaves the source map's positions valid.
            BUNDLE => format!("{}\n;import './{NODE_ENV_FILE}';", self.0.read(name)?),
            NODE_ENV_FILE if esbuild::has_own_node_env(self.0) => {
                "process.env.NODE_ENV ||= 'production'".into()
            }
            NODE_ENV_FILE => "process.env.NODE_ENV = 'production'".into(),
            _ => self.0.read(name)?,
        })
    }
}

fn read_bundle(files: &impl Files) -> Result<Script> {
    Script::read(files, BUNDLE).map_err(|e| CliError::Build(e.to_string()))
}

fn is_installed(project: &Project, specifier: &str) -> bool {
    let name = specifier.split('/').next().unwrap_or_default();
    let has_package = |dir: &Path| dir.join("node_modules").join(name).is_dir();
    fs::canonicalize(&project.dir).is_ok_and(|dir| dir.ancestors().any(has_package))
}

/// The reason why a valid script still needs a bundler, if any.
fn reason_to_bundle(project: &Project, script: &Script) -> Option<String> {
    let is_installed = |specifier: &str| is_installed(project, specifier);
    // `import()` and `Buffer` may be mere feature detection, so they trigger bundling only if the matching packages are
    // installed.
    let mut packages = script.dynamic_packages().iter();
    if let Some(package) = packages.find(|name| is_installed(name)) {
        return Some(format!("the script imports {package:?}"));
    }
    let has_shims = is_installed("unenv") || is_installed("wrangler");
    let module_root = project.wrangler.as_ref().and_then(bundler::module_root);
    let features = &script.features;
    if has_shims && features.uses_buffer() {
        return Some("the script uses `Buffer`".into());
    }
    if project.wrangler.is_some() && features.needs_require() {
        return Some("the script loads modules as Node.js does".into());
    }
    if module_root.is_some() && features.has_computed_import() {
        return Some("the script calls `import()` with a computed name".into());
    }
    // A match in the text counts too: a script that is bundled for one may rely on the bundle's other globals.
    script.sources().find_map(|(name, source)| {
        if module_root.is_some() && has_computed_import(source) {
            return Some(format!("{name} calls `import()` with a computed name"));
        }
        let imports = |module: &&str| {
            source.contains(&format!("\"{module}\"")) || source.contains(&format!("'{module}'"))
        };
        if let Some(module) = NEED_BUFFER.into_iter().find(imports) {
            return Some(format!("{name} imports {module}, which needs `Buffer`"));
        }
        let mut calls = ["getBuiltinModule", " require(\"", " require('"].iter();
        if project.wrangler.is_some() && calls.any(|call| source.contains(call)) {
            return Some(format!("{name} loads modules as Node.js does"));
        }
        (has_shims && source.contains("Buffer.")).then(|| format!("{name} uses `Buffer`"))
    })
}

/// Whether the argument of an `import()` is anything but one string.
fn has_computed_import(source: &str) -> bool {
    let is_one_string = |argument: &str| {
        ['"', '\''].into_iter().any(|quote| {
            let after = argument
                .strip_prefix(quote)
                .and_then(|it| it.split_once(quote));
            after.is_some_and(|(_, rest)| rest.trim_start().starts_with([')', ',']))
        })
    };
    let mut arguments = source.split("import(").skip(1);
    arguments.any(|argument| !is_one_string(argument.trim_start()))
}

fn write(
    project: &Project,
    mut script: Script,
    source_map: Option<&str>,
    module: &Path,
) -> Result<()> {
    script.is_extended |= project.manifest.build.has_extended_engine;
    script.declare_classes(&project.manifest.spec.options.durable_objects);
    if let Some(config) = &project.wrangler {
        bindings::declare(config, project.manifest.name.as_str(), &mut script)?;
        if config.settings.site.is_some() {
            let (_, files) = static_assets::read_files(project)?;
            script
                .declared
                .get_or_insert_default()
                .push_str(&site::declarations(&files));
        }
    }
    let bytes = script.module(source_map).map_err(|missing| CliError::Toolchain {
        message: missing.to_string(),
        hint: "the Debian package, the archive and the image have it; or install clang, lld, wasi-libc and \
               libclang-rt-dev-wasm32, and build orama again with ORAMA_BUILD_JS_ENGINE=required"
            .into(),
    })?;
    fs::write(module, bytes).map_err(CliError::file("cannot write", module))
}
