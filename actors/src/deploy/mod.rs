//! Deploys functions, and has their modules ready on every node before the first invocation.
//!
//! `publish.rs` has the steps of one deploy, and `atomic.rs` those of several functions at once.

mod atomic;
mod cleanup;
mod handlers;
mod prefetch;
mod prepare;
mod publish;
mod snapshots;
mod triggers;
mod versions;

use std::sync::Arc;

use bytes::Bytes;
use orama_cluster::{BlobNet, Cluster};
use orama_proto::function::FunctionSpec;
use orama_proto::invocation::Principal;
use orama_proto::metrics::Counters;
use orama_proto::{ContentId, FunctionName, Namespace};
use prometheus::Registry;
use tokio::sync::{Semaphore, watch};
use tokio::task::AbortHandle;

pub use prepare::{AtomicDeployment, Published};
pub use triggers::TriggersAfter;

use crate::auth::Auth;
use crate::events::Events;
use crate::invoke::Invoker;
use crate::invoke::worker::Modules;
use crate::keyed_semaphore::KeyedSemaphore;
use crate::metadata::Metadata;
use crate::runtime::Runtime;

/// Loaded modules that are kept in memory.
pub(crate) const LOADED_MODULES_MAX: usize = 512;

pub struct Deployer {
    cluster: Cluster,
    meta: Metadata,
    blobs: BlobNet,
    runtime: Runtime,
    modules: Arc<Modules>,
    invoker: Arc<Invoker>,
    events: Events,
    auth: Arc<Auth>,
    /// Permits for deploys. Deleting unused modules takes all of them.
    permits: Semaphore,
    namespace_permits: KeyedSemaphore<Namespace>,
    /// Whether all modules that should be loaded in advance are loaded.
    warm: watch::Sender<bool>,
    deploys_total: Counters,
    prefetched_total: Counters,
}

impl Deployer {
    /// Also prepares modules for the deploys of other nodes from now on.
    pub(crate) fn new(
        cluster: &Cluster,
        meta: Metadata,
        blobs: BlobNet,
        invoker: Arc<Invoker>,
        events: Events,
        auth: Arc<Auth>,
        registry: &Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let deployer = Arc::new(Self {
            cluster: cluster.clone(),
            meta,
            blobs,
            runtime: invoker.runtime.clone(),
            modules: Arc::clone(&invoker.modules),
            invoker,
            events,
            auth,
            permits: Semaphore::new(publish::DEPLOYS_AT_ONCE),
            namespace_permits: KeyedSemaphore::new(1),
            warm: watch::Sender::new(cluster.is_worker()),
            deploys_total: Counters::register(
                registry,
                "orama_deploys_total",
                "Finished deploys, by result.",
                &[("result", &["ok", "refused", "failed"])],
            )?,
            prefetched_total: Counters::register(
                registry,
                "orama_modules_prefetched_total",
                "Modules fetched before their first invocation, by result.",
                &[("result", &["loaded", "stored", "failed"])],
            )?,
        });
        prepare::serve(&deployer);
        Ok(deployer)
    }

    /// Starts the background tasks, which end with the deployer.
    pub(crate) fn start(self: &Arc<Self>) -> Vec<AbortHandle> {
        let weak = || Arc::downgrade(self);
        let mut tasks = vec![tokio::spawn(cleanup::run(weak())).abort_handle()];
        // A worker loads a module when it is first invoked.
        if !self.cluster.is_worker() {
            tasks.push(tokio::spawn(prefetch::run(weak())).abort_handle());
        }
        if let Some(orders) = self.runtime.orders() {
            tasks.push(tokio::spawn(snapshots::run(weak(), orders)).abort_handle());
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
    pub pages: Option<Bytes>,
    /// Who deploys.
    pub principal: Arc<Principal>,
}

/// What a deploy says of a function, besides its module.
#[derive(Debug)]
pub struct FunctionSettings {
    pub name: FunctionName,
    /// The function's settings, already validated.
    pub spec: FunctionSpec,
    /// The triggers that the function has after the deploy.
    pub triggers: Triggers,
    /// The version that must be the newest until then; 0 for a function that must not exist. `None` replaces any.
    pub replaces: Option<u64>,
}

/// A version to publish, whose module was stored before.
pub struct Publication {
    pub function: FunctionSettings,
    pub module: StoredModule,
    /// The archive of its static assets, which was stored as a module is.
    pub pages: Option<StoredModule>,
}

/// A module that a namespace has stored.
pub struct StoredModule {
    pub cid: ContentId,
    /// What `upload_module` returned. A namespace needs none for the modules of its functions.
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
