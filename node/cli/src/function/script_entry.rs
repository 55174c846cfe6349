//! Finds the entry point of a JavaScript or TypeScript project, including one that was made for Wrangler.

use std::fs;

use super::build::MARK;
use super::project::Project;
use super::wrangler::config::FILES as WRANGLER_FILES;

const EXTENSIONS: [&str; 6] = ["ts", "js", "tsx", "jsx", "mts", "mjs"];

/// The path of the entry point, relative to the project.
pub fn find(project: &Project) -> Option<String> {
    let with_stem = |stem: &str| {
        let mut files = EXTENSIONS
            .iter()
            .map(|extension| format!("{stem}.{extension}"));
        files.find(|file| project.has(file))
    };
    let main_of = |file: &str| {
        let text = fs::read_to_string(project.dir.join(file)).ok()?;
        let is_script = |path: &&str| {
            let extension = path.rsplit('.').next().unwrap_or_default();
            EXTENSIONS.contains(&extension) && project.has(path)
        };
        main_values(&text).find(is_script).map(str::to_owned)
    };
    if let Some(entry) = with_stem("function") {
        return Some(entry);
    }
    // A module without our mark came from another compiler, such as Javy. Do not guess an entry point and overwrite it.
    if fs::read(project.wasm()).is_ok_and(|module| !module.ends_with(MARK)) {
        return None;
    }
    (WRANGLER_FILES.into_iter().find_map(main_of))
        .or_else(|| with_stem("src/index"))
        // Last, because it often names the stale output of another build.
        .or_else(|| main_of("package.json"))
}

/// The string values of the key `main` in JSON, JSON with comments, or TOML.
fn main_values(text: &str) -> impl Iterator<Item = &str> {
    const QUOTES: [char; 2] = ['"', '\''];
    text.lines()
        .filter(|line| !line.trim_start().starts_with(['#', '/', '*']))
        .flat_map(|line| line.split(['{', ',']))
        .filter_map(|pair| pair.split_once([':', '=']))
        .filter(|(key, _)| key.trim().trim_matches(QUOTES) == "main")
        .filter_map(|(_, value)| value.split(QUOTES).nth(1))
        .map(|path| path.trim_start_matches("./"))
}

#[cfg(test)]
mod tests {
    use orama_proto::manifest::Manifest;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn entry_point_is_chosen_by_precedence() {
        let dir = tempfile::tempdir().unwrap();
        let project = Project {
            dir: dir.path().to_owned(),
            manifest: Manifest::parse("name: f").unwrap(),
            wrangler: None,
        };
        fs::create_dir(dir.path().join("src")).unwrap();
        for file in ["a.mjs", "b.ts", "c.jsx", "old.js"] {
            fs::write(dir.path().join(file), "").unwrap();
        }
        let jsonc = "{\n  // was: {\"main\": \"old.js\"}\n  \"main\": \"./c.jsx\", // new\n}";
        for (file, text, entry) in [
            ("package.json", r#"{"main":"gone.js"}"#, None),
            ("package.json", r#"{"a":1,"main":"a.mjs"}"#, Some("a.mjs")),
            ("src/index.tsx", "", Some("src/index.tsx")),
            ("wrangler.toml", "main = 'b.ts' # it", Some("b.ts")),
            ("wrangler.jsonc", jsonc, Some("c.jsx")),
            ("function.wasm", "from another compiler", None),
            ("function.js", "", Some("function.js")),
            ("function.ts", "", Some("function.ts")),
        ] {
            fs::write(dir.path().join(file), text).unwrap();
            assert_eq!(find(&project).as_deref(), entry, "{file}");
        }
    }

    proptest! {
        #[test]
        fn main_is_found_among_other_keys(path in "[a-z][a-zé /._-]{0,20}", other in "\\PC*") {
            let config = serde_json::json!({"a": other, "main": path, "name": other});
            for text in [format!("{config}"), format!("{config:#}")] {
                prop_assert!(main_values(&text).any(|value| value == path));
            }
        }
    }
}
