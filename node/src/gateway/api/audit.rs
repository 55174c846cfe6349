//! `GET /v1/audit`: reads the audit log.

use std::borrow::Cow;

use orama_actors::reports::audit::AuditQuery;
use orama_proto::audit::{AuditPage, PAGE_DEFAULT, PAGE_MAX};
use orama_proto::{ApiError, Namespace};

use super::logs::{number, time};
use super::{Api, HttpResult};
use crate::gateway::audit::actions;
use crate::gateway::credential::forbidden;
use crate::gateway::pipeline::Call;
use crate::gateway::{path, respond};

impl Api {
    pub(super) async fn audit_log(&self, call: &Call) -> HttpResult {
        let mut query = parse(call.request.query_string())?;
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

fn parse(query: &str) -> Result<AuditQuery, ApiError> {
    // Empty filters are ignored, because clients of Orama Network may send them.
    let text = |name| {
        let value = path::query(query, name)?.filter(|value| !value.is_empty());
        Ok::<_, ApiError>(value.map(Cow::into_owned))
    };
    let timestamp = |name| text(name)?.map(|value| time(&value, name)).transpose();
    let limit = match text("limit")?.map(|limit| limit.parse()) {
        None => PAGE_DEFAULT,
        Some(Ok(limit @ 1..)) => PAGE_MAX.min(limit),
        Some(_) => return Err(ApiError::validation("limit must be a number of at least 1")),
    };
    let failed = match text("result")?.as_deref() {
        None => None,
        Some("success") => Some(false),
        Some("failure") => Some(true),
        Some(_) => return Err(ApiError::validation("result must be success or failure")),
    };
    let namespace = text("namespace")?.map(|name| Namespace::parse(&name));
    Ok(AuditQuery {
        namespace: namespace.transpose()?,
        is_tenant_query: false,
        action: text("action")?.map(known_action).transpose()?,
        principal: text("principal")?,
        resource: text("resource")?,
        request_id: text("request_id")?,
        failed,
        since: timestamp("since")?,
        until: timestamp("until")?,
        before: number(query, "before")?,
        after: number(query, "after")?,
        limit: limit as usize,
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
