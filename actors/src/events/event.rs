//! An event that waits for its function, and the input that the function gets.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use orama_proto::invocation::{Fence, Lineage, Principal, Trigger};
use orama_proto::topology::{Release, Topology};
use orama_proto::traceparent::TraceParent;
use orama_proto::{FunctionName, Namespace, RequestId, Timestamp};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use super::ordering::ORDERED;
use crate::invoke::Invoke;

/// A row of the table of events, or of dead letters.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Event {
    /// The row's id. Another event may get it once this one is gone.
    pub(super) id: i64,
    /// The event's id that the function sees, the same in every attempt.
    pub(super) event: String,
    pub(super) function: FunctionName,
    /// The version of the function; 0 for the latest.
    pub(super) version: u64,
    pub(super) kind: Trigger,
    /// The trigger's id. For a call it is empty or [`ORDERED`].
    pub(super) source: String,
    /// The topic of a message, or the key of an ordered event.
    pub(super) topic: String,
    pub(super) depth: u8,
    pub(super) calls: u8,
    /// The caller in whose name the function runs, as JSON; empty for the platform itself. A second line has the
    /// `traceparent` of the request that led to the event, if there was one. A third has the end user who
    /// published the message, as a JSON string.
    pub(super) caller: String,
    /// When the event was created, in microseconds.
    pub(super) at: u64,
    /// Since when its next attempt may start; 0 for a dead letter.
    #[serde(default)]
    pub(super) due: u64,
    /// Attempts that have failed.
    pub(super) attempts: u32,
    #[serde(deserialize_with = "blob")]
    pub(super) input: Bytes,
    /// The epoch in which an ordered event was read to be started.
    #[serde(skip)]
    pub(super) epoch: Option<u64>,
}

/// Reads a BLOB, which rows have as base64.
fn blob<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let text = String::deserialize(deserializer)?;
    let bytes = STANDARD.decode(text).map_err(serde::de::Error::custom)?;
    Ok(bytes.into())
}

/// The text of [`Event::caller`] for an event with this id. A line is left out while any member cannot read it.
pub(super) fn caller_text(
    principal: &str,
    sender: Option<&str>,
    event: &RequestId,
    topology: &Topology,
) -> String {
    let parent = event
        .parent()
        .filter(|_| topology.all_know(Release::TRACES));
    let sender = sender.filter(|_| topology.all_know(Release::MESSAGE_SENDERS));
    match (parent, sender) {
        (None, None) => principal.to_owned(),
        (Some(parent), None) => format!("{principal}\n{parent}"),
        (Some(parent), Some(sender)) => format!("{principal}\n{parent}\n{}", json!(sender)),
        (None, Some(sender)) => format!("{principal}\n\n{}", json!(sender)),
    }
}

impl Event {
    pub(super) fn is_ordered(&self) -> bool {
        self.source == ORDERED
    }

    /// Whether this is what remains of a cancelled run's event.
    pub(super) fn is_cancelled(&self) -> bool {
        self.kind == Trigger::Workflow && self.topic.is_empty()
    }

    /// The lines of [`Self::caller`]: the principal, the `traceparent` and the sender.
    fn caller_lines(&self) -> [&str; 3] {
        let mut lines = self.caller.split('\n');
        std::array::from_fn(|_| lines.next().unwrap_or_default())
    }

    /// The event's id, with its `traceparent`.
    pub(super) fn request_id(&self) -> RequestId {
        let parent = TraceParent::parse(self.caller_lines()[1]);
        RequestId::from(self.event.as_str()).with_parent(parent)
    }

    /// The invocation that is the event's next attempt.
    pub(super) fn invoke(&self, namespace: &Namespace) -> Invoke {
        let principal = match self.caller_lines()[0] {
            "" => Principal::System,
            // An unreadable principal has no rights.
            text => serde_json::from_str(text).unwrap_or(Principal::Anonymous),
        };
        Invoke {
            request_id: self.request_id(),
            namespace: namespace.clone(),
            name: self.function.clone(),
            version: (self.version > 0).then_some(self.version),
            principal: Arc::new(principal),
            trigger: self.kind,
            lineage: Lineage {
                trigger_depth: self.depth,
                call_depth: self.calls,
                attempt: self.attempts.saturating_add(1),
                client: None,
                fence: self.epoch.map(|epoch| Fence {
                    row: self.id,
                    due: self.due,
                    epoch,
                }),
            },
            http_request: None,
            input: self.given(namespace),
            // An event may reach its function twice. The function can recognise it by its id. Another attempt of
            // an ordered event needs a new token.
            repeatable: !self.is_ordered(),
        }
    }

    /// The input of the function.
    pub(super) fn given(&self, namespace: &Namespace) -> Bytes {
        let seconds = Timestamp(self.at).secs();
        match self.kind {
            Trigger::Pubsub => self.message(namespace, seconds).into(),
            Trigger::Cron => json!({
                "trigger": "cron", "namespace": namespace, "timestamp": seconds, "event_id": self.event,
                "cron": String::from_utf8_lossy(&self.input),
            })
            .to_string()
            .into(),
            _ => self.input.clone(),
        }
    }

