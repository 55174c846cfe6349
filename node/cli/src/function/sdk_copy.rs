//! A project's copy of the Go or Rust SDK in `fn/`: writes it, notices its age, and `orama function update-sdk`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use orama_proto::topology::Release;
use parking_lot::Mutex;
use serde_json::json;

use super::discovery::nearest_with;
use super::init::{File, GO_SDK, RUST_SDK};
use super::sdk_upgrade_steps::{self, UpgradeStep};
use super::{cargo_workspace, go_module};
use crate::App;
use crate::error::{CliError, Result};
use crate::new_file::write_with_parents;
use crate::output::Output;

const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// Has the release that wrote the copy. Those before 0.3.15 lack it.
pub(super) const VERSION_FILE: File = ("fn/VERSION", concat!(env!("CARGO_PKG_VERSION"), "\n"));
/// Compilers and deploys skip a hidden directory.
const OLD_COPY: &str = ".fn-old";
/// The name of the Rust package in its manifest.
const RUST_PACKAGE: &str = "[package]\nname = \"orama-fn\"\n";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sdk {
    Go,
    Rust,
}

pub(super) struct SdkCopy {
    sdk: Sdk,
    /// The directory that contains `fn/`.
    root: PathBuf,
}

/// Writes a copy of an SDK into `dir`. Packages in a Cargo workspace need distinct names, but the library is still
/// imported as `orama_fn`.
pub(super) fn write_sdk(dir: &Path, files: &[File], rust_package: &str) -> Result<()> {
    files.iter().try_for_each(|(file, text)| {
        write_with_parents(&dir.join(file), renamed(text, rust_package))
    })
}

fn renamed(text: &str, rust_package: &str) -> String {
    let header = format!("[lib]\nname = \"orama_fn\"\n\n[package]\nname = \"{rust_package}\"\n");
    text.replace(RUST_PACKAGE, &header)
}

pub(super) fn run(app: &mut App, dir: &Path) -> Result<()> {
    let copies = [Sdk::Go, Sdk::Rust]
        .into_iter()
        .filter_map(|sdk| SdkCopy::find(dir, sdk));
    let Some(copy) = copies.max_by_key(|it| it.root.components().count()) else {
        return Err(CliError::NotFound(format!(
            "there is no Go or Rust SDK in fn/, in {} or above it; a script gets its SDK with each build",
            dir.display()
        )));
    };
    let steps = copy.upgrade_steps();
    let old_copy = copy.update(&mut app.out)?;
    let path = copy.root.join("fn");
    app.out.value_or_line(
        &json!({"path": path, "version": RELEASE, "old_copy": old_copy, "upgrade_steps": steps}),
        format!("{} has the SDK of {RELEASE}.", path.display()),
    )
}

impl SdkCopy {
    /// The copy in this directory, or the shared one above it.
    pub(super) fn find(dir: &Path, sdk: Sdk) -> Option<Self> {
        let marker = match sdk {
            Sdk::Go => "fn/host_wasm.go",
            Sdk::Rust => "fn/src/host.rs",
        };
        let root = nearest_with(&dir.canonicalize().ok()?, marker)?.to_owned();
        Some(Self { sdk, root })
    }

    pub(super) fn has(&self, file: &str) -> bool {
        self.root.join(file).exists()
    }

    fn release(&self) -> Option<Release> {
        Release::parse(
            fs::read_to_string(self.root.join(VERSION_FILE.0))
                .ok()?
                .trim(),
        )
    }

    fn upgrade_steps(&self) -> Vec<UpgradeStep> {
        sdk_upgrade_steps::since(self.release(), self.sdk)
    }

    /// Warns once, however many functions share the copy.
    pub(super) fn warn_if_outdated(self, out: &mut Output) {
        static WARNED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
        if self.release() < Release::parse(RELEASE) && WARNED.lock().insert(self.root.clone()) {
            out.warn(format_args!(
                "the SDK in {} is older than this CLI's, and may lack fixes; run `orama function update-sdk` there",
                self.root.display()
            ));
        }
    }

    /// Replaces the copy if it differs. The user may have edited it, so it is kept, at the returned path.
    pub(super) fn update(&self, out: &mut Output) -> Result<Option<PathBuf>> {
        let current = self.root.join("fn");
        if self.release() > Release::parse(RELEASE) {
            let problem = format!(
                "{} is newer than this CLI's SDK, {RELEASE}",
                current.display()
            );
            return Err(CliError::Failed(problem));
        }
        let (files, package) = match self.sdk {
            Sdk::Go => (GO_SDK, String::new()),
            Sdk::Rust => (RUST_SDK, cargo_workspace::package_name(&current)?),
        };
        let is_same = |(file, text): &File| {
            fs::read_to_string(self.root.join(file))
                .is_ok_and(|found| found == renamed(text, &package))
        };
        if files.iter().all(is_same) {
            return Ok(None);
        }
        let steps = self.upgrade_steps();
        let heading = match self.release() {
            Some(_) => "Before you deploy, check your code for these changes:",
            None => {
                "The old SDK does not name its release, so it may have some of these changes. Check your code for them:"
            }
        };
        // Written first, so that a full disk leaves the old copy in place.
        let staged = tempfile::tempdir_in(&self.root)
            .map_err(CliError::file("cannot write to", &self.root))?;
        write_sdk(staged.path(), files, &package)?;
        let mut old = self.root.join(OLD_COPY);
        let mut number = 1;
        while old.symlink_metadata().is_ok() {
            number += 1;
            old.set_file_name(format!("{OLD_COPY}-{number}"));
        }
        fs::rename(&current, &old).map_err(CliError::file("cannot create", &old))?;
        fs::rename(staged.path().join("fn"), &current)
            .map_err(CliError::file("cannot create", &current))?;
        out.progress(format_args!(
            "The old SDK is now in {}. Carry over your own edits, if any, and delete it.",
            old.display()
        ));
        if !steps.is_empty() {
            out.progress(heading);
        }
        for step in steps {
            out.progress(format_args!("- {}: {}", step.release, step.text));
        }
        go_module::warn_if_vendored(&self.root, out);
        Ok(Some(old))
    }
}
