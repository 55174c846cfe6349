//! The handlers of all endpoints. They run after the pipeline has authorized a request.

mod admin;
mod audit;
mod audited;
mod backup;
mod cache;
mod canary;
mod cluster;
mod database;
mod deployments;
mod domains;
mod durable_objects;
mod end_user_auth;
mod events;
mod function_response;
mod function_socket;
mod function_urls;
mod functions;
mod host_calls;
mod identity;
mod invoke;
mod invoke_input;
mod keys;
mod kv_and_r2;
mod logs;
mod operators;
mod outcome;
mod parameters;
mod public_files;
mod push;
mod quotas;
mod read_consistency;
mod request_body;
mod request_check;
mod scheduled;
mod secrets;
mod signing_keys;
mod static_assets;
mod stats;
mod status;
mod storage;
mod streams;
mod subscribe;
mod table;
mod upgrade;
mod usage;
mod workflows;

use std::sync::Arc;

use actix_web::HttpRequest;
use actix_web::http::Method;
use orama_actors::Platform;
use orama_actors::instrumentation::metering::Metering;
use orama_actors::instrumentation::telemetry::Span;
use orama_actors::invoke::BodyMemory;
use orama_proto::api::node::NodeFacts;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::Principal;
use orama_proto::node_settings::Origin;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId};

use super::GatewayOptions;
use super::client_address::ClientAddress;
use super::console::SignIn;
use super::credential::{self, Credentials};
use super::health::Health;
use super::path::FunctionRef;
use super::pipeline::{Backend, Call};
use super::respond::HttpResult;
use super::routes::{LimitClass, Route, RouteKind};
use super::sockets::Sockets;
pub(crate) use table::ROUTES;

/// Serves the platform over HTTP.
pub(crate) struct Api {
    platform: Platform,
    facts: NodeFacts,
    base_domain: Option<String>,
    public_url: Option<Origin>,
    health: Health,
    /// The memory for modules that are being deployed.
    uploads: BodyMemory,
    /// The largest body of an invocation.
    body_max_bytes: usize,
    streamed_body_max_bytes: usize,
    sockets: Arc<Sockets>,
    sign_in: Arc<SignIn>,
    dev_namespace: Option<Namespace>,
}

impl Api {
    pub(crate) fn new(
        options: &GatewayOptions,
        platform: Platform,
        health: Health,
        uploads: BodyMemory,
        sockets: &Arc<Sockets>,
    ) -> Self {
        Self {
            platform,
            facts: options.facts.clone(),
            base_domain: options.base_domain.clone(),
            public_url: options.public_url.clone(),
            health,
            uploads,
            body_max_bytes: options.body_max_bytes,
            streamed_body_max_bytes: options.streamed_body_max_bytes,
            sockets: Arc::clone(sockets),
            sign_in: Arc::clone(&options.sign_in),
            dev_namespace: options.dev_namespace.clone(),
        }
    }

    /// Checks the request's credential again, with metadata that a quorum has confirmed. A handler that creates
    /// credentials calls this after reading the body, because a client can delay the body until after its own credential
    /// is revoked.
    async fn reauthenticate(&self, call: &Call) -> Result<(), ApiError> {
        self.platform.admin().reject_second_cluster()?;
        // A standalone node misses nothing, even if a full disk has stopped its log.
        let meta = self.platform.meta();
        if self.platform.cluster().mesh().is_some() && meta.catch_up().await.is_err() {
            // One attempt can be shorter than an election, which other changes wait for.
            meta.catch_up().await?;
        }
        self.check_credential(call)
    }

    /// Like [`Self::reauthenticate`], for tokens and URLs, which a node also signs while no quorum is available.
    async fn reauthenticate_signer(&self, call: &Call) -> Result<(), ApiError> {
        let lacks_quorum = || {
            self.platform.meta().is_cut_off()
                || self.platform.cluster().progress().is_quorum_faulty()
        };
        if lacks_quorum() {
            return self.check_credential(call);
        }
        match self.reauthenticate(call).await {
            Err(_) if lacks_quorum() => self.check_credential(call),
            result => result,
        }
    }

    fn check_credential(&self, call: &Call) -> Result<(), ApiError> {
        let credentials = Credentials::find(call.request.headers())?;
        credential::identify(credentials, |text| self.authenticate(text)).map(drop)
    }

    /// A second cluster does not know the valid credentials of the first. After a 401, clients would discard them.
    fn rejection(&self, error: ApiError) -> ApiError {
        self.platform
            .admin()
            .reject_second_cluster()
            .err()
            .unwrap_or(error)
    }

