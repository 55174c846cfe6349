//! Host functions that publish messages and invoke other functions on behalf of the caller.

pub(crate) mod calls;
pub(crate) mod durable;
pub(crate) mod pubsub;
pub(crate) mod transaction;

use std::sync::Arc;

use bytes::Bytes;
use orama_cluster::pubsub::Message;
use orama_proto::api::events::{InvocationAccepted, InvokeOptions};
use orama_proto::function::FunctionVersion;
use orama_proto::host_error::HostError;
use orama_proto::sql::{SqlCode, SqlError};
use orama_proto::{ApiError, FunctionName, Topic};

use super::{AsyncCall, Events, Published, Publisher, SendOps};
use crate::database::TransactionRequest;
use crate::hostfn::CallerContext;
use crate::invoke::nested::{CalleeId, callee_lineage};
use crate::invoke::worker::check_invocable_by;

fn publisher(context: &CallerContext) -> Publisher<'_> {
    Publisher {
        namespace: context.namespace(),
        request_id: &context.request_id,
        function: Some(&context.function.name),
        end_user: context.principal.end_user(),
        trigger_depth: context.lineage.trigger_depth,
    }
}

impl Events {
    /// Resolves a function, and checks that the caller may invoke it.
    fn callee(
        &self,
        context: &CallerContext,
        name: &FunctionName,
    ) -> Result<Arc<FunctionVersion>, ApiError> {
        let Some(callee) = self.0.meta.resolve(context.namespace(), name, None) else {
            let message = format!("there is no function {name:?} that may run");
            return Err(ApiError::not_found(message));
        };
        check_invocable_by(&callee, &context.principal, Some(&context.function.name))?;
        Ok(callee)
    }

    /// Queues a call that survives a restart of the node.
    async fn enqueue_for_guest(
        &self,
        context: &CallerContext,
        name: &FunctionName,
        input: Bytes,
        options: &InvokeOptions,
    ) -> Result<InvocationAccepted, ApiError> {
        self.callee(context, name)?;
        let call = self.invocations().enqueue(AsyncCall {
            id: CalleeId::Own.derive(&context.request_id, &context.function.name),
            namespace: context.namespace(),
            function: name,
            version: None,
            principal: &context.principal,
            lineage: callee_lineage(context),
            input,
            sealed_head: Vec::new(),
            options,
        });
        call.await
    }

    async fn await_messages(&self, context: &CallerContext, count: usize) -> Result<(), ApiError> {
        let quotas = &self.0.quotas;
        let namespace = context.namespace().as_str();
        quotas
            .await_messages(namespace, count, context.deadline)
            .await
    }

    /// Admits messages for a queue, and returns the statements that send them as a part of another transaction.
    pub(crate) async fn prepare_send(
        &self,
        context: &CallerContext,
        queue: &str,
        messages: &[(String, u32)],
    ) -> Result<SendOps, ApiError> {
        let (ops, _) = self.queue().prepare_send(context, queue, messages).await?;
        self.await_messages(context, messages.len()).await?;
        Ok(ops)
    }

    /// Publishes messages in order.
    async fn publish_for_guest(
        &self,
        context: &CallerContext,
        messages: Vec<Message>,
    ) -> Result<(), HostError> {
        self.await_messages(context, messages.len()).await?;
        Ok(self.topics().publish(publisher(context), messages).await?)
    }

    /// Commits a transaction and publishes a message, or does neither.
    async fn commit_for_guest(
        &self,
        context: &CallerContext,
        request: TransactionRequest,
        topic: Topic,
        template: &str,
    ) -> Result<Published, SqlError> {
        let admitted = self.await_messages(context, 1).await;
        admitted.map_err(|error| SqlError::new(SqlCode::Unavailable, error.message))?;
        let topics = self.topics().clone();
        let caller = context.clone();
        let template = template.to_owned();
        let work = Box::pin(async move {
            let sql = (
                caller.deadline,
                caller.sql_caller().with_format(request.format),
            );
            topics
                .execute_and_publish(publisher(&caller), request, topic, &template, sql)
                .await
        });
        self.topics()
            .detached
            .run(context.namespace(), work)
            .await
            .map_err(|error| SqlError::new(SqlCode::OutcomeUnknown, error.to_string()))?
    }
}
