//! The handlers of all endpoints. They run after the pipeline has authorized a request.

mod admin;
mod audit;
mod audited;
mod backup;
mod cache;
mod cluster;
mod database;
mod deployments;
mod domains;
mod end_user_auth;
mod events;
mod function_socket;
mod functions;
mod host_calls;
mod identity;
mod invoke;
mod logs;
mod public_files;
mod push;
mod quotas;
mod read_consistency;
mod secrets;
mod static_assets;
mod stats;
mod status;
mod storage;
mod streams;
mod subscribe;
mod usage;
mod workflows;

use std::sync::Arc;

use actix_web::http::{Method, StatusCode};
use actix_web::{HttpRequest, HttpResponse};
use orama_actors::Platform;
use orama_actors::instrumentation::metering::Metering;
use orama_actors::instrumentation::telemetry::Span;
use orama_actors::invoke::BodyMemory;
use orama_proto::api::node::NodeFacts;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId};

use super::client_address::ClientAddress;
use super::console::SignIn;
use super::health::Health;
use super::path::FunctionRef;
use super::pipeline::{Backend, Call};
use super::respond;
use super::routes::{Route, openapi};
use super::sockets::Sockets;

/// Serves the platform over HTTP.
pub(crate) struct Api {
    platform: Platform,
    facts: NodeFacts,
    health: Health,
    /// The memory for modules that are being deployed.
    uploads: BodyMemory,
    /// The largest body of an invocation.
    body_max_bytes: usize,
    sockets: Arc<Sockets>,
    sign_in: Arc<SignIn>,
}

impl Api {
    pub(crate) fn new(
        platform: Platform,
        facts: NodeFacts,
        health: Health,
        uploads: BodyMemory,
        body_max_bytes: usize,
        sockets: Arc<Sockets>,
        sign_in: Arc<SignIn>,
    ) -> Self {
        Self {
            platform,
            facts,
            health,
            uploads,
            body_max_bytes,
            sockets,
            sign_in,
        }
    }

    /// Rejects a tenant's credential if this node may have missed its revocation for too long.
    fn unless_stale(&self, principal: Principal) -> Result<Principal, ApiError> {
        if principal.namespace().is_some() && self.platform.cluster().is_stale() {
            let text =
                "this node is cut off from its cluster and cannot verify credentials; try again";
            return Err(ApiError::new(
                orama_proto::ErrorCode::ServiceUnavailable,
                text,
            ));
        }
        Ok(principal)
    }
}

impl Backend for Api {
    fn authenticate(&self, credential: &str) -> Result<Principal, ApiError> {
        self.unless_stale(self.platform.auth().authenticate(credential)?)
    }

    async fn authenticate_confirmed(
        &self,
        credential: &str,
        namespace: Option<&Namespace>,
    ) -> Result<Principal, ApiError> {
        let principal = self.platform.auth().authenticate_in(namespace, credential);
        self.unless_stale(principal.await?)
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

    async fn call(&self, mut call: Call) -> Result<HttpResponse, ApiError> {
        if let Err(error) = self.check_online(&call) {
            if !call.endpoint.is_socket() {
                super::body::drain(&mut call.body).await;
            }
            return Err(error);
        }
        if let Err(error) = self.check_limits(&call) {
            quotas::drain_small_body(&mut call).await;
            return Err(error);
        }
        match call.endpoint {
            Endpoint::Invoke | Endpoint::InvokeIn | Endpoint::Site => self.invoke(call).await,
            // Boxed, since every invocation would copy its future.
            _ => Box::pin(self.handle_audited(call)).await,
        }
    }
}

/// Makes `Endpoint`, which lines of the table of routes name, and calls the handler of each.
macro_rules! endpoints {
    (|$api:ident, $call:ident| $($endpoint:ident => $response:expr,)*) => {
        /// The handler of a request.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Endpoint {
            $($endpoint,)*
        }

        async fn handle($api: &Api, $call: Call) -> Result<HttpResponse, ApiError> {
            match $call.endpoint {
                $(Endpoint::$endpoint => $response,)*
            }
        }
    };
}

