//! Writes the module that is deployed: the engine, followed by custom sections with its release and the files.

use crate::Script;
use crate::imports::{json_module, string_literal};

/// Empty if clang was not available at build time.
const ENGINE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/engine.wasm"));
/// The engine with SQLite, and the host functions of Durable Objects, socket pairs and service bindings. It is twice as
/// large, and so takes a node longer to compile.
const EXTENDED_ENGINE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/extended-engine.wasm"));

/// The files of `runtime/`, by the names under which the engine looks for them.
pub(crate) const RUNTIME: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/runtime.rs"));

pub(crate) const DECLARED: &str = "orama:declared.js";
const BINDINGS: &str = "orama:bindings/";
/// The folders that only the extended engine can run.
const EXTENSIONS: [&str; 3] = [
    "orama:bindings/durable-objects/",
    "orama:bindings/services/",
    "orama:bindings/websockets/",
];

/// The first part of a generated `declared.js`, unless the CLI provides that.
pub(crate) const WITHOUT_WRANGLER: &str = "export const isWrangler = false, bindings = {}, vars = {}, crons = {};\n\
                                export const consumeQueue = undefined, socketFlags = undefined;\n";
/// Its second part is one of these.
pub(crate) const WITH_EXTENSIONS: &str = "import { durableObjects, entrypoints, runObject, service } from \"./bindings/extensions.js\";\n\
                               export { durableObjects, entrypoints, runObject };\n";
const WITHOUT_EXTENSIONS: &str =
    "export const durableObjects = undefined, entrypoints = undefined, runObject = undefined;\n";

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
        let engine = if self.is_extended {
            EXTENDED_ENGINE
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
        let declared = self.generate_declared();
        for (name, source) in RUNTIME {
            let is_replaced = *name == DECLARED && declared.is_some();
            if !is_replaced && !name.starts_with(BINDINGS) {
                add(name, source);
            }
        }
        // Everything before this entry is the same for all scripts, and the blob store deduplicates it.
        let map = json_module(source_map.unwrap_or("null"));
        add("orama:source-map.js", &map);
        add("orama:main.js\nscript", &self.entry);
        for (name, source) in declared
            .iter()
            .flat_map(|source| with_bindings(source, self.is_extended))
        {
            add(name, source);
        }
        for ((importer, specifier), name) in &self.imports {
            add(&format!("{importer}\n{specifier}"), name);
        }
        if self.features.uses_process() {
            add("orama:uses-process", "");
        }
        if self.features.uses_node_modules() {
            add("orama:uses-node", "");
        }
        let listens = self.features.adds_listeners();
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
        if let Some(json) = &self.described_bindings {
            add_section(&mut module, "orama.bindings", json.as_bytes());
        }
        Ok(module)
    }

    /// The source that replaces `runtime/declared.js`, if the script needs any.
    fn generate_declared(&self) -> Option<String> {
        let configured = self.declared.as_deref();
        let rewrites_html = self.features.uses_html_rewriter();
        let configured =
            configured.or((self.is_extended || rewrites_html).then_some(WITHOUT_WRANGLER))?;
        let html = if rewrites_html {
            "import \"./bindings/html-rewriter.js\";\n"
        } else {
            ""
        };
        let extensions = if self.is_extended {
            WITH_EXTENSIONS
        } else {
            WITHOUT_EXTENSIONS
        };
        let classes =
            Vec::from_iter(self.object_classes.iter().map(|it| string_literal(it))).join(",");
        Some(format!(
            "{configured}{extensions}{html}export const objectClasses = [{classes}];\n"
        ))
    }
}

/// `declared.js`, and the files of `runtime/bindings/` that it imports, directly or not.
fn with_bindings(declared: &str, is_extended: bool) -> Vec<(&str, &str)> {
    let mut files = vec![(DECLARED, declared)];
    if is_extended {
        // The search below would miss these, because they import each other without the name of their folder.
        for &(name, source) in RUNTIME {
            if EXTENSIONS.iter().any(|folder| name.starts_with(folder)) {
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
    fn files_of_extensions_are_packed_once_and_only_on_request() {
        let count = |declared: &str, is_extended: bool, file: &str| {
            let wanted = format!("{BINDINGS}{file}");
            let files = with_bindings(declared, is_extended);
            files.iter().filter(|(name, _)| *name == wanted).count()
        };
        for file in [
            "extensions.js",
            "durable-objects/instance.js",
            "durable-objects/sql.js",
            "services/index.js",
            "websockets/index.js",
        ] {
            assert_eq!(count(WITH_EXTENSIONS, true, file), 1, "{file}");
            assert_eq!(count(WITHOUT_EXTENSIONS, false, file), 0, "{file}");
        }
    }

    #[test]
    fn generated_declarations_have_every_export_of_the_default() {
        let (_, default) = RUNTIME.iter().find(|(name, _)| *name == DECLARED).unwrap();
        let exports = default.split("export const ").skip(1);
        for name in exports.filter_map(|export| export.split(' ').next()) {
            for extensions in [WITH_EXTENSIONS, WITHOUT_EXTENSIONS] {
                let generated = format!("{WITHOUT_WRANGLER}{extensions}objectClasses");
                assert!(generated.contains(name), "{name}");
            }
        }
    }
}
