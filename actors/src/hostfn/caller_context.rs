//! The invocation behind a call of a host function.

use std::sync::Arc;
use std::time::Instant;

use orama_proto::function::FunctionVersion;
use orama_proto::invocation::{Lineage, Principal};
use orama_proto::{Namespace, RequestId};

use super::sql_session::SqlSession;
use crate::runtime::guest::Guest;

/// The invocation on whose behalf a service acts.
#[derive(Clone)]
pub struct CallerContext {
    pub request_id: RequestId,
    pub function: Arc<FunctionVersion>,
    /// The caller of the function.
    pub principal: Arc<Principal>,
    pub lineage: Lineage,
    /// When the function must have ended.
    pub deadline: Instant,
    /// Only set for calls that run the function's SQL.
    pub sql_session: Option<Arc<SqlSession>>,
}

impl CallerContext {
    /// Returns `None` while the module initialises, because it has no caller yet.
    pub(crate) fn from_guest(guest: &Guest) -> Option<Self> {
        guest.in_call.then(|| Self {
            request_id: guest.request_id.clone(),
            function: Arc::clone(&guest.function),
            principal: Arc::clone(&guest.principal),
            lineage: Lineage {
                hides_caller: guest.lineage.hides_caller || has_own_credential(guest),
                ..guest.lineage
            },
            deadline: guest.deadline.at,
            sql_session: None,
        })
    }

    pub fn namespace(&self) -> &Namespace {
        &self.function.namespace
    }
}

/// Whether the request may have a credential that only the function can check. A wrong "yes" costs a cache entry.
fn has_own_credential(guest: &Guest) -> bool {
    let http = guest.http_request.as_ref();
    let head = http.and_then(|http| http.request.as_deref());
    let may_see_one = guest.function.spec.options.own_auth || guest.lineage.call_depth > 0;
    may_see_one
        && head.is_some_and(|head| {
            head.contains(r#""Authorization":"#) || head.contains(r#""X-Api-Key":"#)
        })
}
