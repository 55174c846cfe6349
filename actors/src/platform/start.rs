//! Starts the platform from its options and the open stores.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::{BlobNet, BlobStore, Cluster, Files, JournalStore, MetaStore, ProposeError};
use orama_proto::command::MetaCommand;
use orama_proto::metrics::Metric;
use orama_proto::{RequestId, boxed_future};
use prometheus::{IntCounter, Registry};
use tokio::sync::Semaphore;

use super::pool_size::PoolSize;
use super::{
    HostForTests, HostServices, Platform, PlatformOptions, Services, StartError, host_functions,
};
use crate::admin::{Admin, master_keys};
use crate::admission::cpu::Cpu;
use crate::admission::quotas::Quotas;
use crate::admission::rate_limit::RateLimiter;
use crate::assets::AssetCache;
use crate::auth::Auth;
use crate::auth::credentials::Credentials;
use crate::auth::identity::{Passwords, PlatformKeys};
use crate::auth::tokens::EndUsers;
use crate::budget::MemoryBudget;
use crate::cache::Cache;
use crate::database::Sql;
use crate::deploy::{DeployServices, Deployer};
use crate::durable_objects::DurableObjects;
use crate::durable_objects::instances::live_objects_max;
use crate::events::Events;
use crate::instrumentation::journal::{Gather, Journal, JournalOptions, KeyUses, LogReader};
use crate::instrumentation::metering::Metering;
use crate::instrumentation::telemetry::Telemetry;
use crate::invoke::BodyMemory;
use crate::invoke::router::Router;
use crate::invoke::worker::{self, Admission, Confirmations, Invoker, Limits, Modules, Workers};
use crate::last_uses::LastUses;
use crate::metadata::Metadata;
use crate::outbound::{Egress, Outbound, tcp::Tcp};
use crate::push::{Push, Sender};
use crate::reports::audit::AuditLog;
use crate::reports::platform_db::PlatformDb;
use crate::reports::stats::Statistics;
use crate::reports::storage_usage::StorageUsage;
use crate::reports::usage::Usage;
use crate::runtime::{Connections, ModuleLimits, Runtime, RuntimeOptions};
use crate::secrets::vault::{VaultError, VaultOptions, Vaults};
use crate::secrets::{MasterKeys, Secrets};
use crate::services::ServiceCalls;
use crate::sockets::Clients;
use crate::storage::Storage;

