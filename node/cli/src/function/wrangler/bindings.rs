//! Generates the runtime's `declared.js`, which creates a Worker's bindings and holds its `vars`.
//!
//! The `vars` are part of the module rather than of the function's settings. So they keep their JSON types, and a top
//! level that reads them still starts from its snapshot.

use std::collections::BTreeMap;

use orama_js::{Features, Script};
use orama_proto::Timestamp;
use serde_json::{Value, json};

use super::config::Config;
use super::settings::{Producer, Settings};
use super::{cron, durable_objects, services, workflows};
use crate::error::Result;
use crate::output::Output;

/// The files of `runtime/bindings/` that a binding may need.
const FACTORIES: [&str; 6] = ["ai", "kv", "r2", "queue", "hyperdrive", "assets"];

/// The name of the store behind a binding. If none is configured, the binding gets a store of its own.
pub fn store(config: &Config, binding: &str, id: Option<&String>) -> String {
    let worker = config.settings.name.as_deref().unwrap_or_default();
    let derived = format!("{worker}-{binding}").to_lowercase();
    id.cloned().unwrap_or_else(|| derived.replace('_', "-"))
}

/// The name and the store of each KV binding.
pub fn kv_stores(config: &Config) -> Vec<(String, String)> {
    let entries = config.settings.kv_namespaces.iter();
    entries
        .map(|it| {
            (
                it.binding.clone(),
                store(config, &it.binding, it.id.as_ref()),
            )
        })
        .collect()
}

/// The name and the store of each R2 binding.
pub fn r2_stores(config: &Config) -> Vec<(String, String)> {
    let entries = config.settings.r2_buckets.iter();
    entries
        .map(|it| {
            (
                it.binding.clone(),
                store(config, &it.binding, it.bucket_name.as_ref()),
            )
        })
        .collect()
}

/// Templates often give several bindings the same placeholder, which merges their data.
pub fn warn_of_shared_stores(config: &Config, out: &mut Output) {
    for (stores, id) in [
        (kv_stores(config), "id"),
        (r2_stores(config), "bucket_name"),
    ] {
        let mut seen = BTreeMap::new();
        for (name, store) in &stores {
            if let Some(other) = seen.insert(store, name) {
                out.warn(format!(
                    "{other:?} and {name:?} have the same {id}, so they share their data"
                ));
            }
        }
    }
}

/// Bindings without code suggest a project that gives Wrangler its entry point on the command line.
pub fn warn_of_missing_main(config: &Config, out: &mut Output) {
    let settings = &config.settings;
    let has_bindings = !settings.vars.is_empty() || !expressions(config).is_empty();
    if has_bindings && settings.assets.is_some() && settings.main.is_none() {
        out.warn("only the assets are deployed; set 'main' if Wrangler gets the entry point on its command line");
    }
}

/// A binding, and the JavaScript expression that creates it.
struct Expression {
    /// The key of the configuration that declares it.
    key: &'static str,
    name: String,
    source: String,
}

/// All bindings but the one for assets.
fn expressions(config: &Config) -> Vec<Expression> {
    let settings = &config.settings;
    let mut all = Vec::new();
    let mut add = |key: &'static str, name: &str, source: String| {
        let name = name.to_owned();
        all.push(Expression { key, name, source });
    };
    for database in &settings.d1_databases {
        add("d1_databases", &database.binding, "d1".to_owned());
    }
    for (name, store) in kv_stores(config) {
        let source = format!("kv({{ store: {} }})", json!(store));
        add("kv_namespaces", &name, source);
    }
    for (name, store) in r2_stores(config) {
        let source = format!("r2({{ store: {} }})", json!(store));
        add("r2_buckets", &name, source);
    }
    for producer in &settings.queues.producers {
        let source = queue_expression(config, producer);
        add("queues.producers", &producer.binding, source);
    }
    for hyperdrive in &settings.hyperdrive {
        let source = format!("hyperdrive({{ secret: {} }})", json!(hyperdrive.binding));
        add("hyperdrive", &hyperdrive.binding, source);
    }
    for binding in &settings.durable_objects.bindings {
        let source = durable_objects::expression(config, binding);
        add(durable_objects::BINDINGS_KEY, &binding.name, source);
    }
    for binding in &settings.services {
        let source = services::expression(config, binding);
        add(services::KEY, &binding.binding, source);
    }
    for binding in &settings.workflows {
        add(
            "workflows",
            &binding.binding,
            workflows::expression(config, binding),
        );
    }
    if let Some(ai) = &settings.ai {
        add("ai", &ai.binding, "ai()".to_owned());
    }
    if let Some(metadata) = &settings.version_metadata {
        let id = uuid::Uuid::new_v4();
        let value = json!({"id": id, "tag": "", "timestamp": Timestamp::now().to_string()});
        add("version_metadata", &metadata.binding, value.to_string());
    }
    all
}

