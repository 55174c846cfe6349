//! Recognises the requests that a function could take for an event of its topic trigger.

use std::collections::HashMap;

use serde::de::IgnoredAny;

use super::request::Request;
use super::resolve::Catalog;
use crate::runtime::{EventGuard, PreparedModule};

/// The fields of an event on which a handler acts.
const FIELDS: [&str; 5] = ["TOPIC", "DATA", "DATA_BASE64", "DATA_TEXT", "SENDER"];

pub(super) fn guard(
    catalog: &dyn Catalog,
    request: &Request,
    module: &PreparedModule,
    input: &[u8],
) -> EventGuard {
    let function = &request.function;
    let closed = match module.script.as_ref().map(|script| &script.description) {
        None => EventGuard::Program,
        // Requests and frames have handlers of their own.
        Some(script) if script.reads_request || script.serves_sockets => return EventGuard::Open,
        Some(_) => EventGuard::Engine,
    };
    let is_streamed = || {
        request
            .http_request
            .as_ref()
            .is_some_and(|http| http.body().is_some())
    };
    if request
        .kind
        .has_client_input(request.trigger, request.lineage)
        && request.principal.is_outsider_of(&function.namespace)
        && catalog.has_topic_trigger(&function.namespace, &function.name)
        && (is_streamed() || resembles_event(input))
    {
        closed
    } else {
        EventGuard::Open
    }
}

/// Whether the JSON decoder of any SDK might fill an event from the input.
fn resembles_event(input: &[u8]) -> bool {
    let json = input.strip_prefix("\u{feff}".as_bytes()).unwrap_or(input);
    match json.trim_ascii_start().first() {
        // Go ignores the case of a name, and accepts text that serde rejects.
        Some(b'{') => serde_json::from_slice::<HashMap<String, IgnoredAny>>(json)
            .ok()
            .is_none_or(|fields| {
                fields
                    .keys()
                    .any(|name| FIELDS.contains(&name.to_uppercase().as_str()))
            }),
        // serde fills a struct from a list too.
        Some(b'[') => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            assert!(resembles_event(input.as_bytes()), "{input}");
        }
        for input in [
            "",
            "{}",
            "data",
            r#""{\"data\": 1}""#,
            r#"{"order": {"data": 1}}"#,
        ] {
            assert!(!resembles_event(input.as_bytes()), "{input}");
        }
    }
}
