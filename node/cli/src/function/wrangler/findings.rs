//! Finds and reports everything in Wrangler's configuration that a deploy would otherwise drop silently.

use serde_json::Value;

use super::config::{Config, Table};
use super::keys::{self, Class, Group, KEYS};
use crate::error::{CliError, Result};
use crate::output::Output;

/// The compatibility flags that the CLI reads, or whose behaviour the runtime always has.
const FLAGS: [&str; 14] = [
    "assets_navigation_has_no_effect",
    "assets_navigation_prefers_asset_serving",
    "global_fetch_strictly_public",
    "no_nodejs_compat_v2",
    "no_websocket_standard_binary_type",
    "nodejs_als",
    "nodejs_compat",
    "nodejs_compat_populate_process_env",
    "nodejs_compat_v2",
    "queues_json_messages",
    "web_socket_auto_reply_to_close",
    "web_socket_manual_reply_to_close",
    "websocket_close_reason_byte_limit",
    "websocket_standard_binary_type",
];
/// The tables whose keys the author chooses, and which may therefore swallow a setting that follows them in TOML.
const FREE_TABLES: [&str; 4] = ["vars", "define", "alias", "previews"];

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Each line fails the deploy, unless it has `--skip-unsupported`.
    pub unsupported: Vec<String>,
    pub warnings: Vec<String>,
}

impl Findings {
    pub fn warn(&mut self, text: String) {
        self.warnings.push(text);
    }

    /// Checks the whole file, because a setting at the end of a TOML file may have slipped into any section.
    pub fn add_unknown_keys(&mut self, file: &Table, is_toml: bool) {
        let mut walk = Walk {
            findings: self,
            is_toml,
        };
        walk.table(file, "", "");
        let sections = file.get("env").and_then(Value::as_object);
        for (name, section) in sections.into_iter().flatten() {
            let Some(section) = section.as_object() else {
                walk.unexpected(name, "env.");
                continue;
            };
            walk.table(section, "", &format!("env.{name}."));
            for key in section.keys() {
                if KEYS.top_level_only.contains(key) {
                    walk.findings.warn(format!(
                        "'env.{name}.{key}' is misplaced: Wrangler reads it only at the top level"
                    ));
                }
            }
        }
    }

    /// Checks the keys of the environment that is deployed.
    pub fn add_unsupported_keys(&mut self, table: &Table) {
        for group in &KEYS.groups {
            if matches!(group.class, Class::Honoured | Class::NoEffect) {
                continue;
            }
            for key in group.keys.keys() {
                let mut values = values_at(table, key).into_iter();
                let Some(value) = values.find(|value| asks_for_something(key, value)) else {
                    continue;
                };
                let names = declared_names(key, value);
                if group.class == Class::Unsupported && !names.is_empty() {
                    self.reject(key, &names, &group.note);
                } else {
                    self.warn(format!("'{key}' is not supported: {}", group.note));
                }
            }
        }
        for (key, value) in table {
            let names = binding_names(key, value);
            if !keys::is_known(key) && !names.is_empty() {
                self.reject(key, &names, "this kind of binding is unknown");
            }
        }
        let exports = table.get("exports").and_then(Value::as_object);
        for (name, export) in exports.into_iter().flatten() {
            self.add_unsupported_export(name, export);
        }
    }

    /// Reports an entry of `exports` once, for the first unsupported option that it uses.
    fn add_unsupported_export(&mut self, name: &str, export: &Value) {
        let applies = |group: &&Group| {
            let keys = group.keys.keys();
            let mut options = keys.filter_map(|key| key.strip_prefix("exports.*."));
            !matches!(group.class, Class::Honoured | Class::NoEffect)
                && options.any(|option| is_in_use(&export[option]))
        };
        let is_known = matches!(
            export["type"].as_str(),
            Some("worker" | "durable-object" | "workflow")
        );
        let groups = KEYS.groups.iter().filter(applies);
        match groups.min_by_key(|group| group.class != Class::Unsupported) {
            Some(group) if group.class == Class::Unsupported => {
                self.reject("exports", &[name], &group.note);
            }
            _ if !is_known => self.reject("exports", &[name], "this kind of export is unknown"),
            Some(group) => self.warn(format!(
                "an option of 'exports.{name}' is not supported: {}",
                group.note
            )),
            None => {}
        }
    }

    pub fn add_unsupported_flags(&mut self, flags: &[String]) {
        for flag in flags.iter().filter(|flag| !FLAGS.contains(&flag.as_str())) {
            self.warn(format!("the compatibility flag {flag:?} is ignored"));
        }
    }

    pub fn reject(&mut self, key: &str, names: &[&str], advice: &str) {
        let names = names.join(", ");
        self.unsupported.push(format!("{names} ({key}): {advice}"));
    }
}

/// Compares a file's keys with the schema. `path` is a table's path in the schema, and `shown` its path in the file.
/// Both are empty or end with a dot.
struct Walk<'a> {
    findings: &'a mut Findings,
    is_toml: bool,
}

