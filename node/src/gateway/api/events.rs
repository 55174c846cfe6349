//! Handlers for messages, triggers, dead letters and asynchronous invocations.

use actix_web::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use orama_actors::auth::TopicUse;
use orama_actors::events::DeadLetterPage;
use orama_actors::metadata::unconfirmed_trigger_warning;
use orama_proto::api::events::{
    AddTriggerRequest, AddTriggerResponse, DeadLetterChoice, DeadLettersMoved, NotPublished,
    PublishBatchRequest, PublishRequest, Published, PublishedBatch, ResultsDeleted, TriggerList,
};
use orama_proto::limits::{MESSAGES_PER_BATCH, MIB};
use orama_proto::trigger::TriggerSource;
use orama_proto::{ApiError, FunctionName, Scope, Topic};

use super::functions::not_found;
use super::parameters::events::{AFTER, COUNT, ERROR, INPUT, LIMIT, SINCE, UNTIL};
use super::{Api, HttpResult};
use crate::gateway::json_body::parse_json;
use crate::gateway::path::FunctionRef;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// The size limit of a body with one message. It fits the largest message in base64, and its topic.
const PUBLISH_BODY_MAX_BYTES: usize = 2 * MIB;
/// The size limit of a body with a batch.
const BATCH_BODY_MAX_BYTES: usize = 16 * MIB;

impl Api {
    pub(super) async fn publish(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let (body, _share) = self.counted_body(&mut call, PUBLISH_BODY_MAX_BYTES).await?;
        let request: PublishRequest = parse_json("publish", &body)?;
        let (topic, data) = decode_message(&request)?;
        let auth = self.platform.auth();
        auth.check_topic(&call.principal, &topic, TopicUse::Publish)?;
        let quotas = self.platform.quotas();
        quotas.admit_messages(namespace.as_str(), 1)?;
        let message = vec![(topic, data)];
        let topics = self.platform.events().topics();
        topics
            .publish_request(&call.request_id, &call.principal, &namespace, message)
            .await?;
        respond::ok(&Published {
            status: "ok".into(),
        })
    }

    pub(super) async fn publish_batch(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let (body, _share) = self.counted_body(&mut call, BATCH_BODY_MAX_BYTES).await?;
        let request: PublishBatchRequest = parse_json("publish", &body)?;
        let count = request.messages.len();
        if !(1..=MESSAGES_PER_BATCH).contains(&count) {
            return Err(ApiError::validation(format!(
                "messages must have 1 to {MESSAGES_PER_BATCH} entries (got {count})"
            )));
        }
        let quotas = self.platform.quotas();
        quotas.admit_messages(namespace.as_str(), count)?;
        let messages = request.messages.iter().enumerate();
        let topics = self.platform.events().topics();
        let publish =
            |batch| topics.publish_request(&call.request_id, &call.principal, &namespace, batch);
        let mut failed = Vec::new();
        if request.best_effort {
            for (index, message) in messages {
                let published = match decode_message(message) {
                    Ok(message) => publish(vec![message]).await,
                    Err(error) => Err(error),
                };
                failed.extend(published.err().map(|error| NotPublished {
                    index,
                    error: error.message,
                }));
            }
        } else {
            let decode_message = |(index, message)| {
                decode_message(message).map_err(|error| ApiError {
                    message: format!("messages[{index}]: {}", error.message),
                    ..error
                })
            };
            let messages = messages.map(decode_message).collect::<Result<_, _>>()?;
            publish(messages).await?;
        }
        respond::ok(&PublishedBatch {
            status: if failed.is_empty() { "ok" } else { "partial" }.into(),
            published: count - failed.len(),
            failed,
        })
    }

    pub(super) async fn add_trigger(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let function = FunctionRef::without_version(call.capture(0))?;
        let request: AddTriggerRequest = call.json("trigger").await?;
        let non_empty = |text: Option<String>| text.filter(|text| !text.is_empty());
        let topic = non_empty(request.topic);
        let cron_expression = non_empty(request.cron_expression);
        let source = match (&topic, &cron_expression) {
            (Some(topic), None) => TriggerSource::Topic(topic.clone()),
            (None, Some(cron)) => TriggerSource::Schedule(cron.clone()),
            _ => {
                return Err(ApiError::validation(
                    "exactly one of topic and cron_expression is required",
                ));
            }
        };
        let triggers = self.platform.events().triggers();
        let added = triggers.add(&call.request_id, &namespace, &function, source);
        let (trigger_id, is_new) = added.await?;
        let status = if is_new {
            StatusCode::CREATED
        } else {
            StatusCode::OK
        };
        let deployer = self.platform.deployer();
        let unconfirmed_nodes = match topic {
            Some(_) => self.platform.meta().unconfirmed_nodes().await,
            None => Vec::new(),
        };
        let mut warnings = deployer.missing_handlers(&namespace, &function).await;
        warnings.extend(unconfirmed_trigger_warning(&unconfirmed_nodes));
        let response = AddTriggerResponse {
            warnings,
            unconfirmed_nodes,
            trigger_id,
            function: function.into(),
            topic,
            cron_expression,
        };
        respond::json(status, &response)
    }

    pub(super) async fn list_triggers(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let function = self.existing_function(call).await?;
        let events = self.platform.events();
        let triggers = events.triggers().list(&namespace, &function).await?;
        respond::ok(&TriggerList {
            count: triggers.len(),
            triggers,
        })
    }

