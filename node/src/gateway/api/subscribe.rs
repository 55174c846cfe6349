//! `/v1/pubsub/ws` and `/v1/pubsub/topics`: delivers live messages to clients, and publishes theirs.

use std::sync::Arc;

use actix_ws::AggregatedMessage;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::stream;
use orama_actors::auth::TopicUse;
use orama_cluster::Subscription;
use orama_cluster::pubsub::{Delivery, Event, MessageKind};
use orama_proto::api::auth::{OpenTopic, OpenTopicList};
use orama_proto::api::{PresenceList, TopicList};
use orama_proto::limits::{MEMBER_META_MAX_BYTES, MESSAGE_MAX_BYTES};
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId, Topic};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::parameters::pubsub::{MEMBER_ID, MEMBER_META, PATTERN, PRESENCE, TOPIC};
use super::{Api, HttpResult};
use crate::gateway::credential::forbidden;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;
use crate::gateway::sockets::{Frame, MessageResult, Received, SocketCredential};

/// The topic that a client subscribes to, and its presence there.
#[derive(Debug, PartialEq)]
struct SubscribeQuery {
    topic: Topic,
    member: Option<Member>,
}

/// The presence of a client, as others see it.
#[derive(Debug, PartialEq)]
struct Member {
    id: String,
    meta: Option<Value>,
}

impl Api {
    /// Opens a socket by which a client subscribes to a topic and publishes on it.
    pub(super) async fn subscribe(&self, call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let SubscribeQuery { topic, member } = parse_query(call.request.query_string())?;
        let auth = self.platform.auth();
        auth.check_topic(&call.principal, &topic, TopicUse::Listen)?;
        if let (Some(subject), Some(member)) = (call.principal.end_user(), &member)
            && member.id != subject
        {
            let text = "the member_id of an end user must be the subject of their token";
            return Err(forbidden(text));
        }
        let credential = SocketCredential::new(&self.platform, &namespace, &call);
        let request_id = call.request_id.clone();
        let opened =
            self.sockets
                .open(&namespace, &call.request, call.body, MESSAGE_MAX_BYTES, &[]);
        let (response, socket) = opened.await?;
        let pubsub = self.platform.cluster().pubsub();
        // Subscribes before responding, so that the client gets every message that is published after the socket opens.
        let subscription = pubsub.subscribe(&namespace, &topic).await;
        // Joins the presence list after subscribing, so that the client receives its own join event.
        let presence_client = match member {
            Some(member) => {
                let client = self.platform.clients().connect(&namespace, None);
                client
                    .announce_presence(&topic, &member.id, member.meta)
                    .await?;
                Some(client)
            }
            None => None,
        };
        let frames = stream::unfold(subscription, |mut subscription| async move {
            let text = next_text(&mut subscription).await;
            Some((Frame::Data(text), subscription))
        });
        let publisher = Publisher {
            platform: self.platform.clone(),
            request_id,
            credential: Arc::clone(&credential),
            namespace,
            topic,
        };
        actix_web::rt::spawn(async move {
            let on_messages = async |messages| MessageResult {
                replies: publisher.publish(messages).await,
                close: None,
            };
            let platform = &publisher.platform;
            let topic = &publisher.topic;
            let bodies = platform.bodies().for_namespace(&publisher.namespace);
            let access_revoked = credential.until_invalid_or_denied(|principal| {
                let allowed = platform
                    .auth()
                    .check_topic(principal, topic, TopicUse::Listen);
                allowed.map_err(|_| "the topic is not open any more")
            });
            let ended = socket
                .run(bodies, frames, on_messages, access_revoked)
                .await;
            let cleanup = async {
                if let Some(client) = presence_client {
                    client.leave().await;
                }
            };
            ended.close(cleanup).await;
        });
        Ok(response)
    }

    pub(super) async fn topics(&self, call: &Call) -> HttpResult {
        let pubsub = self.platform.cluster().pubsub();
        let topics = pubsub.topics(&call.namespace()?).await;
        respond::ok(&TopicList { topics })
    }

    pub(super) async fn presence(&self, call: &Call) -> HttpResult {
        let topic = call.get(&TOPIC)?;
        let auth = self.platform.auth();
        auth.check_topic(&call.principal, &topic, TopicUse::Listen)?;
        let clients = self.platform.clients();
        let members = clients.members(&call.namespace()?, &topic).await?;
        respond::ok(&PresenceList {
            topic,
            count: members.len(),
            members,
        })
    }

