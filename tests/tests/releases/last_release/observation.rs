//! What a client got and a program saw in one case, and the differences between two releases.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

use orama_proto::invocation_kind::InvocationKind;
use serde_json::{Value, json};

use super::cases::{Caller, Case};
use super::client::{NAMESPACE, USER};

/// The fields and headers that hold a random id. Only its form is compared.
const IDS: [&str; 8] = [
    "id",
    "client_id",
    "event_id",
    "invocation_id",
    "request_id",
    "x-request-id",
    "sec-websocket-accept",
    "sec-websocket-key",
];
/// The fields and headers that hold a time. Only its unit is compared.
const TIMES: [&str; 6] = [
    "completed_at",
    "created_at",
    "date",
    "duration_ms",
    "timestamp",
    "x-duration-ms",
];

/// Values by their path, such as `client.status` or `program.open.request.headers.Cookie`.
pub(super) struct Observation {
    values: BTreeMap<String, Value>,
    /// The names of the program's reports, in order of name.
    moments: Vec<String>,
}

impl Observation {
    pub(super) fn new(client: Value, reports: Vec<Value>, node: SocketAddr) -> Self {
        let mut observation = Self {
            values: BTreeMap::new(),
            moments: Vec::new(),
        };
        let node = node.to_string();
        observation.add("client".into(), client, &node);
        for mut report in reports {
            // The input of an event has an id and a time.
            if let Ok(fields) = serde_json::from_str(report["input"].as_str().unwrap()) {
                report["input"] = Value::Object(fields);
            }
            let moment = report["moment"].as_str().unwrap().to_owned();
            observation.add(format!("program.{moment}"), report, &node);
            observation.moments.push(moment);
        }
        observation.moments.sort();
        let moments = json!(observation.moments);
        observation.values.insert("moments".into(), moments);
        observation
    }

    fn add(&mut self, path: String, value: Value, node: &str) {
        match value {
            Value::Object(fields) if !fields.is_empty() => {
                for (name, value) in fields {
                    self.add(format!("{path}.{name}"), value, node);
                }
            }
            Value::Array(items) if items.iter().any(Value::is_object) => {
                for (index, value) in items.into_iter().enumerate() {
                    self.add(format!("{path}.{index}"), value, node);
                }
            }
            value => {
                let value = normalize(&last_name(&path), value, node);
                self.values.insert(path, value);
            }
        }
    }

    fn get(&self, path: &str) -> &Value {
        self.values.get(path).unwrap_or(&Value::Null)
    }

    /// Checks that the case did what it is for.
    pub(super) fn check(&self, case: &Case, caller: Caller) -> Result<(), String> {
        let mut expected = case.moments.clone();
        expected.sort_unstable();
        if self.moments != expected {
            return Err(format!("the program reported {:?}", self.moments));
        }
        if case.must_fail(caller) == Some(!self.has_failed()) {
            return Err(format!("the client got the wrong outcome: {self}"));
        }
        // Topics, schedules and objects run without a caller, but a command runs as its sender.
        if !case.command.is_empty() {
            let wallet = self.get(&format!("program.{}.wallet", case.command));
            let expected = match caller {
                Caller::Key => NAMESPACE,
                Caller::EndUser => USER,
                Caller::Anonymous => "",
            };
            if wallet.as_str().unwrap_or_default() != expected {
                return Err(format!("the program ran as {wallet}"));
            }
        }
        Ok(())
    }

    fn has_failed(&self) -> bool {
        let is_failure = |path| {
            self.get(path)
                .as_str()
                .is_some_and(|status| !["success", "completed"].contains(&status))
        };
        self.get("client.status").as_u64().unwrap() >= 400
            || is_failure("client.frame.status")
            || is_failure("client.result.status")
            || self.values.contains_key("client.closed_by_node")
    }
}

impl fmt::Display for Observation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        json!(self.values).fmt(f)
    }
}

/// The name of the field or header at a path, in lower case.
pub(super) fn last_name(path: &str) -> String {
    path.rsplit('.').next().unwrap_or(path).to_lowercase()
}

/// Replaces ids, times and the node's port.
fn normalize(name: &str, value: Value, node: &str) -> Value {
    match value {
        Value::Array(items) => items
            .into_iter()
            .map(|it| normalize(name, it, node))
            .collect(),
        Value::String(text) if text.is_empty() => text.into(),
        Value::String(id) if IDS.contains(&name) => format!("an id of {} bytes", id.len()).into(),
        Value::String(_) if TIMES.contains(&name) => "a time as text".into(),
        Value::String(text) => without_uuids(&text).replace(node, "NODE").into(),
        Value::Number(time) if TIMES.contains(&name) => match time.as_u64() {
            Some(..1_000_000_000) => "a duration".into(),
            Some(..1_000_000_000_000) => "a time in seconds".into(),
            Some(_) => "a time in milliseconds".into(),
            None => time.into(),
        },
        other => other,
    }
}

/// Error messages name their request.
fn without_uuids(text: &str) -> String {
    text.split(|it: char| !it.is_ascii_hexdigit() && it != '-')
        .filter(|word| uuid::Uuid::try_parse(word).is_ok())
        .fold(text.to_owned(), |text, id| text.replace(id, "UUID"))
}

/// A value that differs between the releases. It is `None` where a release lacks it.
pub(super) struct Difference {
    kind: InvocationKind,
    pub(super) case: Case,
    pub(super) caller: Caller,
    pub(super) path: String,
    before: Option<Value>,
    pub(super) after: Option<Value>,
}

impl Difference {
    pub(super) fn between(
        kind: InvocationKind,
        case: &Case,
        caller: Caller,
        before: &Observation,
        after: &Observation,
    ) -> Vec<Self> {
        BTreeSet::from_iter(before.values.keys().chain(after.values.keys()))
            .into_iter()
            .map(|path| Self {
                kind,
                case: case.clone(),
                caller,
                path: path.clone(),
                before: before.values.get(path).cloned(),
                after: after.values.get(path).cloned(),
            })
            .filter(|it| it.before != it.after)
            .collect()
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |value: &Option<Value>| value.as_ref().map_or("absent".into(), Value::to_string);
        write!(
            f,
            "{:?} as {:?}, {}: {} was {}, and is {}",
            self.kind,
            self.caller,
            self.case,
            self.path,
            show(&self.before),
            show(&self.after)
        )
    }
}
