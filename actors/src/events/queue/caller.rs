//! Who caused an event, and how the column `caller` stores that.
//!
//! The column has a line for each field of [`EventCaller`], in order. The principal and the users are JSON, which escapes
//! newlines. An absent value is an empty line, and empty lines at the end are left out.

use std::borrow::Cow;
use std::fmt::Write;

use orama_proto::invocation::Principal;
use orama_proto::sql::SqlValue;
use orama_proto::traceparent::TraceParent;
use orama_proto::{ClientId, RequestId, platform_sql};
use serde_json::Value;

use crate::database::tables::IntoSqlValue;

/// Who caused an event.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct EventCaller<'a> {
    /// The caller in whose name the function runs; `None` for the platform itself.
    pub(super) principal: Option<Cow<'a, Principal>>,
    /// The `traceparent` of the request that led to the event.
    pub(super) parent: Option<TraceParent>,
    /// The end user who published the message.
    pub(super) sender: Option<Cow<'a, str>>,
    /// The WebSocket client whose frame led to the invocation.
    pub(super) client: Option<ClientId>,
    /// The end user for whom a function published the message. Only the circuit breaker sees it.
    pub(super) on_behalf_of: Option<Cow<'a, str>>,
    /// The length of the encrypted request head at the start of the event's input.
    pub(super) head_bytes: usize,
}

impl<'a> EventCaller<'a> {
    /// The caller of an asynchronous invocation or a workflow run.
    pub(crate) fn of_call(principal: &'a Principal, event: &RequestId) -> Self {
        Self {
            principal: Some(Cow::Borrowed(principal)),
            parent: event.parent(),
            sender: None,
            client: None,
            on_behalf_of: None,
            head_bytes: 0,
        }
    }

    /// The caller of a message, whose function runs in the name of the platform.
    pub(crate) fn of_message(sender: Option<&'a str>, event: &RequestId) -> Self {
        Self {
            principal: None,
            parent: event.parent(),
            sender: sender.map(Cow::Borrowed),
            client: None,
            on_behalf_of: None,
            head_bytes: 0,
        }
    }

    pub(crate) fn with_client(self, client: Option<ClientId>) -> Self {
        Self { client, ..self }
    }

    pub(crate) fn on_behalf_of(self, user: Option<&'a str>) -> Self {
        Self {
            on_behalf_of: user.map(Cow::Borrowed),
            ..self
        }
    }

    pub(crate) fn with_head(self, head_bytes: usize) -> Self {
        Self { head_bytes, ..self }
    }

    fn encode(&self) -> String {
        let mut text = match &self.principal {
            // Serializing strings cannot fail. If it did, the function would get no rights.
            Some(principal) => serde_json::to_string(principal)
                .unwrap_or_else(|_| platform_sql!(ANONYMOUS_CALLER).to_owned()),
            None => String::new(),
        };
        text.push('\n');
        if let Some(parent) = self.parent {
            let _ = write!(text, "{parent}");
        }
        text.push('\n');
        if let Some(sender) = self.sender.as_deref() {
            let _ = write!(text, "{}", Value::from(sender));
        }
        text.push('\n');
        if let Some(client) = self.client {
            let _ = write!(text, "{client}");
        }
        text.push('\n');
        if let Some(user) = self.on_behalf_of.as_deref() {
            let _ = write!(text, "{}", Value::from(user));
        }
        if self.head_bytes > 0 {
            let _ = write!(text, "\n{}", self.head_bytes);
        }
        text.truncate(text.trim_end_matches('\n').len());
        text
    }

    /// Never fails, because one unreadable row must not stop a namespace's queue. An unreadable principal has no rights.
    pub(super) fn decode(text: &'a str) -> Self {
        let mut lines = text.split('\n');
        let mut next_line = || lines.next().filter(|line| !line.is_empty());
        let principal: Option<Principal> =
            next_line().map(|json| serde_json::from_str(json).unwrap_or(Principal::Anonymous));
        let parent = next_line().and_then(TraceParent::parse);
        let sender = next_line().and_then(json_string);
        Self {
            principal: principal.map(Cow::Owned),
            parent,
            sender,
            client: next_line().and_then(|id| id.parse().ok()),
            on_behalf_of: next_line().and_then(json_string),
            head_bytes: next_line()
                .and_then(|length| length.parse().ok())
                .unwrap_or(0),
        }
    }
}

