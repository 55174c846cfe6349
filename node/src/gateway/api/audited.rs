//! Writes the audit records of requests: names the actor, runs the handler in an audit scope, and records the outcome.

use actix_web::HttpRequest;
use actix_web::http::header::USER_AGENT;
use orama_actors::reports::audit::AuditScope;
use orama_proto::audit::{AuditRecord, OPERATOR, operator_actor};
use orama_proto::invocation::Principal;
use orama_proto::{ErrorCode, Namespace, RequestId};

use super::{Api, HttpResult};
use crate::gateway::audit::{Audit, REJECTED};
use crate::gateway::client_address::ClientAddress;
use crate::gateway::credential::Credentials;
use crate::gateway::pipeline::Call;
use crate::gateway::routes::Route;

/// The error code of a request whose client disconnected. The request may still have taken effect.
const INTERRUPTED: &str = "INTERRUPTED";

/// Names the resource of the current request, for a handler that finds it in the body or the query.
pub(super) fn name_resource(resource: &str) {
    AuditScope::describe(|record| resource.clone_into(&mut record.resource));
}

impl Api {
    pub(super) async fn handle_audited(&self, mut call: Call) -> HttpResult {
        let audit = call.route.audit;
        let is_recorded = audit.action().is_some() || audit == Audit::Schema;
        let draft = is_recorded.then(|| self.draft(&call, audit));
        let handler = async move {
            call.check().await?;
            (call.route.handler)(self, call).await
        };
        let Some(draft) = draft else {
            return handler.await;
        };
        let recording = Recording {
            api: self,
            audit,
            scope: AuditScope::new(draft, matches!(audit, Audit::FirstChange(_))),
        };
        let result = recording.scope.clone().run(handler).await;
        let outcome = match &result {
            Err(error) => Outcome::Failed(error.code),
            Ok(response) if response.status().is_success() => Outcome::Succeeded,
            Ok(response) => Outcome::Failed(ErrorCode::from_status(response.status().as_u16())),
        };
        if recording.finish(outcome) {
            self.platform.audit().settle().await;
        }
        result
    }

    /// Counts and samples a request that the route's policy did not admit.
    pub(super) fn audit_rejection(
        &self,
        request: &HttpRequest,
        route: &Route,
        client: ClientAddress,
        request_id: &RequestId,
        code: ErrorCode,
    ) {
        self.platform.audit().add_rejection(code, || {
            let principal = credential(request)
                .and_then(|text| {
                    let authenticated = self.platform.auth().authenticate(text).ok();
                    authenticated.filter(|_| code == ErrorCode::Forbidden)
                })
                .unwrap_or(Principal::Anonymous);
            let record = AuditRecord {
                action: REJECTED.to_owned(),
                // Records the route pattern instead of the path, which is arbitrary client input.
                resource: format!("{} {}", route.method, route.pattern),
                error: code.as_str().to_owned(),
                ..self.caller(request, &principal, client, request_id)
            };
            self.complete(record)
        });
    }

    /// The caller as the audit log names it: `operator`, `operator:NAME` or the id of an API key.
    pub(super) fn actor(&self, call: &Call) -> String {
        self.caller_of(call).actor
    }

    fn caller_of(&self, call: &Call) -> AuditRecord {
        let mut record = self.caller(
            &call.request,
            &call.principal,
            call.client,
            &call.request_id,
        );
        if let Some(name) = &call.operator {
            record.actor = operator_actor(name);
        }
        record
    }

    fn draft(&self, call: &Call, audit: Audit) -> AuditRecord {
        let caller = self.caller_of(call);
        let names_namespace = call.route.pattern.contains("{namespace}");
        let (namespace, resource) = match call.captures.split_first() {
            Some((name, rest)) if names_namespace => (Namespace::parse(name).ok(), rest),
            _ => (caller.namespace.clone(), &call.captures[..]),
        };
        AuditRecord {
            namespace,
            action: audit.action().unwrap_or_default().to_owned(),
            resource: resource.join("/"),
            ..caller
        }
    }