fn queue_expression(config: &Config, producer: &Producer) -> String {
    let queue = store(config, &producer.binding, producer.queue.as_ref());
    let mut options = json!({"queue": queue, "delay": producer.delivery_delay});
    let date = config.settings.compatibility_date.as_deref();
    if date.is_some_and(|date| date < "2024-03-18")
        && !config.settings.has_flag("queues_json_messages")
    {
        options["contentType"] = json!("v8");
    }
    format!("queue({options})")
}

/// The defaults for the ends of a `WebSocketPair`, which Cloudflare changed on two compatibility dates.
fn socket_flags(settings: &Settings) -> Value {
    let is_enabled = |since: &str, enable: &str, disable: &str| {
        let date = settings.compatibility_date.as_deref();
        let is_default = date.is_some_and(|date| date >= since);
        settings.has_flag(enable) || (is_default && !settings.has_flag(disable))
    };
    let delivers_blobs = is_enabled(
        "2026-03-17",
        "websocket_standard_binary_type",
        "no_websocket_standard_binary_type",
    );
    let replies_to_close = is_enabled(
        "2026-04-07",
        "web_socket_auto_reply_to_close",
        "web_socket_manual_reply_to_close",
    );
    json!({"deliversBlobs": delivers_blobs, "isHalfOpen": !replies_to_close})
}

/// The expression of each binding, by name.
fn bindings(config: &Config) -> Result<BTreeMap<String, String>> {
    let settings = &config.settings;
    let assets_binding = if config.is_pages() || settings.main.is_none() {
        Some("ASSETS".to_owned())
    } else {
        settings.assets.as_ref().and_then(|it| it.binding.clone())
    };
    let assets = assets_binding.map(|name| Expression {
        key: "assets",
        name,
        source: "assets({})".to_owned(),
    });
    let mut bindings = BTreeMap::new();
    for Expression { key, name, source } in expressions(config).into_iter().chain(assets) {
        if bindings.contains_key(&name) || settings.vars.contains_key(&name) {
            return Err(config.invalid(key, format!("the name {name} is used twice")));
        }
        bindings.insert(name, source);
    }
    Ok(bindings)
}

/// Gives a script its bindings, and the engine that they need.
pub fn declare(config: &Config, function: &str, script: &mut Script) -> Result<()> {
    script.is_extended |= !config.settings.durable_objects.bindings.is_empty();
    script.is_extended |= !config.settings.services.is_empty();
    script.declared = Some(declared(config, function, &script.features)?);
    script.described_bindings = Some(json!(descriptions(config)).to_string());
    Ok(())
}

/// The kind of each binding, with its store or queue.
fn descriptions(config: &Config) -> BTreeMap<String, String> {
    let mut targets = BTreeMap::from_iter([kv_stores(config), r2_stores(config)].concat());
    for it in &config.settings.queues.producers {
        targets.insert(
            it.binding.clone(),
            store(config, &it.binding, it.queue.as_ref()),
        );
    }
    let describe = |Expression { key, name, .. }| match targets.get(&name) {
        Some(target) => (name, format!("{key}: {target}")),
        None => (name, key.to_owned()),
    };
    expressions(config).into_iter().map(describe).collect()
}

/// The configuration's part of `declared.js`. [`Script::module`] adds the part that depends on the engine, which
/// imports `durableObjects` and `service`.
pub fn declared(config: &Config, function: &str, features: &Features) -> Result<String> {
    let bindings = bindings(config)?;
    let mut source = format!(
        "import {{ d1 }} from \"./d1.js\";\n\
         export const isWrangler = true, bindings = {{}}, vars = {}, crons = {};\n",
        json!(config.settings.vars),
        json!(cron::schedules(config)?),
    );
    source += &format!(
        "export const socketFlags = {};\n",
        socket_flags(&config.settings)
    );
    source += &workflows::declarations(config, function);
    for kind in FACTORIES {
        if bindings.values().any(|value| value.starts_with(kind)) {
            source += &format!("import {kind} from \"./bindings/{kind}.js\";\n");
        }
    }
    for (name, value) in bindings {
        source += &format!("bindings[{}] = {value};\n", json!(name));
    }
    if features.uses_caches() {
        source += "import caches from \"./bindings/caches.js\";\nglobalThis.caches = caches({});\n";
    }
    if features.uses_regexp_statics() {
        source += "import \"./bindings/regexp-statics.js\";\n";
    }
    source += if config.settings.queues.consumers.is_empty() {
        "export const consumeQueue = undefined;\n"
    } else {
        "export { default as consumeQueue } from \"./bindings/queue-consumer.js\";\n"
    };
    Ok(source)
}
