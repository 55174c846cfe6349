//! The files with which Vitest runs the runtime in Node.js.

use crate::module::{DECLARED, RUNTIME, WITH_EXTENSIONS, WITHOUT_WRANGLER};

/// The path of the plugin among [`vitest_files`].
pub const VITEST_PLUGIN: &str = "vitest/plugin.js";

macro_rules! adapter {
    ($($file:literal)*) => {
        &[$((concat!("vitest/", $file), include_str!(concat!("../vitest/", $file)))),*]
    };
}

const ADAPTER: &[(&str, &str)] = adapter!(
    "background.js" "blocking-request.js" "cli-environment.js" "forwarded-calls.js" "global-setup.js" "native.js"
    "orama.js" "plugin.js" "polyfills.js" "request-worker.js" "setup.js" "test.js" "workers.js");

/// The path and the text of each file. `configured` is the same as [`crate::Script::declared`].
pub fn vitest_files(configured: Option<&str>) -> Vec<(String, String)> {
    let configured = configured.unwrap_or(WITHOUT_WRANGLER);
    let declared = format!("{configured}{WITH_EXTENSIONS}export const objectClasses = [];\n");
    let generated = [
        ("package.json", "{\"type\": \"module\"}\n"),
        ("runtime/source-map.js", "export default null;\n"),
    ];
    let mut files = Vec::new();
    for &(path, text) in ADAPTER.iter().chain(&generated) {
        files.push((path.to_owned(), text.to_owned()));
    }
    for &(name, source) in RUNTIME {
        let source = if name == DECLARED { &declared } else { source };
        let path = name.replacen("orama:", "runtime/", 1);
        let root = "../".repeat(path.matches('/').count());
        let native = format!("\"{root}vitest/native.js\"");
        files.push((path, source.replace("\"orama:native\"", &native)));
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_of_the_adapter_is_included() {
        let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/vitest");
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = format!("vitest/{}", entry.unwrap().file_name().display());
            let is_included = ADAPTER.iter().any(|(file, _)| *file == path);
            assert!(is_included || path.ends_with(".d.ts"), "{path}");
        }
    }
}
