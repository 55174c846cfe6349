//! `/v1/usage/{month}` and `/v1/admin/usage/{month}`: usage reports of namespaces.

use orama_actors::reports::usage::{UsageQuery, UsageScope};
use orama_proto::ApiError;

use super::parameters::reports::{USAGE_AFTER, USAGE_NAMESPACE, USAGE_PERIOD};
use super::{Api, HttpResult};
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

impl Api {
    pub(super) async fn own_usage(&self, call: &Call) -> HttpResult {
        let scope = UsageScope::Tenant(call.namespace()?);
        self.usage_report(call, scope).await
    }

    pub(super) async fn monthly_usage(&self, call: &Call) -> HttpResult {
        let after = call.get(&USAGE_AFTER)?;
        let scope = call
            .get(&USAGE_NAMESPACE)?
            .map_or(UsageScope::All { after }, UsageScope::Named);
        self.usage_report(call, scope).await
    }

    async fn usage_report(&self, call: &Call, scope: UsageScope) -> HttpResult {
        let month = call.capture(0).parse();
        let query = UsageQuery {
            month: month.map_err(|reason| ApiError::validation(format!("month: {reason}")))?,
            by: call.get(&USAGE_PERIOD)?.unwrap_or_default(),
            scope,
        };
        respond::ok(&self.platform.usage().report(query).await?)
    }
}