    fn caller(
        &self,
        request: &HttpRequest,
        principal: &Principal,
        client: ClientAddress,
        request_id: &RequestId,
    ) -> AuditRecord {
        let key = |namespace, id: String| {
            let label = self.platform.meta().api_key_label(namespace, &id);
            (id, label.unwrap_or_default())
        };
        let (actor, label) = match (principal, principal.end_user()) {
            (_, Some(user)) => ("user".to_owned(), user.to_owned()),
            (Principal::ApiKey { namespace, key_id }, _) => key(namespace, key_id.clone()),
            (Principal::Jwt { namespace, .. }, _) => {
                key(namespace, principal.key_id().unwrap_or("token").to_owned())
            }
            (Principal::Admin, _) => (OPERATOR.to_owned(), String::new()),
            (Principal::Operator { name, .. }, _) => (operator_actor(name), String::new()),
            (Principal::Anonymous | Principal::System, _) => ("anonymous".into(), String::new()),
        };
        let agent = request
            .headers()
            .get(USER_AGENT)
            .map(|value| String::from_utf8_lossy(value.as_bytes()));
        AuditRecord {
            namespace: principal.namespace().cloned(),
            actor,
            label,
            ip: client.ip.map(|ip| ip.to_string()).unwrap_or_default(),
            user_agent: agent.unwrap_or_default().into_owned(),
            request_id: request_id.to_string(),
            ..AuditRecord::default()
        }
    }

    /// Adds the time to a draft. A record about a namespace that does not exist belongs to the cluster.
    fn complete(&self, mut record: AuditRecord) -> AuditRecord {
        let namespace = record.namespace.take();
        if let Some(entry) = namespace.and_then(|name| self.platform.meta().namespace(&name)) {
            record.namespace = Some(entry.name.clone());
            record.namespace_created_at = entry.created_at;
        }
        record.stamped()
    }
}

fn credential(request: &HttpRequest) -> Option<&str> {
    Credentials::find(request.headers()).ok()?.first
}

#[derive(Clone, Copy)]
enum Outcome {
    Succeeded,
    Failed(ErrorCode),
    Interrupted,
}

/// A request that is being audited. It is also recorded on drop, so a client cannot avoid the audit log by
/// disconnecting.
struct Recording<'a> {
    api: &'a Api,
    audit: Audit,
    scope: AuditScope,
}

impl Recording<'_> {
    /// Queues the records that are not in the outbox, and returns whether there are any. Later calls do nothing.
    fn finish(&self, outcome: Outcome) -> bool {
        let log = self.api.platform.audit();
        let request = self.scope.take();
        let has_unstored = !request.unstored.is_empty();
        for record in request.unstored {
            log.add(record);
        }
        let mut record = request.attempted.unwrap_or(request.draft);
        let needs_no_record = match outcome {
            Outcome::Succeeded => request.recorded || matches!(self.audit, Audit::Change(_)),
            Outcome::Interrupted => request.recorded,
            Outcome::Failed(_) => false,
        };
        if needs_no_record || record.action.is_empty() {
            return has_unstored;
        }
        let mut is_sampled = matches!(self.audit, Audit::Sampled(_));
        match outcome {
            Outcome::Succeeded => {}
            Outcome::Interrupted => record.error = INTERRUPTED.to_owned(),
            Outcome::Failed(code) => {
                record.error = code.as_str().to_owned();
                // A 4xx turns sampling on. A 5xx does not, because the request may still have taken effect.
                is_sampled |= code.status() < 500;
            }
        }
        // Omits a rejected name, which may be a credential or a secret's value that was pasted into the wrong field.
        let is_name_rejected = matches!(
            outcome,
            Outcome::Failed(ErrorCode::ValidationFailed | ErrorCode::NotFound)
        );
        let resembles_credential = ["ak_", "op_"]
            .iter()
            .any(|prefix| record.resource.starts_with(prefix));
        if is_name_rejected || (!record.error.is_empty() && resembles_credential) {
            record.resource.clear();
            record.details.clear();
        }
        let record = self.api.complete(record);
        if is_sampled {
            return log.add_sampled(record) || has_unstored;
        }
        log.add(record);
        true
    }
}

impl Drop for Recording<'_> {
    fn drop(&mut self) {
        self.finish(Outcome::Interrupted);
    }
}
