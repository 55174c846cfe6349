//! Generates the runtime's `declared.js`, which creates a Worker's bindings and holds its `vars`.
//!
//! The `vars` are part of the module rather than of the function's settings. So they keep their JSON types, and a top
//! level that reads them still starts from its snapshot.

use std::collections::BTreeMap;

use orama_js::Script;
use orama_proto::Timestamp;
use serde_json::{Map, Value, json};

use super::config::{Config, field, items};
use super::cron;
use crate::error::Result;
use crate::output::Output;

/// The keys whose entries have a `binding`.
pub const KEYS: [&str; 6] = [
    "d1_databases",
    "kv_namespaces",
    "r2_buckets",
    "queues.producers",
    "hyperdrive",
    "version_metadata",
];
/// The files of `runtime/bindings/` that a binding may need.
const FACTORIES: [&str; 5] = ["kv", "r2", "queue", "hyperdrive", "assets"];

/// The name of the store behind a binding. If none is configured, the binding gets a store of its own.
pub fn store(config: &Config, entry: &Value, fields: &[&str]) -> String {
    let parts = [config.value("name"), &entry["binding"]].map(|it| it.as_str().unwrap_or_default());
    let derived = || parts.join("-").to_lowercase().replace('_', "-");
    field(entry, fields).map_or_else(derived, str::to_owned)
}

/// Templates often give several bindings the same placeholder, which merges their data.
pub fn warn_of_shared_stores(config: &Config, out: &mut Output) {
    for (key, id) in [("kv_namespaces", "id"), ("r2_buckets", "bucket_name")] {
        let mut seen = BTreeMap::new();
        for entry in items(config.value(key)) {
            let name = &entry["binding"];
            if let Some(other) = seen.insert(store(config, entry, &[id]), name) {
                out.warn(format!(
                    "{other} and {name} have the same {id}, so they share their data"
                ));
            }
        }
    }
}

/// Bindings without code suggest a project that gives Wrangler its entry point on the command line.
pub fn warn_of_missing_main(config: &Config, out: &mut Output) {
    let has_bindings = config.has("vars") || KEYS.iter().any(|key| config.has(key));
    if has_bindings && config.has("assets") && !config.has("main") {
        out.warn("only the assets are deployed; set 'main' if Wrangler gets the entry point on its command line");
    }
}

/// The JavaScript expression that creates a binding.
fn expression(config: &Config, key: &str, entry: &Value) -> String {
    let store = |field| json!(store(config, entry, &[field]));
    match key {
        "d1_databases" => "d1".to_owned(),
        "kv_namespaces" => format!("kv({{ store: {} }})", store("id")),
        "r2_buckets" => format!("r2({{ store: {} }})", store("bucket_name")),
        "hyperdrive" => format!("hyperdrive({{ secret: {} }})", entry["binding"]),
        "queues.producers" => {
            let delay = entry["delivery_delay"].as_u64().unwrap_or(0);
            let mut options = json!({"queue": store("queue"), "delay": delay});
            let date = config.value("compatibility_date").as_str();
            let flags = items(config.value("compatibility_flags"));
            if date.is_some_and(|date| date < "2024-03-18")
                && !flags.contains(&json!("queues_json_messages"))
            {
                options["contentType"] = json!("v8");
            }
            format!("queue({options})")
        }
        _ => {
            let (id, now) = (uuid::Uuid::new_v4(), Timestamp::now().to_string());
            json!({"id": id, "tag": "", "timestamp": now}).to_string()
        }
    }
}

/// The expression of each binding, by name.
fn bindings(config: &Config) -> Result<BTreeMap<String, String>> {
    let mut bindings = BTreeMap::new();
    let mut bind = |key: &str, name: &str, expression: String| {
        let is_taken = bindings.insert(name.to_owned(), expression).is_some();
        match is_taken || config.value("vars").get(name).is_some() {
            true => Err(config.invalid(key, format!("the name {name} is used twice"))),
            false => Ok(()),
        }
    };
    for key in KEYS {
        for entry in items(config.value(key)) {
            let name = field(entry, &["binding"]);
            let name = name.ok_or_else(|| config.invalid(key, "an entry has no 'binding'"))?;
            bind(key, name, expression(config, key, entry))?;
        }
    }
    if config.is_pages() || !config.has("main") {
        bind("assets", "ASSETS", "assets({})".into())?;
    } else if let Some(name) = config.value("assets.binding").as_str() {
        bind("assets", name, "assets({})".into())?;
    }
    Ok(bindings)
}

/// The source of `declared.js`.
pub fn declared(config: &Config, script: &Script) -> Result<String> {
    let bindings = bindings(config)?;
    let vars: Map<String, Value> = config.get("vars")?;
    let mut source = format!(
        "import {{ d1 }} from \"./d1.js\";\n\
         export const isWrangler = true, bindings = {{}}, vars = {}, crons = {};\n",
        json!(vars),
        json!(cron::schedules(config)?),
    );
    for kind in FACTORIES {
        if bindings.values().any(|value| value.starts_with(kind)) {
            source += &format!("import {kind} from \"./bindings/{kind}.js\";\n");
        }
    }
    for (name, value) in bindings {
        source += &format!("bindings[{}] = {value};\n", json!(name));
    }
    if script.sources().any(|(_, text)| text.contains("caches")) {
        source += "import caches from \"./bindings/caches.js\";\nglobalThis.caches = caches({});\n";
    }
    let statics =
        ["$", "lastMatch", "leftContext", "rightContext"].map(|it| format!("RegExp.{it}"));
    if script
        .sources()
        .any(|(_, text)| statics.iter().any(|name| text.contains(name)))
    {
        source += "import \"./bindings/regexp-statics.js\";\n";
    }
    source += match config.has("queues.consumers") {
        true => "export { default as consumeQueue } from \"./bindings/queue-consumer.js\";\n",
        false => "export const consumeQueue = undefined;\n",
    };
    Ok(source)
}
