//! Decides how `orama dev` turns a Wrangler project's sources into the files that its configuration names, and which
//! files it watches.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use ignore::WalkBuilder;
use ignore::gitignore::Gitignore;
use orama_proto::manifest::FILE_NAME;

use super::build_output::BUILD_COMMAND;
use super::config::{FILES, REDIRECT, uses_build_output};
use super::package_json::PackageJson;
use super::settings::Directories;
use super::{Config, is_project, manifest};
use crate::environments::LOCAL;
use crate::function::discovery::project_dirs;
use crate::function::project::{SKIPPED, read_text};
use crate::output::printable;

/// The usual names of directories with build output. Hidden directories count too.
const OUTPUT_NAMES: [&str; 3] = ["dist", "build", "out"];
/// Its projects name sources in their configuration, so nothing else reveals them before the first build.
const VITE_PLUGIN: &str = "@cloudflare/vite-plugin";
/// Its build runs the `build` script, which alone only builds for Node.js.
const OPEN_NEXT: &str = "@opennextjs/cloudflare";
const OPEN_NEXT_BUILD: &str = "opennextjs-cloudflare build";
const SOURCE_EXTENSIONS: [&str; 12] = [
    "js", "mjs", "jsx", "ts", "mts", "tsx", "vue", "svelte", "astro", "html", "css", "scss",
];
/// How many files are searched for the newest one.
const ENTRIES_MAX: usize = 20_000;
/// A copy or a checkout writes sources and output in any order, within about this time.
pub const COPY_TIME: Duration = Duration::from_secs(2);

/// What makes the entry point and the static assets.
#[derive(Debug, PartialEq, Eq)]
pub enum Builder {
    /// They are sources.
    NotNeeded,
    /// `build.command`.
    Command(String),
    /// The `build` script of package.json.
    Script,
    /// The command of a tool that the project uses.
    Tool(&'static str),
    /// They are build output, but the `build` script must not run on each save.
    DeployingScript,
    /// They are build output, and nothing says how to make it.
    Unknown,
}

/// The build of a Wrangler project. It can be read while the output is missing.
pub struct SourceBuild {
    pub dir: PathBuf,
    /// The author's configuration, or else the generated one. An invalid one is left for the deploy to report.
    pub config: Option<Config>,
    pub builder: Builder,
    pub has_build_script: bool,
    /// Whether the build generates the configuration to deploy.
    is_redirected: bool,
    /// The directories with build output that the configuration names.
    outputs: Vec<PathBuf>,
}

impl SourceBuild {
    /// `None` unless `dir` is a Wrangler project.
    pub fn of(dir: &Path, environment: Option<&str>) -> Option<Self> {
        if !is_project(dir) {
            return None;
        }
        let original = Config::find_original(dir, environment).ok().flatten();
        let config = original.or_else(|| Config::find(dir, environment).ok().flatten());
        let package = PackageJson::read(dir);
        let is_redirected = dir.join(REDIRECT).is_file()
            || package.depends_on(VITE_PLUGIN)
            || uses_build_output(dir);
        let named = Vec::from_iter(config.iter().flat_map(deployed_paths));
        let (ignored, _) = Gitignore::new(dir.join(".gitignore"));
        let outputs = named.iter().filter_map(|it| output_root(dir, it, &ignored));
        let outputs = Vec::from_iter(outputs);
        let is_built = is_redirected || !outputs.is_empty() || named.iter().any(|it| !it.exists());
        let command = config.as_ref().and_then(|config| {
            let overrides = read_text(&dir.join(FILE_NAME)).unwrap_or_default();
            manifest(config, &overrides, environment)
                .ok()?
                .build
                .command
        });
        let builder = match command {
            Some(line) => Builder::Command(line),
            None if uses_build_output(dir) && !package.has_build_script() => {
                Builder::Tool(BUILD_COMMAND)
            }
            None if !is_built => Builder::NotNeeded,
            None if !package.has_build_script() => Builder::Unknown,
            None if package.build_may_deploy() => Builder::DeployingScript,
            None if package.depends_on(OPEN_NEXT) => Builder::Tool(OPEN_NEXT_BUILD),
            None => Builder::Script,
        };
        Some(Self {
            dir: dir.to_owned(),
            config,
            builder,
            has_build_script: package.has_build_script(),
            is_redirected,
            outputs,
        })
    }