impl Walk<'_> {
    fn table(&mut self, table: &Table, path: &str, shown: &str) {
        let has_free_names = keys::has_options(&format!("{path}*"));
        for (key, value) in table {
            let child = format!("{path}{key}");
            let shown_child = format!("{shown}{key}.");
            if has_free_names && value.is_object() {
                self.value(value, &format!("{path}*"), &shown_child);
            } else if keys::is_known(&child) && !key.contains('.') {
                self.value(value, &child, &shown_child);
            } else if !KEYS.generated.contains(&child) && (is_in_use(value) || value.is_boolean()) {
                self.unexpected(key, shown);
            }
        }
    }

    fn value(&mut self, value: &Value, path: &str, shown: &str) {
        for table in items(value).iter().filter_map(Value::as_object) {
            if keys::has_options(path) {
                self.table(table, &format!("{path}."), shown);
            } else if self.is_toml && FREE_TABLES.contains(&path) {
                for key in table.keys().filter(|key| looks_like_setting(path, key)) {
                    self.findings.warn(format!(
                        "'{shown}{key}' may be misplaced: to make it a setting, move it above the table's header"
                    ));
                }
            }
        }
    }

    fn unexpected(&mut self, key: &str, shown: &str) {
        let problem = if keys::is_known(key) && !key.contains('.') {
            "is misplaced, so it is ignored: it belongs to the top level or directly to a section env.NAME"
        } else {
            "is unknown, so it is ignored"
        };
        self.findings.warn(format!("'{shown}{key}' {problem}"));
    }
}

/// Whether a key in one of the [`FREE_TABLES`] was probably meant for the top level.
fn looks_like_setting(table: &str, key: &str) -> bool {
    match key {
        "workers_dev" | "preview_urls" | "route" | "routes" => true,
        // `previews` repeats many keys of the top level, and a single word is a likely name of a variable.
        _ => table != "previews" && key.contains('_') && keys::is_known(key),
    }
}

/// The items of a list, or a single value as one item.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        single => std::slice::from_ref(single),
    }
}

/// The values of a key such as `r2_buckets.jurisdiction`, from all entries of the lists on its path.
fn values_at<'a>(table: &'a Table, path: &str) -> Vec<&'a Value> {
    let Some((first, rest)) = path.split_once('.') else {
        return Vec::from_iter(table.get(path));
    };
    let entries = table.get(first).into_iter().flat_map(items);
    let tables = entries.filter_map(Value::as_object);
    tables.flat_map(|table| values_at(table, rest)).collect()
}

/// Whether a value is neither empty nor switched off. Generated files list every key.
pub(super) fn is_in_use(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::Number(_) => true,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(table) => table.values().any(is_in_use),
    }
}

/// Whether the value of an unsupported key differs from what Orama does anyway.
fn asks_for_something(key: &str, value: &Value) -> bool {
    match (key, value) {
        ("assets.base_path", Value::String(path)) if path == "/" => false,
        _ => is_in_use(value),
    }
}

/// The bindings, classes or paths that the application would miss without an unsupported key.
fn declared_names<'a>(key: &str, value: &'a Value) -> Vec<&'a str> {
    match (key, value) {
        ("workflows.schedules", _) => items(value).iter().filter_map(Value::as_str).collect(),
        ("assets.base_path", Value::String(path)) => vec![path.as_str()],
        ("wasm_modules" | "text_blobs" | "data_blobs", Value::Object(files)) => {
            files.keys().map(String::as_str).collect()
        }
        ("migrations.transferred_classes", Value::Array(transfers)) => transfers
            .iter()
            .filter_map(|it| it["to"].as_str())
            .collect(),
        _ => binding_names(key, value),
    }
}

/// The names that a key binds. Bindings are recognised by their shape, so that kinds that Cloudflare adds are found.
pub(super) fn binding_names<'a>(key: &str, value: &'a Value) -> Vec<&'a str> {
    if key == "assets" || FREE_TABLES.contains(&key) {
        return Vec::new();
    }
    let name = |entry: &'a Value| {
        let mut names = ["binding", "name"].into_iter();
        names.find_map(|field| entry[field].as_str().filter(|name| !name.is_empty()))
    };
    let entries = items(value.get("bindings").unwrap_or(value));
    entries.iter().filter_map(name).collect()
}

/// Whether a text has the form YYYY-MM-DD, in which dates can be compared as text.
pub(super) fn is_date(text: &str) -> bool {
    let parts: Vec<&str> = text.split('-').collect();
    let [year, month, day] = parts[..] else {
        return false;
    };
    let has_digits = |part: &str, count: usize| {
        part.len() == count && part.bytes().all(|byte| byte.is_ascii_digit())
    };
    has_digits(year, 4)
        && has_digits(month, 2)
        && has_digits(day, 2)
        && ("01"..="12").contains(&month)
        && ("01"..="31").contains(&day)
}

/// Prints the warnings, and fails if a key is unsupported. With `skip`, that is a warning too.
pub fn report(config: &Config, skip: bool, out: &mut Output) -> Result<()> {
    let file = config.file.display();
    for warning in &config.findings.warnings {
        out.warn(format_args!("{file}: {warning}"));
    }
    let lines = &config.findings.unsupported;
    if !skip && !lines.is_empty() {
        return Err(CliError::Failed(format!(
            "{file} declares features that are not supported:\n  {}\n\
             If the application is safe without them, --skip-unsupported deploys it and leaves their bindings undefined",
            lines.join("\n  ")
        )));
    }
    for line in lines {
        out.warn(format_args!("deploying without {line}"));
    }
    Ok(())
}
