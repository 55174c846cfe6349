//! The client-facing API of events: publishing, triggers, dead letters and asynchronous invocations.

use bytes::Bytes;
use orama_cluster::pubsub::Message;
use orama_proto::api::events::{DeadLetterChoice, InvocationAccepted, InvokeOptions};
use orama_proto::command::{MetaCommand, MetaResponse};
use orama_proto::invocation::{Lineage, Principal};
use orama_proto::trigger::{TriggerRecord, TriggerSource};
use orama_proto::{
    ApiError, ErrorCode, FunctionName, Namespace, RequestId, Timestamp, Topic, TopicPattern,
};

use super::{AsyncCall, Events, Move, Publisher, Schedule};
use crate::errors;
use crate::invoke::{Invoke, Invoker};

impl Events {
    /// Publishes messages in order. When this returns, every event that they cause is durable.
    ///
    /// # Errors
    /// An error for the client. Messages before the failed one may have been published.
    pub async fn publish_request(
        &self,
        request_id: &RequestId,
        principal: &Principal,
        namespace: &Namespace,
        messages: Vec<(Topic, Bytes)>,
    ) -> Result<(), ApiError> {
        let by = Publisher {
            namespace,
            request_id,
            function: None,
            end_user: principal.end_user(),
            trigger_depth: 0,
        };
        let messages = messages.into_iter();
        let messages = messages.map(|(topic, data)| Message::new(topic, data));
        self.publish(by, messages.collect()).await
    }

    /// Adds a trigger to a function. Returns its id and whether it is new: a function has only one trigger for
    /// the same topic or schedule.
    pub async fn add_trigger(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        function: &FunctionName,
        source: TriggerSource,
    ) -> Result<(String, bool), ApiError> {
        check_trigger(&source)?;
        self.expect_events(namespace).await?;
        let trigger = TriggerRecord {
            id: uuid::Uuid::now_v7().to_string(),
            namespace: namespace.clone(),
            function: function.clone(),
            source,
            created_at: Timestamp::now(),
        };
        let (id, source) = (trigger.id.clone(), trigger.source.clone());
        let command = MetaCommand::AddTrigger { trigger };
        let reply = self.0.meta.propose_everywhere(request_id, command).await;
        if reply.map_err(errors::propose)? != MetaResponse::Unchanged {
            return Ok((id, true));
        }
        let present = self.0.meta.triggers(namespace, Some(function));
        let same = present.iter().find(|t| t.record.source == source);
        // Somebody may have removed it since.
        Ok((same.map_or(id, |t| t.record.id.clone()), false))
    }

    /// Removes a trigger of a function.
    ///
    /// # Errors
    /// `NOT_FOUND`.
    pub async fn delete_trigger(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        function: &FunctionName,
        id: &str,
    ) -> Result<(), ApiError> {
        let command = MetaCommand::DeleteTrigger {
            namespace: namespace.clone(),
            function: function.clone(),
            id: id.to_owned(),
        };
        self.0.meta.change(request_id, command).await?;
        self.forget_trigger(namespace, id).await;
        Ok(())
    }

    /// Queues the chosen dead letters of a function again. Returns how many.
    ///
    /// # Errors
    /// `NOT_FOUND`, `RATE_LIMITED`.
    pub async fn retry_dead_letters(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        choice: &DeadLetterChoice,
    ) -> Result<u64, ApiError> {
        self.move_dead_letters(namespace, function, choice, Move::Retry)
            .await
    }

    /// Deletes the chosen dead letters of a function. Returns how many.
    ///
    /// # Errors
    /// `NOT_FOUND`.
    pub async fn discard_dead_letters(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        choice: &DeadLetterChoice,
    ) -> Result<u64, ApiError> {
        self.move_dead_letters(namespace, function, choice, Move::Discard)
            .await
    }

    /// Queues an asynchronous call.
    pub async fn invoke_async(
        &self,
        invoker: &Invoker,
        invoke: Invoke,
        options: &InvokeOptions,
    ) -> Result<InvocationAccepted, ApiError> {
        let Invoke {
            request_id,
            principal,
            namespace,
            name,
            version,
            input,
            ..
        } = invoke;
        invoker
            .target(&principal, &namespace, &name, version)
            .await?;
        // A credential of another namespace proves nothing here, so it gets the quota of anonymous callers.
        let is_foreign = principal.namespace().is_some_and(|own| *own != namespace);
        // End users could otherwise take each other's ids, block each other's keys and fill the quota.
        let is_developer =
            *principal == Principal::Admin || (!is_foreign && principal.key_limits().is_some());
        if !is_developer && *options != InvokeOptions::default() {
            let message = "delay, at, id and key need an API key of the namespace; end users go through a function";
            return Err(ApiError::new(ErrorCode::Forbidden, message));
        }
        let call = self.call(AsyncCall {
            id: request_id.cause(None),
            namespace: &namespace,
            function: &name,
            version,
            principal: if is_foreign {
                &Principal::Anonymous
            } else {
                &principal
            },
            lineage: Lineage::default(),
            input,
            options,
        });
        call.await
    }
}

/// Checks what somebody wants to start a function with.
pub(crate) fn check_trigger(source: &TriggerSource) -> Result<(), ApiError> {
    let wrong = |what: &str, text: &str, problem: String| {
        let shown: String = text.chars().take(80).collect();
        ApiError::validation(format!("{what} {shown:?} is not valid: {problem}"))
    };
    match source {
        TriggerSource::Topic(text) if text.starts_with("_orama/") => Err(ApiError::validation(
            "topics that begin with _orama/ are reserved for the platform, and cannot trigger functions",
        )),
        TriggerSource::Topic(text) => TopicPattern::parse(text)
            .map(drop)
            .map_err(|problem| wrong("topic", text, problem)),
        TriggerSource::Schedule(text) => Schedule::parse_new(text)
            .map(drop)
            .map_err(|problem| wrong("schedule", text, problem)),
    }
}