    /// Why `orama dev` cannot run the build that the project needs, and what to set.
    pub fn advice(&self) -> Option<String> {
        let reason = match self.builder {
            Builder::DeployingScript => "the `build` script of package.json seems to deploy",
            Builder::Unknown => "there is no package.json with a `build` script",
            Builder::NotNeeded | Builder::Command(_) | Builder::Script | Builder::Tool(_) => {
                return None;
            }
        };
        Some(format!(
            "`orama dev` does not build this project, because {reason}. Set `build.command` in Wrangler's \
             configuration to a command that only builds, such as `vite build`"
        ))
    }

    /// Whether the entry point or the static assets have never been built.
    fn lacks_output(&self) -> bool {
        let mut named = self.config.iter().flat_map(deployed_paths);
        self.generated_paths().is_empty() && (self.is_redirected || named.any(|it| !it.exists()))
    }

    /// A source file that was saved more than `margin` after the last build.
    pub fn newer_source(&self, margin: Duration) -> Option<PathBuf> {
        let generated = self.generated_paths();
        let outputs = self.outputs.iter().chain(&generated);
        let built =
            outputs.filter_map(|it| newest(WalkBuilder::new(it).standard_filters(false), |_| true));
        let (built_at, _) = built.max()?;
        let mut skipped = self.output_dirs();
        if !self.is_redirected {
            // A Worker beside a built frontend is deployed from its sources.
            let main = self.config.as_ref().and_then(Config::main);
            let parent = main.as_deref().and_then(Path::parent);
            skipped.extend(parent.map(Path::to_owned));
            skipped.extend(main);
        }
        let mut sources = WalkBuilder::new(&self.dir);
        sources
            .require_git(false)
            .parents(false)
            .filter_entry(move |entry| {
                let path = entry.path();
                !SKIPPED.iter().any(|name| path.ends_with(name))
                    && !skipped.iter().any(|it| it == path)
            });
        let is_source = |path: &Path| {
            let extension = path.extension().unwrap_or_default();
            SOURCE_EXTENSIONS.iter().any(|it| extension == *it) && !is_test_file(path)
        };
        let (saved_at, source) = newest(&sources, is_source)?;
        (saved_at.duration_since(built_at).ok()? > margin).then_some(source)
    }

    /// The files and directories of the generated configuration, if there is one.
    fn generated_paths(&self) -> Vec<PathBuf> {
        let pointer = self.dir.join(REDIRECT);
        let Ok(Some(config)) = Config::find_generated(&self.dir) else {
            return Vec::new();
        };
        let mut paths = vec![pointer, config.path(".")];
        paths.retain(|path| self.dir.canonicalize().is_ok_and(|dir| dir != *path));
        paths.extend(deployed_paths(&config));
        paths
    }

    /// Includes the usual names, because a failed build may leave no generated configuration that names its directory.
    fn output_dirs(&self) -> Vec<PathBuf> {
        let mut dirs = Vec::from(OUTPUT_NAMES.map(|name| self.dir.join(name)));
        dirs.extend(self.outputs.iter().cloned());
        // The paths of a generated configuration are absolute.
        let root = self.dir.canonicalize().unwrap_or_default();
        for path in self.generated_paths() {
            dirs.extend(path.strip_prefix(&root).ok().map(|it| self.dir.join(it)));
        }
        dirs
    }

    fn runs(&self) -> bool {
        matches!(
            self.builder,
            Builder::Command(_) | Builder::Script | Builder::Tool(_)
        )
    }

