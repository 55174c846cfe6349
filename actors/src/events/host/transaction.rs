//! `exec_and_publish`: a transaction that also publishes a message.

use std::sync::Arc;

use orama_proto::Topic;
use orama_proto::limits::MESSAGE_MAX_BYTES;
use orama_proto::sql::SqlError;
use wasmtime::Caller;

use super::pubsub::count;
use crate::database::host::{
    DatabaseUse, json, log_write_error, return_write_result, sql_summary, wait,
};
use crate::database::{TransactionRequest, published_envelope};
use crate::events::Events;
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{bytes, name};
use crate::hostfn::native::{self, NativeCall, NativeResult};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;

type Topics = Arc<Events>;

pub(crate) const FAMILY: &[Import<Topics>] = &[
    // Commits a [transaction and publishes a message](#transactional-publish).
    import!([waits, in_result: go rust js_blocking] bytes exec_and_publish(ops: Slice, topic: Slice, data: Slice) = publish(topics)),
];

async fn publish(
    mut caller: Caller<'_, Guest>,
    topics: Topics,
    ops: Slice,
    topic: Slice,
    data: Slice,
) -> HostResult {
    let function = "exec_and_publish";
    let topic = name(&mut caller, function, topic);
    let data = bytes(&mut caller, data, MESSAGE_MAX_BYTES);

    let mut kinds = Vec::new();
    let mut message = None;
    let parsed =
        json(&mut caller, ops, "the request", TransactionRequest::parse).and_then(|request| {
            let topic = Topic::parse(&topic.unwrap_or_default())
                .map_err(|error| SqlError::invalid(error.to_string()))?;
            let data = data.map_err(SqlError::invalid)?;
            let template = String::from_utf8(data.to_vec())
                .map_err(|_| SqlError::invalid("the message must be UTF-8 text"))?;
            count(&mut caller, 1).map_err(SqlError::invalid)?;
            Ok((request, topic, template))
        });
    let result = match (parsed, CallerContext::for_sql(caller.data_mut())) {
        (Ok((request, topic, template)), Some(context)) => {
            kinds.extend(request.ops.iter().map(|op| op.kind));
            let sql = sql_summary(request.ops.iter().map(|op| &op.sql));
            let published = Box::pin(topics.commit_for_guest(&context, request, topic, &template));
            let published = wait(&mut caller, sql, published).await;
            published.map(|published| {
                let database = caller.data_mut().host_state.get_or_default::<DatabaseUse>();
                database.written = database.written.max(published.written.index);
                message = published.message;
                published.written
            })
        }
        (Err(error), _) => Err(error),
        // The request was rejected earlier in this case.
        (Ok(_), None) => Err(SqlError::invalid("nobody has called this function yet")),
    };
    log_write_error(&mut caller, function, &result);
    let envelope = |result: &_| {
        let message = message
            .as_ref()
            .map(|(sequence, error)| (*sequence, error.as_deref()));
        published_envelope(result, &kinds, message)
    };
    return_write_result(&mut caller, result, envelope).await
}

/// Serves the calls that the SDKs forward from native tests.
pub(crate) async fn call_natively(events: &Events, call: NativeCall<'_>) -> NativeResult {
    let ("exec_and_publish", [request, topic, template]) = (call.function, call.bytes) else {
        return Err(native::not_offered());
    };
    let request = TransactionRequest::parse(request);
    let ops = request.iter().flat_map(|request| &request.ops);
    let kinds: Vec<_> = ops.map(|op| op.kind).collect();
    let published = async {
        let topic = native::topic(topic).map_err(SqlError::invalid)?;
        let template = native::text(template).map_err(SqlError::invalid)?;
        events
            .commit_for_guest(call.context, request?, topic, template)
            .await
    };
    let (written, message) = match published.await {
        Ok(published) => (Ok(published.written), published.message),
        Err(error) => (Err(error), None),
    };
    let message = message
        .as_ref()
        .map(|(sequence, error)| (*sequence, error.as_deref()));
    Ok(native::bytes(published_envelope(&written, &kinds, message)))
}
