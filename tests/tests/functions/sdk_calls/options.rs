//! Each call that the JavaScript SDK declares rejects an unknown option. Go's and Rust's compilers check theirs.

use serde_json::{Value, json};

use super::Functions;

const DECLARATIONS: &str = include_str!("../../../../sdk/js/orama.d.ts");
/// They take no input, or any number of values.
const WITHOUT_OPTIONS: &str =
    "caller commitWith db.exec db.execAndPublish db.execAndPublishJson db.first db.query
    db.snapshot db.transaction fail requestId socketClient sql trigger waitUntil";

/// The calls of the module "orama", such as `cache.set`, each with the names of its parameters.
fn declared_calls() -> Vec<(String, Vec<String>)> {
    let (module, _) = DECLARATIONS.split_once("\n}\n").unwrap();
    let mut calls = Vec::new();
    let mut object = None;
    let mut lines = module.lines();
    while let Some(line) = lines.next() {
        if let Some(rest) = line.strip_prefix("  export const ") {
            object = rest.strip_suffix(": {");
        } else if line == "  };" {
            object = None;
        }
        let (prefix, start) = match (line.strip_prefix("  export function "), object) {
            (Some(start), _) => (String::new(), start),
            (None, Some(object)) if line.starts_with("    ") => (format!("{object}."), &line[4..]),
            _ => continue,
        };
        if !start.starts_with(char::is_alphabetic) {
            continue;
        }
        let mut signature = start.to_owned();
        while !signature.contains("):") {
            signature += lines.next().unwrap();
        }
        let name = signature.split(['<', '(']).next().unwrap();
        calls.push((prefix + name, parameter_names(&signature)));
    }
    calls
}

fn parameter_names(signature: &str) -> Vec<String> {
    let (_, list) = signature.split_once('(').unwrap();
    let mut depth = 0;
    let is_separator = |character| {
        depth += i32::from("({<".contains(character)) - i32::from(")}>".contains(character));
        character == ',' && depth == 0
    };
    let parameters = list.split_once("):").unwrap().0.split(is_separator);
    let names = parameters.filter_map(|it| it.split_once(':'));
    Vec::from_iter(names.map(|(name, _)| name.trim().trim_end_matches('?').to_owned()))
}

pub(super) async fn unknown_options(functions: &mut Functions) {
    let calls = declared_calls();
    assert!(calls.len() > 50, "{calls:?}");
    for (call, parameters) in &calls {
        let has_longer_form = calls
            .iter()
            .any(|(other, list)| other == call && list.len() > parameters.len());
        if has_longer_form || WITHOUT_OPTIONS.split_whitespace().any(|it| it == call) {
            continue;
        }
        let values = parameters.iter().filter_map(|name| match name.as_str() {
            "lifetime" | "options" | "part" => None,
            "by" => Some(json!(1)),
            _ => Some(json!("text")),
        });
        let mut args: Vec<Value> = values.collect();
        let has_ttl = parameters.iter().any(|name| name == "lifetime");
        args.push(if has_ttl {
            json!({"ttl": 30, "nx": true})
        } else {
            json!({"nx": true})
        });
        let input = json!({"call": "by_name", "name": call, "args": args});
        let output = functions.call("js", &input).await;
        let message = output["message"].as_str().unwrap_or_default();
        functions.check(message.contains("\"nx\""), "js", &input, &output);
    }
}