    pub(super) async fn open_topics(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        self.allowed(&call.namespace()?)
    }

    pub(super) async fn open_topic(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let open: OpenTopic = call.json("topic").await?;
        super::audited::name_resource(&open.pattern);
        let auth = self.platform.auth();
        auth.open_topic(&call.request_id, &namespace, &open).await?;
        self.allowed(&namespace)
    }

    pub(super) async fn close_topic(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let pattern = call.get(&PATTERN)?;
        super::audited::name_resource(&pattern);
        let auth = self.platform.auth();
        auth.close_topic(&call.request_id, &namespace, &pattern)
            .await?;
        self.allowed(&namespace)
    }

    fn allowed(&self, namespace: &Namespace) -> HttpResult {
        let allowed = self.platform.auth().open_topics(namespace);
        respond::ok(&OpenTopicList { allowed })
    }
}

/// Parses the query.
fn parse_query(query: &str) -> Result<SubscribeQuery, ApiError> {
    let topic = TOPIC.read(query)?;
    if PRESENCE.read(query)?.as_deref() != Some("true") {
        return Ok(SubscribeQuery {
            topic,
            member: None,
        });
    }
    let id = MEMBER_ID.read(query)?.unwrap_or_default();
    if id.is_empty() {
        let text = "missing 'member_id' for presence";
        return Err(ApiError::validation(text));
    }
    let meta = MEMBER_META.read(query)?.unwrap_or_default();
    if meta.len() > MEMBER_META_MAX_BYTES {
        let bytes = meta.len();
        return Err(ApiError::new(
            ErrorCode::PayloadTooLarge,
            format!("member_meta has {bytes} bytes, the limit is {MEMBER_META_MAX_BYTES}"),
        ));
    }
    let member = Member {
        id,
        // Invalid JSON is ignored instead of rejected, because clients rely on that.
        meta: serde_json::from_str(&meta).ok(),
    };
    Ok(SubscribeQuery {
        topic,
        member: Some(member),
    })
}

/// Waits for the next frame. Empty messages are skipped, because clients treat a frame without data as corrupt.
async fn next_text(subscription: &mut Subscription) -> Bytes {
    loop {
        match subscription.next().await {
            Event::Message(message) if message.data.is_empty() => {}
            // These messages are for the sockets of functions.
            Event::Message(message) if message.kind == MessageKind::Broadcast => {}
            Event::Message(message) => return message.encoded(encode_frame),
            Event::Dropped(count) => {
                let notice = json!({
                    "_orama": "pubsub.dropped",
                    "topic": subscription.topic(),
                    "count": count,
                });
                return notice.to_string().into();
            }
        }
    }
}

