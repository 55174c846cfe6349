//! Starts the platform from its options and the open stores, layer by layer.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_cluster::{BlobStore, Cluster, JournalStore};
use orama_proto::boxed_future;
use orama_proto::metrics::Metric;
use prometheus::{IntCounter, Registry};
use tokio::sync::Semaphore;

use super::base::Base;
use super::features::Features;
use super::invoker::{start_invoker, start_journal};
use super::saturation::watch_limits;
use super::{HostForTests, Platform, PlatformOptions, Services, StartError};
use crate::admin::Admin;
use crate::admission::rate_limit::RateLimiter;
use crate::admission::saturation::Saturation;
use crate::auth::Auth;
use crate::deploy::{DeployServices, Deployer};
use crate::instrumentation::journal::{Gather, KeyUses, LogReader};
use crate::reports::audit::AuditLog;
use crate::reports::platform_db::PlatformDb;
use crate::reports::stats::Statistics;
use crate::reports::storage_usage::StorageUsage;
use crate::reports::usage::Usage;

impl From<prometheus::Error> for StartError {
    fn from(error: prometheus::Error) -> Self {
        Self::Other(format!("metrics: {error}"))
    }
}

impl Platform {
    /// Starts the actors on the current actix system, and unwraps the keys.
    ///
    /// # Errors
    /// A message for the operator: a missing or wrong master key (named by id), or an engine that cannot start.
    #[boxed_future(?Send)]
    pub async fn start(
        options: PlatformOptions,
        cluster: Cluster,
        blobs: BlobStore,
        journal_store: JournalStore,
        registry: &Registry,
    ) -> Result<Self, StartError> {
        if actix::System::try_current().is_none() {
            let text = "the platform must be started within an actix system";
            return Err(StartError::Other(text.to_owned()));
        }
        options.check()?;
        let base = Base::start(&options, cluster, blobs, registry).await?;
        let features = Features::start(&options, &base, registry)?;
        let services = Services::start(&options, &base, features, journal_store, registry)?;
        let platform = Self(Arc::new(services));
        // This comes last, because other nodes send invocations from now on.
        base.router
            .start(platform.invoker())
            .map_err(|error| StartError::Other(format!("a thread cannot be started: {error}")))?;
        platform.start_tasks();
        let status = platform.admin().master_key_status();
        log_master_keys(&status.active, &status.wrapped_by);
        Ok(platform)
    }
}

impl Services {
    /// Adds the invoker, and the layer above it: authentication, deploys, administration and reports.
    fn start(
        options: &PlatformOptions,
        base: &Base,
        features: Features,
        journal_store: JournalStore,
        registry: &Registry,
    ) -> Result<Self, StartError> {
        let host_services = features.host_services(options, base, registry)?;
        let host_for_tests = HostForTests::new(&host_services);
        let journal = start_journal(options, base, journal_store.clone(), registry)?;
        let invoker = start_invoker(options, base, host_services, journal.clone(), registry)?;
        let gather = Arc::new(Gather::new(journal.clone(), journal_store.clone()));
        let key_uses = KeyUses::new(base.cluster.clone(), journal.clone(), Arc::clone(&gather));
        gather.serve(&base.cluster);
        let platform_db = PlatformDb::new(base.cluster.clone());
        let auth = Arc::new(Auth::new(
            base.meta.clone(),
            Arc::clone(&base.credentials),
            Arc::clone(&base.outbound),
            base.vaults.clone(),
            base.sql.clone(),
            Arc::clone(&invoker),
        ));
        let statistics =
            Statistics::new(&base.cluster, &base.metering, &invoker, options.cpu.cores);
        let deploy_services = DeployServices {
            statistics: Arc::clone(&statistics),
            meta: base.meta.clone(),
            blobs: base.blobs.clone(),
            invoker: Arc::clone(&invoker),
            events: features.events.clone(),
            auth: Arc::clone(&auth),
            objects: features.durable_objects.store.clone(),
        };
        let deployer = Deployer::new(&base.cluster, deploy_services, registry)?;
        let rewrapped_total = IntCounter::register(
            registry,
            "orama_keys_rewrapped_total",
            "Keys re-wrapped under another master key.",
            (),
        )?;
        let usage = Usage::new(
            &base.cluster,
            &base.meta,
            &platform_db,
            &base.metering,
            registry,
        )?;
        let admin = Arc::new(Admin {
            platform_db: platform_db.clone(),
            cluster: base.cluster.clone(),
            meta: base.meta.clone(),
            auth: Arc::clone(&auth),
            blobs: base.blobs.clone(),
            runtime: invoker.runtime.clone(),
            vaults: base.vaults.clone(),
            sql: base.sql.clone(),
            objects: features.durable_objects.store.clone(),
            storage: features.storage.clone(),
            storage_usage: StorageUsage {
                database_max_bytes: base.sql.max_bytes(),
                cluster: base.cluster.clone(),
                meta: base.meta.clone(),
                storage: features.storage.clone(),
            },
            router: base.router.clone(),
            journal,
            journal_store,
            gather: Arc::clone(&gather),
            quotas: base.quotas.clone(),
            rotation: Semaphore::new(1),
            rewrapped_total,
        });
        admin.serve_master_key_checks();
        let rate_limiter = RateLimiter::start(&base.cluster, registry)?;
        let audit = AuditLog::new(
            base.cluster.node_id(),
            base.meta.clone(),
            platform_db.clone(),
            registry,
        )?;
        let logs = LogReader {
            cluster: base.cluster.clone(),
            meta: base.meta.clone(),
            gather,
        };
        let saturation = Saturation::register(registry)?;
        watch_limits(&saturation, &invoker, &base.outbound);
        Ok(Self {
            cluster: base.cluster.clone(),
            meta: base.meta.clone(),
            metadata_memory: base.metadata_memory.clone(),
            metering: base.metering.clone(),
            invoker,
            deployer,
            auth,
            admin,
            audit: Arc::new(audit),
            events: features.events,
            durable_objects: features.durable_objects,
            sql: base.sql.clone(),
            cache: features.cache,
            storage: features.storage,
            assets: features.assets,
            clients: features.clients,
            secrets: features.secrets,
            push: features.push,
            logs,
            key_uses,
            rate_limiter,
            usage,
            statistics,
            saturation,
            host_for_tests,
            tasks: parking_lot::Mutex::default(),
        })
    }
}

fn log_master_keys(active: &str, wrapped_by: &BTreeMap<String, u64>) {
    tracing::info!(active, "the master keys decrypt all stored keys");
    let older: u64 = wrapped_by
        .iter()
        .filter(|(id, _)| *id != active)
        .map(|(_, count)| count)
        .sum();
    if older > 0 {
        tracing::warn!(
            active,
            older,
            "keys are still wrapped by an older master key; once every node has the active one, `orama key rotate-master` finishes the change"
        );
    }
}