    fn watched(&self) -> Vec<PathBuf> {
        if !self.runs() {
            // The author runs the build, maybe into a hidden directory, which is not watched otherwise.
            let mut paths = vec![self.dir.clone(), self.dir.join(REDIRECT)];
            paths.extend(self.config.iter().flat_map(deployed_paths));
            paths.extend(self.generated_paths());
            return paths;
        }
        let build = self.config.as_ref().map(|config| &config.settings.build);
        let sources = match build.and_then(|build| build.watch_dir.as_ref()) {
            Some(Directories::One(name)) => vec![name.as_str()],
            Some(Directories::Many(names)) => names.iter().map(String::as_str).collect(),
            None if matches!(self.builder, Builder::Script | Builder::Tool(_))
                || self.is_redirected =>
            {
                return vec![self.dir.clone()];
            }
            None => vec!["src", "functions"],
        };
        let names = sources.into_iter().chain(FILES).chain([FILE_NAME]);
        names.map(|name| self.dir.join(name)).collect()
    }
}

/// Whether the file is named like a unit test, such as `a.test.ts`, `a.spec.js` or `a_test.go`.
pub fn is_test_file(path: &Path) -> bool {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("go") => stem.ends_with("_test"),
        Some("js" | "mjs" | "jsx" | "ts" | "mts" | "tsx") => {
            matches!(stem.rsplit_once('.'), Some((_, "test" | "spec")))
        }
        _ => false,
    }
}

fn deployed_paths(config: &Config) -> Vec<PathBuf> {
    let paths = [config.main(), config.assets_dir(), config.pages_dir()];
    paths.into_iter().flatten().collect()
}

/// The outermost part of `path` that has the name of build output, or that git ignores.
fn output_root(dir: &Path, path: &Path, ignored: &Gitignore) -> Option<PathBuf> {
    let relative = path.strip_prefix(dir).ok()?;
    let outputs = relative.ancestors().filter(|part| {
        let name = part.file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| {
            name.starts_with('.')
                || OUTPUT_NAMES.contains(&name)
                || ignored.matched(part, true).is_ignore()
        })
    });
    outputs.last().map(|part| dir.join(part))
}

/// The wanted file that was modified last.
fn newest(walk: &WalkBuilder, is_wanted: impl Fn(&Path) -> bool) -> Option<(SystemTime, PathBuf)> {
    let entries = walk.build().take(ENTRIES_MAX).flatten();
    let files = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok()?;
        let modified_at = metadata.modified().ok()?;
        (metadata.is_file() && is_wanted(entry.path())).then(|| (modified_at, entry.into_path()))
    });
    files.max()
}

/// The files and directories whose changes make `orama dev` deploy again.
#[derive(Debug)]
pub struct WatchedPaths {
    pub roots: Vec<PathBuf>,
    /// The output of the builds that `orama dev` runs. Watching it would start one build after another.
    pub skipped: Vec<PathBuf>,
}

fn local_builds(dir: &Path) -> Vec<SourceBuild> {
    let dirs = project_dirs(dir).unwrap_or_default();
    let builds = dirs
        .iter()
        .filter_map(|dir| SourceBuild::of(dir, Some(LOCAL)));
    builds.collect()
}

pub fn watched_paths(dir: &Path) -> WatchedPaths {
    let builds = local_builds(dir);
    let mut roots = match &builds[..] {
        [build] if build.dir == dir => build.watched(),
        _ => vec![dir.to_owned()],
    };
    for build in &builds {
        let section = build
            .config
            .as_ref()
            .and_then(|it| it.environment.as_deref());
        roots.push(build.dir.join(".dev.vars"));
        roots.push(
            build
                .dir
                .join(format!(".dev.vars.{}", section.unwrap_or(LOCAL))),
        );
    }
    let running = builds.iter().filter(|build| build.runs());
    let skipped = running.flat_map(SourceBuild::output_dirs).collect();
    WatchedPaths { roots, skipped }
}

/// Says what to set, if `dir` has missing or stale build output that `orama dev` cannot rebuild.
pub fn stale_output(dir: &Path) -> Option<String> {
    local_builds(dir).iter().find_map(|build| {
        let advice = build.advice()?;
        if build.lacks_output() {
            return Some(format!("The build output is missing. {advice}."));
        }
        let source = build.newer_source(Duration::ZERO)?;
        let source = printable(&source.to_string_lossy());
        Some(format!(
            "{source} is newer than the build output. {advice}."
        ))
    })
}
