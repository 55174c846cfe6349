//! The packages of a Go program, as `go list` reports them.

use std::fs;
use std::path::PathBuf;

use super::go_warnings::contains;
use crate::error::{CliError, Result};

pub(super) struct Package {
    import_path: String,
    is_standard: bool,
    pub(super) dir: PathBuf,
    /// The names of the files that are compiled.
    pub(super) files: Vec<String>,
}

/// The packages of a program, the main package last.
#[derive(Default)]
pub(super) struct Dependencies(Vec<Package>);

impl Dependencies {
    /// The template of `go list -f`.
    pub(super) const FORMAT: &str =
        "{{.ImportPath}}\t{{.Standard}}\t{{.Dir}}{{range .GoFiles}}\t{{.}}{{end}}";

    pub(super) fn parse(listing: &str) -> Self {
        let package = |line: &str| {
            let mut fields = line.split('\t');
            Some(Package {
                import_path: fields.next()?.to_owned(),
                is_standard: fields.next()? == "true",
                dir: fields.next()?.into(),
                files: fields.map(str::to_owned).collect(),
            })
        };
        Self(listing.lines().filter_map(package).collect())
    }

    pub(super) fn get(&self, import_path: &str) -> Option<&Package> {
        self.0.iter().find(|it| it.import_path == import_path)
    }

    pub(super) fn import_paths(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|package| package.import_path.as_str())
    }

    /// The import path of the main package. Outside a module and GOPATH, a package has only a relative path.
    pub(super) fn main(&self) -> Option<&str> {
        self.import_paths()
            .last()
            .filter(|path| !path.starts_with("_/"))
    }

    /// Whether a file outside the standard library and the ignored packages has one of the words.
    pub(super) fn mention_any(
        &self,
        words: &[&str],
        is_ignored: impl Fn(&str) -> bool,
    ) -> Result<bool> {
        let searched = self.0.iter().rev();
        for package in searched.filter(|it| !it.is_standard && !is_ignored(&it.import_path)) {
            for path in package.files.iter().map(|name| package.dir.join(name)) {
                let source = fs::read(&path).map_err(CliError::file("cannot read", &path))?;
                if words.iter().any(|word| contains(&source, word)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
