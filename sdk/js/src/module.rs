//! Writes the module that is deployed: the engine, followed by custom sections with its release and the files.

use crate::Script;
use crate::imports::json_module;

/// Empty if clang was not available at build time.
const ENGINE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/engine.wasm"));
/// The engine with SQLite and the host functions of Durable Objects. It is twice as large, and so takes a node longer
/// to compile.
const OBJECTS_ENGINE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/objects-engine.wasm"));

/// The files of `runtime/`, by the names under which the engine looks for them.
const RUNTIME: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/runtime.rs"));

const DECLARED: &str = "orama:declared.js";
const BINDINGS: &str = "orama:bindings/";
const DURABLE_OBJECTS: &str = "orama:bindings/durable-objects/";

/// The modules of Node.js and Cloudflare Workers that the runtime implements, such as `node:crypto`.
pub fn builtin_modules() -> impl Iterator<Item = String> {
    RUNTIME.iter().filter_map(|(file, _)| {
        let (scheme, name) = file
            .strip_prefix("orama:")?
            .strip_suffix(".js")?
            .split_once('/')?;
        matches!(scheme, "node" | "cloudflare").then(|| format!("{scheme}:{name}"))
    })
}

/// This binary was built without the JavaScript engine.
#[derive(Debug, thiserror::Error)]
#[error("this orama was built without the engine for JavaScript")]
pub struct NoEngine;

impl Script {
    /// Builds the module that runs this script. `source_map` describes the entry file, if that is a bundle.
    pub fn module(&self, source_map: Option<&str>) -> Result<Vec<u8>, NoEngine> {
        let engine = if self.durable_objects {
            OBJECTS_ENGINE
        } else {
            ENGINE
        };
        if engine.is_empty() {
            return Err(NoEngine);
        }
        // `engine/files.c` reads this list.
        let mut list = Vec::new();
        let mut add = |key: &str, value: &str| {
            for text in [key, value] {
                // The size limit of a script is far below 4 GiB.
                list.extend(u32::try_from(text.len()).unwrap_or(u32::MAX).to_le_bytes());
                list.extend(text.as_bytes());
                list.push(0);
            }
        };
        for (name, source) in RUNTIME {
            let is_replaced = *name == DECLARED && self.declared.is_some();
            if !is_replaced && !name.starts_with(BINDINGS) {
                add(name, source);
            }
        }
        // Everything before this entry is the same for all scripts, and the blob store deduplicates it.
        let map = json_module(source_map.unwrap_or("null"));
        add("orama:source-map.js", &map);
        add("orama:main.js\nscript", &self.entry);
        for (name, source) in self
            .declared
            .iter()
            .flat_map(|source| with_bindings(source, self.durable_objects))
        {
            add(name, source);
        }
        for ((importer, specifier), name) in &self.imports {
            add(&format!("{importer}\n{specifier}"), name);
        }
        let listens = self
            .sources()
            .any(|(_, text)| text.contains("addEventListener"));
        for (name, source) in &self.sources {
            add(name, source);
            if listens && *name == self.entry && !crate::syntax::has_default_export(source) {
                add("orama:sloppy", "");
            }
        }
        let mut module = engine.to_vec();
        let release = env!("CARGO_PKG_VERSION");
        add_section(&mut module, "orama.engine", release.as_bytes());
        add_section(&mut module, "orama.script", &list);
        Ok(module)
    }
}

/// `declared.js`, and the files of `runtime/bindings/` that it imports, directly or not.
fn with_bindings(declared: &str, durable_objects: bool) -> Vec<(&str, &str)> {
    let mut files = vec![(DECLARED, declared)];
    if durable_objects {
        // The search below would miss these, because they import each other without the name of their folder.
        for &(name, source) in RUNTIME {
            if name.starts_with(DURABLE_OBJECTS) {
                files.push((name, source));
            }
        }
    }
    let mut next = 0;
    while let Some(&(_, importer)) = files.get(next) {
        for &(name, source) in RUNTIME {
            if let Some(file) = name.strip_prefix(BINDINGS)
                && importer.contains(&format!("/{file}\";"))
                && !files.contains(&(name, source))
            {
                files.push((name, source));
            }
        }
        next += 1;
    }
    files
}

fn add_section(module: &mut Vec<u8>, name: &str, content: &[u8]) {
    const CUSTOM: u8 = 0;
    let mut head = leb128(name.len());
    head.extend(name.as_bytes());
    module.push(CUSTOM);
    module.extend(leb128(head.len() + content.len()));
    module.extend(head);
    module.extend(content);
}

fn leb128(mut number: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_durable_objects_are_packed_once_and_only_on_request() {
        let count = |declared: &str, durable_objects: bool, file: &str| {
            let wanted = format!("{DURABLE_OBJECTS}{file}");
            let files = with_bindings(declared, durable_objects);
            files.iter().filter(|(name, _)| *name == wanted).count()
        };
        let declared = r#"import { runObject } from "./bindings/durable-objects/index.js";"#;
        assert_eq!(count(declared, true, "index.js"), 1);
        assert_eq!(count(declared, true, "sql.js"), 1);
        assert_eq!(count("", false, "sql.js"), 0);
    }
}
