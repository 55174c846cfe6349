//! Durable Objects: stateful actors whose storage is rows of their namespace's database.

pub mod admin;
mod alarms;
pub(crate) mod calls;
mod classes;
mod ids;
pub(crate) mod instances;
pub(crate) mod migrations;
mod ownership;
pub(crate) mod state;
pub(crate) mod store;

use std::sync::Arc;

use orama_cluster::{Cluster, DataGroups};
use orama_proto::Namespace;
use orama_proto::api::ActorInfo;
use prometheus::Registry;
use tokio::task::{AbortHandle, JoinHandle};

use crate::database::Sql;
use crate::invoke::{BodyMemory, Invoker};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::metadata::Metadata;
use alarms::Alarms;
use calls::Calls;
use classes::Classes;
use instances::Instances;
use ownership::Ownership;
use store::Store;

/// The Durable Objects of a node. Cheap to clone.
#[derive(Clone)]
pub struct DurableObjects {
    pub(crate) store: Store,
    ownership: Ownership,
    instances: Instances,
    alarms: Alarms,
    pub(crate) calls: Arc<Calls>,
    data: DataGroups,
    exports: Arc<KeyedSemaphore<Namespace>>,
}

impl DurableObjects {
    /// Objects run only after [`Self::start`]. Until then, this node declines the calls of other nodes.
    pub(crate) fn new(
        cluster: &Cluster,
        meta: &Metadata,
        sql: &Sql,
        bodies: Arc<BodyMemory>,
        live_max: usize,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let store = Store::new(sql.clone(), registry)?;
        let ownership = Ownership::new(cluster, store.clone(), registry)?;
        let instances = Instances::new(
            store.clone(),
            ownership.clone(),
            meta.clone(),
            live_max,
            registry,
        )?;
        let alarms = Alarms::new(
            cluster,
            store.clone(),
            ownership.clone(),
            instances.clone(),
            registry,
        )?;
        let calls = Calls::start(
            cluster,
            Classes::new(store.clone(), cluster.meta().clone(), registry)?,
            ownership.clone(),
            instances.clone(),
            bodies,
            registry,
        )?;
        Ok(Self {
            store,
            ownership,
            instances,
            alarms,
            calls: Arc::new(calls),
            data: cluster.data().clone(),
            exports: Arc::new(KeyedSemaphore::new(admin::EXPORTS_PER_NAMESPACE)),
        })
    }

    /// Lets objects run on the router's threads, and starts the background tasks.
    pub(crate) fn start(&self, cluster: &Cluster, invoker: &Arc<Invoker>) -> Vec<AbortHandle> {
        self.instances.start(invoker);
        let mut tasks = self.ownership.start(invoker.router.clone());
        let sweepers = self.store.start(cluster);
        tasks.extend(sweepers.iter().map(JoinHandle::abort_handle));
        tasks.push(self.alarms.start());
        tasks
    }

    /// Ends the start-up warm-up. Until then, this node owns objects only if no other replica is ready.
    pub(crate) fn mark_warm(&self) {
        self.ownership.mark_warm();
    }

    /// Moves this node's objects to other replicas, if there are any.
    pub(crate) async fn hand_over(&self) {
        self.ownership.hand_over().await;
    }

    /// Stops the remaining objects, releases their shards, and delivers the last messages to other nodes.
    pub(crate) async fn stop(&self) {
        self.instances.stop().await;
        tokio::join!(self.ownership.stop(), self.calls.flush());
    }

    pub(crate) fn info(&self) -> ActorInfo {
        self.instances.info()
    }
}
