use crate::host::{call, check_success, take_optional_result, take_result};
use crate::{base64, object, Error, Json, Result};

/// The input of a function invoked by a pub/sub trigger. With the `serde` feature, the payload may have any type:
/// `typed::handle(|event: Event<Invite>| …)`.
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
#[cfg_attr(feature = "serde", derive(serde::Deserialize))]
pub struct Event<Data = Json> {
    /// The event ID. It stays the same when the event is redelivered, for example after a failure.
    #[cfg_attr(feature = "serde", serde(rename = "event_id", default))]
    pub id: String,
    /// The topic that the message was published on.
    #[cfg_attr(feature = "serde", serde(default))]
    pub topic: String,
    /// The payload.
    pub data: Data,
    /// The payload if it is binary. `data` is then null.
    #[cfg_attr(
        feature = "serde",
        serde(
            rename = "data_base64",
            default,
            deserialize_with = "crate::typed::bytes"
        )
    )]
    pub bytes: Vec<u8>,
    /// The function's namespace.
    #[cfg_attr(feature = "serde", serde(default))]
    pub namespace: String,
    /// 1 for an external message, and higher for messages published by triggered functions.
    #[cfg_attr(feature = "serde", serde(rename = "trigger_depth", default))]
    pub depth: i64,
    /// The publish time, in Unix seconds.
    #[cfg_attr(feature = "serde", serde(default))]
    pub timestamp: i64,
    /// The end user who published the message. It is empty if an API key or a function did.
    #[cfg_attr(feature = "serde", serde(default))]
    pub sender: String,
}

impl From<Json> for Event {
    fn from(input: Json) -> Self {
        let text = |name: &str| input[name].as_str().unwrap_or_default().to_owned();
        let number = |name: &str| input[name].as_i64().unwrap_or_default();
        Self {
            id: text("event_id"),
            topic: text("topic"),
            data: input["data"].clone(),
            bytes: base64::decode(&text("data_base64")).unwrap_or_default(),
            namespace: text("namespace"),
            depth: number("trigger_depth"),
            timestamp: number("timestamp"),
            sender: text("sender"),
        }
    }
}

/// Sends a message to the topic's subscribers and invokes the functions with a trigger on the topic.
///
/// ```no_run
/// # use orama_fn::{object, publish};
/// publish("orders", object! { "id": 7 }.to_string())?;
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
    output.ok_or_else(|| invoke_error(&format!("{name} failed")))
}

/// Queues an invocation of another function of the namespace and returns immediately.
pub fn invoke_async(name: &str, input: impl AsRef<[u8]>) -> Result<()> {
    let input = input.as_ref();
    match call!(function_invoke_async(name, input)) {
        1 => Ok(()),
        _ => Err(invoke_error("refused")),
    }
}

/// The error of the call that has just failed, with a code such as `NOT_FOUND`.
fn invoke_error(message: &str) -> Error {
    let last_error =
        Json::parse(&take_result(call!(function_invoke_last_error()))).unwrap_or(Json::Null);
    Error {
        code: last_error["code"].as_str().unwrap_or_default().to_owned(),
        ..Error::new("invoke", format!("{message}; the log has the reason"))
    }
}

/// Sends a push notification to all devices of a user, and returns the delivery result for each.
///
/// ```no_run
/// # use orama_fn::{object, push};
/// push("ada", &object! { "title": "Ada is calling", "priority": "high" })?;
/// # Ok::<(), orama_fn::Error>(())
/// ```
pub fn push(user: &str, notification: &Json) -> Result<Json> {
    let message = notification.to_string();
    parse_deliveries(&take_result(call!(push_send_v2(user, message))))
}

/// Decodes the result of `push_send_v2`.
fn parse_deliveries(response: &[u8]) -> Result<Json> {
    if response.is_empty() {
        return Err(Error::new("push", "the platform returned no response"));
    }
    let report = Json::parse(response)
        .map_err(|e| Error::new("push", format!("invalid platform response: {e}")))?;
    if report["ok"] == Json::Bool(true) {
        return Ok(report["results"].clone());
    }
    let json_true = Json::Bool(true);
    let failed_device = report["results"]
        .items()
        .iter()
        .find(|device| device["success"] != json_true && device["unregistered"] != json_true);
    let text = match (report["error"].as_str(), failed_device) {
        (Some(problem), _) => problem.to_owned(),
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
        let message = parse_deliveries(report).unwrap_err().to_string();
        assert_eq!(
            message,
            "push: device tablet was not reached: ntfy: forbidden"
        );
        let no_response = push("ada", &object! {}).unwrap_err().to_string();
        assert_eq!(no_response, "push: the platform returned no response");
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