/// How long a node that starts tries to create the cluster's keys, and the pause between two tries.
const KEYS_TIMEOUT: Duration = Duration::from_secs(30);
const KEYS_RETRY_DELAY: Duration = Duration::from_millis(200);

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
        let metering = Metering::new(&cluster, registry)?;
        let meta = Metadata::new(&cluster, registry)?;
        let platform_db = PlatformDb::new(cluster.clone());
        if actix::System::try_current().is_none() {
            let text = "the platform must be started within an actix system";
            return Err(StartError::Other(text.to_owned()));
        }
        for (name, value) in [
            ("max_running", options.max_running),
            (
                "max_running_per_namespace",
                options.max_running_per_namespace,
            ),
        ] {
            if value == 0 {
                return Err(StartError::Other(format!("{name} must be at least 1")));
            }
        }
        // This comes first, because a node that cannot decrypt existing data must not run.
        let masters = options.master_keys.clone();
        master_keys::check(
            &masters,
            &meta.namespace_entries(),
            meta.platform_keys().as_deref(),
        )?;
        let keys = platform_keys(&masters, &meta).await?;
        let credentials = Credentials::new(
            &keys,
            cluster.meta().clone(),
            masters.clone(),
            options.admin_token,
        )
        .map_err(|error| StartError::Other(error.to_string()))?;
        let credentials = Arc::new(credentials);
        drop(keys);

        let vaults = Vaults::start(masters, VaultOptions::default(), thread()?, registry)?;
        let sql = Sql::new(
            cluster.data().clone(),
            cluster.meta().clone(),
            options.database_max_bytes,
            registry,
        )?;
        let telemetry = Telemetry::start(options.telemetry, cluster.name(), registry)?;
        let quotas = Quotas::new(cluster.meta().clone(), registry)?;
        let cpu = Cpu::new(options.cpu, metering.clone(), registry)?;
        let router = Router::new(&cluster, &cpu, registry)?;
        let slots = options.max_running_per_namespace.min(options.max_running);
        let events = Events::new(
            &cluster, &metering, &meta, &sql, &router, &quotas, &telemetry, slots, registry,
        )?;
        let egress = Egress::new(options.egress_allow);
        let members = cluster.meta().clone();
        let outbound = Outbound::new(egress, Arc::new(move || members.topology()), registry)?;
        let outbound = Arc::new(outbound);
        let push = Arc::new(Push {
            meta: meta.clone(),
            vaults: vaults.clone(),
            sql: sql.clone(),
            outbound: Arc::clone(&outbound),
            sender: Sender::new(Arc::clone(&outbound), options.push.receipt_delay, registry)?,
            defaults: options.push,
        });
        let cache = Cache::new(cluster.live().clone(), sql.clone(), meta.clone(), registry)?;
        let files = Files::open(&options.files_dir, cluster.clone());
        let files = files.map_err(|error| {
            let dir = options.files_dir.display();
            StartError::Other(format!("the files in {dir} cannot be used: {error}"))
        })?;
        let uses = Arc::new(LastUses::default());
        let signing_keys = Arc::clone(&credentials);
        let storage = Storage::new(
            files,
            cluster.clone(),
            sql.clone(),
            Arc::clone(&uses),
            Box::new(move || Arc::clone(&signing_keys.current().url_keys)),
            options.storage_max_bytes,
            registry,
        )?;
        let clients = Clients::new(
            cluster.clone(),
            metering.clone(),
            quotas.clone(),
            sql.clone(),
            registry,
        )?;
        let secrets = Arc::new(Secrets {
            meta: meta.clone(),
            vaults: vaults.clone(),
            uses: Arc::clone(&uses),
        });
        let memory = usize::try_from(options.memory).unwrap_or(usize::MAX);
        let budget = MemoryBudget::register(memory, registry)?;
        let blobs = BlobNet::start(blobs, cluster.clone(), registry)?;
        let assets = Arc::new(AssetCache::new(blobs.clone(), &meta, &budget, registry)?);
        let bodies =
            BodyMemory::register("requests", options.body_memory_bytes, &budget, registry)?;
        let bodies = Arc::new(bodies);
        let durable_objects = DurableObjects::new(
            &cluster,
            &meta,
            &sql,
            Arc::clone(&bodies),
            live_objects_max(options.max_running),
            registry,
        )?;
        let service_calls = ServiceCalls::new(
            router.clone(),
            Arc::clone(&assets),
            options.max_running,
            slots,
            registry,
        )?;
        let services = HostServices {
            router: router.clone(),
            service_calls: Arc::new(service_calls),
            assets: Arc::clone(&assets),
            clients: Arc::new(clients.clone()),
            durable_objects: durable_objects.clone(),
            files: Arc::new(storage.clone()),
            cache: Arc::new(cache.clone()),
            secrets: secrets.clone(),
            sql: Arc::new(sql.clone()),
            events: Arc::new(events.clone()),
            tcp: Arc::new(Tcp::new(outbound.clone(), options.tcp_ports, &cluster)),
            outbound: Arc::clone(&outbound),
            push: push.clone(),
            end_users: Arc::new(EndUsers {
                credentials: Arc::clone(&credentials),
                meta: cluster.meta().clone(),
                passwords: Passwords::new(metering.clone()),
            }),
        };
        let host_for_tests = HostForTests::new(&services);
        let host_functions = host_functions(services);
        let pool = PoolSize::for_process(options.max_running, memory);
        let max_instances = pool.instances;
        let module_memory = usize::try_from(options.module_memory).unwrap_or(usize::MAX);
        let runtime = Runtime::new(
            RuntimeOptions {
                compiled_dir: options.compiled_dir.clone(),
                compiler: options.compiler.clone(),
                max_instances,
                warm_memory: usize::try_from(options.warm_memory).unwrap_or(usize::MAX),
                module_limits: ModuleLimits::for_process(module_memory, max_instances),
                memory: Arc::clone(&budget),
            },
            host_functions,
            registry,
        )?;
        let journal_options = JournalOptions {
            retention: options.log_retention,
            node: Some(options.node_name.as_str().into()),
            meta: Some(cluster.meta().clone()),
            ..JournalOptions::default()
        };
        let store = journal_store.clone();
        let thread = thread()?;
        let journal = if cluster.is_worker() {
            Journal::start_on_worker(cluster.clone(), uses, journal_options, thread, registry)
        } else {
            Journal::start(store, uses, journal_options, thread, registry)
        }?;
        let gather = Arc::new(Gather::new(journal.clone(), journal_store.clone()));
        let key_uses = KeyUses::new(cluster.clone(), journal.clone(), Arc::clone(&gather));
        gather.serve(&cluster);
        let modules = Arc::new(Modules::new(runtime.clone(), blobs.clone()));
        let metrics = Arc::new(worker::Metrics::register(registry)?);
        let limits = Limits {
            running: options.max_running,
            per_namespace: options.max_running_per_namespace,
            queued_per_namespace: options.max_queued_per_namespace,
            wait: options.max_queue_wait,
        };
        let invoker = Arc::new(Invoker {
            catalog: Arc::new(cluster.meta().clone()),
            confirmations: Confirmations::register(registry)?,
            runtime,
            modules,
            admission: Admission::new(limits, Arc::clone(&budget), Arc::clone(&metrics)),
            bodies,
            cpu,
            quotas: quotas.clone(),
            long_requests: worker::long_request_rules(
                options.max_request_duration,
                cluster.meta().clone(),
                quotas.clone(),
                registry,
            )?,
            connections: Connections::register(pool.waiting, registry)?,
            workers: Workers::new(),
            telemetry,
            journal: journal.clone(),
            metrics,
            router: router.clone(),
        });
        let auth = Arc::new(Auth::new(
            meta.clone(),
            credentials,
            outbound,
            vaults.clone(),
            sql.clone(),
            Arc::clone(&invoker),
        ));
        let deploy_services = DeployServices {
            meta: meta.clone(),
            blobs: blobs.clone(),
            invoker: Arc::clone(&invoker),
            events: events.clone(),
            auth: Arc::clone(&auth),
            objects: durable_objects.store.clone(),
        };
        let deployer = Deployer::new(&cluster, deploy_services, registry)?;
        let rewrapped_total = IntCounter::register(
            registry,
            "orama_keys_rewrapped_total",
            "Keys re-wrapped under another master key.",
            (),
        )?;
        let usage = Usage::new(&cluster, &meta, &platform_db, &metering, registry)?;
        let admin = Arc::new(Admin {
            platform_db: platform_db.clone(),
            cluster: cluster.clone(),
            meta: meta.clone(),
            auth: Arc::clone(&auth),
            blobs,
            runtime: invoker.runtime.clone(),
            vaults,
            sql: sql.clone(),
            objects: durable_objects.store.clone(),
            storage: storage.clone(),
            storage_usage: StorageUsage {
                cluster: cluster.clone(),
                meta: meta.clone(),
                storage: storage.clone(),
            },
            router: router.clone(),
            journal,
            journal_store,
            gather: Arc::clone(&gather),
            quotas,
            rotation: Semaphore::new(1),
            rewrapped_total,
        });
        admin.serve_master_key_checks();
        let rate_limiter = RateLimiter::start(&cluster, registry)?;
        let audit = AuditLog::new(
            cluster.node_id(),
            meta.clone(),
            platform_db.clone(),
            registry,
        )?;
        let logs = LogReader {
            cluster: cluster.clone(),
            meta: meta.clone(),
            gather,
        };
        let statistics = Statistics::new(&cluster, &metering, &invoker, options.cpu.cores);
        let platform = Self(Arc::new(Services {
            cluster,
            meta,
            metering,
            invoker,
            deployer,
            auth,
            admin,
            audit: Arc::new(audit),
            events,
            durable_objects,
            sql,
            cache,
            storage,
            assets,
            clients,
            secrets,
            push,
            logs,
            key_uses,
            rate_limiter,
            usage,
            statistics,
            host_for_tests,
            tasks: parking_lot::Mutex::default(),
        }));
        // This comes last, because other nodes send invocations from now on.
        router
            .start(platform.invoker())
            .map_err(|error| StartError::Other(format!("a thread cannot be started: {error}")))?;
        platform.start_tasks();
        let status = platform.admin().master_key_status();
        log_master_keys(&status.active, &status.wrapped_by);
        Ok(platform)
    }
}

