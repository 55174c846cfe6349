//! Gives a Go module its one copy of the SDK, which all functions in the module share.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use orama_proto::manifest::FILE_NAME;

use super::discovery::nearest_with;
use super::init::{GO_MODULE, GO_SDK};
use super::sdk_copy::write_sdk;
use crate::error::{CliError, Result};
use crate::new_file::write_with_parents;
use crate::output::Output;

const REQUIREMENT: &str = "\nrequire orama/fn v0.0.0\n\nreplace orama/fn => ./fn\n";

/// The module of this repository that encloses the working directory, unless that module is itself a function.
pub(super) fn enclosing() -> Option<PathBuf> {
    let here = std::env::current_dir().ok()?;
    let module = nearest_with(&here, GO_MODULE.0)?;
    (!module.join(FILE_NAME).exists()).then(|| module.to_owned())
}

pub(super) fn has_sdk(module: &Path) -> bool {
    let text = fs::read_to_string(module.join(GO_MODULE.0)).unwrap_or_default();
    text.split_whitespace().any(|word| word == "orama/fn")
}

/// Does nothing if the module has the SDK. If there is no module, it is created with this name.
pub(super) fn add_sdk(module: &Path, name: &str, out: &mut Output) -> Result<()> {
    if has_sdk(module) {
        return Ok(());
    }
    let file = module.join(GO_MODULE.0);
    let text = match fs::read_to_string(&file) {
        Ok(text) => text + REQUIREMENT,
        Err(error) if error.kind() == ErrorKind::NotFound => GO_MODULE.1.replace("{{name}}", name),
        Err(error) => return Err(CliError::file("cannot read", &file)(error)),
    };
    let sdk = module.join("fn");
    fs::create_dir(&sdk).map_err(CliError::file("cannot put the SDK in", &sdk))?;
    write_sdk(module, GO_SDK, "")?;
    write_with_parents(&file, text)?;
    out.progress(format_args!(
        "Added the SDK in {} to {}.",
        sdk.display(),
        file.display()
    ));
    Ok(())
}

pub(super) fn warn_if_vendored(module: &Path, out: &mut Output) {
    if module.join("vendor/modules.txt").exists() {
        out.warn("run `go mod vendor` before the next build");
    }
}
