//! `/v1/usage/{month}` and `/v1/admin/usage/{month}`: usage reports of namespaces.

use actix_web::HttpResponse;
use orama_actors::reports::usage::{UsageQuery, UsageScope};
use orama_proto::{ApiError, Namespace};

use super::Api;
use super::logs::reject_unknown_parameters;
use crate::gateway::pipeline::Call;
use crate::gateway::{path, respond};

impl Api {
    pub(super) async fn own_usage(&self, call: &Call) -> Result<HttpResponse, ApiError> {
        reject_unknown_parameters(call.request.query_string(), &["by"])?;
        let scope = UsageScope::Tenant(call.namespace()?);
        self.usage_report(call, scope).await
    }

    pub(super) async fn monthly_usage(&self, call: &Call) -> Result<HttpResponse, ApiError> {
        let query = call.request.query_string();
        reject_unknown_parameters(query, &["by", "namespace", "after"])?;
        let name = |parameter: &str| -> Result<_, ApiError> {
            let text = path::query(query, parameter)?;
            Ok(text.map(|text| Namespace::parse(&text)).transpose()?)
        };
        let after = name("after")?;
        let scope = name("namespace")?.map_or(UsageScope::All { after }, UsageScope::Named);
        self.usage_report(call, scope).await
    }

    async fn usage_report(&self, call: &Call, scope: UsageScope) -> Result<HttpResponse, ApiError> {
        let invalid =
            |field: &str, reason: &str| ApiError::validation(format!("{field}: {reason}"));
        let month = call.capture(0).parse();
        let by = path::query(call.request.query_string(), "by")?.map(|by| by.parse());
        let query = UsageQuery {
            month: month.map_err(|reason| invalid("month", reason))?,
            by: by
                .transpose()
                .map_err(|reason| invalid("by", reason))?
                .unwrap_or_default(),
            scope,
        };
        respond::ok(&self.platform.usage().report(query).await?)
    }
}
