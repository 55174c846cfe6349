//! The static assets of a function: `public/`, or the directory that Wrangler's configuration names.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use orama_proto::asset_archive::{self, AssetArchiveError};
use orama_proto::asset_pieces::Patch;
use orama_proto::asset_rules::{self, AssetRules};
use orama_proto::limits::ASSETS_MAX_BYTES;
use orama_proto::manifest::FILE_NAME;

use super::project::Project;
use super::wrangler::assets;
use super::wrangler::settings::Site;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::new_file::write_with_parents;
use crate::output::Output;
use crate::prompt::file_bytes;

/// A smaller archive is not worth another request.
const PATCH_FROM_BYTES: usize = 32 * 1024;
/// The folder's name.
pub const PUBLIC: &str = "public";
/// The only dotfile that is published (RFC 8615). Others, such as `.env`, are skipped.
const WELL_KNOWN: &str = ".well-known";
/// Lists the files to exclude, in the syntax of `.gitignore`.
const IGNORE_FILE: &str = ".assetsignore";

/// The module of a project that has static assets and no code. It returns 404 for every other path.
pub const NOT_FOUND_MODULE: &[u8] = b"\0asm\x01\0\0\0\
    \x01\x08\x02\x60\x01\x7f\0\x60\0\0\
    \x02\x24\x01\x16wasi_snapshot_preview1\x09proc_exit\0\0\
    \x03\x02\x01\x01\
    \x05\x03\x01\0\x01\
    \x07\x13\x02\x06memory\x02\0\x06_start\0\x01\
    \x0a\x09\x01\x07\0\x41\x94\x03\x10\0\x0b";

/// Whether the project has static assets and no source code.
pub fn is_static_only(project: &Project) -> bool {
    let is_non_code = |name: &str| {
        [PUBLIC, FILE_NAME, "migrations"].contains(&name)
            || name.starts_with('.')
            || name.ends_with(".md")
    };
    let has_no_code = |mut entries: fs::ReadDir| {
        entries
            .all(|entry| entry.is_ok_and(|entry| is_non_code(&entry.file_name().to_string_lossy())))
    };
    project.wrangler.is_none()
        && project.manifest.build.command.is_none()
        && project.dir.join(PUBLIC).is_dir()
        && fs::read_dir(&project.dir).is_ok_and(has_no_code)
}

/// The directory of the project's static assets, and those that it publishes.
pub fn read_files(project: &Project) -> Result<(PathBuf, BTreeMap<String, Vec<u8>>)> {
    let (dir, hidden) = match &project.wrangler {
        Some(config) => (assets::directory(config)?, assets::hidden(config)),
        None => (project.dir.join(PUBLIC), Vec::from(assets::SERVER_CODE)),
    };
    let site = project
        .wrangler
        .as_ref()
        .and_then(|it| it.settings.site.as_ref());
    let mut files = BTreeMap::new();
    let mut remaining = ASSETS_MAX_BYTES as u64;
    if dir.is_dir() {
        let ignored = Ignored::read(&dir, &hidden, site)?;
        collect(&dir, "", &ignored, &mut files, &mut remaining)?;
    }
    Ok((dir, files))
}

/// The archive of the project's static assets, if it has any.
///
/// # Errors
/// When they cannot be read, are over a limit, or have an unsupported rule.
pub fn archive(project: &Project, out: &mut Output) -> Result<Option<Bytes>> {
    if project
        .wrangler
        .as_ref()
        .is_some_and(|it| !assets::are_declared(it))
    {
        return Ok(None);
    }
    let (dir, mut files) = read_files(project)?;
    let options = &project.manifest.spec.options;
    for file in asset_rules::FILES {
        // Nodes read rules as UTF-8.
        if let Some(bytes) = files.get_mut(file) {
            let text = crate::text::decode(bytes)
                .map_err(|error| CliError::in_file(&dir.join(file), error))?;
            *bytes = text.as_bytes().to_vec();
        }
    }
    if options.spa && !files.contains_key("index.html") {
        let index = dir.join("index.html");
        out.warn(format_args!(
            "`spa: true` has no effect without {}",
            index.display()
        ));
    }
    if files.is_empty() {
        return Ok(None);
    }
    let archive = asset_archive::pack(&files).map_err(|error| CliError::in_file(&dir, error))?;
    if options.asset_routing.is_none() {
        // Validate the rules now, because the node does so only after `orama deploy` has applied the migrations.
        asset_rules::check(&archive).map_err(|error| CliError::in_file(&dir, error))?;
    } else {
        let rules = asset_archive::index(&archive)
            .and_then(|index| AssetRules::read(&archive, &index))
            .map_err(|error| CliError::in_file(&dir, error))?;
        for problem in rules.skipped {
            out.warn(format_args!("ignoring {problem}"));
        }
    }
    Ok(Some(archive.into()))
}

/// What to upload for an archive: a patch against the function's deployed assets, or else all of it.
pub async fn smallest_upload(client: &Client, function: &str, archive: Bytes) -> Bytes {
    if archive.len() < PATCH_FROM_BYTES {
        return archive;
    }
    // A new function and a damaged archive both fail here. Any other error repeats in the upload.
    let deployed = client
        .get(&["functions", function, "pages", "pieces"], &[])
        .await;
    let base = deployed.ok().and_then(|response| response.parse().ok());
    base.and_then(|base| Patch::encode(&archive, &base))
        .map_or(archive, Bytes::from)
}

