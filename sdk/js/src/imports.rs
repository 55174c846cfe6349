//! Collects the files of a script by following its imports.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::builtin_modules;
use crate::syntax::{self, Dialect, Features, Import, SyntaxError};

/// The specifier of the SDK's module.
const SDK: &str = "orama";
/// The limit on the total size of a script's files.
const SOURCES_MAX_BYTES: usize = 16 * 1024 * 1024;
/// The limit on the number of files. Symbolic links could otherwise make the imports endless.
const FILES_MAX: usize = 2000;
/// Files that are imported as their text.
const TEXT_EXTENSIONS: [&str; 6] = ["html", "txt", "sql", "css", "svg", "md"];
/// How many characters of a line are shown on each side of an error.
const CONTEXT_CHARS: usize = 80;

/// The files of a project, by their paths from its directory.
pub trait Files {
    /// Whether there is such a file.
    fn has(&self, name: &str) -> bool;
    /// # Errors
    /// A message that names the file and says why it cannot be read as text.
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
    /// The resolved file for each pair of importer and specifier.
    pub(crate) imports: BTreeMap<(String, String), String>,
    /// The packages that are named in an `import()`.
    dynamic_packages: Vec<String>,
    /// The part of `runtime/declared.js` that comes from Wrangler's configuration.
    pub declared: Option<String>,
    /// A JSON object that describes each binding, for the console.
    pub described_bindings: Option<String>,
    /// The Durable Object classes that the script must export.
    pub(crate) object_classes: Vec<String>,
    /// Whether the script needs the extended engine, which has Durable Objects, `WebSocketPair` and service bindings.
    /// [`Self::read`] sets it if the source uses them.
    pub is_extended: bool,
    pub features: Features,
}

impl Script {
    /// Reads `entry` and all that it imports.
    ///
    /// # Errors
    /// Returns the first error found.
    pub fn read(files: &impl Files, entry: &str) -> Result<Self, ScriptError> {
        let mut script = Self {
            entry: entry.to_owned(),
            sources: BTreeMap::new(),
            imports: BTreeMap::new(),
            dynamic_packages: Vec::new(),
            declared: None,
            described_bindings: None,
            object_classes: Vec::new(),
            is_extended: false,
            features: Features::default(),
        };
        let mut pending = vec![entry.to_owned()];
        let mut bytes = 0;
        while let Some(name) = pending.pop() {
            if script.sources.contains_key(&name) {
                continue;
            }
            let text = files.read(&name)?;
            bytes += text.len();
            if bytes > SOURCES_MAX_BYTES {
                return Err(ScriptError::from(format!(
                    "the script exceeds the limit of {} MiB: {name} brings its size to {bytes} bytes",
                    SOURCES_MAX_BYTES / (1024 * 1024)
                )));
            }
            if script.sources.len() == FILES_MAX {
                return Err(ScriptError::from(format!(
                    "the script exceeds the limit of {FILES_MAX} files when it imports {name}"
                )));
            }
            // JavaScript normalizes CRLF to LF, even in template literals.
            let text = text.replace("\r\n", "\n");
            let (source, imports) = as_javascript(&name, &text)?;
            if !is_data(&name) {
                syntax::find_features(&source, &mut script.features)
                    .map_err(|error| with_location(&name, &text, &error))?;
            }
            for import in imports {
                match resolve(files, &name, &import) {
                    Ok(None) => {}
                    Ok(Some(found)) => {
                        pending.push(found.clone());
                        let key = (name.clone(), import.specifier);
                        script.imports.insert(key, found);
                    }
                    // Libraries use `import()` for feature detection, so a failure is not a build error.
                    Err(error) if import.is_dynamic => {
                        let package = error.needs_bundler.then_some(import.specifier);
                        script.dynamic_packages.extend(package);
                    }
                    Err(error) => return Err(with_location(&name, &text, &error)),
                }
            }
            script.sources.insert(name, source);
        }
        script.is_extended = script.features.uses_extended_engine();
        Ok(script)
    }

    /// Makes the script serve these Durable Object classes.
    pub fn declare_classes(&mut self, classes: &[String]) {
        self.object_classes = classes.to_vec();
        self.is_extended |= !classes.is_empty();
    }

    /// The packages that the script imports with `import()`. Without a bundler, that fails when it runs.
    pub fn dynamic_packages(&self) -> &[String] {
        &self.dynamic_packages
    }

