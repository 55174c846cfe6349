//! Deploys functions, and has their modules ready on every node before the first invocation.
//!
//! `publish.rs` has the steps of one deploy, and `atomic.rs` those of several functions at once.

mod asset_patches;
mod atomic;
mod classes;
mod cleanup;
mod handlers;
mod prefetch;
mod prepare;
mod publish;
mod readiness;
mod site;
mod snapshots;
mod start_check;
mod triggers;
mod versions;
mod warm_worker;

use std::sync::Arc;

use bytes::Bytes;
use orama_cluster::{BlobNet, Cluster};
use orama_proto::durable_objects::ClassMigrations;
use orama_proto::function::{Canary, FunctionSpec};
use orama_proto::invocation::Principal;
use orama_proto::metrics::Counters;
use orama_proto::{ContentId, FunctionName, Namespace};
use prometheus::Registry;
use tokio::sync::{Semaphore, watch};
use tokio::task::AbortHandle;

pub use prepare::{AtomicDeployment, Published};
pub use triggers::TriggerChanges;

use crate::auth::Auth;
use crate::durable_objects::store::Store;
use crate::events::Events;
use crate::invoke::Invoker;
use crate::invoke::worker::Modules;
use crate::keyed_semaphore::KeyedSemaphore;
use crate::metadata::Metadata;
use crate::reports::stats::Statistics;
use crate::runtime::Runtime;

orama_proto::metrics! {
    struct Metrics {
        /// Finished deploys, by result.
        deploys: Counters("orama_deploys_total", &[("result", &["ok", "refused", "failed"])]),
        /// Modules fetched before their first invocation, by result.
        prefetched: Counters("orama_modules_prefetched_total", &[("result", &["loaded", "stored", "failed"])]),
    }
}

pub struct Deployer {
    cluster: Cluster,
    meta: Metadata,
    blobs: BlobNet,
    runtime: Runtime,
    modules: Arc<Modules>,
    invoker: Arc<Invoker>,
    events: Events,
    auth: Arc<Auth>,
    objects: Store,
    statistics: Arc<Statistics>,
    /// Permits for deploys. Deleting unused modules takes all of them.
    permits: Semaphore,
    namespace_permits: KeyedSemaphore<Namespace>,
    /// Whether all modules that should be loaded in advance are loaded.
    warm: watch::Sender<bool>,
    metrics: Metrics,
}

/// The other features that deploys use.
pub(crate) struct DeployServices {
    pub meta: Metadata,
    pub blobs: BlobNet,
    pub invoker: Arc<Invoker>,
    pub events: Events,
    pub auth: Arc<Auth>,
    pub objects: Store,
    pub statistics: Arc<Statistics>,
}

impl Deployer {
    /// Also starts serving other nodes' requests to prepare modules.
    pub(crate) fn new(
        cluster: &Cluster,
        services: DeployServices,
        registry: &Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let DeployServices {
            meta,
            blobs,
            invoker,
            events,
            auth,
            objects,
            statistics,
        } = services;
        let deployer = Arc::new(Self {
            cluster: cluster.clone(),
            meta,
            blobs,
            runtime: invoker.runtime.clone(),
            modules: Arc::clone(&invoker.modules),
            invoker,
            events,
            auth,
            objects,
            statistics,
            permits: Semaphore::new(publish::CONCURRENT_DEPLOYS_MAX),
            namespace_permits: KeyedSemaphore::new(1),
            warm: watch::Sender::new(false),
            metrics: Metrics::register(registry)?,
        });
        prepare::serve(&deployer);
        Ok(deployer)
    }

    /// Starts the background tasks, which end with the deployer.
    pub(crate) fn start(self: &Arc<Self>) -> Vec<AbortHandle> {
        let weak = || Arc::downgrade(self);
        let mut tasks = vec![tokio::spawn(cleanup::run(weak())).abort_handle()];
        if self.cluster.is_worker() {
            tasks.push(tokio::spawn(warm_worker::run(weak())).abort_handle());
        } else {
            tasks.push(tokio::spawn(prefetch::run(weak())).abort_handle());
        }
        if let Some(requests) = self.runtime.snapshot_requests() {
            tasks.push(tokio::spawn(snapshots::run(weak(), requests)).abort_handle());
        }
        tasks
    }

    /// Rejects deploys from now on.
    pub(crate) fn close(&self) {
        self.permits.close();
    }
}

pub struct Deploy {
    pub namespace: Namespace,
    pub function: FunctionSettings,
    pub wasm: Bytes,
    /// The archive of its static assets.
    pub assets: Option<Bytes>,
    /// The deploying caller.
    pub principal: Arc<Principal>,
}

/// The parts of a deploy besides the module and the static assets.
#[derive(Debug)]
pub struct FunctionSettings {
    pub name: FunctionName,
    /// The function's settings, already validated.
    pub spec: FunctionSpec,
    /// The triggers that the function has after the deploy.
    pub triggers: Triggers,
    /// The changes to its Durable Object classes, which are not validated yet.
    pub class_migrations: ClassMigrations,
    /// The expected newest version, or 0 if the function must not exist. `None` skips the check.
    pub replaces: Option<u64>,
    /// Present if the version starts as a canary.
    pub canary: Option<Canary>,
}

/// A version to publish, whose module was stored before.
pub struct Publication {
    pub function: FunctionSettings,
    pub module: StoredModule,
    /// The archive of its static assets, which is uploaded like a module.
    pub assets: Option<StoredModule>,
}

/// A module that a namespace has stored.
pub struct StoredModule {
    pub cid: ContentId,
    /// The proof from `upload_module`. It is not needed for a module that the namespace's functions already use.
    pub proof: Option<String>,
}

/// The triggers that a deploy sets; `None` keeps the existing ones of a kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Triggers {
    /// Topics and patterns.
    pub topics: Option<Vec<String>>,
    /// Cron expressions.
    pub schedules: Option<Vec<String>>,
}