    /// The message as JSON with its envelope. JSON is copied as it was published: numbers keep their digits and
    /// objects the order of their names.
    fn message(&self, namespace: &Namespace, seconds: u64) -> String {
        let text = std::str::from_utf8(&self.input);
        let (data, base64) = match text {
            Ok(text) if serde_json::from_str::<IgnoredAny>(text).is_ok() => (text.to_owned(), None),
            Ok(text) => (Value::from(text).to_string(), None),
            Err(_) => ("null".to_owned(), Some(STANDARD.encode(&self.input))),
        };
        let topic = Value::from(self.topic.as_str());
        let event = Value::from(self.event.as_str());
        let base64 = base64.map_or(String::new(), |text| format!(r#","data_base64":"{text}""#));
        let sender = match self.caller_lines()[2] {
            "" => String::new(),
            sender => format!(r#","sender":{sender}"#),
        };
        format!(
            r#"{{"topic":{topic},"data":{data}{base64},"namespace":"{namespace}","trigger_depth":{},"timestamp":{seconds},"event_id":{event}{sender}}}"#,
            self.depth
        )
    }
}

#[cfg(test)]
pub(super) mod tests {
    use orama_proto::NodeId;
    use orama_proto::topology::{Member, NodeState};

    use super::*;

    pub(in super::super) fn event(kind: Trigger, input: &[u8]) -> Event {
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
        }
    }

    fn given(kind: Trigger, input: &[u8]) -> String {
        let namespace = Namespace::parse("my-namespace").unwrap();
        let bytes = event(kind, input).given(&namespace);
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[test]
    fn a_message_comes_as_it_was_published() {
        let wrapped = |data: &str| {
            format!(
                r#"{{"topic":"calls:\"invite\"","data":{data},"namespace":"my-namespace","trigger_depth":1,"timestamp":1708972800,"event_id":"e-1"}}"#
            )
        };
        for json in [
            r#"{"b":1.10,"a":12345678901234567890123}"#,
            "null",
            " [1]",
            "\"x\"",
        ] {
            assert_eq!(given(Trigger::Pubsub, json.as_bytes()), wrapped(json));
        }
        for text in ["", "plain", "{broken", "a\"\u{1}\n"] {
            let data = serde_json::to_string(text).unwrap();
            assert_eq!(given(Trigger::Pubsub, text.as_bytes()), wrapped(&data));
        }
        let binary = given(Trigger::Pubsub, b"\xff\x00");
        assert_eq!(binary, wrapped(r#"null,"data_base64":"/wA=""#));
        let read: Value = serde_json::from_str(&binary).unwrap();
        assert_eq!(read["data_base64"], "/wA=");
    }

    #[test]
    fn calls_get_their_input_and_schedules_say_what_they_are() {
        assert_eq!(given(Trigger::Function, b"raw"), "raw");
        let cron: Value = serde_json::from_str(&given(Trigger::Cron, b"")).unwrap();
        assert_eq!(
            (&cron["trigger"], &cron["event_id"]),
            (&json!("cron"), &json!("e-1"))
        );
    }

    #[test]
    fn a_traceparent_is_kept_once_all_members_can_read_it() {
        let parent = TraceParent::parse("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01");
        let id = RequestId::in_trace(parent.unwrap());
        for (version, kept) in [("0.2.8", None), ("0.2.9", parent), ("0.2.11", parent)] {
            let member = Member {
                id: NodeId(1),
                name: "n1".into(),
                addresses: Vec::new(),
                version: version.into(),
                state: NodeState::Active,
                joined_at: Timestamp(1),
            };
            let mut topology = Topology::default();
            topology.nodes.insert(member.id, member);
            for (text, principal) in [("", Principal::System), ("\"Admin\"", Principal::Admin)] {
                let mut event = event(Trigger::Function, b"");
                event.caller = caller_text(text, Some("ada"), &id, &topology);
                assert_eq!(event.caller.contains("ada"), version == "0.2.11");
                let invoke = event.invoke(&Namespace::parse("tenant").unwrap());
                assert_eq!(invoke.request_id.parent(), kept);
                assert_eq!(*invoke.principal, principal);
            }
        }
    }

    #[test]
    fn a_row_is_read_and_runs_as_whom_it_says() {
        let row = r#"{"id":7,"event":"e","function":"f","version":3,"kind":"function","source":"","topic":"",
            "depth":2,"calls":1,"caller":"\"Anonymous\"","at":5,"attempts":2,"input":"aGk="}"#;
        let event: Event = serde_json::from_str(row).unwrap();
        let invoke = event.invoke(&Namespace::parse("tenant").unwrap());
        assert_eq!((invoke.version, &invoke.input[..]), (Some(3), &b"hi"[..]));
        assert_eq!(*invoke.principal, Principal::Anonymous);
        let led = Lineage {
            trigger_depth: 2,
            call_depth: 1,
            attempt: 3,
            ..Lineage::default()
        };
        assert_eq!(invoke.lineage, led);
    }
}
