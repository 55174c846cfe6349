//! An event that waits for its function, and the input that the function gets.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use orama_proto::invocation::{Fence, Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{FunctionName, Namespace, RequestId, Timestamp};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::caller::EventCaller;
use super::subject::Subject;
use crate::database::tables::blob;
use crate::invoke::Invoke;

/// The `source` of an invocation with a key, and of a workflow run. SQL triggers keep such events in order.
pub(super) const ORDERED: &str = "ordered";
/// The `version` of an event that runs whichever version of its function is current.
pub(crate) const CURRENT_VERSION: u64 = 0;

/// A row of the table of events, or of dead letters.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Event {
    /// The row's id, which SQLite may reuse after the event is deleted.
    pub(crate) id: i64,
    /// The event's id that the function sees, the same in every attempt.
    pub(crate) event: String,
    pub(crate) function: FunctionName,
    /// See [`Self::version`].
    version: u64,
    pub(crate) kind: Trigger,
    /// See [`Self::trigger_id`] and [`Self::is_ordered`]. It is `batching` for a message of a named queue that waits for
    /// others, and empty in all other cases.
    source: String,
    /// See [`Self::subject`].
    topic: String,
    pub(crate) depth: u8,
    pub(crate) calls: u8,
    /// An [`EventCaller`]. It is decoded only when the event starts, because a scan may read more events than that.
    caller: String,
    /// When the event was created, in microseconds.
    pub(crate) at: u64,
    /// The earliest start of its next attempt; 0 for a dead letter.
    #[serde(default)]
    pub(crate) due: u64,
    /// Attempts that have failed.
    pub(crate) attempts: u32,
    #[serde(deserialize_with = "blob")]
    pub(crate) input: Bytes,
    /// The epoch in which an ordered event was read to be started.
    #[serde(skip)]
    pub(crate) epoch: Option<u64>,
    /// For a message of a named queue, the other messages that are delivered with it.
    #[serde(skip)]
    pub(crate) batch: Vec<Event>,
}

/// Who can make an event fail. Events of different origins fail independently, unless their function is broken.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    EndUser(String),
    Anonymous,
    /// The event with this id comes from the namespace's own keys or functions.
    Event(String),
}

impl Event {
    pub(crate) fn origin(&self) -> Origin {
        let caller = EventCaller::decode(&self.caller);
        let principal = caller.principal.as_deref();
        let end_user = principal
            .and_then(Principal::end_user)
            .or(caller.sender.as_deref())
            .or(caller.on_behalf_of.as_deref());
        match end_user {
            Some(user) => Origin::EndUser(user.to_owned()),
            None if principal == Some(&Principal::Anonymous) && self.calls == 0 => {
                Origin::Anonymous
            }
            None => Origin::Event(self.event.clone()),
        }
    }

    /// A cron tick that is not stored. It has the values with which `schedules/ticks.rs` queues a tick.
    pub(crate) fn tick(
        id: &RequestId,
        function: FunctionName,
        cron: String,
        at: Timestamp,
    ) -> Self {
        Self {
            id: 0,
            event: id.to_string(),
            function,
            version: CURRENT_VERSION,
            kind: Trigger::Cron,
            source: String::new(),
            topic: String::new(),
            depth: 1,
            calls: 0,
            caller: String::new(),
            at: at.0,
            due: at.0,
            attempts: 0,
            input: cron.into(),
            epoch: None,
            batch: Vec::new(),
        }
    }

