//! Collects the files of a script by following its imports.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::builtin_modules;
use crate::syntax::{self, Dialect, Import, SyntaxError};

/// Most bytes of all files of a script.
const SOURCES_MAX_BYTES: usize = 16 * 1024 * 1024;
/// Most files of a script. Links between directories could otherwise make them endless.
const FILES_MAX: usize = 2000;
/// Files that are imported as their text.
const TEXTS: [&str; 6] = ["html", "txt", "sql", "css", "svg", "md"];
/// How much of a line is shown on each side of a mistake, in characters.
const SHOWN: usize = 80;

/// The files of a project, by their paths from its directory.
pub trait Files {
    /// Whether there is such a file.
    fn has(&self, name: &str) -> bool;
    /// # Errors
    /// Why it cannot be read as text, with its name.
    fn read(&self, name: &str) -> Result<String, String>;
}

/// An error in a script, with its file, line and column.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct ScriptError {
    message: String,
    needs_bundler: bool,
}

impl ScriptError {
    /// Whether a bundler can build the script: it imports a package, or has syntax such as `enum` or JSX.
    pub fn needs_bundler(&self) -> bool {
        self.needs_bundler
    }
}

impl From<String> for ScriptError {
    fn from(message: String) -> Self {
        Self {
            message,
            needs_bundler: false,
        }
    }
}

/// The files of a script, as JavaScript.
#[derive(Debug)]
pub struct Script {
    pub(crate) entry: String,
    pub(crate) sources: BTreeMap<String, String>,
    /// The file that each specifier of each file means.
    pub(crate) imports: BTreeMap<(String, String), String>,
    /// The packages that are named in an `import()`.
    dynamic_packages: Vec<String>,
}

impl Script {
    /// Reads `entry` and all that it imports.
    ///
    /// # Errors
    /// The first mistake.
    pub fn read(files: &impl Files, entry: &str) -> Result<Self, ScriptError> {
        let mut script = Self {
            entry: entry.to_owned(),
            sources: BTreeMap::new(),
            imports: BTreeMap::new(),
            dynamic_packages: Vec::new(),
        };
        let (mut waiting, mut bytes) = (vec![entry.to_owned()], 0);
        while let Some(name) = waiting.pop() {
            if script.sources.contains_key(&name) {
                continue;
            }
            let text = files.read(&name)?;
            bytes += text.len();
            if bytes > SOURCES_MAX_BYTES || script.sources.len() == FILES_MAX {
                return Err(ScriptError::from(format!(
                    "with {name} the script has more than {SOURCES_MAX_BYTES} bytes or {FILES_MAX} files"
                )));
            }
            // The language reads all line ends as this one, also in templates.
            let text = text.replace("\r\n", "\n");
            let (source, imports) = as_javascript(&name, &text)?;
            for import in imports {
                match resolve(files, &name, &import) {
                    Ok(None) => {}
                    Ok(Some(found)) => {
                        waiting.push(found.clone());
                        let key = (name.clone(), import.specifier);
                        script.imports.insert(key, found);
                    }
                    // Libraries try `import()` to learn where they run.
                    Err(error) if import.is_dynamic => {
                        let package = error.needs_bundler.then_some(import.specifier);
                        script.dynamic_packages.extend(package);
                    }
                    Err(error) => return Err(located(&name, &text, &error)),
                }
            }
            script.sources.insert(name, source);
        }
        Ok(script)
    }

    /// The packages that the script imports with `import()`. Without a bundler, that fails when it runs.
    pub fn dynamic_packages(&self) -> &[String] {
        &self.dynamic_packages
    }

    /// Each file's name and what the engine is given of it.
    pub fn sources(&self) -> impl Iterator<Item = (&str, &str)> {
        self.sources.iter().map(|(name, text)| (&**name, &**text))
    }
}

fn as_javascript(name: &str, text: &str) -> Result<(String, Vec<Import>), ScriptError> {
    let dialect = match name.rsplit('.').next().unwrap_or_default() {
        "js" | "mjs" => Dialect::JavaScript,
        "ts" | "mts" => Dialect::TypeScript,
        "json" => return Ok((json_module(text), Vec::new())),
        ending if TEXTS.contains(&ending) => {
            return Ok((format!("export default {};", quoted(text)), Vec::new()));
        }
        "jsx" | "tsx" | "cjs" | "cts" | "bin" => {
            return Err(ScriptError {
                message: format!("{name} must be compiled by a bundler"),
                needs_bundler: true,
            });
        }
        _ => {
            return Err(ScriptError::from(format!(
                "{name} cannot be imported: a file must end in js, mjs, ts, mts, json, {}",
                TEXTS.join(", ")
            )));
        }
    };
    syntax::read(text, dialect).map_err(|error| located(name, text, &error))
}

