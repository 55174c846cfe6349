//! Forwards calls on [`Events`] to its parts.

use bytes::Bytes;
use orama_cluster::pubsub::Message;
use orama_proto::api::events::{InvocationAccepted, InvocationState, InvokeOptions};
use orama_proto::api::workflows::{RunDetails, RunStarted, WorkflowRun};
use orama_proto::invocation::{Principal, Trigger};
use orama_proto::sql::{SqlError, SqlOp};
use orama_proto::{ApiError, Namespace, RequestId, Topic};

use super::Events;
use super::invocations::AsyncCall;
use super::publish::{Publisher, TransactionAndMessage};
use super::workflows::{Execution, NewRun, StepResponse};
use crate::database::SqlCaller;
use crate::hostfn::CallerContext;
use crate::invoke::{Invoke, Invoker};
use crate::runtime::Outcome;

impl Events {
    // SHIM: call `.topics().publish_request(..)`.
    pub async fn publish_request(
        &self,
        request_id: &RequestId,
        principal: &Principal,
        namespace: &Namespace,
        messages: Vec<(Topic, Bytes)>,
    ) -> Result<(), ApiError> {
        self.topics()
            .publish_request(request_id, principal, namespace, messages)
            .await
    }

    // SHIM: call `.topics().publish(..)`.
    pub(crate) async fn publish(
        &self,
        publisher: Publisher<'_>,
        messages: Vec<Message>,
    ) -> Result<(), ApiError> {
        self.topics().publish(publisher, messages).await
    }

    // SHIM: call `.topics().execute_and_publish(..)`.
    pub(crate) async fn execute_and_publish(
        &self,
        publisher: Publisher<'_>,
        ops: Vec<SqlOp>,
        topic: Topic,
        template: &str,
        pair: (std::time::Instant, SqlCaller<'_>),
    ) -> Result<TransactionAndMessage, SqlError> {
        self.topics()
            .execute_and_publish(publisher, ops, topic, template, pair)
            .await
    }

    // SHIM: call `.invocations().invoke(..)`.
    pub async fn invoke_async(
        &self,
        invoker: &Invoker,
        invoke: Invoke,
        options: &InvokeOptions,
    ) -> Result<InvocationAccepted, ApiError> {
        self.invocations().invoke(invoker, invoke, options).await
    }

    // SHIM: call `.invocations().enqueue(..)`.
    pub(crate) async fn call(&self, call: AsyncCall<'_>) -> Result<InvocationAccepted, ApiError> {
        self.invocations().enqueue(call).await
    }

    // SHIM: call `.invocations().cancel(..)`.
    pub async fn cancel_invocation(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<InvocationState, ApiError> {
        self.invocations().cancel(namespace, id).await
    }

    // SHIM: call `.workflows().add_run(..)`.
    pub(in crate::events) async fn add_run(&self, new: NewRun<'_>) -> Result<RunStarted, ApiError> {
        self.workflows().add_run(new).await
    }

    // SHIM: call `.workflows().signal_run(..)`.
    pub async fn signal_run(
        &self,
        namespace: &Namespace,
        id: &str,
        name: &str,
        payload: &[u8],
    ) -> Result<WorkflowRun, ApiError> {
        self.workflows()
            .signal_run(namespace, id, name, payload)
            .await
    }

    // SHIM: call `.workflows().cancel_run(..)`.
    pub async fn cancel_run(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<WorkflowRun, ApiError> {
        self.workflows().cancel_run(namespace, id).await
    }

    // SHIM: call `.workflows().run_details(..)`.
    pub async fn run_details(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<RunDetails, ApiError> {
        self.workflows().run_details(namespace, id).await
    }

    // SHIM: call `.workflows().step(..)`.
    pub(in crate::events) async fn step(
        &self,
        pair: (&CallerContext, Trigger),
        execution: &mut Execution,
        request: &[u8],
        payload: &[u8],
    ) -> (StepResponse, Option<String>) {
        self.workflows()
            .step(pair, execution, request, payload)
            .await
    }

    // SHIM: call `.workflows().after_invocation(..)`.
    pub(in crate::events) async fn after_invocation(
        &self,
        context: &CallerContext,
        execution: &mut Execution,
        outcome: &mut Outcome,
    ) {
        self.workflows()
            .after_invocation(context, execution, outcome)
            .await
    }
}