    pub(crate) fn subject(&self) -> Subject<'_> {
        Subject::from_columns(self.kind, &self.topic)
    }

    /// The version of the function to run; `None` for the current one.
    pub(crate) fn version(&self) -> Option<u64> {
        (self.version != CURRENT_VERSION).then_some(self.version)
    }

    /// The trigger of a published message or a cron tick.
    pub(crate) fn trigger_id(&self) -> Option<&str> {
        matches!(self.kind, Trigger::Pubsub | Trigger::Cron).then_some(self.source.as_str())
    }

    pub(crate) fn is_ordered(&self) -> bool {
        self.source == ORDERED
    }

    /// This event, and the others of its batch.
    pub(crate) fn with_batch(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.batch)
    }

    /// Since when the event has waited, without the delay that its sender asked for.
    pub(crate) fn waiting_since(&self) -> u64 {
        match self.kind {
            Trigger::Queue => self.due,
            _ => self.at,
        }
    }

    /// Whether the event belongs to a cancelled run, and only waits to be deleted.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.subject() == Subject::CancelledRun
    }

    /// The event's id, with its `traceparent`.
    pub(crate) fn request_id(&self) -> RequestId {
        self.request_id_for(&EventCaller::decode(&self.caller))
    }

    fn request_id_for(&self, caller: &EventCaller<'_>) -> RequestId {
        RequestId::from(self.event.as_str()).with_parent(caller.parent)
    }

    /// The invocation that is the event's next attempt.
    pub(crate) fn invoke(&self, namespace: &Namespace) -> Invoke {
        let caller = EventCaller::decode(&self.caller);
        let request_id = self.request_id_for(&caller);
        let input = self.input_for(&caller, namespace);
        let principal = caller.principal.map_or(Principal::System, Cow::into_owned);
        Invoke {
            request_id,
            namespace: namespace.clone(),
            name: self.function.clone(),
            version: self.version(),
            canary: None,
            principal: Arc::new(principal),
            kind: InvocationKind::of_queued(self.kind),
            trigger: self.kind,
            lineage: Lineage {
                trigger_depth: self.depth,
                call_depth: self.calls,
                attempt: self.attempts.saturating_add(1),
                client: caller.client,
                fence: self.epoch.map(|epoch| Fence {
                    row: self.id,
                    due: self.due,
                    epoch,
                }),
                ..Lineage::ROOT
            }
            .restored(),
            http_request: None,
            http_summary: None,
            input,
            // Delivery is at-least-once, so the router may retry. Ordered events are the exception, because each of
            // their attempts needs a new fencing token.
            repeatable: !self.is_ordered(),
        }
    }

    /// The encrypted head of the request, if an outsider has queued the invocation.
    pub(crate) fn sealed_head(&self) -> Option<&[u8]> {
        if self.kind != Trigger::Function || self.calls > 0 {
            return None;
        }
        let length = EventCaller::decode(&self.caller).head_bytes;
        self.input.get(..length).filter(|head| !head.is_empty())
    }

    /// The input of the function.
    pub(crate) fn function_input(&self, namespace: &Namespace) -> Bytes {
        self.input_for(&EventCaller::decode(&self.caller), namespace)
    }

    fn input_for(&self, caller: &EventCaller<'_>, namespace: &Namespace) -> Bytes {
        let seconds = Timestamp(self.at).secs();
        match self.subject() {
            Subject::Topic(topic) => {
                let sender = caller.sender.as_deref();
                self.message(topic, sender, namespace, seconds).into()
            }
            Subject::Tick => json!({
                "trigger": "cron", "namespace": namespace, "timestamp": seconds, "event_id": self.event,
                "cron": String::from_utf8_lossy(&self.input),
            })
            .to_string()
            .into(),
            Subject::Queue(queue) => {
                let messages = Value::from_iter(self.with_batch().map(|it| {
                    let body = String::from_utf8_lossy(&it.input);
                    let attempts = it.attempts + 1;
                    json!({"id": it.event, "timestamp": it.at / 1000, "attempts": attempts, "body": body})
                }));
                let batch = json!({"queue": queue, "messages": messages});
                batch.to_string().into()
            }
            Subject::Call { .. } | Subject::Run(_) | Subject::CancelledRun => self.input.slice(caller.head_bytes.min(self.input.len())..),
        }
    }

    /// The message in its JSON envelope. A JSON payload is copied verbatim, which preserves the digits of numbers and
    /// the order of keys.
    fn message(
        &self,
        topic: &str,
        sender: Option<&str>,
        namespace: &Namespace,
        seconds: u64,
    ) -> String {
        let text = std::str::from_utf8(&self.input);
        let (data, exact) = match text {
            Ok(text) if serde_json::from_str::<IgnoredAny>(text).is_ok() => {
                // A parser drops the white space around a value, and cannot tell a JSON string from plain text.
                let is_ambiguous = text.starts_with('"') || text.trim_ascii().len() < text.len();
                let exact = is_ambiguous.then(|| format!(r#","data_text":{}"#, Value::from(text)));
                (Cow::Borrowed(text), exact)
            }
            Ok(text) => (Cow::Owned(Value::from(text).to_string()), None),
            Err(_) => {
                let exact = format!(r#","data_base64":"{}""#, STANDARD.encode(&self.input));
                (Cow::Borrowed("null"), Some(exact))
            }
        };
        let topic = Value::from(topic);
        let event = Value::from(self.event.as_str());
        let exact = exact.unwrap_or_default();
        let sender = sender.map_or(String::new(), |sender| {
            format!(r#","sender":{}"#, Value::from(sender))
        });
        format!(
            r#"{{"topic":{topic},"data":{data}{exact},"namespace":"{namespace}","trigger_depth":{},"timestamp":{seconds},"event_id":{event}{sender}}}"#,
            self.depth
        )
    }
}

/// Bytes as text if they are UTF-8, else as base64.
pub(crate) fn text_or_base64(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use orama_proto::traceparent::TraceParent;

    use super::*;
    use crate::hostfn::message::from_envelope;

    pub(crate) fn event(kind: Trigger, input: &[u8]) -> Event {
        Event {
            id: 1,
            event: "e-1".into(),
            function: FunctionName::parse("f").unwrap(),
            version: 0,
            kind,
            source: String::new(),
            topic: "calls:\"invite\"".into(),
            depth: 1,
            calls: 0,
            caller: String::new(),
            at: 1_708_972_800_000_001,
            due: 0,
            attempts: 0,
            input: Bytes::copy_from_slice(input),
            epoch: None,
            batch: Vec::new(),
        }
    }

    fn function_input(kind: Trigger, input: &[u8]) -> String {
        let namespace = Namespace::parse("my-namespace").unwrap();
        let bytes = event(kind, input).function_input(&namespace);
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[test]
    fn message_payload_is_delivered_verbatim() {
        let wrapped = |data: &str| {
            format!(
                r#"{{"topic":"calls:\"invite\"","data":{data},"namespace":"my-namespace","trigger_depth":1,"timestamp":1708972800,"event_id":"e-1"}}"#
            )
        };
        for (json, exact) in [
            (" [1]", r#"" [1]""#),
            ("1\n", r#""1\n""#),
            ("\"x\"", r#""\"x\"""#),
        ] {
            assert_eq!(
                function_input(Trigger::Pubsub, json.as_bytes()),
                wrapped(&format!(r#"{json},"data_text":{exact}"#))
            );
        }
        for json in [r#"{"b":1.10,"a":12345678901234567890123}"#, "null"] {
            assert_eq!(
                function_input(Trigger::Pubsub, json.as_bytes()),
                wrapped(json)
            );
        }
        for text in ["", "plain", "{broken", "a\"\u{1}\n"] {
            let data = serde_json::to_string(text).unwrap();
            assert_eq!(
                function_input(Trigger::Pubsub, text.as_bytes()),
                wrapped(&data)
            );
        }
        let binary = function_input(Trigger::Pubsub, b"\xff\x00");
        assert_eq!(binary, wrapped(r#"null,"data_base64":"/wA=""#));
        let parsed: Value = serde_json::from_str(&binary).unwrap();
        assert_eq!(parsed["data_base64"], "/wA=");
    }

    #[test]
    fn a_message_is_recovered_from_its_envelope() {
        let deep = "[".repeat(500) + &"]".repeat(500);
        let texts = [
            "",
            "plain \"é\"\n",
            "null",
            " 1 ",
            r#""a""#,
            r#""\ud83d""#,
            r#"{"b": 1.10, "data":"}","namespace":12345678901234567890123e999}"#,
            &deep,
        ];
        for message in texts.map(str::as_bytes).into_iter().chain([&b"\xff\0"[..]]) {
            let envelope = function_input(Trigger::Pubsub, message);
            assert_eq!(from_envelope(envelope.as_bytes()).unwrap(), message);
        }
        let tick = function_input(Trigger::Cron, b"* * * * *");
        assert_eq!(from_envelope(tick.as_bytes()).unwrap(), b"");
        assert!(from_envelope(br#"{"data":"#).is_err());
    }

    #[test]
    fn invocations_get_raw_input_and_cron_ticks_get_an_envelope() {
        assert_eq!(function_input(Trigger::Function, b"raw"), "raw");
        let cron: Value = serde_json::from_str(&function_input(Trigger::Cron, b"")).unwrap();
        assert_eq!(
            (&cron["trigger"], &cron["event_id"]),
            (&json!("cron"), &json!("e-1"))
        );
    }

    #[test]
    fn message_carries_its_traceparent_and_sender() {
        let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let mut event = event(Trigger::Pubsub, b"1");
        event.caller = format!("\n{parent}\n{}", json!("ada\n"));
        let invoke = event.invoke(&Namespace::parse("tenant").unwrap());
        assert_eq!(invoke.request_id.parent(), TraceParent::parse(parent));
        assert_eq!(*invoke.principal, Principal::System);
        assert!(
            invoke
                .input
                .ends_with(br#""event_id":"e-1","sender":"ada\n"}"#)
        );
    }

    #[test]
    fn the_user_of_a_publishing_function_is_the_origin_but_not_the_sender() {
        let mut event = event(Trigger::Pubsub, b"1");
        event.caller = "\n\n\n\n\"ada\"".into();
        assert!(event.origin() == Origin::EndUser("ada".into()));
        let input = event.function_input(&Namespace::parse("tenant").unwrap());
        assert!(input.ends_with(br#""event_id":"e-1"}"#));
    }

    #[test]
    fn event_runs_with_the_principal_and_lineage_of_its_row() {
        let row = r#"{"id":7,"event":"e","function":"f","version":3,"kind":"function","source":"","topic":"",
            "depth":2,"calls":1,"caller":"\"Anonymous\"","at":5,"attempts":2,"input":"aGk="}"#;
        let event: Event = serde_json::from_str(row).unwrap();
        let invoke = event.invoke(&Namespace::parse("tenant").unwrap());
        assert_eq!((invoke.version, &invoke.input[..]), (Some(3), &b"hi"[..]));
        assert_eq!(*invoke.principal, Principal::Anonymous);
        let expected = Lineage {
            trigger_depth: 2,
            call_depth: 1,
            attempt: 3,
            hides_caller: true,
            ..Lineage::ROOT
        };
        assert_eq!(invoke.lineage, expected);
    }
}