/// Encodes a message as a frame. Platform events appear both at the top level and in `data`, because different client
/// versions expect them in different fields.
fn encode_frame(message: &Delivery) -> Bytes {
    let millis = message.at.0 / 1_000;
    if message.kind == MessageKind::Event
        && let Ok(event) = serde_json::from_slice::<Map<String, Value>>(&message.data)
    {
        let mut frame = Map::new();
        frame.insert("data".into(), STANDARD.encode(&message.data).into());
        frame.insert("timestamp".into(), millis.into());
        frame.insert("topic".into(), message.topic.as_str().into());
        frame.extend(event);
        return Value::Object(frame).to_string().into();
    }
    // This is the hot path of every message, so the JSON is written directly, without building a map.
    let data = &message.data;
    let base64_len = base64::encoded_len(data.len(), true).unwrap_or_default();
    let mut frame = Vec::with_capacity(base64_len + message.topic.as_str().len() + 64);
    frame.extend_from_slice(br#"{"data":""#);
    let data_start = frame.len();
    frame.resize(data_start + base64_len, 0);
    // The buffer is large enough, and writing to memory cannot fail.
    let _ = STANDARD.encode_slice(data, &mut frame[data_start..]);
    frame.extend_from_slice(br#"","timestamp":"#);
    let _ = serde_json::to_writer(&mut frame, &millis);
    frame.extend_from_slice(br#","topic":"#);
    let _ = serde_json::to_writer(&mut frame, &message.topic);
    frame.push(b'}');
    frame.into()
}

/// Publishes the messages of a client.
struct Publisher {
    platform: orama_actors::Platform,
    /// The id of the request that opened the socket.
    request_id: RequestId,
    credential: Arc<SocketCredential>,
    namespace: Namespace,
    topic: Topic,
}

impl Publisher {
    /// Publishes a batch of messages. Returns a notice for each rejected message.
    async fn publish(&self, messages: Vec<Received>) -> Vec<Bytes> {
        let mut replies = Vec::new();
        let mut batch = Vec::with_capacity(messages.len());
        let (messages, _shares): (Vec<_>, Vec<_>) = messages.into_iter().unzip();
        for message in messages {
            let data = match message {
                AggregatedMessage::Text(text) if is_ping(&text) => continue,
                // Frames that renew a token are not published, because other subscribers must not see the token.
                AggregatedMessage::Text(text) => {
                    match self.credential.handle_renewal(text.as_bytes()).await {
                        Some(response) => {
                            replies.push(response);
                            continue;
                        }
                        None => text.into_bytes(),
                    }
                }
                AggregatedMessage::Binary(bytes) => bytes,
                _ => continue,
            };
            let quotas = self.platform.quotas();
            let namespace = self.namespace.as_str();
            let admitted = quotas.admit_frame(namespace);
            match admitted.and_then(|()| quotas.admit_messages(namespace, 1)) {
                Ok(()) => batch.push((self.topic.clone(), data)),
                Err(error) => replies.push(self.rejection(&error)),
            }
        }
        let count = batch.len();
        let platform = &self.platform;
        let namespace = &self.namespace;
        let published = async {
            let principal = self.credential.principal();
            platform
                .auth()
                .check_topic(&principal, &self.topic, TopicUse::Publish)?;
            platform
                .events()
                .topics()
                .publish_request(&self.request_id, &principal, namespace, batch)
                .await
        };
        if let Err(error) = published.await {
            replies.extend(std::iter::repeat_n(self.rejection(&error), count));
        }
        replies
    }

    fn rejection(&self, error: &ApiError) -> Bytes {
        let notice = json!({
            "_orama": "pubsub.refused",
            "topic": self.topic,
            "error": {"code": error.code, "message": error.message},
        });
        notice.to_string().into()
    }
}

/// Whether a message only keeps the connection alive: clients send objects whose `type` is `ping`.
fn is_ping(text: &str) -> bool {
    #[derive(Deserialize)]
    struct Typed<'a> {
        #[serde(borrow)]
        r#type: Option<std::borrow::Cow<'a, str>>,
    }
    let is_object = text.trim_ascii_start().starts_with('{');
    let typed = is_object.then(|| serde_json::from_str::<Typed<'_>>(text));
    matches!(typed, Some(Ok(Typed { r#type: Some(kind) })) if kind == "ping")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscribe_query_is_parsed_and_validated() {
        let parsed = |query: &str| {
            let parsed = parse_query(query).map_err(|error| error.message)?;
            let member = parsed.member.map(|member| (member.id, member.meta));
            Ok::<_, String>((String::from(parsed.topic), member))
        };
        let topic = |topic: &str| Ok((topic.to_owned(), None));
        let member = |meta| Ok(("a".to_owned(), Some(("m m".to_owned(), meta))));
        assert_eq!(parsed("topic=a+b%3Ac&api_key=ak_1:ns"), topic("a b:c"));
        assert_eq!(parsed("topic=a&presence=1"), topic("a"));
        let query = "topic=a&presence=true&member_id=m+m&member_meta=";
        assert_eq!(parsed(query), member(None));
        assert_eq!(parsed(&format!("{query}%7B")), member(None));
        assert_eq!(parsed(&format!("{query}%7B%7D")), member(Some(json!({}))));
        let long = format!("{query}{}", "1".repeat(5_000));
        assert!(parsed(&long).unwrap_err().contains("the limit is 4096"));
        assert_eq!(parsed("topic="), Err("missing 'topic'".into()));
        assert_eq!(
            parsed("topic=a&presence=true"),
            Err("missing 'member_id' for presence".into())
        );
        assert!(parsed(&format!("topic={}", "a".repeat(2_000))).is_err());
    }

    #[test]
    fn only_objects_of_type_ping_are_keepalives() {
        assert!(is_ping(r#"{"type":"ping"}"#));
        assert!(is_ping(r#" {"t": 1, "type":"p\u0069ng"}"#));
        for other in [
            "ping",
            "{",
            r#"{"type":"pong"}"#,
            r#"["ping"]"#,
            r#"{"type":1}"#,
            "",
        ] {
            assert!(!is_ping(other), "{other}");
        }
    }
}
