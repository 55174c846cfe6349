//! Reads the build output of a project with `cloudflare.config.ts`, as the keys of Wrangler's configuration.
//!
//! Most keys only differ in their case. Whatever is unknown here stays a key, so that a deploy reports it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use heck::ToSnakeCase;
use serde::Deserialize;
use serde_json::{Value, json};

use super::config::{Table, parse, read};
use super::findings::Findings;
use crate::error::Result;

pub const SOURCE: &str = "cloudflare.config.ts";
pub const WORKER_FILE: &str = ".cloudflare/output/v1/workers/default/worker.config.json";
/// Cloudflare's Vite plugin still writes the same file there.
const EARLIER_WORKER_FILE: &str = ".cloudflare/output/v0/workers/default/worker.config.json";
pub const BUILD_COMMAND: &str =
    "wrangler build --experimental-new-config --experimental-cf-build-output";

/// A type of binding, the list that Wrangler has for it, and the fields that it names differently.
type BindingList = (
    &'static str,
    &'static str,
    &'static [(&'static str, &'static str)],
);

#[rustfmt::skip]
const BINDING_LISTS: [BindingList; 14] = [
    ("kv", "kv_namespaces", &[]),
    ("d1", "d1_databases", &[("id", "database_id"), ("name", "database_name")]),
    ("r2", "r2_buckets", &[("name", "bucket_name")]),
    ("hyperdrive", "hyperdrive", &[]),
    ("queue", "queues.producers", &[("name", "queue")]),
    ("worker", "services", &[("worker", "service"), ("export_name", "entrypoint")]),
    ("workflow", "workflows", &[("worker", "script_name"), ("export_name", "class_name")]),
    ("durable-object", "durable_objects.bindings", &[("binding", "name"), ("worker", "script_name"), ("export_name", "class_name")]),
    ("analytics-engine-dataset", "analytics_engine_datasets", &[("name", "dataset")]),
    ("rate-limit", "ratelimits", &[("binding", "name"), ("namespace", "namespace_id")]),
    ("secrets-store-secret", "secrets_store_secrets", &[]),
    ("send-email", "send_email", &[("binding", "name")]),
    ("vectorize", "vectorize", &[("name", "index_name")]),
    ("worker-loader", "worker_loaders", &[]),
];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Root {
    build_context: BuildContext,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct BuildContext {
    is_preview: bool,
    mode: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Worker {
    manifest: Option<Manifest>,
    env: BTreeMap<String, Typed>,
    triggers: Vec<Typed>,
    exports: BTreeMap<String, Table>,
    domains: Vec<Value>,
    experimental: Table,
    #[serde(flatten)]
    others: Table,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    main_module: String,
    modules: BTreeMap<String, Typed>,
}

#[derive(Deserialize)]
struct Typed {
    #[serde(rename = "type")]
    kind: String,
    #[serde(flatten)]
    fields: Table,
}

pub fn is_used_in(dir: &Path) -> bool {
    dir.join(SOURCE).is_file() || worker_file(dir).is_some()
}

pub fn worker_file(dir: &Path) -> Option<PathBuf> {
    [WORKER_FILE, EARLIER_WORKER_FILE]
        .iter()
        .find_map(|file| dir.join(file).canonicalize().ok())
}

/// The keys for `file`, which is a [`WORKER_FILE`].
pub(super) fn keys(file: &Path, findings: &mut Findings) -> Result<Table> {
    let worker: Worker = parse(file, read(file)?)?;
    let mut keys = snake_case(worker.others);
    keys.extend(snake_case(worker.experimental));
    keys.remove("type");
    for (name, binding) in worker.env {
        add_binding(&mut keys, name, binding, findings);
    }
    // The file lists all triggers, so a schedule that it lacks is removed.
    *entry(&mut keys, "triggers.crons") = json!([]);
    for trigger in worker.triggers {
        add_trigger(&mut keys, trigger, findings);
    }
    for domain in &worker.domains {
        push(
            &mut keys,
            "routes",
            domain.get("hostname").unwrap_or(domain).clone(),
        );
    }
    let exports = worker
        .exports
        .into_iter()
        .map(|(name, export)| (name, Value::from(snake_case(export))));
    *entry(&mut keys, "exports") = exports.collect();
    if let Some(manifest) = &worker.manifest {
        add_modules(&mut keys, manifest);
    }
    if file.with_file_name("assets").is_dir() {
        *entry(&mut keys, "assets.directory") = json!("assets");
    }

    let root_file = file.with_file_name("../../config.json");
    let context = parse::<Root>(&root_file, read(&root_file)?)?.build_context;
    // Vite has this mode by default, so it stands for the top level.
    *entry(&mut keys, "targetEnvironment") =
        json!(context.mode.filter(|mode| mode != "production"));
    if context.is_preview {
        findings.warn("the build is for a preview, and is deployed like any other".to_owned());
    }
    let workers = file
        .with_file_name("..")
        .read_dir()
        .into_iter()
        .flatten()
        .flatten();
    for other in workers
        .map(|entry| entry.file_name())
        .filter(|name| name != "default")
    {
        findings.warn(format!(
            "the build's other Worker {other:?} is not deployed"
        ));
    }
    Ok(keys)
}

fn add_binding(
    keys: &mut Table,
    name: String,
    Typed { kind, mut fields }: Typed,
    findings: &mut Findings,
) {
    match kind.as_str() {
        "text" | "json" => *entry(keys, &format!("vars.{name}")) = json!(fields.get("value")),
        "secret" => push(keys, "secrets.required", json!(name)),
        "assets" | "ai" | "version-metadata" => {
            *entry(keys, &format!("{}.binding", kind.replace('-', "_"))) = json!(name)
        }
        _ => match BINDING_LISTS.iter().find(|(known, ..)| *known == kind) {
            Some((_, list, renames)) => {
                // It only configures Cloudflare's development server.
                fields.remove("dev");
                fields.insert("binding".to_owned(), json!(name));
                push(keys, list, renamed(fields, renames));
            }
            None => findings.reject(
                &kind,
                &[&name],
                "Orama has no such binding; use an external service's HTTP API",
            ),
        },
    }
}

fn add_trigger(keys: &mut Table, Typed { kind, fields }: Typed, findings: &mut Findings) {
    match kind.as_str() {
        "scheduled" => push(keys, "triggers.crons", json!(fields.get("schedule"))),
        "fetch" => push(keys, "routes", json!(fields.get("pattern"))),
        "queue" => push(
            keys,
            "queues.consumers",
            renamed(fields, &[("name", "queue")]),
        ),
        _ => findings.warn(format!(
            "a trigger of the type {kind:?} is not supported, and never fires"
        )),
    }
}

fn add_modules(keys: &mut Table, manifest: &Manifest) {
    *entry(keys, "main") = json!(format!("bundle/{}", manifest.main_module));
    *entry(keys, "base_dir") = json!("bundle");
    *entry(keys, "no_bundle") = json!(true);
    for (name, module) in &manifest.modules {
        let kind = match module.kind.as_str() {
            "text" => "Text",
            "data" => "Data",
            "cjs" => "CommonJS",
            _ => continue,
        };
        // A rule is matched against relative specifiers too.
        let file = name.rsplit('/').next().unwrap_or(name);
        push(
            keys,
            "rules",
            json!({"type": kind, "globs": [format!("**/{file}")]}),
        );
    }
    push(
        keys,
        "rules",
        json!({"type": "ESModule", "globs": ["**/*.js", "**/*.mjs"]}),
    );
}

/// The value at a path such as `queues.producers`. Missing tables are created.
fn entry<'a>(keys: &'a mut Table, path: &str) -> &'a mut Value {
    let Some((first, second)) = path.split_once('.') else {
        return keys.entry(path).or_insert(Value::Null);
    };
    let parent = entry(keys, first);
    if !parent.is_object() {
        *parent = json!({});
    }
    &mut parent[second]
}

fn push(keys: &mut Table, path: &str, item: Value) {
    match entry(keys, path) {
        Value::Array(items) => items.push(item),
        other => *other = json!([item]),
    }
}

fn renamed(fields: Table, renames: &[(&str, &str)]) -> Value {
    let mut fields = snake_case(fields);
    for (from, to) in renames {
        if let Some(value) = fields.remove(*from) {
            fields.insert((*to).to_owned(), value);
        }
    }
    fields.into()
}

fn snake_case(table: Table) -> Table {
    let entries = table.into_iter().map(|(key, value)| match value {
        // The author chooses the keys of `props`.
        Value::Object(inner) if key != "props" => (key.to_snake_case(), snake_case(inner).into()),
        other => (key.to_snake_case(), other),
    });
    entries.collect()
}