    pub(super) async fn delete_trigger(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let function = FunctionRef::without_version(call.capture(0))?;
        let id = call.capture(1);
        let triggers = self.platform.events().triggers();
        triggers
            .delete(&call.request_id, &namespace, &function, id)
            .await?;
        super::admin::message("Trigger removed")
    }

    pub(super) async fn queues(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        respond::ok(&self.platform.events().queues(&call.namespace()?).await?)
    }

    pub(super) async fn dead_letters(&self, call: &Call) -> HttpResult {
        let function = FunctionRef::without_version(call.capture(0))?;
        let namespace = call.namespace()?;
        let (filter, page) = dead_letters_query(call)?;
        let queue = self.platform.events().queue();
        let found = queue.dead_letters(&namespace, &function, &filter, &page);
        respond::ok(&found.await?)
    }

    pub(super) async fn dead_letter(&self, call: &Call) -> HttpResult {
        let function = FunctionRef::without_version(call.capture(0))?;
        let namespace = call.namespace()?;
        let queue = self.platform.events().queue();
        let found = queue.dead_letter(&namespace, &function, call.capture(1));
        respond::ok(&found.await?)
    }

    /// Retries or discards one dead letter if the path names it, else all.
    pub(super) async fn move_dead_letters(&self, call: &Call, retry: bool) -> HttpResult {
        let event = call.captures.get(1).map(String::as_str);
        let filter = event.map_or_else(DeadLetterChoice::default, DeadLetterChoice::one);
        self.move_matching(call, &filter, retry).await
    }

    /// Retries or discards the dead letters that match the filter in the body.
    pub(super) async fn move_filtered_dead_letters(
        &self,
        mut call: Call,
        retry: bool,
    ) -> HttpResult {
        let filter: DeadLetterChoice = call.json("dead letters").await?;
        if filter == DeadLetterChoice::default() {
            return Err(ApiError::validation(
                "no filter given: event_id, since, until or error is required",
            ));
        }
        self.move_matching(&call, &filter, retry).await
    }

    async fn move_matching(
        &self,
        call: &Call,
        filter: &DeadLetterChoice,
        retry: bool,
    ) -> HttpResult {
        let function = FunctionRef::without_version(call.capture(0))?;
        let queue = self.platform.events().queue();
        let namespace = call.namespace()?;
        let (action, count) = if retry {
            let moved = queue.retry_dead_letters(&namespace, &function, filter);
            ("sent again", moved.await?)
        } else {
            let moved = queue.discard_dead_letters(&namespace, &function, filter);
            ("discarded", moved.await?)
        };
        respond::ok(&DeadLettersMoved {
            message: format!("{count} dead letter(s) {action}"),
            count,
        })
    }

    pub(super) async fn invocation(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let invocations = self.platform.events().invocations();
        let mut state = invocations.state(&namespace, call.capture(0)).await?;
        // The function's error text is only for callers who may read its logs.
        if state.error.is_some() && !call.principal.has_scope(Scope::Read) {
            state.error =
                Some("the call failed; use a key with the scope `read` to see the error".into());
        }
        respond::ok(&state)
    }

    pub(super) async fn cancel_invocation(&self, call: &Call) -> HttpResult {
        let invocations = self.platform.events().invocations();
        let namespace = call.namespace()?;
        respond::ok(&invocations.cancel(&namespace, call.capture(0)).await?)
    }

    pub(super) async fn delete_result(&self, call: &Call) -> HttpResult {
        let invocations = self.platform.events().invocations();
        let namespace = call.namespace()?;
        let count = invocations
            .delete_result(&namespace, call.capture(0))
            .await?;
        respond::ok(&ResultsDeleted { count })
    }

    pub(super) async fn delete_results(&self, call: &Call) -> HttpResult {
        let function = FunctionRef::without_version(call.capture(0))?;
        let invocations = self.platform.events().invocations();
        let namespace = call.namespace()?;
        let count = invocations.delete_results(&namespace, &function).await?;
        respond::ok(&ResultsDeleted { count })
    }

    /// The function in the path, if it exists.
    pub(super) async fn existing_function(&self, call: &Call) -> Result<FunctionName, ApiError> {
        let function = FunctionRef::without_version(call.capture(0))?;
        self.await_consistency(call).await?;
        match self.platform.meta().versions(&call.namespace()?, &function) {
            Some(_) => Ok(function),
            None => Err(not_found(&function, None)),
        }
    }
}

fn decode_message(message: &PublishRequest) -> Result<(Topic, Bytes), ApiError> {
    let topic = Topic::parse(&message.topic)?;
    let data = STANDARD
        .decode(&message.data_base64)
        .map_err(|_| ApiError::validation("data_base64 is not valid base64"))?;
    Ok((topic, data.into()))
}

/// Parses the filter and the page of a request that lists dead letters.
fn dead_letters_query(call: &Call) -> Result<(DeadLetterChoice, DeadLetterPage), ApiError> {
    let filter = DeadLetterChoice {
        since: call.get(&SINCE)?,
        until: call.get(&UNTIL)?,
        error: call.get(&ERROR)?,
        ..DeadLetterChoice::default()
    };
    let page = DeadLetterPage {
        after: call.get(&AFTER)?,
        limit: call.get(&LIMIT)? as u64,
        with_input: call.get(&INPUT)?,
        with_count: call.get(&COUNT)?,
    };
    Ok((filter, page))
}
