//! Compares the classes of the keys with Wrangler's schema, and generates the reference page from them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use serde_json::{Value, json};

use super::Config;
use super::findings::Findings;
use super::keys::{Class, Group, KEYS};
use super::tests::directory;

fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(path)
}

/// The definitions in the schema of the `wrangler` package.
fn definitions() -> Value {
    let file = repository(".build/wrangler/node_modules/wrangler/config-schema.json");
    let text = fs::read_to_string(file).expect("run scripts/install-test-tools.sh");
    serde_json::from_str::<Value>(&text).unwrap()["definitions"].take()
}

/// Adds the paths of all keys below `node`. `path` is empty or ends with a dot.
fn add_paths(definitions: &Value, node: &Value, path: &str, paths: &mut BTreeSet<String>) {
    // The first two repeat the top level, and the third holds any JSON.
    if !node.is_object() || matches!(path, "env." | "previews." | "vars.") {
        return;
    }
    let mut alternatives = vec![&node["items"], &node["then"]];
    if let Some(name) = node["$ref"].as_str() {
        let name = name.trim_start_matches("#/definitions/");
        alternatives.push(definitions.get(name).expect(name));
    }
    for list in ["anyOf", "allOf", "oneOf"] {
        alternatives.extend(node[list].as_array().into_iter().flatten());
    }
    for alternative in alternatives {
        add_paths(definitions, alternative, path, paths);
    }
    for (key, child) in node["properties"].as_object().into_iter().flatten() {
        paths.insert(format!("{path}{key}"));
        add_paths(definitions, child, &format!("{path}{key}."), paths);
    }
    let any_name = &node["additionalProperties"];
    add_paths(definitions, any_name, &format!("{path}*."), paths);
}

/// `./check` leaves this test to `--all`, by its name.
#[test]
fn every_key_of_the_npm_package_schema_is_in_exactly_one_class() {
    let _: super::keys::Keys = toml::from_str(include_str!("keys.toml")).unwrap();
    let definitions = definitions();
    let mut schema = BTreeSet::new();
    add_paths(&definitions, &definitions["RawConfig"], "", &mut schema);
    let mut classified = BTreeSet::new();
    for path in KEYS.groups.iter().flat_map(Group::paths) {
        assert!(classified.insert(path.clone()), "{path} is listed twice");
    }
    let differing = Vec::from_iter(schema.symmetric_difference(&classified));
    assert!(differing.is_empty(), "not in both: {differing:?}");

    let in_sections = &definitions["RawEnvironment"]["properties"];
    for key in schema.iter().filter(|key| !key.contains('.')) {
        let is_top_level_only = in_sections.get(key).is_none();
        assert_eq!(
            KEYS.top_level_only.contains(key),
            is_top_level_only,
            "{key}"
        );
        let description = in_sections[key]["description"].as_str().unwrap_or_default();
        if description.contains("not automatically inherited") {
            assert!(KEYS.not_inherited.contains(key), "{key}");
        }
    }
}

fn table(class: Class) -> String {
    let mut table = "| Key | Treatment |\n|---|---|\n".to_owned();
    for group in KEYS.groups.iter().filter(|group| group.class == class) {
        let mut cells = Vec::new();
        for (key, options) in &group.keys {
            if class == Class::Honoured && !options.is_empty() {
                cells.push(format!("`{key}` (`{}`)", options.join("`, `")));
            } else {
                cells.push(format!("`{key}`"));
            }
        }
        let (first, rest) = group.note.trim_end_matches('.').split_at(1);
        let first = first.to_uppercase();
        table += &format!("| {} | {first}{rest}. |\n", cells.join(", "));
    }
    table
}

#[test]
fn the_reference_page_lists_the_classes() {
    let path = repository("docs/reference/wrangler.md");
    let committed = fs::read_to_string(&path).unwrap();
    let mut page = committed.clone();
    for (name, class) in [
        ("honoured", Class::Honoured),
        ("no_effect", Class::NoEffect),
        ("unsupported", Class::Unsupported),
        ("unsupported_but_safe", Class::UnsupportedButSafe),
    ] {
        let marker = format!("<!-- generated: {name} -->\n");
        let start = page.find(&marker).unwrap() + marker.len();
        let end = start + page[start..].find("<!-- end -->").unwrap();
        // A blank line ends the table.
        page.replace_range(start..end, &format!("\n{}\n", table(class)));
    }
    if page != committed {
        fs::write(&path, page).unwrap();
        panic!(
            "docs/reference/wrangler.md was out of date. It has been regenerated: review and commit it."
        );
    }
}

fn findings(file: &str, text: &str) -> Findings {
    let dir = directory(&[(file, text)]);
    Config::find(dir.path(), None).unwrap().unwrap().findings
}