/// The files that are not published.
struct Ignored {
    /// The patterns of `.assetsignore`, in lower case. The matcher's own option ignores the case only in ASCII.
    listed: Gitignore,
    /// The CLI's own patterns, which `.assetsignore` cannot undo.
    hidden: Gitignore,
    /// `site.include`. If it has patterns, a file must match one.
    included: Gitignore,
}

impl Ignored {
    fn read(dir: &Path, hidden_patterns: &[&str], site: Option<&Site>) -> Result<Self> {
        let path = dir.join(IGNORE_FILE);
        let invalid = |error: ignore::Error| CliError::in_file(&path, error);
        let mut listed = GitignoreBuilder::new(".");
        if path.exists() {
            let bytes = file_bytes(&path, ASSETS_MAX_BYTES)?;
            let text =
                crate::text::decode(&bytes).map_err(|error| CliError::in_file(&path, error))?;
            for line in lower_case(&text).split(['\r', '\n']) {
                listed.add_line(None, line).map_err(invalid)?;
                // Braces are alternatives here and plain characters in Wrangler, so both readings apply.
                if line.contains('{') && !line.contains('\\') {
                    let plain = line.replace('{', "\\{").replace('}', "\\}");
                    listed.add_line(None, &plain).map_err(invalid)?;
                }
            }
        }
        let mut hidden = GitignoreBuilder::new(".");
        hidden.case_insensitive(site.is_some()).map_err(invalid)?;
        let mut included = hidden.clone();
        for pattern in site.iter().flat_map(|site| &site.include) {
            included.add_line(None, pattern).map_err(invalid)?;
        }
        for pattern in hidden_patterns {
            hidden.add_line(None, pattern).map_err(invalid)?;
        }
        Ok(Self {
            listed: listed.build().map_err(invalid)?,
            included: included.build().map_err(invalid)?,
            hidden: hidden.build().map_err(invalid)?,
        })
    }

    /// `name` is relative to the directory of the assets.
    fn contains(&self, name: &str, is_dir: bool) -> bool {
        let hidden = self.hidden.matched(name, is_dir);
        let listed = self.listed.matched(lower_case(name), is_dir);
        let is_included = is_dir
            || self.included.is_empty()
            || self
                .included
                .matched_path_or_any_parents(name, false)
                .is_ignore();
        hidden.or(listed).is_ignore() || !is_included
    }
}

/// Unlike `str::to_lowercase`, this converts a letter the same way wherever it is in a word.
fn lower_case(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).collect()
}

/// Reads a directory recursively. Fails if its files exceed `remaining` bytes.
fn collect(
    dir: &Path,
    prefix: &str,
    ignored: &Ignored,
    files: &mut BTreeMap<String, Vec<u8>>,
    remaining: &mut u64,
) -> Result<()> {
    for entry in fs::read_dir(dir).map_err(CliError::file("cannot read", dir))? {
        let entry = entry.map_err(CliError::file("cannot read", dir))?;
        let path = entry.path();
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with('.') && name != WELL_KNOWN {
            continue;
        }
        let metadata = entry
            .metadata()
            .map_err(CliError::file("cannot read", &path))?;
        let name = format!("{prefix}{name}");
        if ignored.contains(&name, metadata.is_dir()) {
            continue;
        }
        if metadata.is_dir() {
            collect(&path, &format!("{name}/"), ignored, files, remaining)?;
        } else if metadata.is_file() {
            let rest = remaining.checked_sub(metadata.len());
            *remaining =
                rest.ok_or_else(|| CliError::in_file(&path, AssetArchiveError::TooLarge))?;
            files.insert(name, file_bytes(&path, ASSETS_MAX_BYTES)?);
        } else {
            return Err(CliError::Failed(format!(
                "{} is a symbolic link or a device, which could publish data from outside {PUBLIC}/; replace it \
                 with a copy",
                path.display()
            )));
        }
    }
    Ok(())
}

/// Writes the files of an archive into a folder, which must not exist.
///
/// # Errors
/// When it exists, or a file cannot be written.
pub fn unpack(archive: &[u8], dir: &Path) -> Result<()> {
    let files = asset_archive::index(archive).map_err(|error| CliError::in_file(dir, error))?;
    fs::create_dir(dir).map_err(CliError::file("cannot create directory", dir))?;
    for (name, range) in files {
        write_with_parents(&dir.join(name), &archive[range])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_files_are_not_published() {
        let dir = tempfile::tempdir().unwrap();
        let patterns = "\u{feff}_worker.js\r\n# maps\r\n*.map\r\n!keep.map\r\n/top.txt";
        fs::write(dir.path().join(IGNORE_FILE), patterns).unwrap();
        for name in [
            "_worker.js/index.js",
            "a/b.map",
            "a/c.MAP",
            "a/keep.map",
            "a/top.txt",
            "top.txt",
        ] {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        let ignored = Ignored::read(dir.path(), &[], None).unwrap();
        let mut files = BTreeMap::new();
        collect(dir.path(), "", &ignored, &mut files, &mut 1).unwrap();
        assert_eq!(Vec::from_iter(files.keys()), ["a/keep.map", "a/top.txt"]);
    }

    #[test]
    fn not_found_module_matches_its_wat_source() {
        let text = r#"(module
            (import "wasi_snapshot_preview1" "proc_exit" (func (param i32)))
            (memory (export "memory") 1)
            (func (export "_start") (call 0 (i32.const 404))))"#;
        assert_eq!(wat::parse_str(text).unwrap(), super::NOT_FOUND_MODULE);
    }
}
