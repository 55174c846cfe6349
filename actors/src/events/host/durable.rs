//! Host functions for durable work: `durable_request` schedules invocations and controls workflow runs, and
//! `workflow_step` serves the steps of a run. Both take a request in JSON and a payload, and return JSON.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::api::events::InvokeOptions;
use orama_proto::invocation::LogLevel;
use orama_proto::limits::{CALL_DEPTH_MAX, INVOKE_BODY_MAX_BYTES};
use orama_proto::{ApiError, FunctionName};
use serde::Deserialize;
use serde_json::{Value, json};
use wasmtime::Caller;

use crate::database::host::DatabaseUse;
use crate::events::Events;
use crate::events::workflows::{Execution, NewRun, StepResponse};
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{bytes, return_bytes};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::{Stop, slices};

/// The guest's deadline during a `workflow_step` request. It exceeds the request's database timeouts combined.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) const FAMILY: &[Import<Arc<Events>>] = &[
    // [Schedules an invocation or controls a workflow run](#scheduling-invocations-and-controlling-runs).
    import!([waits, in_result: go rust js] bytes durable_request(request: Slice, payload: Slice) = durable(events)),
    // Runs or replays a [step of a workflow](#workflow-steps).
    import!([waits, in_result: go rust js_blocking] bytes workflow_step(request: Slice, payload: Slice) = step(events)),
];

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
enum Request {
    Invoke {
        function: FunctionName,
        options: InvokeOptions,
    },
    CancelInvocation {
        id: String,
    },
    Start {
        function: FunctionName,
        id: Option<String>,
    },
    Signal {
        id: String,
        name: String,
    },
    Get {
        id: String,
    },
    Cancel {
        id: String,
    },
    Send {
        queue: String,
        messages: Vec<(String, u32)>,
    },
}

fn arguments(
    caller: &mut Caller<'_, Guest>,
    request: Slice,
    payload: Slice,
) -> Result<(CallerContext, Bytes, Bytes), String> {
    let context = CallerContext::for_sql(caller.data_mut())
        .ok_or("not available while the module initializes")?;
    let request = bytes(caller, request, INVOKE_BODY_MAX_BYTES)?;
    let payload = bytes(caller, payload, INVOKE_BODY_MAX_BYTES)?;
    Ok((context, request, payload))
}

async fn durable(
    mut caller: Caller<'_, Guest>,
    events: Arc<Events>,
    request: Slice,
    payload: Slice,
) -> HostResult {
    let result = match arguments(&mut caller, request, payload) {
        Ok((context, request, payload)) => {
            let served = Box::pin(serve(&events, &context, &request, payload));
            slices::wait(&mut caller, served).await
        }
        Err(error) => Err(ApiError::validation(error)),
    };
    let response = match result {
        Ok(result) => json!({"result": result}),
        Err(error) => {
            let envelope = json!({"error": error.message, "code": error.code.as_str()});
            caller.data_mut().set_last_error(error.into());
            envelope
        }
    };
    return_bytes(&mut caller, response.to_string().as_bytes()).await
}

async fn serve(
    events: &Events,
    context: &CallerContext,
    request: &[u8],
    payload: Bytes,
) -> Result<Value, ApiError> {
    let request = serde_json::from_slice(request)
        .map_err(|error| ApiError::validation(format!("the request is not valid: {error}")))?;
    let namespace = context.namespace();
    let workflows = events.workflows();
    Ok(match request {
        Request::Invoke { .. } | Request::Start { .. }
            if context.lineage.call_depth >= CALL_DEPTH_MAX =>
        {
            return Err(ApiError::validation(format!(
                "functions may call each other {CALL_DEPTH_MAX} deep"
            )));
        }
        Request::Invoke { function, options } => {
            let accepted = events.enqueue_for_guest(context, &function, payload, &options);
            json!(accepted.await?)
        }
        Request::CancelInvocation { id } => {
            json!(events.invocations().cancel(namespace, &id).await?)
        }
        Request::Start { function, id } => {
            let function = events.callee(context, &function)?;
            let new = NewRun {
                event: context.request_id.cause(Some(&context.function.name)),
                id: id.as_deref(),
                function: &function,
                principal: &context.principal,
                is_from_function: true,
                input: &payload,
            };
            json!(workflows.add_run(new).await?)
        }
        Request::Signal { id, name } => {
            let run = workflows.signal_run(namespace, &id, &name, &payload);
            json!(run.await?)
        }
        Request::Send { queue, messages } => {
            events.await_messages(context, messages.len()).await?;
            events.queue().send(context, &queue, &messages).await?;
            Value::Null
        }
        Request::Get { id } => json!(workflows.run_details(namespace, &id).await?),
        Request::Cancel { id } => json!(workflows.cancel_run(namespace, &id).await?),
    })
}

async fn step(
    mut caller: Caller<'_, Guest>,
    events: Arc<Events>,
    request: Slice,
    payload: Slice,
) -> HostResult {
    // Check the deadline first: each request extends it, so a guest that calls this in a loop would never time out.
    if Instant::now() >= caller.data().deadline.at {
        return Err(Stop::Timeout.into());
    }
    let response = match arguments(&mut caller, request, payload) {
        Ok((context, request, payload)) => {
            run_step(&mut caller, &events, context, &request, &payload).await
        }
        Err(error) => StepResponse::Aborted { error },
    };
    return_bytes(&mut caller, &serde_json::to_vec(&response)?).await
}

async fn run_step(
    caller: &mut Caller<'_, Guest>,
    events: &Events,
    context: CallerContext,
    request: &[u8],
    payload: &[u8],
) -> StepResponse {
    let guest = caller.data_mut();
    let mut execution = std::mem::take(guest.host_state.get_or_default::<Execution>());
    execution.function_deadline.get_or_insert(context.deadline);
    // Extend the guest's deadline, so that it cannot interrupt a checkpoint. The request has its own timeouts.
    guest.move_deadline(Instant::now() + REQUEST_TIMEOUT);
    let step = events
        .workflows()
        .step((&context, guest.trigger), &mut execution, request, payload);
    let (response, warning) = slices::wait(caller, Box::pin(step)).await;
    let guest = caller.data_mut();
    guest.move_deadline(execution.deadline().unwrap_or(context.deadline));
    if let Some(warning) = warning {
        guest.log.warn(&warning);
    }
    let database = guest.host_state.get_or_default::<DatabaseUse>();
    database.written = database.written.max(execution.written);
    if matches!(response, StepResponse::Loaded { .. }) {
        database.session.forget();
    }
    *guest.host_state.get_or_default::<Execution>() = execution;
    if let (StepResponse::Loaded { id, .. }, Some(extension)) = (&response, &mut guest.extension) {
        let events = events.clone();
        extension.epilogue = Some(Box::new(move |host_state, outcome| {
            Box::pin(async move {
                events
                    .workflows()
                    .after_invocation(&context, host_state.get_or_default(), outcome)
                    .await;
            })
        }));
        // Log the run's id, so that logs can be searched by it.
        let line = format!("workflow run {id}");
        guest.log.push_bytes(LogLevel::Info, line.as_bytes());
    }
    response
}
