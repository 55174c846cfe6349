//! Starts, shows and controls workflow runs.

use std::sync::Arc;

use actix_web::http::StatusCode;
use orama_actors::events::RunFilter;
use orama_actors::invoke::Invoke;
use orama_actors::reports::audit::AuditScope;
use orama_proto::api::workflows::RetryRunRequest;
use orama_proto::invocation::{Lineage, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::limits::WORKFLOW_VALUE_MAX_BYTES;

use super::parameters::FUNCTION;
use super::parameters::workflows::{AFTER, LIMIT, RUN_ID, STATUS};
use super::{Api, HttpResult};
use crate::gateway::path::FunctionRef;
use crate::gateway::pipeline::Call;
use crate::gateway::{json_body, respond};

impl Api {
    pub(super) async fn start_run(&self, mut call: Call) -> HttpResult {
        let input = call.read_uncompressed(WORKFLOW_VALUE_MAX_BYTES).await?;
        let namespace = call.namespace()?;
        let function = FunctionRef::parse(call.capture(0))?;
        let id = call.get(&RUN_ID)?;
        self.admit(&call, &namespace, &function).await?;
        let invoke = Invoke {
            request_id: call.request_id.clone(),
            namespace,
            name: function.name,
            version: function.version,
            canary: None,
            principal: Arc::clone(&call.principal),
            kind: InvocationKind::WorkflowStep,
            trigger: Trigger::Workflow,
            lineage: Lineage::ROOT,
            http_request: None,
            http_summary: None,
            input,
            repeatable: false,
        };
        let workflows = self.platform.events().workflows();
        let invoker = self.platform.invoker();
        let started = workflows.start_run(invoker, &invoke, id.as_deref()).await?;
        if started.duplicate {
            respond::ok(&started)
        } else {
            respond::json(StatusCode::ACCEPTED, &started)
        }
    }

    pub(super) async fn runs(&self, call: &Call) -> HttpResult {
        let filter = RunFilter {
            function: call.get(&FUNCTION)?,
            status: call.get(&STATUS)?,
            after: call.get(&AFTER)?,
            limit: call.get(&LIMIT)? as u64,
        };
        let workflows = self.platform.events().workflows();
        let namespace = call.namespace()?;
        respond::ok(&workflows.runs(&namespace, &filter).await?)
    }

    pub(super) async fn run_details(&self, call: &Call) -> HttpResult {
        let workflows = self.platform.events().workflows();
        let namespace = call.namespace()?;
        respond::ok(&workflows.run_details(&namespace, call.capture(0)).await?)
    }

    pub(super) async fn signal_run(&self, mut call: Call) -> HttpResult {
        let payload = call.read_uncompressed(WORKFLOW_VALUE_MAX_BYTES).await?;
        let workflows = self.platform.events().workflows();
        let namespace = call.namespace()?;
        let id = call.capture(0);
        let name = call.capture(1);
        respond::ok(&workflows.signal_run(&namespace, id, name, &payload).await?)
    }

    pub(super) async fn cancel_run(&self, call: &Call) -> HttpResult {
        let workflows = self.platform.events().workflows();
        let namespace = call.namespace()?;
        respond::ok(&workflows.cancel_run(&namespace, call.capture(0)).await?)
    }

    pub(super) async fn retry_run(&self, mut call: Call) -> HttpResult {
        let body = call.read_uncompressed(WORKFLOW_VALUE_MAX_BYTES).await?;
        let RetryRunRequest { version } = match body.trim_ascii() {
            [] => RetryRunRequest::default(),
            json => json_body::parse_json("retry", json)?,
        };
        if let Some(version) = version {
            AuditScope::describe(|record| record.detail("version", version));
        }
        let workflows = self.platform.events().workflows();
        let namespace = call.namespace()?;
        let retried = workflows.retry_run(&namespace, call.capture(0), version);
        respond::ok(&retried.await?)
    }

    pub(super) async fn delete_run(&self, call: &Call) -> HttpResult {
        let workflows = self.platform.events().workflows();
        let namespace = call.namespace()?;
        respond::ok(&workflows.delete_run(&namespace, call.capture(0)).await?)
    }
}
