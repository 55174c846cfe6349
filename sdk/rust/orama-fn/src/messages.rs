use std::cell::RefCell;

use crate::host::{
    call, check_success, failure, failure_with_message, take_if_found, take_json,
    take_optional_result,
};
use crate::{base64, object, Error, Json, Result};

/// The input of a function invoked by a pub/sub trigger. With the `serde` feature, the payload may have any type:
/// `typed::handle(|event: Event<Invite>| …)`. A caller without a key of the namespace gets 403 from a function that
/// converts its input to an `Event`.
///
/// ```no_run
/// # use orama_fn::{Event, Json};
/// orama_fn::handle(|input| {
///     let event = Event::from(input);
///     orama_fn::log!("{} is called", event.data["callee"]);
///     Ok::<_, orama_fn::Error>(Json::Null)
/// });
/// ```
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Event<Data = Json> {
    /// The event ID. It stays the same when the event is redelivered, for example after a failure.
    pub id: String,
    /// The topic that the message was published on.
    pub topic: String,
    /// The message as JSON, or else as a string. It is null if the message is not UTF-8.
    pub data: Data,
    /// The exact bytes of the message.
    pub bytes: Vec<u8>,
    /// The function's namespace.
    pub namespace: String,
    /// 1 for an external message, and higher for messages published by triggered functions.
    pub depth: i64,
    /// The publish time, in Unix seconds.
    pub timestamp: i64,
    /// The end user who published the message. It is empty if an API key or a function did.
    pub sender: String,
}

impl From<Json> for Event {
    fn from(input: Json) -> Self {
        reject_forged_event();
        let text = |name: &str| input[name].as_str().unwrap_or_default().to_owned();
        let number = |name: &str| input[name].as_i64().unwrap_or_default();
        let id = text("event_id");
        let bytes = message_bytes(
            &id,
            input["data_base64"].as_str(),
            input["data_text"].as_str(),
        );
        // A test may have built the envelope.
        let bytes = bytes.unwrap_or_else(|| match &input["data"] {
            Json::Text(text) => text.clone().into_bytes(),
            data => data.to_string().into_bytes(),
        });
        Self {
            id,
            topic: text("topic"),
            data: input["data"].clone(),
            bytes,
            namespace: text("namespace"),
            depth: number("trigger_depth"),
            timestamp: number("timestamp"),
            sender: text("sender"),
        }
    }
}

/// Takes `bytes` from the input of the invocation, because `Data` need not keep them. An envelope from elsewhere gives
/// them only if it has `data_base64` or `data_text`.
#[cfg(feature = "serde")]
impl<'de, Data: serde::Deserialize<'de>> serde::Deserialize<'de> for Event<Data> {
    fn deserialize<D: serde::Deserializer<'de>>(
        deserializer: D,
    ) -> std::result::Result<Self, D::Error> {
        #[derive(serde::Deserialize)]
        #[serde(rename = "Event", expecting = "struct Event")]
        struct Envelope<Data> {
            #[serde(default)]
            event_id: String,
            #[serde(default)]
            topic: String,
            data: Data,
            data_base64: Option<String>,
            data_text: Option<String>,
            #[serde(default)]
            namespace: String,
            #[serde(default)]
            trigger_depth: i64,
            #[serde(default)]
            timestamp: i64,
            #[serde(default)]
            sender: String,
        }
        let envelope = Envelope::deserialize(deserializer)?;
        if IS_DECODING_INPUT.get() {
            reject_forged_event();
        }
        let base64 = envelope.data_base64.as_deref();
        let bytes = message_bytes(&envelope.event_id, base64, envelope.data_text.as_deref());
        if bytes.is_none() && base64.is_some() {
            return Err(serde::de::Error::custom("no base64"));
        }
        Ok(Self {
            id: envelope.event_id,
            topic: envelope.topic,
            data: envelope.data,
            bytes: bytes.unwrap_or_default(),
            namespace: envelope.namespace,
            depth: envelope.trigger_depth,
            timestamp: envelope.timestamp,
            sender: envelope.sender,
        })
    }
}

