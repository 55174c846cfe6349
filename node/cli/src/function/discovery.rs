//! Finds the projects that `orama deploy` deploys, and those that it leaves out.

use std::io;
use std::path::{Path, PathBuf};

use orama_proto::manifest::FILE_NAME;

use super::deploy_all::MIGRATIONS;
use super::project::{Project, SKIPPED};
use super::static_assets::PUBLIC;
use super::wrangler;
use super::wrangler::config::{REDIRECT, wrangler_file};
use crate::error::{CliError, Result};

/// How many levels of directories are searched for projects.
const DEPTH_MAX: usize = 5;
/// How many projects a warning names.
const NAMED_MAX: usize = 10;

/// The directories to deploy, sorted.
pub(super) fn project_dirs(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    find(dir, DEPTH_MAX, &mut found)?;
    found.sort();
    // Workers in subdirectories must opt in, because they may be meant for Cloudflare.
    if found.is_empty() && wrangler::is_project(dir) {
        found.push(dir.to_owned());
    }
    Ok(found)
}

/// Whether the CLI itself compiles every project in the directory from Go, which writes no source file.
pub fn has_only_go_builds(dir: &Path) -> bool {
    let is_go = |project: Project| {
        project.wrangler.is_none()
            && project.manifest.build.command.is_none()
            && project.go_files().is_ok_and(|files| !files.is_empty())
    };
    project_dirs(dir).is_ok_and(|dirs| {
        dirs.iter()
            .all(|dir| Project::open(dir, None).is_ok_and(is_go))
    })
}

fn find(dir: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<()> {
    if dir.join(FILE_NAME).is_file() {
        found.push(dir.to_owned());
    } else if depth > 0 {
        for child in subdirectories(dir).map_err(CliError::file("cannot read", dir))? {
            find(&child, depth - 1, found)?;
        }
    }
    Ok(())
}

/// Names the projects in `dir` that are not among `deployed`, if there are any.
pub(super) fn left_out_warning(dir: &Path, deployed: &[PathBuf]) -> Option<String> {
    let mut files = Vec::new();
    find_configurations(dir, DEPTH_MAX, true, &mut files);
    files.retain(|file| {
        !deployed
            .iter()
            .any(|it| file.parent() == Some(it.as_path()))
    });
    if files.is_empty() {
        return None;
    }
    files.sort();
    let named = files.iter().take(NAMED_MAX);
    let mut names = Vec::from_iter(named.map(|file| file.display().to_string()));
    if files.len() > NAMED_MAX {
        names.push(format!("and {} more", files.len() - NAMED_MAX));
    }
    Some(format!(
        "not deployed: {}. To deploy projects together, give each a subdirectory with a {FILE_NAME}, and put none \
         inside another. A Worker's {FILE_NAME} needs only `wrangler: true`. `orama function deploy DIR` deploys one",
        names.join(", ")
    ))
}

/// Collects the configuration file of every project, also of those inside others.
fn find_configurations(dir: &Path, depth: usize, with_workers: bool, found: &mut Vec<PathBuf>) {
    if dir.join(FILE_NAME).is_file() {
        found.push(dir.join(FILE_NAME));
    } else if with_workers {
        found.extend(wrangler_file(dir).map(|name| dir.join(name)));
    }
    if depth == 0 {
        return;
    }
    // A framework writes another Wrangler configuration into its build output, and redirects to it.
    let with_workers = with_workers && !dir.join(REDIRECT).is_file();
    // An unreadable directory inside a project must not fail its deploy.
    for child in subdirectories(dir).unwrap_or_default() {
        if !child.ends_with(PUBLIC) {
            find_configurations(&child, depth - 1, with_workers, found);
        }
    }
}

/// The nearest directory within the repository that has an entry of this name.
pub(super) fn nearest_with<'a>(dir: &'a Path, name: &str) -> Option<&'a Path> {
    let found = dir
        .ancestors()
        .find(|it| it.join(name).exists() || it.join(".git").exists());
    found.filter(|it| it.join(name).exists())
}

/// The subdirectories that may hold projects.
fn subdirectories(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut children = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let skipped = name.to_str().is_none_or(|name| {
            name.starts_with('.') || SKIPPED.contains(&name) || name == MIGRATIONS
        });
        // Symbolic links are not followed, because they may form a cycle.
        if !skipped && entry.file_type()?.is_dir() {
            children.push(entry.path());
        }
    }
    Ok(children)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Checks which directories are deployed, and which files the warning names. `@` is the root.
    #[track_caller]
    fn check(files: &[&str], deployed: &str, left_out: Option<&str>) {
        let root = tempfile::tempdir().unwrap();
        for file in files {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        let shorten = |text: &str| text.replace(root.path().to_str().unwrap(), "@");
        let dirs = project_dirs(root.path()).unwrap();
        let names = Vec::from_iter(dirs.iter().map(|dir| shorten(dir.to_str().unwrap())));
        assert_eq!(names.join(" "), deployed);
        let warning = left_out_warning(root.path(), &dirs).map(|text| shorten(&text));
        let named = warning.as_ref().map(|it| it.split_once(". To").unwrap().0);
        let expected = left_out.map(|files| format!("not deployed: {files}"));
        assert_eq!(named, expected.as_deref());
    }

    #[test]
    fn projects_that_are_left_out_are_named() {
        let files = ["wrangler.toml", "a/function.yaml"];
        check(&files, "@/a", Some("@/wrangler.toml"));
        let files = ["function.yaml", "a/function.yaml", "a/b/function.yaml"];
        check(&files, "@", Some("@/a/b/function.yaml, @/a/function.yaml"));
        let files = ["wrangler.toml", "a/wrangler.jsonc"];
        check(&files, "@", Some("@/a/wrangler.jsonc"));
        check(&["a/wrangler.toml"], "", Some("@/a/wrangler.toml"));
    }

    #[test]
    fn complete_deploy_has_no_warning() {
        let files = ["a/function.yaml", "b/function.yaml", "b/wrangler.toml"];
        check(&files, "@/a @/b", None);
        let files = ["wrangler.toml", REDIRECT, "dist/app/wrangler.json"];
        check(&files, "@", None);
        let files = [
            "function.yaml",
            "node_modules/a/function.yaml",
            "public/function.yaml",
        ];
        check(&files, "@", None);
    }
}