#[test]
fn a_key_that_is_safe_to_ignore_gets_one_warning() {
    for (text, expected) in [
        (
            "addresses = ['a@example.com']",
            "'addresses' is not supported",
        ),
        (
            "connect = [{ protocol = 'tcp', port = 1 }]",
            "'connect' is not supported",
        ),
        (
            "tail_consumers = [{ service = 'a' }]",
            "'tail_consumers' is not supported",
        ),
        ("cache.enabled = true", "'cache' is not supported"),
        (
            "exports.default = { type = 'worker', cache.enabled = true }",
            "'exports.default' is not supported",
        ),
        (
            "r2_buckets = [{ binding = 'A' }, { binding = 'B', jurisdiction = 'eu' }]",
            "'r2_buckets.jurisdiction'",
        ),
        (
            "[observability]\nworkers_dev = false",
            "'observability.workers_dev' is misplaced",
        ),
        (
            "[[kv_namespaces]]\nbinding = 'A'\nworkers_dev = false",
            "'kv_namespaces.workers_dev' is misplaced",
        ),
        (
            "[vars]\nworkers_dev = false",
            "'vars.workers_dev' may be misplaced",
        ),
        (
            "[env.other.build]\nworkers_dev = false",
            "'env.other.build.workers_dev' is misplaced",
        ),
        (
            "[env]\nworkers_dev = false",
            "'env.workers_dev' is misplaced",
        ),
        (
            "env.other.keep_vars = true",
            "'env.other.keep_vars' is misplaced",
        ),
        ("worker_dev = false", "'worker_dev' is unknown"),
        (
            "queues.consumers = [{ queue = 'a', max_retry = 0 }]",
            "'queues.consumers.max_retry' is unknown",
        ),
        (
            "'assets.directory' = 'dist'",
            "'assets.directory' is unknown",
        ),
        ("compatibility_date = '31/01/2024'", "YYYY-MM-DD"),
        ("compatibility_date = '2024-31-01'", "YYYY-MM-DD"),
        (
            "compatibility_flags = ['nodejs_compat', 'python_workers']",
            "python_workers",
        ),
    ] {
        let found = findings("wrangler.toml", text);
        assert!(found.unsupported.is_empty(), "{text}: {found:?}");
        assert_eq!(found.warnings.len(), 1, "{text}: {found:?}");
        assert!(found.warnings[0].contains(expected), "{text}: {found:?}");
    }
}

#[test]
fn a_key_that_the_application_would_miss_is_unsupported() {
    for (text, expected) in [
        (
            "exports.Room = { type = 'durable-object', storage = 'sqlite', container = 'a' }",
            "Room (exports)",
        ),
        ("exports.Next = { type = 'future' }", "Next (exports)"),
        (
            "migrations = [{ tag = 'v1', transferred_classes = [{ from = 'A', from_script = 'a', to = 'B' }] }]",
            "B (migrations.transferred_classes)",
        ),
        (
            "unsafe.bindings = [{ name = 'LIMIT', type = 'ratelimit' }]",
            "LIMIT (unsafe)",
        ),
        ("assets.base_path = '/app'", "/app (assets.base_path)"),
        ("text_blobs.TEXT = 'a.txt'", "TEXT (text_blobs)"),
        (
            "future_things = [{ binding = 'THING' }]",
            "THING (future_things)",
        ),
    ] {
        let found = findings("wrangler.toml", text);
        assert_eq!(found.unsupported.len(), 1, "{text}: {found:?}");
        assert!(found.unsupported[0].starts_with(expected), "{found:?}");
    }
}

#[test]
fn the_defaults_in_a_generated_file_are_not_reported() {
    let file = json!({
        "topLevelName": "a", "legacy_env": true, "definedEnvironments": [], "exports": {"default": {"type": "worker"}},
        "durable_objects": {"bindings": []}, "migrations": [], "cloudchamber": {}, "logpush": false, "removed": [],
        "cache": {"enabled": false}, "assets": {"base_path": "/"}, "vars": {"name": "a"}, "main": null,
        "observability": {"enabled": true}, "dev": {"ip": "localhost"}, "python_modules": {"exclude": ["*.pyc"]},
    });
    let found = findings("wrangler.json", &file.to_string());
    assert!(found.unsupported.is_empty(), "{found:?}");
    assert!(found.warnings.is_empty(), "{found:?}");
}

proptest! {
    #[test]
    fn an_unknown_key_is_reported_in_every_table(index: prop::sample::Index, key in "x_[a-z]{1,8}") {
        let paths = Vec::from_iter(KEYS.groups.iter().flat_map(Group::paths));
        let tables = paths.iter().filter_map(|path| Some(path.rsplit_once('.')?.0));
        let tables = Vec::from_iter(tables);
        let table = *index.get(&tables);
        let mut file = json!({ key.as_str(): 1 });
        for part in table.rsplit('.') {
            file = json!({ part: file });
        }
        let mut found = Findings::default();
        found.add_unknown_keys(file.as_object().unwrap(), false);
        prop_assert_eq!(found.warnings, [format!("'{table}.{key}' is unknown, so it is ignored")]);
    }
}
