//! The platform as the gateway sees it: one handle with a method for each thing that a client can ask.

mod access_rules;
mod backup;
mod credentials;
mod deploy;
mod events;
mod fresh;
mod functions;
mod guest_secrets;
mod issuer_keys;
mod issuers;
mod master_keys;
mod members;
mod open_topics;
mod people;
mod prefetch;
mod prepare;
mod push;
mod requests;
mod restore;
mod secrets;
mod sites;
mod snapshots;
mod start;
mod status;
mod tenants;
mod together;
mod triggers;
mod upkeep;
mod usage;
mod visible;
mod wallet_sessions;
mod wallets;

use std::sync::Arc;
use std::time::Duration;

use orama_cluster::membership::Departure;
use orama_cluster::{BlobNet, BlobStore, Cluster, DatabaseStatus, JournalStore, MetaStore};
use orama_proto::api::{
    ActorInfo, ClusterStatus, CreateTokenRequest, MasterKeyStatus, RegisterValue, TokenResponse,
    WhoAmI,
};
use orama_proto::command::ApiKeyRecord;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::Principal;
use orama_proto::journal::JournalQuery;
use orama_proto::sql::StatementUse;
use orama_proto::{
    ApiError, ClientId, FunctionName, GroupId, KeyLimits, Namespace, RequestId, SecretName,
};
use tokio::sync::{Semaphore, watch};
use zeroize::Zeroizing;

pub use crate::events::DeadLetterPage;
pub use open_topics::TopicUse;
pub use prepare::{Published, PublishedTogether};
pub use requests::{
    Completed, Deploy, FunctionSettings, Invoke, Logs, PlatformOptions, Publication, StartError,
    StoredModule, Triggers,
};
pub use triggers::TriggersAfter;
pub use wallets::SignInSite;

use crate::cache::Cache;
use crate::clients::Clients;
use crate::events::Events;
use crate::files::Storage;
use crate::hostfn::HostForTests;
use crate::identity::ForeignToken;
use crate::journal::{Gather, Journal};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::outbound::Outbound;
use crate::router::Router;
use crate::runtime::Runtime;
use crate::sql::Sql;
use crate::vault::Vaults;
use crate::worker::{BodyMemory, Conversation, Invoker, Modules};

/// The shared state behind the handle.
struct Inner {
    cluster: Cluster,
    meta: MetaStore,
    blobs: BlobNet,
    journal: Journal,
    journal_store: JournalStore,
    gather: Arc<Gather>,
    visible: visible::LateMembers,
    runtime: Runtime,
    modules: Arc<Modules>,
    vaults: Vaults,
    sql: Sql,
    cache: Cache,
    storage: Storage,
    pages: crate::pages::PageCache,
    clients: Clients,
    outbound: Arc<Outbound>,
    push: Arc<push::Push>,
    credentials: Arc<credentials::Credentials>,
    issuer_keys: issuer_keys::IssuerKeys,
    host_for_tests: HostForTests,
    invoker: Arc<Invoker>,
    router: Router,
    events: Events,
    /// Permits for deploys. Deleting unused modules takes all of them.
    deploys: Semaphore,
    deploying: KeyedSemaphore<Namespace>,
    /// Permits one rotation at a time.
    rotation: Semaphore,
    metrics: start::Metrics,
    /// Whether all modules that should be loaded in advance are loaded.
    warm: watch::Sender<bool>,
    /// Background tasks, which a drain ends.
    upkeep: parking_lot::Mutex<Vec<tokio::task::AbortHandle>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        for task in self.upkeep.lock().drain(..) {
            task.abort();
        }
    }
}

/// A handle to everything that a node does. Cheap to clone.
#[derive(Clone)]
pub struct Platform {
    inner: Arc<Inner>,
}

impl Platform {
    /// Starts the actors on the current actix system, and opens the keys.
    ///
    /// # Errors
    /// A text for the operator: a missing or wrong master key (named by id), an engine that cannot start.
    pub async fn start(
        options: PlatformOptions,
        cluster: Cluster,
        blobs: BlobStore,
        journal: JournalStore,
        registry: &prometheus::Registry,
    ) -> Result<Self, StartError> {
        start::start(options, cluster, blobs, journal, registry).await
    }

    pub fn meta(&self) -> &MetaStore {
        &self.inner.meta
    }

    pub fn sql(&self) -> &Sql {
        &self.inner.sql
    }

    pub fn cache(&self) -> &Cache {
        &self.inner.cache
    }

    pub fn storage(&self) -> &Storage {
        &self.inner.storage
    }

    /// The memory for the bodies of requests. Whoever reads a body takes a share of it.
    pub fn bodies(&self) -> &BodyMemory {
        &self.inner.invoker.bodies
    }

    /// Checks a credential: admin token, API key or JWT. This uses the node's own metadata, which may lack a
    /// key that another node has just created, so call [`Self::authenticate_confirmed`] before refusing one.
    ///
    /// # Errors
    /// `UNAUTHORIZED` when it is none of these.
    pub fn authenticate(&self, credential: &str) -> Result<Principal, ApiError> {
        self.inner
            .credentials
            .now()
            .authenticate(&self.inner.meta, credential)
    }