endpoints! { |api, call|
    Invoke => api.invoke(call).await,
    InvokeIn => api.invoke(call).await,
    Site => api.invoke(call).await,

    ListFunctions => api.list_functions(&call).await,
    Deploy => api.deploy(call).await,
    GetFunction => api.get_function(&call).await,
    DeleteFunction => api.delete_function(&call).await,
    GetModule => api.get_module(&call).await,
    GetPages => api.download_assets(&call).await,
    Versions => api.versions(&call).await,
    Logs => api.function_logs(&call).await,
    Enable => api.set_enabled(&call, true).await,
    Disable => api.set_enabled(&call, false).await,
    Rollback => api.rollback(call).await,
    StoreModule => api.store_module(call).await,
    StorePages => api.upload_assets(call).await,
    PublishTogether => api.deploy_atomically(call).await,

    HostCall => api.host_call(call).await,

    SearchLogs => api.search_logs(&call).await,
    DeleteLogs => api.delete_logs(&call).await,
    Stats => api.own_stats(&call).await,
    AuditLog => api.audit_log(&call).await,

    Publish => api.publish(call).await,
    PublishBatch => api.publish_batch(call).await,
    AddTrigger => api.add_trigger(call).await,
    ListTriggers => api.list_triggers(&call).await,
    DeleteTrigger => api.delete_trigger(&call).await,
    Queues => api.queues(&call).await,
    DeadLetters => api.dead_letters(&call).await,
    DeadLetter => api.dead_letter(&call).await,
    RetryDeadLetters => api.move_dead_letters(&call, true).await,
    DiscardDeadLetters => api.move_dead_letters(&call, false).await,
    RetryChosenDeadLetters => api.move_chosen_dead_letters(call, true).await,
    DiscardChosenDeadLetters => api.move_chosen_dead_letters(call, false).await,
    Invocation => api.invocation(&call).await,
    DeleteResult => api.delete_result(&call).await,
    DeleteResults => api.delete_results(&call).await,
    CancelInvocation => api.cancel_invocation(&call).await,

    StartRun => api.start_run(call).await,
    ListRuns => api.runs(&call).await,
    GetRun => api.run_details(&call).await,
    SignalRun => api.signal_run(call).await,
    CancelRun => api.cancel_run(&call).await,
    RetryRun => api.retry_run(call).await,
    DeleteRun => api.delete_run(&call).await,

    ListSecrets => api.list_secrets(&call).await,
    SetSecret => api.set_secret(call).await,
    DeleteSecret => api.delete_secret(&call).await,

    CacheHealth => Api::cache_health(),
    CacheGet => api.cache_get(call).await,
    CacheGetMany => api.cache_get_many(call).await,
    CachePut => api.cache_put(call).await,
    CacheDelete => api.cache_delete(call).await,
    CacheIncr => api.cache_incr(call).await,
    CacheScan => api.cache_scan(call).await,
    CacheClear => api.cache_clear(call).await,

    Upload => api.upload(call).await,
    Download => api.download(&call, true).await,
    FileStatus => api.file_status(&call).await,
    ListFiles => api.list_files(&call).await,
    Pin => api.pin(call).await,
    Unpin => api.unpin(&call).await,
    FileUrl => api.file_url(call).await,
    PublicFile => api.public_file(&call).await,

    PushConfig => api.push_config(&call).await,
    SetPushConfig => api.set_push_config(call).await,
    ClearPushConfig => api.clear_push_config(&call).await,
    PushDevices => api.push_devices(&call).await,
    RegisterDevice => api.register_device(call).await,
    DeleteDevice => api.delete_device(&call).await,
    SendPush => api.send_push(call).await,

    ListNamespaces => api.list_namespaces(&call).await,
    Usage => api.usage(&call).await,
    MonthlyUsage => api.monthly_usage(&call).await,
    OwnUsage => api.own_usage(&call).await,
    CreateNamespace => api.create_namespace(call).await,
    DeleteNamespace => api.delete_namespace(&call).await,
    PauseNamespace => api.pause(&call).await,
    ResumeNamespace => api.resume(&call).await,
    SuspendNamespace => api.set_suspended(&call, true).await,
    UnsuspendNamespace => api.set_suspended(&call, false).await,
    Limits => api.limits(&call).await,
    SetLimits => api.set_limits(call).await,
    OwnLimits => api.own_limits(&call).await,
    RequestRateLimit => api.request_rate_limit(&call),
    ListKeys => api.list_keys(&call).await,
    OwnKeys => api.own_keys(&call).await,
    CreateKey => api.create_key(call).await,
    RevokeKey => api.revoke_key(&call).await,
    CreateToken => api.create_token(call).await,
    ListDomains => api.list_domains(&call).await,
    AddDomain => api.add_domain(call).await,
    RemoveDomain => api.remove_domain(&call).await,
    MasterKeyStatus => api.master_key_status(&call).await,
    RotateMasterKey => api.rotate_master_key(&call).await,
    Actors => api.actors().await,

    BackupKeys => api.backup_keys(&call).await,
    BackupPlatform => api.backup_platform().await,
    BackupModule => api.backup_module(&call).await,
    BackupNamespace => api.backup_namespace(&call).await,
    BackupDatabase => api.backup_database(&call).await,
    BackupFiles => api.list_files(&api.as_owner(call).await?).await,
    BackupFile => api.download(&api.as_owner(call).await?, false).await,
    RestoreKeys => api.restore_keys(call).await,
    RestorePlatform => api.restore_platform(call).await,
    RestoreModule => api.restore_module(call).await,
    RestoreNamespace => api.restore_namespace(call).await,
    RestoreTransaction => api.db_transaction(api.as_restorer(call).await?).await,
    RestoreRows => api.restore_rows(call).await,
    RestoreFile => api.upload(api.as_restorer(call).await?).await,
    EndRestore => api.end_restore(&call).await,

    ClusterStatus => api.cluster_status().await,
    ClusterStats => api.cluster_stats(&call).await,
    Warnings => api.warnings().await,
    ConsoleLink => api.console_link(),
    DrainNode => api.drain_node(call).await,
    RemoveNode => api.remove_node(&call).await,
    SetDataGroups => api.set_data_groups(call).await,
    TransferGroup => api.transfer_group(call).await,
    GetRegister => api.get_register(&call).await,
    SetRegister => api.set_register(call).await,

    GroupDatabases => api.group_databases(&call).await,
    DbQuery => api.db_query(call).await,
    DbExec => api.db_exec(call).await,
    DbFind => api.db_find(call, false).await,
    DbFindOne => api.db_find(call, true).await,
    DbSelect => api.db_select(call).await,
    DbTransaction => api.db_transaction(call).await,
    DbSchema => api.db_schema(&call).await,
    DbStatements => api.db_statements(&call).await,
    DbCreateTable => api.db_create_table(call).await,
    DbDropTable => api.db_drop_table(call).await,
    DbExport => api.db_export(&call).await,
    DbHistory => api.db_history(&call).await,
    DbQueryPast => api.db_query_past(call).await,
    DbExportPast => api.db_export_past(&call).await,
    DbRestorePreview => api.db_restore_preview(call).await,
    DbRestore => api.db_restore(call).await,
    DbScrub => api.db_scrub(&call).await,

    FunctionSocket => api.function_socket(call).await,
    Subscribe => api.subscribe(call).await,
    Presence => api.presence(&call).await,
    Topics => api.topics(&call).await,
    OpenTopics => api.open_topics(&call).await,
    OpenTopic => api.open_topic(call).await,
    CloseTopic => api.close_topic(&call).await,

    WhoAmI => api.who_am_i(&call),
    IssueToken => api.issue_token(&call),
    IssueUsersToken => api.issue_users_token(call).await,
    Jwks => api.jwks(),
    Challenge => api.challenge(call).await,
    SignIn => api.sign_in(call).await,
    RefreshSession => api.refresh_session(call).await,
    LogOut => api.log_out(call).await,
    WalletSettings => api.wallet_settings(&call).await,
    SetWalletSettings => api.set_wallet_settings(call).await,
    ListIssuers => api.list_issuers(&call).await,
    PutIssuer => api.put_issuer(call).await,
    DeleteIssuer => api.delete_issuer(&call).await,

    OpenApi => Ok(respond::json_bytes(StatusCode::OK, openapi::document())),
    Health => api.health(),
    Version => api.version(),
    Status => api.status(),
    NetworkStatus => api.network_status(),
    Peers => api.peers(),
}