/// Starts a dedicated thread for actors, so that they do not compete with request handling.
fn thread() -> Result<actix::Arbiter, StartError> {
    actix::Arbiter::try_new()
        .map_err(|error| StartError::Other(format!("a thread cannot be started: {error}")))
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

/// The cluster's own keys, created if there are none. Several nodes may try at once: the keys that are
/// replicated first are used by all.
async fn platform_keys(masters: &MasterKeys, meta: &MetaStore) -> Result<PlatformKeys, StartError> {
    if meta.platform_keys().is_none() {
        let sealed = PlatformKeys::generate().wrap(masters)?;
        let command = MetaCommand::InitPlatformKeys { sealed };
        let request_id = RequestId::random();
        let deadline = Instant::now() + KEYS_TIMEOUT;
        loop {
            match meta.propose(&request_id, command.clone()).await {
                Ok(_) => break,
                // A leader is being elected, or failed before it responded. Repeating the command is harmless, because
                // the first keys win.
                Err(ProposeError::NoLeader | ProposeError::Unknown(_))
                    if Instant::now() < deadline && meta.platform_keys().is_none() =>
                {
                    tokio::time::sleep(KEYS_RETRY_DELAY).await;
                }
                Err(_) if meta.platform_keys().is_some() => break,
                Err(error) => {
                    let text = format!("the cluster's keys cannot be made: {error}");
                    return Err(StartError::Other(text));
                }
            }
        }
    }
    match meta.platform_keys() {
        Some(wrapped) => Ok(PlatformKeys::unwrap(masters, &wrapped)?),
        None => Err(VaultError::Unavailable("the cluster has no keys".to_owned()).into()),
    }
}
