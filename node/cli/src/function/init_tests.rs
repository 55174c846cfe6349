//! `orama function init-tests`: adds a first test to a project, in its language.

use std::fs;
use std::path::Path;

use serde::Deserialize;
use serde_json::json;

use super::init::{GO_SDK, GO_TESTS, RUST_SDK, RUST_TESTS, write_sdk};
use super::project::Project;
use super::{go_module, vitest};
use crate::App;
use crate::error::{CliError, Result};
use crate::new_file::write_with_parents;

/// Compilers and deploys skip a hidden directory.
const OLD_SDK: &str = ".fn-old";
const RUST_STEPS: &str = "\
Add `#[cfg(test)] mod tests;` to src/main.rs
  In Cargo.toml, repeat orama-fn under [dev-dependencies], with features = [\"isolated-tests\"]
  cargo test";

#[derive(Deserialize)]
struct CargoManifest {
    package: CargoPackage,
}

#[derive(Deserialize)]
struct CargoPackage {
    name: String,
}

pub fn run(app: &mut App, dir: &Path) -> Result<()> {
    let project = match Project::open_for_tests(dir) {
        Ok(project) if project.wrangler.is_none() => project,
        Err(error) if dir.join("go.mod").exists() && !dir.join("package.json").exists() => {
            return Err(error);
        }
        _ => return vitest::init(app, dir),
    };
    let dir = &project.dir;
    let ((file, text), steps) = if !project.go_files()?.is_empty() {
        check_builds_natively(&project)?;
        let module = project.go_module().unwrap_or_else(|| dir.clone());
        if module.join("fn/host_wasm.go").exists() && !module.join("fn/fntest").exists() {
            set_sdk_aside(app, &module)?;
            write_sdk(&module, GO_SDK, "")?;
        }
        go_module::add_sdk(&module, project.manifest.name.as_str(), &mut app.out)?;
        go_module::warn_if_vendored(&module, &mut app.out);
        (GO_TESTS, "go test")
    } else if project.has("Cargo.toml") {
        if project.has("fn/src/host.rs") && !project.has("fn/src/testing.rs") {
            let package = rust_package(&dir.join("fn/Cargo.toml"))?;
            set_sdk_aside(app, dir)?;
            write_sdk(dir, RUST_SDK, &package)?;
        }
        (RUST_TESTS, RUST_STEPS)
    } else {
        return vitest::init(app, dir);
    };
    let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
    if project.has(file)
        || entries.any(|it| it.file_name().as_encoded_bytes().ends_with(b"_test.go"))
    {
        let kept = format!(
            "The existing tests are unchanged. Once one starts like this, all that call the SDK must:\n\n{text}"
        );
        return app.out.value_or_line(&json!({ "files": [] }), kept);
    }
    write_with_parents(&dir.join(file), text)?;
    app.out.value_or_line(
        &json!({ "files": [file] }),
        format!("Wrote {file}\n\nNext steps:\n  {steps}"),
    )
}

fn check_builds_natively(project: &Project) -> Result<()> {
    for name in project.go_files()? {
        let text = fs::read_to_string(project.dir.join(&name)).unwrap_or_default();
        if text.contains("//go:wasmimport")
            && !text.contains("//go:build")
            && !name.ends_with("_wasm.go")
        {
            return Err(CliError::Failed(format!(
                "`go test` cannot compile the //go:wasmimport in {name}: call the SDK orama/fn instead"
            )));
        }
    }
    Ok(())
}

fn rust_package(manifest: &Path) -> Result<String> {
    let text = fs::read_to_string(manifest).map_err(CliError::file("cannot read", manifest))?;
    match toml::from_str::<CargoManifest>(&text) {
        Ok(parsed) => Ok(parsed.package.name),
        Err(error) => Err(CliError::Failed(format!("{}: {error}", manifest.display()))),
    }
}

/// The user may have changed the old copy, so it is kept.
fn set_sdk_aside(app: &mut App, dir: &Path) -> Result<()> {
    let old = dir.join(OLD_SDK);
    fs::rename(dir.join("fn"), &old).map_err(CliError::file("cannot create", &old))?;
    app.out.progress(format_args!(
        "Updating the SDK in fn/. The old copy is in {}.",
        old.display()
    ));
    Ok(())
}
