//! Gives a Cargo workspace its one copy of the SDK. Two copies in one module would export the same allocator.

use std::fs;
use std::path::{Path, PathBuf};

use orama_proto::manifest::FILE_NAME;
use toml_edit::{Array, DocumentMut, InlineTable, Item, table, value};

use super::discovery::nearest_with;
use super::init::RUST_SDK;
use super::project::read_text;
use super::sdk_copy::write_sdk;
use crate::error::{CliError, Result};
use crate::new_file::write_with_parents;
use crate::output::Output;

const MANIFEST: &str = "Cargo.toml";
const NEW_WORKSPACE: &str = include_str!("scaffold/rust/workspace.toml.txt");
const PACKAGE: &str = "orama-fn";

/// The Cargo project of this repository that encloses the working directory, unless it is itself a function.
pub(super) fn enclosing() -> Option<PathBuf> {
    let here = std::env::current_dir().ok()?;
    let root = nearest_with(&here, MANIFEST)?;
    (!root.join(FILE_NAME).exists()).then(|| root.to_owned())
}

pub(super) fn has_sdk(root: &Path) -> bool {
    read(root)
        .is_ok_and(|manifest| at(&manifest, &["workspace", "dependencies", PACKAGE]).is_some())
}

/// Does nothing if the workspace has the SDK. If there is no manifest, it is created.
pub(super) fn add_sdk(root: &Path, out: &mut Output) -> Result<()> {
    if has_sdk(root) {
        return Ok(());
    }
    let mut manifest = if root.join(MANIFEST).exists() {
        read(root)?
    } else {
        parse(root, NEW_WORKSPACE)?
    };
    // The SDK's own tests are not the project's.
    add_path(root, &mut manifest, "exclude", "fn")?;
    let mut dependency = InlineTable::new();
    dependency.insert("path", "fn".into());
    // Every crate inherits this, so that a unit test that lacks its `Test` fails.
    dependency.insert("features", Array::from_iter(["isolated-tests"]).into());
    manifest["workspace"]["dependencies"]
        .or_insert(table())
        .as_table_like_mut()
        .ok_or_else(|| invalid(root, "workspace.dependencies is not a table"))?
        .insert(PACKAGE, value(dependency));
    let sdk = root.join("fn");
    fs::create_dir(&sdk).map_err(CliError::file("cannot put the SDK in", &sdk))?;
    write_sdk(root, RUST_SDK, PACKAGE)?;
    write_with_parents(&root.join(MANIFEST), manifest.to_string())?;
    let ignored = root.join(".gitignore");
    if !ignored.exists() {
        write_with_parents(&ignored, "/target/\n")?;
    }
    out.progress(format_args!(
        "Added the SDK in {} to the workspace.",
        sdk.display()
    ));
    Ok(())
}

pub(super) fn add_member(root: &Path, dir: &Path) -> Result<()> {
    let dir = dir
        .canonicalize()
        .map_err(CliError::file("cannot access", dir))?;
    let relative = dir.strip_prefix(root).unwrap_or(&dir);
    let mut manifest = read(root)?;
    add_path(root, &mut manifest, "members", &relative.to_string_lossy())?;
    write_with_parents(&root.join(MANIFEST), manifest.to_string())
}

pub(super) fn package_name(dir: &Path) -> Result<String> {
    let manifest = read(dir)?;
    let name = at(&manifest, &["package", "name"]).and_then(Item::as_str);
    name.map(str::to_owned)
        .ok_or_else(|| invalid(dir, "it has no package.name"))
}

fn add_path(root: &Path, manifest: &mut DocumentMut, key: &str, path: &str) -> Result<()> {
    let paths = manifest["workspace"]
        .as_table_mut()
        .ok_or_else(|| {
            invalid(
                root,
                "it has no section [workspace]; add one, or run this in the workspace's root",
            )
        })?
        .entry(key)
        .or_insert(value(Array::new()))
        .as_array_mut()
        .ok_or_else(|| invalid(root, format!("workspace.{key} is not a list")))?;
    if !paths.iter().any(|it| it.as_str() == Some(path)) {
        paths.push(path);
    }
    Ok(())
}

fn at<'a>(manifest: &'a DocumentMut, keys: &[&str]) -> Option<&'a Item> {
    keys.iter()
        .try_fold(manifest.as_item(), |item, key| item.get(key))
}

fn read(dir: &Path) -> Result<DocumentMut> {
    parse(dir, &read_text(&dir.join(MANIFEST))?)
}

fn parse(dir: &Path, text: &str) -> Result<DocumentMut> {
    text.parse().map_err(|error| invalid(dir, error))
}

fn invalid(dir: &Path, problem: impl std::fmt::Display) -> CliError {
    CliError::Failed(format!("{}: {problem}", dir.join(MANIFEST).display()))
}
