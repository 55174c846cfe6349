//! Wires the features together. `Platform` starts and stops them, and hands them to the gateway.

mod base;
mod erasure;
mod features;
mod host;
mod invoker;
mod lifecycle;
mod options;
mod pool_size;
mod saturation;
mod start;
mod test_host;

use std::sync::Arc;

use orama_cluster::Cluster;
use parking_lot::Mutex;
use tokio::task::AbortHandle;

pub use host::{HostServices, host_functions};
pub use options::{PlatformOptions, StartError};
pub use pool_size::addressable_slots;
pub use test_host::HostForTests;

use crate::admin::Admin;
use crate::admission::quotas::Quotas;
use crate::admission::rate_limit::RateLimiter;
use crate::admission::saturation::Saturation;
use crate::assets::AssetCache;
use crate::auth::Auth;
use crate::cache::Cache;
use crate::database::Sql;
use crate::deploy::Deployer;
use crate::durable_objects::DurableObjects;
use crate::events::Events;
use crate::instrumentation::journal::{KeyUses, LogReader};
use crate::instrumentation::metering::Metering;
use crate::instrumentation::telemetry::Telemetry;
use crate::invoke::{BodyMemory, Invoker};
use crate::metadata::Metadata;
use crate::push::Push;
use crate::reports::audit::AuditLog;
use crate::reports::stats::Statistics;
use crate::reports::usage::Usage;
use crate::secrets::Secrets;
use crate::sockets::Clients;
use crate::storage::Storage;

struct Services {
    cluster: Cluster,
    meta: Metadata,
    metadata_memory: crate::metadata::memory::MetadataMemory,
    metering: Metering,
    invoker: Arc<Invoker>,
    deployer: Arc<Deployer>,
    auth: Arc<Auth>,
    admin: Arc<Admin>,
    audit: Arc<AuditLog>,
    events: Events,
    durable_objects: DurableObjects,
    sql: Sql,
    cache: Cache,
    storage: Storage,
    assets: Arc<AssetCache>,
    clients: Clients,
    secrets: Arc<Secrets>,
    push: Arc<Push>,
    rate_limiter: Arc<RateLimiter>,
    logs: LogReader,
    key_uses: KeyUses,
    usage: Arc<Usage>,
    statistics: Arc<Statistics>,
    saturation: Arc<Saturation>,
    host_for_tests: HostForTests,
    /// Background tasks, which a drain ends.
    tasks: Mutex<Vec<AbortHandle>>,
}

/// A handle to everything that a node does. Cheap to clone.
#[derive(Clone)]
pub struct Platform(Arc<Services>);

impl Platform {
    pub fn cluster(&self) -> &Cluster {
        &self.0.cluster
    }

    pub fn meta(&self) -> &Metadata {
        &self.0.meta
    }

    /// The size of the largest metadata of a namespace that this node has the memory to restore.
    pub fn restore_max_bytes(&self) -> usize {
        self.0.metadata_memory.restore_max_bytes()
    }

    pub fn metering(&self) -> &Metering {
        &self.0.metering
    }

    pub fn invoker(&self) -> &Arc<Invoker> {
        &self.0.invoker
    }

    pub fn saturation(&self) -> &Saturation {
        &self.0.saturation
    }

    pub fn deployer(&self) -> &Deployer {
        &self.0.deployer
    }

    pub fn auth(&self) -> &Auth {
        &self.0.auth
    }

    pub fn admin(&self) -> &Admin {
        &self.0.admin
    }

    pub fn audit(&self) -> &AuditLog {
        &self.0.audit
    }

    pub fn events(&self) -> &Events {
        &self.0.events
    }

    pub fn durable_objects(&self) -> &DurableObjects {
        &self.0.durable_objects
    }

    pub fn sql(&self) -> &Sql {
        &self.0.sql
    }

    pub fn cache(&self) -> &Cache {
        &self.0.cache
    }

    pub fn storage(&self) -> &Storage {
        &self.0.storage
    }

    pub fn assets(&self) -> &AssetCache {
        &self.0.assets
    }

    pub fn clients(&self) -> &Clients {
        &self.0.clients
    }

    pub fn secrets(&self) -> &Secrets {
        &self.0.secrets
    }

    pub fn push(&self) -> &Push {
        &self.0.push
    }

    pub fn rate_limiter(&self) -> &RateLimiter {
        &self.0.rate_limiter
    }

    pub fn quotas(&self) -> &Quotas {
        &self.0.invoker.quotas
    }

    pub fn logs(&self) -> &LogReader {
        &self.0.logs
    }

    pub fn key_uses(&self) -> &KeyUses {
        &self.0.key_uses
    }

    pub fn telemetry(&self) -> &Telemetry {
        &self.0.invoker.telemetry
    }

    pub fn usage(&self) -> &Usage {
        &self.0.usage
    }

    pub fn statistics(&self) -> &Statistics {
        &self.0.statistics
    }

    pub fn host_for_tests(&self) -> &HostForTests {
        &self.0.host_for_tests
    }

    /// The memory for request bodies. A handler reserves a share of it before it reads a body.
    pub fn bodies(&self) -> &BodyMemory {
        &self.0.invoker.bodies
    }
}
