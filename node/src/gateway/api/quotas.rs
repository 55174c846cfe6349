//! Applies the limits of namespaces to requests, and serves the routes that show and change them.

use orama_proto::api::quotas::{RequestRateLimit, SetLimitsRequest};
use orama_proto::invocation::Principal;
use orama_proto::limits::KIB;
use orama_proto::quotas::Limit;
use orama_proto::{ApiError, Namespace};

use super::admin::message;
use super::{Api, HttpResult};
use crate::gateway::pipeline::Call;
use crate::gateway::routes::LimitClass;
use crate::gateway::{body, respond};

/// The largest body that is read before a rejection by a limit.
const DRAINED_MAX_BYTES: usize = 64 * KIB;

/// Reads and discards a rejected request's body if it is small, which keeps the connection usable. A large body is left
/// unread, and the server closes the connection after responding.
pub(super) async fn drain_small_body(call: &mut Call) {
    let is_small = body::expected(call.request.headers(), usize::MAX) <= DRAINED_MAX_BYTES;
    if is_small && !call.route.kind.is_socket() {
        body::drain(&mut call.body).await;
    }
}

impl Api {
    /// Rejects a request if its namespace is suspended or over its limit, and counts it otherwise. Runs before the body
    /// is read.
    pub(super) fn check_limits(&self, call: &Call) -> Result<(), ApiError> {
        let quotas = self.platform.quotas();
        let principal = &*call.principal;
        let class = call.route.limit_class;
        if quotas.is_empty() || *principal == Principal::Admin || class == LimitClass::Exempt {
            return Ok(());
        }
        let requested = super::backup::named_namespace(call);
        let implied = principal
            .namespace()
            .or(call.host_namespace.as_ref())
            .map(Namespace::as_str);
        if class != LimitClass::Report {
            let mut names = [requested.as_deref(), implied].into_iter().flatten();
            names.try_for_each(|name| quotas.check_suspended(name))?;
        }
        let Some(namespace) = requested.as_deref().or(implied) else {
            return Ok(());
        };
        if class == LimitClass::Sql {
            quotas.check_sql(namespace)?;
        }
        let is_management = matches!(class, LimitClass::Report | LimitClass::Management);
        quotas.admit_request(namespace, is_management && principal.key_limits().is_some())
    }

    /// The namespace in the path; `None` on the routes for the cluster's default limits.
    async fn namespace_in_path(&self, call: &Call) -> Result<Option<Namespace>, ApiError> {
        if call.captures.is_empty() {
            Ok(None)
        } else {
            self.existing_namespace(call).await.map(Some)
        }
    }

    pub(super) async fn limits(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        let namespace = self.namespace_in_path(call).await?;
        let admin = self.platform.admin();
        respond::ok(&admin.limits(&call.request_id, namespace.as_ref()).await)
    }

    pub(super) async fn set_limits(&self, mut call: Call) -> HttpResult {
        let namespace = self.namespace_in_path(&call).await?;
        let request: SetLimitsRequest = call.json("limits").await?;
        let admin = self.platform.admin();
        let namespace = namespace.as_ref();
        admin
            .set_limits(&call.request_id, namespace, &request)
            .await?;
        respond::ok(&admin.limits(&call.request_id, namespace).await)
    }

    pub(super) async fn set_suspended(&self, call: &Call, suspended: bool) -> HttpResult {
        let namespace = self.existing_namespace(call).await?;
        let admin = self.platform.admin();
        admin
            .set_suspended(&call.request_id, &namespace, suspended)
            .await?;
        if suspended {
            self.revoked(&format!("Namespace \"{namespace}\" suspended"))
                .await
        } else {
            message(&format!("Namespace \"{namespace}\" is no longer suspended"))
        }
    }

    pub(super) async fn own_limits(&self, call: &Call) -> HttpResult {
        let admin = self.platform.admin();
        let namespace = call.namespace()?;
        respond::ok(&admin.limits(&call.request_id, Some(&namespace)).await)
    }

    pub(super) fn request_rate_limit(&self, call: &Call) -> HttpResult {
        let meta = self.platform.meta();
        let namespace = call.namespace()?;
        let overrides = meta.own_limits(&namespace);
        let quota = overrides.or(meta.default_limits()).quota(Limit::Requests);
        respond::ok(&RequestRateLimit {
            namespace: namespace.into(),
            requests_per_minute: quota.map_or(0, |q| (q.amount * 60).div_ceil(q.period_secs)),
            burst: quota.map_or(0, |quota| quota.amount),
            source: overrides[Limit::Requests]
                .map_or("default", |_| "override")
                .into(),
            scope: "cluster".into(),
        })
    }
}
