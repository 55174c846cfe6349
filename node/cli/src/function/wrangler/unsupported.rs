//! Rejects the bindings that Orama lacks. An application that misses a binding may fall back to an insecure default.

use serde_json::Value;

use super::bindings::KEYS;
use super::config::{Config, field, items};
use crate::error::{CliError, Result};
use crate::output::Output;

/// The names that a key binds. Bindings are recognised by their shape, so that kinds that Cloudflare adds are found.
pub fn binding_names<'a>(key: &str, value: &'a Value) -> Vec<&'a str> {
    if matches!(key, "vars" | "define" | "alias" | "assets") {
        return Vec::new();
    }
    let entries = items(value.get("bindings").unwrap_or(value)).iter();
    entries
        .filter_map(|entry| field(entry, &["binding", "name"]))
        .collect()
}

fn alternative(key: &str) -> &'static str {
    match key {
        "durable_objects" => "transactions, invocations with a key, or WebSockets with broadcasts",
        "services" | "dispatch_namespaces" => "`invoke` of the module \"orama\"",
        "workflows" => "the `workflow` handler",
        "send_email" => "an email provider's HTTP API",
        "ai" => "a model provider's HTTP API",
        "analytics_engine_datasets" => "a table in the database",
        "vectorize" => "vector search in the database",
        "ratelimits" => "`rate_limit` in function.yaml",
        "unsafe" => "`rate_limit` in function.yaml for a rate limiter, or an HTTP API",
        "secrets_store_secrets" => "`orama secrets set`",
        "text_blobs" | "data_blobs" => "an import of the file, with `rules`",
        "site" => "`assets`",
        "wasm_modules" => "a function in Rust or Go, called with `invoke`",
        _ => "an external service's HTTP API",
    }
}

/// Fails if a binding is not supported, or only warns with `skip`.
pub fn check(config: &Config, skip: bool, out: &mut Output) -> Result<()> {
    let mut lines = Vec::new();
    for (key, value) in &config.keys {
        let names = match (key.as_str(), value) {
            ("site", Value::Object(_)) => vec!["__STATIC_CONTENT"],
            ("wasm_modules" | "text_blobs" | "data_blobs", Value::Object(files)) => {
                files.keys().map(|k| &**k).collect()
            }
            _ => binding_names(key, value),
        };
        if !names.is_empty() && !KEYS.contains(&key.as_str()) {
            lines.push(format!(
                "{} ({key}): use {}",
                names.join(", "),
                alternative(key)
            ));
        }
    }
    if !skip && !lines.is_empty() {
        return Err(CliError::Failed(format!(
            "{} has bindings that Orama does not support:\n  {}\n\
             If the application is safe without them, --skip-unsupported leaves them undefined",
            config.file.display(),
            lines.join("\n  ")
        )));
    }
    for line in lines {
        out.warn(format_args!("deploying without {line}"));
    }
    Ok(())
}
