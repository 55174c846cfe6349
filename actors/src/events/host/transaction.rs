//! `exec_and_publish`: a transaction that also publishes a message.

use std::sync::Arc;

use orama_cluster::Written;
use orama_proto::Topic;
use orama_proto::limits::MESSAGE_MAX_BYTES;
use orama_proto::sql::SqlError;
use wasmtime::Caller;

use super::pubsub::{Messages, count};
use crate::database::host::{
    DatabaseUse, HostResult, Text, give_written, json, shown, tell_write, wait,
};
use crate::database::{TransactionRequest, published_envelope};
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{bytes, name};
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};

/// The result of a transaction that publishes a message.
pub struct Published {
    /// The results of the function's statements.
    pub written: Written,
    /// The message's sequence number, and why it did not reach current subscribers. `None` when the transaction
    /// was rolled back.
    pub message: Option<(u64, Option<String>)>,
}

type Topics = Arc<dyn Messages>;

pub(crate) const FAMILY: &[Import<Topics>] = &[
    import!(bytes exec_and_publish(ops: u32, ops_len: u32, topic: u32, topic_len: u32, data: u32, data_len: u32) = publish(topics)),
];

#[allow(
    clippy::too_many_arguments,
    reason = "three texts, each in two numbers"
)]
async fn publish(
    mut caller: Caller<'_, Guest>,
    topics: Topics,
    ops: u32,
    ops_len: u32,
    topic: u32,
    topic_len: u32,
    data: u32,
    data_len: u32,
) -> HostResult {
    let function = "exec_and_publish";
    let topic = name(&mut caller, function, topic, topic_len);
    let data = bytes(&mut caller, data, data_len, MESSAGE_MAX_BYTES);
    let ops = Text {
        ptr: ops,
        len: ops_len,
    };
    let mut kinds = Vec::new();
    let mut message = None;
    let asked = json(&mut caller, ops, "the request", TransactionRequest::parse);
    let asked = asked.and_then(|request| {
        let topic = Topic::parse(&topic.unwrap_or_default());
        let topic = topic.map_err(|error| SqlError::invalid(error.to_string()))?;
        let data = data.map_err(SqlError::invalid)?;
        let template = String::from_utf8(data.to_vec())
            .map_err(|_| SqlError::invalid("the message must be UTF-8 text"))?;
        count(&mut caller, 1).map_err(SqlError::invalid)?;
        Ok((request.ops, topic, template))
    });
    let result = match (asked, CallerContext::for_sql(caller.data_mut())) {
        (Ok((ops, topic, template)), Some(context)) => {
            kinds.extend(ops.iter().map(|op| op.kind));
            let sql = shown(ops.iter().map(|op| &op.sql));
            let published = topics.execute_and_publish(&context, ops, topic, &template);
            let published = wait(&mut caller, sql, published).await;
            published.map(|published| {
                let database = caller.data_mut().notes.of::<DatabaseUse>();
                database.written = database.written.max(published.written.index);
                message = published.message;
                published.written
            })
        }
        (Err(error), _) => Err(error),
        // The request was refused earlier in this case.
        (Ok(_), None) => Err(SqlError::invalid("nobody has called this function yet")),
    };
    tell_write(&mut caller, function, &result);
    let envelope = |result: &_| {
        let message = message.as_ref();
        let message = message.map(|(number, error)| (*number, error.as_deref()));
        published_envelope(result, &kinds, message)
    };
    give_written(&mut caller, result, envelope).await
}
