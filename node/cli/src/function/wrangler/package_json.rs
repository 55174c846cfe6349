//! Reads the `build` script of a project's package.json, and finds the package manager that runs it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::function::project::read_text;

/// Each package manager's lockfiles.
const LOCKFILES: [(&str, &str); 5] = [
    ("pnpm", "pnpm-lock.yaml"),
    ("yarn", "yarn.lock"),
    ("bun", "bun.lock"),
    ("bun", "bun.lockb"),
    ("npm", "package-lock.json"),
];
/// A script with one of these words may change a deployed application.
const DEPLOYING_WORDS: [&str; 5] = ["orama", "deploy", "publish", "upload", "--remote"];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PackageJson {
    /// Authors put comments of any type among the scripts.
    scripts: BTreeMap<String, Value>,
    dependencies: BTreeMap<String, IgnoredAny>,
    dev_dependencies: BTreeMap<String, IgnoredAny>,
    package_manager: Option<String>,
}

impl PackageJson {
    /// A missing or invalid file has no scripts.
    pub fn read(dir: &Path) -> Self {
        let text = read_text(&dir.join("package.json")).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    pub fn depends_on(&self, package: &str) -> bool {
        self.dependencies.contains_key(package) || self.dev_dependencies.contains_key(package)
    }

    pub fn has_build_script(&self) -> bool {
        self.scripts.contains_key("build")
    }

    /// Whether `build`, or a script that it runs, looks like a deploy.
    pub fn build_may_deploy(&self) -> bool {
        let mut seen = BTreeSet::new();
        let mut pending = vec!["build"];
        while let Some(name) = pending.pop() {
            if !seen.insert(name) {
                continue;
            }
            for prefix in ["pre", "", "post"] {
                let script = self
                    .scripts
                    .get(&format!("{prefix}{name}"))
                    .and_then(Value::as_str)
                    .unwrap_or_default();
                for word in script.split(|c: char| c.is_whitespace() || "&|;()'\"".contains(c)) {
                    let program = word.rsplit("bin/").next().unwrap_or(word);
                    if DEPLOYING_WORDS.contains(&program) {
                        return true;
                    }
                    pending.extend(self.scripts_named(word));
                }
            }
        }
        false
    }

    /// The scripts that a word may name, also as `npm:lint` of concurrently or `build:*` of npm-run-all.
    fn scripts_named<'a>(&'a self, word: &'a str) -> impl Iterator<Item = &'a str> {
        let word = word.strip_prefix("npm:").unwrap_or(word);
        let prefix = word.strip_suffix('*').filter(|it| !it.is_empty());
        let names = self.scripts.keys().map(String::as_str);
        names.filter(move |name| *name == word || prefix.is_some_and(|it| name.starts_with(it)))
    }
}

/// The package manager that the project, or the workspace around it, names or has a lockfile of.
pub fn package_manager(dir: &Path) -> &'static str {
    let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let found = dir.ancestors().find_map(|dir| {
        let named = PackageJson::read(dir).package_manager.unwrap_or_default();
        let named = named.split('@').next();
        let by_name = LOCKFILES.into_iter().find(|(name, _)| Some(*name) == named);
        by_name.or_else(|| {
            LOCKFILES
                .into_iter()
                .find(|(_, file)| dir.join(file).is_file())
        })
    });
    found.map_or("npm", |(name, _)| name)
}