    /// Rejects a revocable credential if this node may have missed a revocation.
    fn unless_stale(&self, principal: Principal) -> Result<Principal, ApiError> {
        if !matches!(principal, Principal::Admin) && self.platform.cluster().is_stale() {
            self.check_metadata_is_current()?;
            let text =
                "this node is cut off from its cluster and cannot verify credentials; try again";
            return Err(ApiError::new(ErrorCode::ServiceUnavailable, text));
        }
        Ok(principal)
    }

    /// Rejects an anonymous caller if the other members know better what is public.
    fn check_anonymous(&self, call: &Call) -> Result<(), ApiError> {
        if self.platform.cluster().progress().rejects_anonymous()
            && matches!(*call.principal, Principal::Anonymous)
            && call.route.limit_class != LimitClass::Exempt
        {
            let text = "this node is impaired and behind its cluster; try again";
            return Err(ApiError::new(ErrorCode::ServiceUnavailable, text).after(1.0));
        }
        Ok(())
    }

    fn check_metadata_is_current(&self) -> Result<(), ApiError> {
        if self.platform.cluster().progress().is_metadata_behind() {
            let text = "this node is behind its cluster and cannot verify credentials; try again";
            return Err(ApiError::new(ErrorCode::ServiceUnavailable, text));
        }
        Ok(())
    }
}

impl Backend for Api {
    fn authenticate(&self, credential: &str) -> Result<Principal, ApiError> {
        let principal = self.platform.auth().authenticate(credential);
        self.unless_stale(principal.map_err(|error| self.rejection(error))?)
    }

    async fn authenticate_confirmed(
        &self,
        credential: &str,
        namespace: Option<&Namespace>,
    ) -> Result<Principal, ApiError> {
        let principal = self.platform.auth().authenticate_in(namespace, credential);
        self.unless_stale(principal.await.map_err(|error| self.rejection(error))?)
    }

    fn domain(&self, name: &str) -> Option<Namespace> {
        self.platform.meta().domain(name)
    }

    fn public_function(
        &self,
        namespace: &Namespace,
        function: Option<FunctionRef>,
    ) -> Option<Arc<FunctionVersion>> {
        let meta = self.platform.meta();
        let found = match function {
            Some(FunctionRef { name, version }) => meta.resolve(namespace, &name, version),
            None => meta.resolve(namespace, &meta.site(namespace)?, None),
        };
        found.filter(|found| found.spec.is_public)
    }

    fn metering(&self) -> Option<&Metering> {
        Some(self.platform.metering())
    }

    fn trace(&self, request_id: &mut RequestId, method: &Method) -> Span {
        let telemetry = self.platform.telemetry();
        telemetry.request(request_id, method.as_str())
    }

    fn rejected(
        &self,
        request: &HttpRequest,
        route: &Route,
        client: ClientAddress,
        request_id: &RequestId,
        code: ErrorCode,
    ) {
        self.audit_rejection(request, route, client, request_id, code);
    }

    fn sheds_connection(&self) -> bool {
        self.platform.invoker().sheds_connection()
    }

    fn welcome(&self) -> Option<&'static str> {
        self.dev_namespace.is_some().then_some("Orama is running.\n\nA function is at /v1/invoke/default/NAME.\n`orama console` prints a link to the console.\n")
    }

    fn is_test_url(&self, request: &HttpRequest) -> bool {
        self.is_scheduled_url(request)
    }

    async fn serve_test_url(
        &self,
        request: &HttpRequest,
        host_namespace: Option<Namespace>,
        request_id: &RequestId,
    ) -> HttpResult {
        self.serve_scheduled_url(request, host_namespace, request_id)
            .await
    }

    async fn call(&self, mut call: Call) -> HttpResult {
        if let Err(error) = self
            .check_anonymous(&call)
            .and_then(|()| self.check_online(&call))
        {
            if !call.route.kind.is_socket() {
                super::body::drain(&mut call.body).await;
            }
            return Err(error);
        }
        if let Err(error) = self.check_limits(&call) {
            quotas::drain_small_body(&mut call).await;
            return Err(error);
        }
        if let Some(key_id) = call.principal.key_id()
            && let Some(namespace) = call.principal.namespace()
        {
            self.platform.key_uses().record(namespace, key_id);
        }
        match call.route.kind {
            // Invocations have no audit record, and bypass the route table's boxed handler.
            RouteKind::Invoke | RouteKind::InvokeIn | RouteKind::Site => self.invoke(call).await,
            // Boxed, so that this large future does not enlarge the future of every invocation.
            _ => {
                let principal = Arc::clone(&call.principal);
                let response = Box::pin(self.handle_audited(call)).await?;
                if let Some(namespace) = principal.namespace() {
                    self.platform.meta().check_not_deleted(namespace)?;
                }
                Ok(response)
            }
        }
    }
}