/// Parses a JSON string, which is copied only if it has escapes.
fn json_string(json: &str) -> Option<Cow<'_, str>> {
    match serde_json::from_str::<&str>(json) {
        Ok(text) => Some(Cow::Borrowed(text)),
        Err(_) => serde_json::from_str::<String>(json).ok().map(Cow::Owned),
    }
}

impl IntoSqlValue for &EventCaller<'_> {
    fn into_sql_value(self) -> SqlValue {
        SqlValue::Text(self.encode())
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::Namespace;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    const TEXT: &str = "[a-c\n\r\"\\\\é\u{2028} ]{0,8}";

    fn principals() -> impl Strategy<Value = Principal> {
        let namespace = || Namespace::parse("tenant").unwrap();
        let claims = prop::collection::btree_map(TEXT, TEXT, 0..3);
        prop_oneof![
            Just(Principal::Anonymous),
            Just(Principal::Admin),
            Just(Principal::System),
            TEXT.prop_map(move |key_id| Principal::ApiKey {
                namespace: namespace(),
                key_id,
            }),
            (TEXT, claims).prop_map(move |(subject, claims)| Principal::Jwt {
                namespace: namespace(),
                subject,
                claims,
            }),
        ]
    }

    fn callers() -> impl Strategy<Value = EventCaller<'static>> {
        let parents = (1..=u128::MAX, 1..=u64::MAX, any::<u8>())
            .prop_map(|(trace, span, flags)| TraceParent::new(trace, span, flags));
        let values = (
            prop::option::of(principals()),
            prop::option::of(parents),
            prop::option::of(TEXT),
        );
        values.prop_map(|(principal, parent, sender)| EventCaller {
            principal: principal.map(Cow::Owned),
            parent,
            sender: sender.map(Cow::Owned),
            client: None,
            on_behalf_of: None,
            head_bytes: 0,
        })
    }

    /// The column as release 0.2.18 writes it.
    fn stored_text(caller: &EventCaller<'_>) -> String {
        let principal = caller
            .principal
            .as_ref()
            .map_or(String::new(), |it| serde_json::to_string(it).unwrap());
        match (caller.parent, &caller.sender) {
            (None, None) => principal,
            (Some(parent), None) => format!("{principal}\n{parent}"),
            (Some(parent), Some(sender)) => format!("{principal}\n{parent}\n{}", json!(sender)),
            (None, Some(sender)) => format!("{principal}\n\n{}", json!(sender)),
        }
    }

    proptest! {
        #[test]
        fn caller_round_trips_in_the_stored_format(caller in callers()) {
            let text = caller.encode();
            prop_assert_eq!(&text, &stored_text(&caller));
            prop_assert_eq!(EventCaller::decode(&text), caller);
        }

        #[test]
        fn client_follows_the_lines_that_older_releases_read(caller in callers(), number: u64) {
            let caller = caller.with_client(Some(format!("ws-{:016x}-2-{number:x}", 1).parse().unwrap()));
            let text = caller.encode();
            prop_assert!(text.starts_with(&(stored_text(&caller) + "\n")));
            prop_assert_eq!(EventCaller::decode(&text), caller);
        }

        #[test]
        fn later_lines_round_trip(caller in callers(), user in prop::option::of(TEXT), head_bytes in 0..3_usize) {
            let caller = caller.on_behalf_of(user.as_deref()).with_head(head_bytes);
            let text = caller.encode();
            prop_assert!(text.starts_with(&stored_text(&caller)));
            prop_assert_eq!(EventCaller::decode(&text), caller);
        }

        #[test]
        fn only_anonymous_callers_match_the_quota_triggers(caller in callers()) {
            let matches = caller.encode().starts_with(platform_sql!(ANONYMOUS_CALLER));
            prop_assert_eq!(matches, caller.principal.as_deref() == Some(&Principal::Anonymous));
        }
    }

    #[test]
    fn newline_in_a_value_does_not_start_another_line() {
        let event = RequestId::in_trace(TraceParent::parse(PARENT).unwrap());
        let caller = EventCaller::of_message(Some("ada\n\"Admin\""), &event);
        let stored = format!("\n{PARENT}\n{}", r#""ada\n\"Admin\"""#);
        assert_eq!(caller.encode(), stored);
        assert_eq!(EventCaller::decode(&stored), caller);
    }

    #[test]
    fn unreadable_caller_has_no_rights() {
        let caller = EventCaller::decode("{\"Root\":1}\nnot a parent\nnot JSON");
        let anonymous = EventCaller::of_call(&Principal::Anonymous, &RequestId::random());
        assert_eq!(caller, anonymous);
    }
}
