//! Routes for workflow runs.

use orama_proto::api::workflows::{
    RetryRunRequest, RunDetails, RunList, RunRetried, RunStarted, WorkflowRun,
};
use serde_json::Value;

use super::*;
use parameters::workflows::{RUN_ID, RUNS};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(POST, "/v1/functions/{function}/runs", INVOKE, INVOCATION, LimitClass::Standard)
        .calls("StartRun", handler!(|api, call| api.start_run(call).await))
        .with(&[&RUN_ID])
        .takes(json::<Value>)
        .returns(
            "Starts a workflow run with the request body as input. Returns 200 if a run with this id already exists.",
            &[(202, json::<RunStarted>), (200, json::<RunStarted>)],
        ),
    on(GET, "/v1/runs", READ, Audit::Read, LimitClass::Sql)
        .calls("ListRuns", handler!(|api, call| api.runs(&call).await))
        .with(RUNS)
        .returns("Lists workflow runs, newest first.", &[(200, json::<RunList>)]),
    on(GET, "/v1/runs/{run}", READ, Audit::Read, LimitClass::Sql)
        .calls("GetRun", handler!(|api, call| api.run_details(&call).await))
        .returns("Returns a run with its input, output, steps and pending signals.", &[(200, json::<RunDetails>)]),
    on(DELETE, "/v1/runs/{run}", Owner, Audit::Sampled("run.delete"), LimitClass::Standard)
        .calls("DeleteRun", handler!(|api, call| api.delete_run(&call).await))
        .returns("Deletes a finished run before it expires.", &[(200, json::<WorkflowRun>)]),
    on(POST, "/v1/runs/{run}/signals/{signal}", INVOKE, APPLICATION, LimitClass::Sql)
        .calls("SignalRun", handler!(|api, call| api.signal_run(call).await))
        .takes(json::<Value>)
        .returns("Sends a signal with the optional body as payload. It is kept until a step waits for it.", &[(200, json::<WorkflowRun>)]),
    on(POST, "/v1/runs/{run}/cancel", Owner, Audit::Sampled("run.cancel"), LimitClass::Standard)
        .calls("CancelRun", handler!(|api, call| api.cancel_run(&call).await))
        .returns("Cancels a run. Finished steps are not undone.", &[(200, json::<WorkflowRun>)]),
    on(POST, "/v1/runs/{run}/retry", Owner, Audit::Sampled("run.retry"), LimitClass::Sql)
        .calls("RetryRun", handler!(|api, call| api.retry_run(call).await))
        .takes(json::<RetryRunRequest>)
        .returns("Continues a failed run, or moves a run to another version. The body is optional.", &[(200, json::<RunRetried>)]),
];