    /// Validates, compiles, stores and publishes a module as the next version.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn deploy(
        &self,
        request_id: &RequestId,
        deploy: Deploy,
    ) -> Result<Published, ApiError> {
        self.inner.deploy(request_id, deploy).await
    }

    /// Publishes a copy of version `to` as the next version, with the triggers that came with it. `None` when
    /// nothing is known of these, or a member of the cluster has a release that cannot bring them back.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn rollback(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
        to: u64,
        principal: &Principal,
    ) -> Result<(Published, Option<TriggersAfter>), ApiError> {
        self.inner
            .rollback(request_id, namespace, name, to, principal)
            .await
    }

    /// Lets a disabled function run again. Returns how many events wait for it, if they can be counted.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn enable(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
    ) -> Result<Option<u64>, ApiError> {
        self.inner.enable(request_id, namespace, name).await
    }

    /// Disables a function. Returns how many events wait for it; `None` when its events are thrown away, because
    /// that was asked for or a member of the cluster has a release that cannot do otherwise.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn disable(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
        discard: bool,
    ) -> Result<Option<u64>, ApiError> {
        self.inner
            .disable(request_id, namespace, name, discard)
            .await
    }

    /// Deletes a function or one version.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn delete_function(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Result<(), ApiError> {
        self.inner
            .delete_function(request_id, namespace, name, version)
            .await
    }

    /// Runs a function with its retries: on this thread, or on another node
    /// when there is no place here. Checks that the principal may invoke it.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn invoke(&self, invoke: Invoke) -> Result<Completed, ApiError> {
        self.inner.invoker.invoke(invoke).await
    }

    /// Whether the function exists and the principal may invoke it now. [`Self::invoke`] checks this again.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn may_invoke(
        &self,
        principal: &Principal,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Result<(), ApiError> {
        let found = self.invocable(principal, namespace, name, version);
        found.await.map(drop)
    }

    /// The version that an invocation runs, if the principal may invoke it now.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn invocable(
        &self,
        principal: &Principal,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Result<Arc<FunctionVersion>, ApiError> {
        let invoker = &self.inner.invoker;
        invoker.target(principal, namespace, name, version).await
    }

    /// Connects one client to a new instance of a function. `None` when the function refuses the client.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn converse(
        &self,
        function: Arc<FunctionVersion>,
        principal: &Arc<Principal>,
        client: ClientId,
        protocol: Option<&str>,
    ) -> Result<Option<Conversation>, ApiError> {
        Conversation::open(&self.inner.invoker, function, principal, client, protocol).await
    }

    /// How many clients may have an instance of their own at once.
    pub fn conversations_max(&self) -> usize {
        start::conversations(self.inner.invoker.admission.limits().running)
    }

    pub fn host_for_tests(&self) -> &HostForTests {
        &self.inner.host_for_tests
    }

    pub fn clients(&self) -> &Clients {
        &self.inner.clients
    }

    /// # Errors
    /// An error for the client.
    pub async fn set_secret(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &SecretName,
        value: Zeroizing<Vec<u8>>,
    ) -> Result<(), ApiError> {
        self.inner
            .set_secret(request_id, namespace, name, value)
            .await
    }

    /// # Errors
    /// An error for the client.
    pub async fn delete_secret(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &SecretName,
    ) -> Result<(), ApiError> {
        self.inner.delete_secret(request_id, namespace, name).await
    }

    /// Creates a namespace and its first API key, which is returned.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn create_namespace(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<Zeroizing<String>, ApiError> {
        self.inner.create_namespace(request_id, namespace).await
    }

    /// Deletes a namespace with everything in it.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn delete_namespace(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<(), ApiError> {
        self.inner.delete_namespace(request_id, namespace).await
    }

    /// Creates an API key without limits. Returns the record and the key.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn create_key(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        label: &str,
    ) -> Result<(ApiKeyRecord, Zeroizing<String>), ApiError> {
        self.create_limited_key(request_id, namespace, label, KeyLimits::NONE)
            .await
    }

    /// The same with scopes and an end.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn create_limited_key(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        label: &str,
        limits: KeyLimits,
    ) -> Result<(ApiKeyRecord, Zeroizing<String>), ApiError> {
        let inner = &self.inner;
        inner.create_key(request_id, namespace, label, limits).await
    }

    /// # Errors
    /// An error for the client.
    pub async fn revoke_key(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        key_id: &str,
    ) -> Result<(), ApiError> {
        self.inner.revoke_key(request_id, namespace, key_id).await
    }

    /// Signs a token for an end user of the namespace.
    ///
    /// # Errors
    /// An error for the client.
    pub fn issue_token(
        &self,
        namespace: &Namespace,
        asked: CreateTokenRequest,
    ) -> Result<TokenResponse, ApiError> {
        let inner = &self.inner;
        people::issue(&inner.credentials, &inner.meta, namespace, asked)
    }

    /// The API key that a valid token was made for, if there is one.
    pub fn key_of_token(&self, token: &str) -> Option<String> {
        self.inner.credentials.now().key_of_token(token)
    }

    /// Signs a token for an API key. It is invalid once the key is revoked.
    ///
    /// # Errors
    /// An error for the client.
    pub fn token_of_key(
        &self,
        namespace: &Namespace,
        key_id: &str,
        expires_in: Duration,
    ) -> Result<Zeroizing<String>, ApiError> {
        self.inner.token_of_key(namespace, key_id, expires_in)
    }

    /// The public key as a JWK set.
    pub fn jwks(&self) -> serde_json::Value {
        self.inner.credentials.now().jwks()
    }

    /// What a token says about itself. It must have been authenticated, as one of another issuer is not checked here.
    pub fn token_facts(&self, token: &str) -> Option<WhoAmI> {
        let own = self.inner.credentials.now().token_facts(token);
        own.or_else(|| Some(ForeignToken::parse(token)?.facts()))
    }

    /// Wraps every data key again with the active master key.
    ///
    /// # Errors
    /// An error for the client. Calling this again goes on.
    pub async fn rotate_master_key(
        &self,
        request_id: &RequestId,
    ) -> Result<MasterKeyStatus, ApiError> {
        self.inner.rotate_master_key(request_id).await
    }

    /// Which master keys are still in use.
    pub fn master_key_status(&self) -> MasterKeyStatus {
        self.inner.master_key_status(0)
    }

    /// Like [`Self::authenticate`]. An unknown API key is looked up again once the metadata is confirmed to be
    /// up to date.
    ///
    /// # Errors
    /// `UNAUTHORIZED`; `SERVICE_UNAVAILABLE` when an unknown key could not be looked up again.
    pub async fn authenticate_confirmed(&self, credential: &str) -> Result<Principal, ApiError> {
        self.inner.authenticate_confirmed(credential).await
    }

    /// Waits until every change that any node acknowledged before this call is visible here. This is for reads
    /// of the management API.
    ///
    /// # Errors
    /// `SERVICE_UNAVAILABLE` when no leader can be reached.
    pub async fn confirm(&self) -> Result<(), ApiError> {
        self.inner.confirm().await
    }

    pub fn cluster(&self) -> &Cluster {
        &self.inner.cluster
    }

    /// The status of members and groups, with the members' loads.
    pub async fn cluster_status(&self) -> ClusterStatus {
        self.inner.cluster_status().await
    }

    /// Stops a member from leading and taking forwarded work, or undoes that.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn drain_member(
        &self,
        request_id: &RequestId,
        node: &str,
        undo: bool,
    ) -> Result<(), ApiError> {
        self.inner.drain_member(request_id, node, undo).await
    }

    /// Moves everything away from a member and removes it. Returns the member, as the confirmed topology has
    /// it, and whether it is gone already.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn remove_member(
        &self,
        request_id: &RequestId,
        node: &str,
    ) -> Result<Departure, ApiError> {
        self.inner.remove_member(request_id, node).await
    }

    /// Makes a node lead a group.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn transfer(
        &self,
        request_id: &RequestId,
        group: GroupId,
        node: &str,
    ) -> Result<(), ApiError> {
        self.inner.transfer(request_id, group, node).await
    }

    /// The databases of a data group, on every replica that answers.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn databases(&self, group: GroupId) -> Result<Vec<DatabaseStatus>, ApiError> {
        self.inner.databases(group).await
    }

    /// What the statements of a namespace's database took on all members, those that took most first.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn statements(&self, namespace: &Namespace) -> Result<Vec<StatementUse>, ApiError> {
        self.inner.statements(namespace).await
    }

    /// Reads a register of a data group linearizably.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn register(&self, group: GroupId, key: &str) -> Result<RegisterValue, ApiError> {
        self.inner.register(group, key).await
    }

    /// Sets a register of a data group.
    ///
    /// # Errors
    /// An error for the client; `CONFLICT` when the value is not the expected one.
    pub async fn set_register(
        &self,
        group: GroupId,
        key: &str,
        value: RegisterValue,
    ) -> Result<(), ApiError> {
        self.inner.set_register(group, key, value).await
    }

    /// Invocation records of every member. They include every invocation that was answered before the call,
    /// except for those of members that do not answer.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn logs(&self, query: JournalQuery) -> Result<Logs, ApiError> {
        self.inner.logs(query).await
    }

    /// The state of the long-lived actors.
    pub async fn actors(&self) -> Vec<ActorInfo> {
        self.inner.actors()
    }

    /// The first half of a stop: takes no more work from other nodes and hands over the groups that this node
    /// leads. Requests of clients are still served.
    pub async fn step_down(&self) {
        self.inner.step_down().await;
    }

    /// Refuses new invocations and deploys, waits for running ones up to `limit`, flushes the journal, stops
    /// the actors, hands over the groups that this node leads, and leaves the mesh. Returns how many
    /// invocations were still running at the end.
    pub async fn drain(&self, limit: Duration) -> usize {
        self.inner.drain(limit).await
    }
}
