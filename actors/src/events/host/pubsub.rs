//! Host functions that publish on topics.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_cluster::pubsub::Message;
use orama_proto::Topic;
use orama_proto::api::events::PublishRequest;
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::{
    MESSAGE_MAX_BYTES, MESSAGES_PER_BATCH, MESSAGES_PER_INVOCATION, SQL_BODY_MAX_BYTES,
};
use wasmtime::Caller;

use crate::events::Events;
use crate::hostfn::bytes::{bytes, name};
use crate::hostfn::last_error::{or_fail, require_context};
use crate::hostfn::native::{self, NativeCall, NativeResult};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::slices;

type Topics = Arc<Events>;

pub(crate) const FAMILY: &[Import<Topics>] = &[
    // Publishes a message. 1 on success.
    import!([waits, last_error: go rust js] async pubsub_publish(topic: Slice, data: Slice) -> u32 = publish(topics)),
    // Publishes up to 100 messages, given as `[{"topic":"…","data_base64":"…"}]`. 1 if all were published.
    import!([waits, last_error: go rust js] async pubsub_publish_batch(messages: Slice) -> u32 = publish_batch(topics)),
];

/// How many messages an invocation has published.
#[derive(Default)]
struct Count(usize);

/// Restarts the count, for the next event of a Durable Object.
pub(crate) fn reset_count(guest: &mut Guest) {
    guest.host_state.get_or_default::<Count>().0 = 0;
}

/// Counts further messages of the invocation, and rejects those over the limit.
pub(crate) fn count(caller: &mut Caller<'_, Guest>, messages: usize) -> Result<(), HostError> {
    let count = &mut caller.data_mut().host_state.get_or_default::<Count>().0;
    if *count + messages > MESSAGES_PER_INVOCATION {
        return Err(HostError::new(
            HostErrorCode::RateLimited,
            format!("an invocation may publish {MESSAGES_PER_INVOCATION} messages"),
        ));
    }
    *count += messages;
    Ok(())
}

async fn publish(
    mut caller: Caller<'_, Guest>,
    topics: Topics,
    topic: Slice,
    data: Slice,
) -> HostResult<u32> {
    let Some(topic) = name(&mut caller, "pubsub_publish", topic) else {
        return Ok(0);
    };
    let message = Topic::parse(&topic)
        .map_err(HostError::from)
        .and_then(|topic| {
            let data = bytes(&mut caller, data, MESSAGE_MAX_BYTES)?;
            Ok(vec![Message::new(topic, data)])
        });
    send(caller, topics, "pubsub_publish", message).await
}

async fn publish_batch(
    mut caller: Caller<'_, Guest>,
    topics: Topics,
    messages: Slice,
) -> HostResult<u32> {
    let messages = bytes(&mut caller, messages, SQL_BODY_MAX_BYTES)
        .and_then(|json| read_batch(&json).map_err(HostError::invalid));
    send(caller, topics, "pubsub_publish_batch", messages).await
}

fn read_batch(json: &[u8]) -> Result<Vec<Message>, String> {
    let batch: Vec<PublishRequest> = serde_json::from_slice(json)
        .map_err(|error| format!("expected [{{\"topic\",\"data_base64\"}}]: {error}"))?;
    if batch.len() > MESSAGES_PER_BATCH {
        return Err(format!("a batch may have {MESSAGES_PER_BATCH} messages"));
    }
    let message = |(index, message): (usize, PublishRequest)| {
        let topic = Topic::parse(&message.topic).map_err(|error| format!("[{index}]: {error}"))?;
        let data = STANDARD
            .decode(message.data_base64)
            .map_err(|_| format!("[{index}].data_base64 is not valid base64"))?;
        Ok(Message::new(topic, data))
    };
    batch.into_iter().enumerate().map(message).collect()
}

/// Returns 1 when everything was published.
async fn send(
    mut caller: Caller<'_, Guest>,
    topics: Topics,
    function: &str,
    messages: Result<Vec<Message>, HostError>,
) -> HostResult<u32> {
    let Some(context) = require_context(&mut caller) else {
        return Ok(0);
    };
    let messages = messages.and_then(|messages| {
        count(&mut caller, messages.len())?;
        Ok(messages)
    });
    let published = match messages {
        Ok(messages) => {
            let publish = Box::pin(topics.publish_for_guest(&context, messages));
            slices::wait(&mut caller, publish).await
        }
        Err(error) => Err(error),
    };
    Ok(or_fail(&mut caller, function, published).map_or(0, |()| 1))
}

/// Serves the calls that the SDKs forward from native tests.
pub(crate) async fn call_natively(events: &Events, call: NativeCall<'_>) -> NativeResult {
    let messages = match (call.function, call.bytes, call.numbers) {
        ("pubsub_publish", [topic, data], []) => {
            vec![Message::new(native::topic(topic)?, data.clone())]
        }
        ("pubsub_publish_batch", [batch], []) => read_batch(batch).map_err(HostError::invalid)?,
        _ => return Err(native::not_offered()),
    };
    let published = events.publish_for_guest(call.context, messages).await;
    published.map(native::success)
}