pub(crate) fn json_module(json: &str) -> String {
    format!("export default JSON.parse({});", quoted(json))
}

fn quoted(text: &str) -> String {
    let mut literal = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => literal.extend(['\\', c]),
            // Writing to a string cannot fail.
            ..' ' => drop(write!(literal, "\\x{:02x}", u32::from(c))),
            _ => literal.push(c),
        }
    }
    literal + "\""
}

/// The file that an import means; `None` for a module of the runtime.
fn resolve(
    files: &impl Files,
    importer: &str,
    import: &Import,
) -> Result<Option<String>, SyntaxError> {
    let specifier = import.specifier.as_str();
    let error = |reason: &str, needs_bundler| SyntaxError {
        at: import.at,
        message: format!("cannot import {specifier:?}: {reason}"),
        needs_bundler,
    };
    if specifier == "orama" || builtin_modules().any(|builtin| builtin == specifier) {
        return Ok(None);
    }
    if !specifier.starts_with("./") && !specifier.starts_with("../") {
        let reason =
            "a file of the project begins with \"./\", and a package comes through a bundler";
        return Err(error(reason, true));
    }
    let mut parts: Vec<&str> = importer.split('/').collect();
    parts.pop();
    for part in specifier.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    let path = match parts.is_empty() {
        true => "index".to_owned(),
        false => parts.join("/"),
    };
    // TypeScript's compiler wants its own files named as those that it would make of them.
    let compiled_from = path.strip_suffix(".js").map(|stem| format!("{stem}.ts"));
    let endings = [
        "",
        ".ts",
        ".js",
        ".tsx",
        ".jsx",
        "/index.ts",
        "/index.js",
        "/index.tsx",
        "/index.jsx",
    ];
    let candidates = endings.map(|ending| format!("{path}{ending}")).into_iter();
    let found = candidates.chain(compiled_from).find(|name| files.has(name));
    match found {
        Some(name) => Ok(Some(name)),
        None => Err(error(&format!("there is no file {path}"), false)),
    }
}

/// Names line and column, and shows the place.
fn located(name: &str, text: &str, error: &SyntaxError) -> ScriptError {
    let (before, after) = text.split_at(text.floor_char_boundary(error.at));
    let line = before.matches('\n').count() + 1;
    let left = before.rsplit('\n').next().unwrap_or_default();
    let right = after.split('\n').next().unwrap_or_default();
    let column = left.chars().count();
    let visible = |c: char| if c.is_control() { ' ' } else { c };
    let shown = left.chars().skip(column.saturating_sub(SHOWN));
    let shown: String = shown
        .chain(right.chars().take(SHOWN))
        .map(visible)
        .collect();
    let pointer = " ".repeat(column.min(SHOWN));
    let (column, message) = (column + 1, &error.message);
    ScriptError {
        message: format!("{name}:{line}:{column}: {message}\n  {shown}\n  {pointer}^"),
        needs_bundler: error.needs_bundler,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Project(&'static [(&'static str, &'static str)]);

    impl Files for Project {
        fn has(&self, name: &str) -> bool {
            self.read(name).is_ok()
        }

        fn read(&self, name: &str) -> Result<String, String> {
            let found = self.0.iter().find(|(file, _)| *file == name);
            Ok(found.ok_or("missing")?.1.to_owned())
        }
    }

    #[test]
    fn imports_are_followed_once_and_not_for_types() {
        let project = Project(&[
            (
                "f.ts",
                "import './lib'; import 'orama'; import type { T } from './none'; import('zod')",
            ),
            (
                "lib/index.ts",
                "export * from '../f.js'; import p from './p.html'; import('../../shared/x')",
            ),
            ("lib/p.html", "<a href=\"\\\">\r\n"),
            ("../shared/x.js", ""),
            ("unused.js", "("),
        ]);
        let script = Script::read(&project, "f.ts").unwrap();
        let names: Vec<&str> = script.sources().map(|(name, _)| name).collect();
        assert_eq!(
            names,
            ["../shared/x.js", "f.ts", "lib/index.ts", "lib/p.html"]
        );
        assert_eq!(script.dynamic_packages(), ["zod"]);
        let page = &script.sources["lib/p.html"];
        assert_eq!(page, r#"export default "<a href=\"\\\">\x0a";"#);
    }

    #[test]
    fn a_mistake_shows_its_place() {
        let project = Project(&[("f.js", "// é\r\n\tlet é = 1 +;\r\n")]);
        assert_eq!(
            Script::read(&project, "f.js").unwrap_err().to_string(),
            "f.js:2:13: Unexpected token\n   let é = 1 +;\n              ^"
        );
    }
}