thread_local! {
    /// The input of the invocation, if it is a message. Parsing loses the spaces and the digits of its `data`.
    static ENVELOPE: RefCell<Option<String>> = const { RefCell::new(None) };
    /// Whether a typed handler's input is being decoded, and not an event that the function has stored.
    #[cfg(feature = "serde")]
    pub(crate) static IS_DECODING_INPUT: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Ends the invocation if its input comes from a caller without a key. A native test may pass any event.
fn reject_forged_event() {
    if cfg!(target_family = "wasm") {
        // SAFETY: it takes no pointer.
        unsafe { crate::host::check_event() };
    }
}

pub(crate) fn keep_envelope(input: &[u8]) {
    let envelope = input.starts_with(br#"{"topic":"#).then(|| input.to_vec());
    ENVELOPE.set(envelope.and_then(|bytes| String::from_utf8(bytes).ok()));
}

fn message_bytes(event_id: &str, base64: Option<&str>, text: Option<&str>) -> Option<Vec<u8>> {
    match (base64, text) {
        (Some(encoded), _) => base64::decode(encoded),
        (None, Some(text)) => Some(text.into()),
        (None, None) => ENVELOPE.with_borrow(|envelope| {
            let envelope = envelope.as_ref().filter(|it| has_id(it, event_id))?;
            take_if_found("event", call!(message_bytes(envelope))).ok()?
        }),
    }
}

/// The message may contain another envelope, but the outer `event_id` comes last.
fn has_id(envelope: &str, event_id: &str) -> bool {
    envelope
        .rsplit_once(r#","event_id":"#)
        .is_some_and(|(_, rest)| rest.starts_with(&Json::from(event_id).to_string()))
}

/// Sends a message to the topic's subscribers and invokes the functions with a trigger on the topic.
///
/// ```no_run
/// # use orama_fn::{object, publish};
/// publish("orders", object! { "id": 7 }.encode()?)?;
/// # Ok::<(), orama_fn::Error>(())
/// ```
pub fn publish(topic: &str, message: impl AsRef<[u8]>) -> Result<()> {
    let message = message.as_ref();
    check_success("publish", call!(pubsub_publish(topic, message)))
}

/// Publishes up to 100 messages. It is not atomic: after an error, some may have been sent.
pub fn publish_batch<M: AsRef<[u8]>>(messages: &[(&str, M)]) -> Result<()> {
    let message = |(topic, data): &(&str, M)| {
        object! { "topic": *topic, "data_base64": base64::encode(data.as_ref()) }
    };
    let batch = Json::Array(messages.iter().map(message).collect()).to_string();
    check_success("publish", call!(pubsub_publish_batch(batch)))
}

/// Calls another function of the namespace on behalf of the same caller, and returns its output.
pub fn invoke(name: &str, input: impl AsRef<[u8]>) -> Result<Vec<u8>> {
    let input = input.as_ref();
    let output = take_optional_result(call!(function_invoke(name, input)));
    output.ok_or_else(|| failure("invoke"))
}

/// Queues an invocation of another function of the namespace and returns immediately.
pub fn invoke_async(name: &str, input: impl AsRef<[u8]>) -> Result<()> {
    let input = input.as_ref();
    check_success("invoke", call!(function_invoke_async(name, input)))
}

/// Sends a push notification to all devices of a user, and returns the delivery result for each. Without a push
/// service, the error has the code `NOT_CONFIGURED`.
///
/// ```no_run
/// # use orama_fn::{object, push};
/// push("ada", &object! { "title": "Ada is calling", "priority": "high" })?;
/// # Ok::<(), orama_fn::Error>(())
/// ```
pub fn push(user: &str, notification: &Json) -> Result<Json> {
    let message = notification.encode_for("push")?;
    parse_deliveries(&take_json("push", call!(push_send_v2(user, message)))?)
}

/// Decodes the result of `push_send_v2`.
fn parse_deliveries(report: &Json) -> Result<Json> {
    if report["ok"] == Json::Bool(true) {
        return match report["error"].as_str() {
            Some(problem) => Err(Error::with_code("push", "NOT_CONFIGURED", problem)),
            None => Ok(report["results"].clone()),
        };
    }
    let json_true = Json::Bool(true);
    let failed_device = report["results"]
        .items()
        .iter()
        .find(|device| device["success"] != json_true && device["unregistered"] != json_true);
    let text = match (report["error"].as_str(), failed_device) {
        (Some(problem), _) => return Err(failure_with_message("push", problem)),
        (None, Some(device)) => {
            let field = |name: &str| device[name].as_str().filter(|field| !field.is_empty());
            let id = field("device_id").map_or("a device".to_owned(), |id| format!("device {id}"));
            let reason = field("message")
                .or(field("reason"))
                .unwrap_or("no reason was given");
            format!("{id} was not reached: {reason}")
        }
        (None, None) => "not sent".to_owned(),
    };
    Err(Error::new("push", text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_push_says_which_device_and_why() {
        let report = br#"{"ok":false,"results":[
            {"device_id":"old","success":false,"unregistered":true,"message":"gone"},
            {"device_id":"tablet","success":false,"reason":"refused","message":"ntfy: forbidden"}]}"#;
        let message = parse_deliveries(&Json::parse(report).unwrap())
            .unwrap_err()
            .to_string();
        assert_eq!(
            message,
            "push: device tablet was not reached: ntfy: forbidden"
        );
        let no_response = push("ada", &object! {}).unwrap_err().to_string();
        assert_eq!(
            no_response,
            "push: the platform returned no response (INTERNAL)"
        );
    }

    #[test]
    fn event_fields_are_decoded() {
        let input = br#"{"event_id":"e","topic":"t","data":null,"data_base64":"AP8=","namespace":"n","trigger_depth":1,"timestamp":7}"#;
        let event = Event::from(Json::parse(input).unwrap());
        assert_eq!(
            (event.id.as_str(), event.depth, event.timestamp),
            ("e", 1, 7)
        );
        assert_eq!((event.data, event.bytes), (Json::Null, vec![0, 255]));
    }
}
