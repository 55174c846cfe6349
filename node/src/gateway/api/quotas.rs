//! Applies the limits of namespaces to requests, and serves the routes that show and change them.

use actix_web::HttpResponse;
use orama_proto::api::quotas::{RequestRateLimit, SetLimitsRequest};
use orama_proto::invocation::Principal;
use orama_proto::limits::KIB;
use orama_proto::quotas::Limit;
use orama_proto::{ApiError, Namespace};

use super::admin::{message, read_json};
use super::{Api, Endpoint};
use crate::gateway::pipeline::Call;
use crate::gateway::{body, respond};

/// The largest body that is read before a rejection by a limit.
const DRAINED_MAX_BYTES: usize = 64 * KIB;

/// How the limits treat a route.
#[derive(PartialEq, Eq)]
enum Kind {
    /// It is about the node, also on a namespace's host.
    Exempt,
    /// It shows limits, usage or logs, also to a suspended namespace.
    Report,
    /// A tenant needs it to find and fix the cause of a flood.
    Management,
    /// It uses the tenant's database. Routes that cancel or delete work are not among them, so that they stay open.
    Sql,
    Other,
}

fn kind(endpoint: Endpoint) -> Kind {
    use Endpoint as E;
    match endpoint {
        E::Health | E::CacheHealth | E::Version | E::Status | E::OpenApi | E::Jwks => Kind::Exempt,
        E::OwnLimits | E::RequestRateLimit | E::OwnUsage | E::Logs | E::SearchLogs | E::Stats => {
            Kind::Report
        }
        E::WhoAmI
        | E::ListFunctions
        | E::GetFunction
        | E::Versions
        | E::Deploy
        | E::StoreModule
        | E::StorePages
        | E::PublishTogether
        | E::Rollback
        | E::Enable
        | E::Disable
        | E::DeleteFunction
        | E::ListTriggers
        | E::AddTrigger
        | E::DeleteTrigger
        | E::ListSecrets
        | E::SetSecret
        | E::DeleteSecret
        | E::OwnKeys
        | E::AuditLog => Kind::Management,
        E::DbQuery
        | E::DbExec
        | E::DbFind
        | E::DbFindOne
        | E::DbSelect
        | E::DbTransaction
        | E::DbCreateTable
        | E::DbDropTable
        | E::DbExport
        | E::DbQueryPast
        | E::DbExportPast
        | E::DbRestorePreview
        | E::DbRestore
        | E::DbHistory
        | E::DbSchema
        | E::ListRuns
        | E::GetRun
        | E::SignalRun
        | E::RetryRun
        | E::DeadLetters
        | E::DeadLetter
        | E::RetryDeadLetters
        | E::RetryChosenDeadLetters
        | E::ListFiles
        | E::PushDevices
        | E::DbScrub
        | E::HostCall => Kind::Sql,
        _ => Kind::Other,
    }
}

/// Drops a small body of a rejected request, which keeps its connection usable. For a large one, the response goes out
/// at once, and the server closes the connection.
pub(super) async fn drain_small_body(call: &mut Call) {
    let is_small = body::expected(call.request.headers(), usize::MAX) <= DRAINED_MAX_BYTES;
    if is_small && !call.endpoint.is_socket() {
        body::drain(&mut call.body).await;
    }
}

impl Api {
    /// Rejects a request to a namespace that is suspended or over its limit, and counts every other. The body is not
    /// read yet.
    pub(super) fn check_limits(&self, call: &Call) -> Result<(), ApiError> {
        let (quotas, principal) = (self.platform.quotas(), &*call.principal);
        let kind = kind(call.endpoint);
        if quotas.is_empty() || *principal == Principal::Admin || kind == Kind::Exempt {
            return Ok(());
        }
        let named = super::backup::named_namespace(call);
        let own = principal.namespace().or(call.host_namespace.as_ref());
        let own = own.map(Namespace::as_str);
        if kind != Kind::Report {
            let mut names = [named.as_deref(), own].into_iter().flatten();
            names.try_for_each(|name| quotas.check_suspended(name))?;
        }
        let Some(namespace) = named.as_deref().or(own) else {
            return Ok(());
        };
        if kind == Kind::Sql {
            quotas.check_sql(namespace)?;
        }
        let manages = matches!(kind, Kind::Report | Kind::Management);
        quotas.admit_request(namespace, manages && principal.key_limits().is_some())
    }

    /// The namespace in the path; `None` on the routes of the defaults.
    async fn namespace_in_path(&self, call: &Call) -> Result<Option<Namespace>, ApiError> {
        match call.captures.is_empty() {
            true => Ok(None),
            false => self.existing_namespace(call).await.map(Some),
        }
    }

    pub(super) async fn limits(&self, call: &Call) -> Result<HttpResponse, ApiError> {
        self.await_consistency(call).await?;
        let namespace = self.namespace_in_path(call).await?;
        let admin = self.platform.admin();
        respond::ok(&admin.limits(&call.request_id, namespace.as_ref()).await)
    }

    pub(super) async fn set_limits(&self, call: Call) -> Result<HttpResponse, ApiError> {
        let (namespace, request_id) = (
            self.namespace_in_path(&call).await?,
            call.request_id.clone(),
        );
        let request: SetLimitsRequest = read_json(call, "limits").await?;
        let (admin, namespace) = (self.platform.admin(), namespace.as_ref());
        admin.set_limits(&request_id, namespace, &request).await?;
        respond::ok(&admin.limits(&request_id, namespace).await)
    }

    pub(super) async fn set_suspended(
        &self,
        call: &Call,
        suspended: bool,
    ) -> Result<HttpResponse, ApiError> {
        let namespace = self.existing_namespace(call).await?;
        let admin = self.platform.admin();
        admin
            .set_suspended(&call.request_id, &namespace, suspended)
            .await?;
        match suspended {
            true => {
                self.revoked(&format!("Namespace \"{namespace}\" suspended"))
                    .await
            }
            false => message(&format!("Namespace \"{namespace}\" is no longer suspended")),
        }
    }

    pub(super) async fn own_limits(&self, call: &Call) -> Result<HttpResponse, ApiError> {
        let (admin, namespace) = (self.platform.admin(), call.namespace()?);
        respond::ok(&admin.limits(&call.request_id, Some(&namespace)).await)
    }

    pub(super) fn request_rate_limit(&self, call: &Call) -> Result<HttpResponse, ApiError> {
        let (meta, namespace) = (self.platform.meta(), call.namespace()?);
        let own = meta.own_limits(&namespace);
        let quota = own.or(meta.default_limits()).quota(Limit::Requests);
        respond::ok(&RequestRateLimit {
            namespace: namespace.into(),
            requests_per_minute: quota.map_or(0, |q| (q.amount * 60).div_ceil(q.period_secs)),
            burst: quota.map_or(0, |quota| quota.amount),
            source: own[Limit::Requests]
                .map_or("default", |_| "override")
                .into(),
            scope: "cluster".into(),
        })
    }
}
