//! Routes for pub/sub.

use orama_proto::api::auth::{OpenTopic, OpenTopicList};
use orama_proto::api::events::{PublishBatchRequest, PublishRequest, Published, PublishedBatch};
use orama_proto::api::{PresenceList, TopicList};

use super::*;
use parameters::pubsub::{PATTERN, SUBSCRIPTION, TOPIC};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(POST, "/v1/pubsub/publish", Topic(Scope::Publish), APPLICATION, LimitClass::Standard)
        .calls("Publish", handler!(|api, call| api.publish(call).await))
        .takes(json::<PublishRequest>)
        .returns("Publishes a message. Delivery to the functions that it triggers is at-least-once, even if the node fails.", &[(200, json::<Published>)]),
    on(POST, "/v1/pubsub/publish-batch", PUBLISH, APPLICATION, LimitClass::Standard)
        .calls("PublishBatch", handler!(|api, call| api.publish_batch(call).await))
        .takes(json::<PublishBatchRequest>)
        .returns("Publishes up to 100 messages in order.", &[(200, json::<PublishedBatch>)]),

    on(GET, "/v1/pubsub/ws", Topic(Scope::Read), APPLICATION, LimitClass::Standard)
        .calls("Subscribe", handler!(|api, call| api.subscribe(call).await))
        .kind(RouteKind::Subscribe)
        .with(SUBSCRIPTION)
        .returns("Opens a WebSocket that subscribes and publishes to a topic.", &[(101, socket)]),
    on(GET, "/v1/pubsub/topics", READ, Audit::Read, LimitClass::Standard)
        .calls("Topics", handler!(|api, call| api.topics(&call).await))
        .returns("Lists the topics that currently have subscribers.", &[(200, json::<TopicList>)]),
    on(GET, "/v1/pubsub/presence", Topic(Scope::Read), Audit::Read, LimitClass::Standard)
        .calls("Presence", handler!(|api, call| api.presence(&call).await))
        .with(&[&TOPIC])
        .returns("Lists the members that are present on a topic.", &[(200, json::<PresenceList>)]),
    on(GET, "/v1/pubsub/allowed", READ, Audit::Read, LimitClass::Standard)
        .calls("OpenTopics", handler!(|api, call| api.open_topics(&call).await))
        .returns("Lists the topic patterns that end users may access.", &[(200, json::<OpenTopicList>)]),
    on(PUT, "/v1/pubsub/allowed", Owner, Audit::Change("topic.allow"), LimitClass::Standard)
        .calls("OpenTopic", handler!(|api, call| api.open_topic(call).await))
        .takes(json::<OpenTopic>)
        .returns("Allows end users to access the topics that match a pattern.", &[(200, json::<OpenTopicList>)]),
    on(DELETE, "/v1/pubsub/allowed", Owner, Audit::Change("topic.deny"), LimitClass::Standard)
        .calls("CloseTopic", handler!(|api, call| api.close_topic(&call).await))
        .with(&[&PATTERN])
        .returns("Revokes end users' access to a topic pattern and closes their WebSockets on those topics.", &[(200, json::<OpenTopicList>)]),
];
