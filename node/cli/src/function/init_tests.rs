//! `orama function init-tests`: adds a first test to a project, in its language.

use std::fs;
use std::path::Path;

use serde_json::json;

use super::init::{GO_TESTS, RUST_TESTS};
use super::project::Project;
use super::sdk_copy::{Sdk, SdkCopy};
use super::{go_module, vitest};
use crate::App;
use crate::error::{CliError, Result};
use crate::new_file::write_with_parents;

const RUST_STEPS: &str = "\
Add `#[cfg(test)] mod tests;` to src/main.rs
  In Cargo.toml, repeat orama-fn under [dev-dependencies], with features = [\"isolated-tests\"]
  cargo test";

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
        if let Some(copy) = SdkCopy::find(&module, Sdk::Go).filter(|it| !it.has("fn/fntest")) {
            copy.update(&mut app.out)?;
        }
        go_module::add_sdk(&module, project.manifest.name.as_str(), &mut app.out)?;
        go_module::warn_if_vendored(&module, &mut app.out);
        (GO_TESTS, "go test")
    } else if project.has("Cargo.toml") {
        if let Some(copy) = SdkCopy::find(dir, Sdk::Rust).filter(|it| !it.has("fn/src/testing.rs"))
        {
            copy.update(&mut app.out)?;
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
