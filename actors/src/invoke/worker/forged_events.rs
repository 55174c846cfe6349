//! Recognises the requests that a function could take for an event of its triggers.

use std::collections::HashMap;

use orama_cluster::meta::TriggerKinds;
use serde::de::IgnoredAny;

use super::request::Request;
use super::resolve::Catalog;
use crate::runtime::{EventGuard, PreparedModule};

/// The fields on which a handler of messages acts, and those by which it knows a cron tick.
const MESSAGE: [&str; 5] = ["TOPIC", "DATA", "DATA_BASE64", "DATA_TEXT", "SENDER"];
const TICK: [&str; 2] = ["TRIGGER", "CRON"];

pub(super) fn guard(
    catalog: &dyn Catalog,
    request: &Request,
    module: &PreparedModule,
    input: &[u8],
) -> EventGuard {
    let function = &request.function;
    let closed = match module.script.as_ref().map(|script| &script.description) {
        None => EventGuard::Program,
        // Requests have a handler of their own.
        Some(_) if function.spec.options.wrangler && module.reads_request => {
            return EventGuard::Open;
        }
        Some(script) if script.reads_request && !script.env_reads.has_failed() => {
            return EventGuard::Open;
        }
        Some(_) => EventGuard::Engine,
    };
    if !request
        .kind
        .has_client_input(request.trigger, request.lineage)
        || !request.principal.is_outsider_of(&function.namespace)
    {
        return EventGuard::Open;
    }
    let triggers = catalog.trigger_kinds(&function.namespace, &function.name);
    let http = request.http_request.as_ref();
    let is_streamed = http.is_some_and(|http| http.body().is_some());
    if triggers.any() && (is_streamed || resembles_event(input, triggers)) {
        closed
    } else {
        EventGuard::Open
    }
}

/// Whether the JSON decoder of any SDK might fill an event from the input.
fn resembles_event(input: &[u8], triggers: TriggerKinds) -> bool {
    let is_of_event = |name: &str| {
        triggers.topic && MESSAGE.contains(&name) || triggers.schedule && TICK.contains(&name)
    };
    let json = input.strip_prefix("\u{feff}".as_bytes()).unwrap_or(input);
    match json.trim_ascii_start().first() {
        // Go ignores the case of a name, and accepts text that serde rejects.
        Some(b'{') => serde_json::from_slice::<HashMap<String, IgnoredAny>>(json)
            .ok()
            .is_none_or(|fields| fields.keys().any(|name| is_of_event(&name.to_uppercase()))),
        // serde fills a struct from a list too.
        Some(b'[') => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: TriggerKinds = TriggerKinds {
        topic: true,
        schedule: false,
    };

    #[test]
    fn every_spelling_of_an_event_is_recognised() {
        for input in [
            r#" {"Data": 1}"#,
            r#"{"d\u0061ta": 1}"#,
            r#"{"ſender": "bob"}"#,
            r#"{"\ud800": 0, "data": 1}"#,
            r#"{"data": 1} and more"#,
            r#"["id", "topic", 1]"#,
            "\u{feff}{\"topic\": \"a\"}",
        ] {
            assert!(resembles_event(input.as_bytes(), TOPIC), "{input}");
        }
        for input in [
            "",
            "{}",
            "data",
            r#""{\"data\": 1}""#,
            r#"{"order": {"data": 1}}"#,
            r#"{"cron": "* * * * *"}"#,
        ] {
            assert!(!resembles_event(input.as_bytes(), TOPIC), "{input}");
        }
    }
}
