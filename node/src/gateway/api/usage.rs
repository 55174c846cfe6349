//! `/v1/usage/{month}` and `/v1/admin/usage/{month}`: usage reports of namespaces.

use orama_actors::reports::usage::{UsageQuery, UsageScope};
use orama_proto::api::usage::UsagePeriod;
use orama_proto::{ApiError, Namespace};

use super::{Api, HttpResult};
use crate::gateway::pipeline::Call;
use crate::gateway::{path, respond};

impl Api {
    pub(super) async fn own_usage(&self, call: &Call) -> HttpResult {
        let scope = UsageScope::Tenant(call.namespace()?);
        self.usage_report(call, scope).await
    }

    pub(super) async fn monthly_usage(&self, call: &Call) -> HttpResult {
        let query = call.request.query_string();
        let name = |parameter: &str| -> Result<_, ApiError> {
            let text = path::query(query, parameter)?;
            Ok(text.map(|text| Namespace::parse(&text)).transpose()?)
        };
        let after = name("after")?;
        let scope = name("namespace")?.map_or(UsageScope::All { after }, UsageScope::Named);
        self.usage_report(call, scope).await
    }

    async fn usage_report(&self, call: &Call, scope: UsageScope) -> HttpResult {
        let invalid =
            |field: &str, reason: &str| ApiError::validation(format!("{field}: {reason}"));
        let month = call.capture(0).parse();
        let by = path::query(call.request.query_string(), "by")?
            .map_or(Ok(UsagePeriod::default()), |by| by.parse());
        let query = UsageQuery {
            month: month.map_err(|reason| invalid("month", reason))?,
            by: by.map_err(|reason| invalid("by", reason))?,
            scope,
        };
        respond::ok(&self.platform.usage().report(query).await?)
    }
}
