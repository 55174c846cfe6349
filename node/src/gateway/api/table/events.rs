//! Routes for asynchronous invocations, triggers and dead letters.

use orama_proto::api::Message;
use orama_proto::api::events::{
    AddTriggerRequest, AddTriggerResponse, DeadLetter, DeadLetterChoice, DeadLetterList,
    DeadLettersMoved, InvocationState, QueueList, ResultsDeleted, TriggerList, TriggerRun,
};

use super::*;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/invocations/{invocation}", Key(&[Scope::Invoke, Scope::Read]), Audit::Read, LimitClass::Standard)
        .calls("Invocation", handler!(|api, call| api.invocation(&call).await))
        .returns("Returns the status and result of an asynchronous invocation.", &[(200, json::<InvocationState>)]),
    on(DELETE, "/v1/invocations/{invocation}", Owner, Audit::Sampled("results.delete"), LimitClass::Standard)
        .calls("DeleteResult", handler!(|api, call| api.delete_result(&call).await))
        .returns("Deletes the result of an asynchronous invocation. A pending invocation still runs.", &[(200, json::<ResultsDeleted>)]),
    on(POST, "/v1/invocations/{invocation}/cancel", Owner, Audit::Sampled("invocation.cancel"), LimitClass::Standard)
        .calls("CancelInvocation", handler!(|api, call| api.cancel_invocation(&call).await))
        .returns("Cancels a delayed invocation. Returns 409 once it is due.", &[(200, json::<InvocationState>)]),
    on(DELETE, "/v1/functions/{function}/results", Owner, Audit::Sampled("results.delete"), LimitClass::Standard)
        .calls("DeleteResults", handler!(|api, call| api.delete_results(&call).await))
        .returns("Deletes the results of all asynchronous invocations of a function, also of a deleted one.", &[(200, json::<ResultsDeleted>)]),
    on(GET, "/v1/functions/{function}/triggers", DEPLOY_OR_READ, Audit::Read, LimitClass::Management)
        .calls("ListTriggers", handler!(|api, call| api.list_triggers(&call).await))
        .returns("Lists the triggers of a function.", &[(200, json::<TriggerList>)]),
    on(POST, "/v1/functions/{function}/triggers", DEPLOY, Audit::Change("trigger.add"), LimitClass::Management)
        .calls("AddTrigger", handler!(|api, call| api.add_trigger(call).await))
        .takes(json::<AddTriggerRequest>)
        .returns(
            "Adds a pub/sub or cron trigger. Returns 200 if the trigger already exists.",
            &[(201, json::<AddTriggerResponse>), (200, json::<AddTriggerResponse>)],
        ),
    on(DELETE, "/v1/functions/{function}/triggers/{trigger}", DEPLOY, Audit::Change("trigger.delete"), LimitClass::Management)
        .calls("DeleteTrigger", handler!(|api, call| api.delete_trigger(&call).await))
        .returns("Removes a trigger.", &[(200, json::<Message>)]),
    on(POST, "/v1/functions/{function}/triggers/{trigger}/run", DEPLOY, Audit::Request("trigger.run"), LimitClass::Standard)
        .calls("RunTrigger", handler!(|api, call| api.run_trigger(&call).await))
        .returns("Runs a cron schedule now, once, and waits for its outcome. Returns 200 also if the function fails.", &[(200, json::<TriggerRun>)]),
    on(GET, "/v1/queues", READ, Audit::Read, LimitClass::Standard)
        .calls("Queues", handler!(|api, call| api.queues(&call).await))
        .returns("Lists the functions that have queued events or dead letters.", &[(200, json::<QueueList>)]),
    on(GET, "/v1/functions/{function}/dead-letters", READ, Audit::Read, LimitClass::Sql)
        .calls("DeadLetters", handler!(|api, call| api.dead_letters(&call).await))
        .with(parameters::events::DEAD_LETTERS)
        .returns("Lists a function's dead letters (events that it failed to handle), newest first.", &[(200, json::<DeadLetterList>)]),
    on(DELETE, "/v1/functions/{function}/dead-letters", Owner, Audit::Request("dead_letters.discard"), LimitClass::Standard)
        .calls("DiscardDeadLetters", handler!(|api, call| api.move_dead_letters(&call, false).await))
        .returns("Discards all dead letters of a function.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/retry", Owner, Audit::Request("dead_letters.retry"), LimitClass::Sql)
        .calls("RetryDeadLetters", handler!(|api, call| api.move_dead_letters(&call, true).await))
        .returns("Retries all dead letters of a function.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/retry-chosen", Owner, Audit::Request("dead_letters.retry"), LimitClass::Sql)
        .calls("RetryChosenDeadLetters", handler!(|api, call| api.move_filtered_dead_letters(call, true).await))
        .takes(json::<DeadLetterChoice>)
        .returns("Retries the dead letters that match the filter in the body.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/discard-chosen", Owner, Audit::Request("dead_letters.discard"), LimitClass::Standard)
        .calls("DiscardChosenDeadLetters", handler!(|api, call| api.move_filtered_dead_letters(call, false).await))
        .takes(json::<DeadLetterChoice>)
        .returns("Discards the dead letters that match the filter in the body.", &[(200, json::<DeadLettersMoved>)]),
    on(GET, "/v1/functions/{function}/dead-letters/{event}", READ, Audit::Read, LimitClass::Sql)
        .calls("DeadLetter", handler!(|api, call| api.dead_letter(&call).await))
        .returns("Returns one dead letter, including the function's input.", &[(200, json::<DeadLetter>)]),
    on(DELETE, "/v1/functions/{function}/dead-letters/{event}", Owner, Audit::Request("dead_letters.discard"), LimitClass::Standard)
        .calls("DiscardDeadLetters", handler!(|api, call| api.move_dead_letters(&call, false).await))
        .returns("Discards one dead letter.", &[(200, json::<DeadLettersMoved>)]),
    on(POST, "/v1/functions/{function}/dead-letters/{event}/retry", Owner, Audit::Request("dead_letters.retry"), LimitClass::Sql)
        .calls("RetryDeadLetters", handler!(|api, call| api.move_dead_letters(&call, true).await))
        .returns("Retries one dead letter.", &[(200, json::<DeadLettersMoved>)]),
];