    /// The name and the JavaScript source of each file.
    pub fn sources(&self) -> impl Iterator<Item = (&str, &str)> {
        self.sources.iter().map(|(name, text)| (&**name, &**text))
    }
}

/// Whether a file is imported as a value, and so has no code.
fn is_data(name: &str) -> bool {
    let extension = name.rsplit('.').next().unwrap_or_default();
    extension == "json" || TEXT_EXTENSIONS.contains(&extension)
}

fn as_javascript(name: &str, text: &str) -> Result<(String, Vec<Import>), ScriptError> {
    let dialect = match name.rsplit('.').next().unwrap_or_default() {
        "js" | "mjs" => Dialect::JavaScript,
        "ts" | "mts" => Dialect::TypeScript,
        "json" => return Ok((json_module(text), Vec::new())),
        extension if TEXT_EXTENSIONS.contains(&extension) => {
            return Ok((
                format!("export default {};", string_literal(text)),
                Vec::new(),
            ));
        }
        "jsx" | "tsx" | "cjs" | "cts" | "bin" | "wasm" => {
            return Err(ScriptError {
                message: format!("{name} must be compiled by a bundler"),
                needs_bundler: true,
            });
        }
        _ => {
            return Err(ScriptError::from(format!(
                "{name} cannot be imported: a file must end in js, mjs, ts, mts, json, {}",
                TEXT_EXTENSIONS.join(", ")
            )));
        }
    };
    syntax::read(text, dialect).map_err(|error| with_location(name, text, &error))
}

pub(crate) fn json_module(json: &str) -> String {
    format!("export default JSON.parse({});", string_literal(json))
}

pub(crate) fn string_literal(text: &str) -> String {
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

/// Resolves an import to a file; `None` for a module of the runtime.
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
    if specifier == SDK || builtin_modules().any(|builtin| builtin == specifier) {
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
    let path = if parts.is_empty() {
        "index".to_owned()
    } else {
        parts.join("/")
    };
    // TypeScript projects import `x.ts` by the name of its compiled output, `x.js`.
    let compiled_from = path.strip_suffix(".js").map(|stem| format!("{stem}.ts"));
    let suffixes = [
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
    let candidates = suffixes
        .map(|extension| format!("{path}{extension}"))
        .into_iter();
    let found = candidates.chain(compiled_from).find(|name| files.has(name));
    match found {
        Some(name) => Ok(Some(name)),
        None => Err(error(&format!("there is no file {path}"), false)),
    }
}

/// Formats an error with its line, its column and an excerpt of the source.
fn with_location(name: &str, text: &str, error: &SyntaxError) -> ScriptError {
    let (before, after) = text.split_at(text.floor_char_boundary(error.at));
    let line = before.matches('\n').count() + 1;
    let left = before.rsplit('\n').next().unwrap_or_default();
    let right = after.split('\n').next().unwrap_or_default();
    let column = left.chars().count();
    let visible = |c: char| if c.is_control() { ' ' } else { c };
    let excerpt: String = left
        .chars()
        .skip(column.saturating_sub(CONTEXT_CHARS))
        .chain(right.chars().take(CONTEXT_CHARS))
        .map(visible)
        .collect();
    let pointer = " ".repeat(column.min(CONTEXT_CHARS));
    let column = column + 1;
    let message = &error.message;
    ScriptError {
        message: format!("{name}:{line}:{column}: {message}\n  {excerpt}\n  {pointer}^"),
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
    fn code_and_classes_choose_the_engine_but_data_does_not() {
        let project = Project(&[
            ("caller.js", "import { durableObjects } from 'orama'"),
            ("plain.js", "import 'orama'; import './a.md'"),
            ("a.md", "durableObjects, new WebSocketPair()"),
        ]);
        assert!(Script::read(&project, "caller.js").unwrap().is_extended);
        let mut script = Script::read(&project, "plain.js").unwrap();
        script.declare_classes(&[]);
        assert!(!script.is_extended);
        script.declare_classes(&["Counter".to_owned()]);
        assert!(script.is_extended);
    }

    #[test]
    fn syntax_error_shows_line_and_column() {
        let project = Project(&[("f.js", "// é\r\n\tlet é = 1 +;\r\n")]);
        assert_eq!(
            Script::read(&project, "f.js").unwrap_err().to_string(),
            "f.js:2:13: Unexpected token\n   let é = 1 +;\n              ^"
        );
    }
}
