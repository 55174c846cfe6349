//! `GET /v1/audit`: reads the audit log.

use orama_actors::reports::audit::AuditQuery;
use orama_proto::ApiError;
use orama_proto::audit::AuditPage;

use super::parameters::audit::{
    ACTION, AFTER, BEFORE, FAILED, LIMIT, NAMESPACE, PRINCIPAL, REQUEST_ID, RESOURCE, SINCE, UNTIL,
};
use super::{Api, HttpResult};
use crate::gateway::audit::actions;
use crate::gateway::credential::forbidden;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

impl Api {
    pub(super) async fn audit_log(&self, call: &Call) -> HttpResult {
        let mut query = parse(call)?;
        if let Some(key_namespace) = call.principal.namespace() {
            if let Some(requested) = &query.namespace
                && requested != key_namespace
            {
                return Err(forbidden(
                    "an API key can only read its own namespace's audit log",
                ));
            }
            query.namespace = Some(key_namespace.clone());
            query.is_tenant_query = true;
        }
        let (events, has_more) = self.platform.audit().read(&query).await?;
        respond::ok(&AuditPage {
            namespace: query.namespace.map(String::from).unwrap_or_default(),
            count: events.len(),
            next: events.last().filter(|_| has_more).map(|last| last.sequence),
            events,
        })
    }
}

fn parse(call: &Call) -> Result<AuditQuery, ApiError> {
    Ok(AuditQuery {
        namespace: call.get(&NAMESPACE)?,
        is_tenant_query: false,
        action: call.get(&ACTION)?.map(known_action).transpose()?,
        principal: call.get(&PRINCIPAL)?,
        resource: call.get(&RESOURCE)?,
        request_id: call.get(&REQUEST_ID)?,
        failed: call.get(&FAILED)?,
        since: call.get(&SINCE)?,
        until: call.get(&UNTIL)?,
        before: call.get(&BEFORE)?,
        after: call.get(&AFTER)?,
        limit: call.get(&LIMIT)?,
    })
}

/// Rejects a misspelt action, because an empty page would look as if nothing had happened.
fn known_action(filter: String) -> Result<String, ApiError> {
    let known = Vec::from_iter(actions());
    let matches = |action: &&str| *action == filter || action.split('.').next() == Some(&filter);
    if known.iter().any(matches) {
        Ok(filter)
    } else {
        Err(ApiError::validation(format!(
            "unknown action; use one of these, or its part before the dot: {}",
            known.join(", ")
        )))
    }
}
