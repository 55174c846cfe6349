//! Starts the platform from its options and the open stores.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::{
    BlobNet, BlobStore, Cluster, Counters, Files, JournalStore, MetaStore, ProposeError,
};
use orama_proto::RequestId;
use orama_proto::command::MetaCommand;
use prometheus::{Histogram, HistogramOpts, IntCounter, Registry};
use tokio::sync::{Semaphore, watch};

use super::credentials::Credentials;
use super::deploy::DEPLOYS_AT_ONCE;
use super::guest_secrets::NodeSecrets;
use super::issuer_keys::IssuerKeys;
use super::people::NodePeople;
use super::push::Push;
use super::{Inner, Platform, PlatformOptions, StartError, master_keys, prepare, upkeep, visible};
use crate::budget::MemoryBudget;
use crate::cache::Cache;
use crate::clients::Clients;
use crate::cpu::Cpu;
use crate::events::Events;
use crate::files::Storage;
use crate::hostfn::{self, HostForTests, HostServices};
use crate::identity::Passwords;
use crate::identity::PlatformKeys;
use crate::journal::{Gather, Journal, JournalOptions};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::last_uses::Uses;
use crate::outbound::{Egress, Outbound};
use crate::push::Sender;
use crate::router::Router;
use crate::runtime::{self, Runtime, RuntimeOptions};
use crate::sql::Sql;
use crate::vault::{MasterKeys, VaultError, VaultOptions, Vaults};
use crate::worker::{
    self, Admission, BodyMemory, Confirmations, Invoker, Limits, Modules, Workers,
};

/// Loaded modules that are kept in memory.
pub(super) const LOADED_MODULES_MAX: usize = 512;

/// Functions that other functions may call at once on the smallest node.
const CALLED_MIN: usize = 16;

/// Most instances that serve one client each. Each takes 4 GiB of the address space.
const CONVERSATIONS_MAX: usize = 4_096;

/// Instances besides those of calls, for making snapshots.
const WITHOUT_MEMORY: usize = 16;

/// How long a node that starts tries to create the cluster's keys, and the pause between two tries.
const KEYS_TIMEOUT: Duration = Duration::from_secs(30);
const KEYS_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Metrics of the platform.
pub(super) struct Metrics {
    pub(super) deploys: Counters,
    pub(super) rewrapped: IntCounter,
    pub(super) prefetched: Counters,
    pub(super) visible_seconds: Histogram,
    pub(super) visible_late: IntCounter,
}

impl Metrics {
    fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let metrics = Self {
            deploys: Counters::register(
                registry,
                "orama_deploys_total",
                "Deploys that ended, by result.",
                &[("result", &["ok", "refused", "failed"])],
            )?,
            rewrapped: IntCounter::new(
                "orama_keys_rewrapped_total",
                "Keys re-wrapped under another master key.",
            )?,
            prefetched: Counters::register(
                registry,
                "orama_modules_prefetched_total",
                "Modules got before anybody asked for them, by result.",
                &[("result", &["loaded", "stored", "failed"])],
            )?,
            visible_seconds: Histogram::with_opts(
                HistogramOpts::new(
                    "orama_change_visible_seconds",
                    "Time from a change being applied here to its being applied on all linked members.",
                )
                .buckets(vec![0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.3]),
            )?,
            visible_late: IntCounter::new(
                "orama_change_visible_late_total",
                "Members that did not apply a change in time and were not waited for.",
            )?,
        };
        registry.register(Box::new(metrics.rewrapped.clone()))?;
        registry.register(Box::new(metrics.visible_seconds.clone()))?;
        registry.register(Box::new(metrics.visible_late.clone()))?;
        Ok(metrics)
    }
}

impl From<prometheus::Error> for StartError {
    fn from(error: prometheus::Error) -> Self {
        Self::Other(format!("metrics: {error}"))
    }
}

pub(super) async fn start(
    options: PlatformOptions,
    cluster: Cluster,
    blobs: BlobStore,
    journal_store: JournalStore,
    registry: &Registry,
) -> Result<Platform, StartError> {
    let meta = cluster.meta().clone();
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
    let credentials = Credentials::new(&keys, options.admin_token).map_err(StartError::Other)?;
    let credentials = Arc::new(credentials);
    drop(keys);

    let vaults = Vaults::start(masters, VaultOptions::default(), thread()?, registry)?;
    let sql = Sql::new(
        cluster.data().clone(),
        meta.clone(),
        options.database_max_bytes,
        registry,
    )?;
    let cpu = Cpu::new(options.cpu, registry)?;
    let router = Router::new(&cluster, &cpu, registry)?;
    let places = options.max_running_per_namespace.min(options.max_running);
    let events = Events::new(&cluster, &sql, &router, places, registry)?;
    let egress = Egress::new(options.egress_allow);
    let members = meta.clone();
    let outbound = Outbound::new(egress, Arc::new(move || members.topology()), registry)?;
    let outbound = Arc::new(outbound);
    let push = Arc::new(Push {
        meta: meta.clone(),
        vaults: vaults.clone(),
        sql: sql.clone(),
        sender: Sender::new(Arc::clone(&outbound), options.push.receipt_delay, registry)?,
        defaults: options.push,
    });
    let cache = Cache::new(cluster.live().clone(), sql.clone(), registry)?;
    let files = Files::open(&options.files_dir, cluster.clone());
    let files = files.map_err(|error| {
        let dir = options.files_dir.display();
        StartError::Other(format!("the files in {dir} cannot be used: {error}"))
    })?;
    let uses = Arc::new(Uses::default());
    let signing = Arc::clone(&credentials);
    let storage = Storage::new(
        files,
        cluster.clone(),
        sql.clone(),
        Arc::clone(&uses),
        Box::new(move |text| signing.now().hash(text)),
        options.storage_max_bytes,
        registry,
    )?;
    let clients = Clients::new(cluster.clone(), sql.clone(), registry)?;
    let services = HostServices {
        clients: Arc::new(clients.clone()),
        files: Arc::new(storage.clone()),
        cache: Arc::new(cache.clone()),
        secrets: Arc::new(NodeSecrets {
            meta: meta.clone(),
            vaults: vaults.clone(),
            uses: Arc::clone(&uses),
        }),
        sql: Arc::new(sql.clone()),
        messages: Arc::new(events.clone()),
        functions: Arc::new(events.clone()),
        outbound: Arc::clone(&outbound),
        push: push.clone(),
        people: Arc::new(NodePeople {
            credentials: Arc::clone(&credentials),
            meta: meta.clone(),
            passwords: Passwords::default(),
        }),
    };
    let host_for_tests = HostForTests::of(&services);
    let host_functions = hostfn::table(services);
    let memory = usize::try_from(options.memory).unwrap_or(usize::MAX);
    let budget = MemoryBudget::register(memory, registry)?;
    let runtime = Runtime::new(
        RuntimeOptions {
            compiled_dir: options.compiled_dir.clone(),
            compiler: options.compiler.clone(),
            max_instances: instances(options.max_running, memory),
            warm_memory: usize::try_from(options.warm_memory).unwrap_or(usize::MAX),
            max_loaded_modules: LOADED_MODULES_MAX,
            memory: Arc::clone(&budget),
        },
        host_functions,
        registry,
    )?;
    let journal_options = JournalOptions {
        keep_for: options.logs_kept,
        ..JournalOptions::default()
    };
    let journal = match cluster.is_worker() {
        true => Journal::of_worker(cluster.clone(), uses, journal_options, thread()?, registry)?,
        false => {
            let store = journal_store.clone();
            Journal::start(store, uses, journal_options, thread()?, registry)?
        }
    };
    let gather = Arc::new(Gather::new(journal.clone(), journal_store.clone()));
    gather.serve(&cluster);
    let blobs = BlobNet::start(blobs, cluster.clone(), registry)?;
    let pages = crate::pages::PageCache::new(blobs.clone(), &budget, registry)?;
    let modules = Arc::new(Modules::new(runtime.clone(), blobs.clone()));
    let metrics = Arc::new(worker::Metrics::register(registry)?);
    let limits = Limits {
        running: options.max_running,
        per_namespace: options.max_running_per_namespace,
        queued_per_namespace: options.max_queued_per_namespace,
        wait: options.max_queue_wait,
    };
    let invoker = Arc::new(Invoker {
        catalog: Arc::new(meta.clone()),
        confirmations: Confirmations::register(registry)?,
        runtime: runtime.clone(),
        modules: Arc::clone(&modules),
        admission: Admission::new(limits, Arc::clone(&budget), Arc::clone(&metrics)),
        bodies: Arc::new(BodyMemory::register(
            "requests",
            options.body_memory_bytes,
            &budget,
            registry,
        )?),
        cpu,
        workers: Workers::new(),
        journal: journal.clone(),
        metrics,
        router: router.clone(),
    });
    // A worker loads nothing in advance.
    let warm = watch::Sender::new(cluster.is_worker());
    let inner = Arc::new(Inner {
        cluster,
        meta,
        blobs,
        journal,
        journal_store,
        gather,
        visible: visible::LateMembers::default(),
        runtime,
        modules,
        vaults,
        sql,
        cache,
        storage,
        pages,
        clients,
        issuer_keys: IssuerKeys::new(Arc::clone(&outbound)),
        outbound,
        push,
        credentials,
        host_for_tests,
        invoker,
        router,
        events,
        deploys: Semaphore::new(DEPLOYS_AT_ONCE),
        deploying: KeyedSemaphore::new(1),
        rotation: Semaphore::new(1),
        metrics: Metrics::register(registry)?,
        warm,
        upkeep: parking_lot::Mutex::new(Vec::new()),
    });
    visible::serve(&inner, &inner.cluster);
    prepare::serve(&inner, &inner.cluster);
    // This comes last, because other nodes send invocations from now on.
    inner
        .router
        .start(&inner.invoker)
        .map_err(|error| StartError::Other(format!("a thread cannot be started: {error}")))?;
    upkeep::start(&inner);
    let status = inner.master_key_status(0);
    log_master_keys(&status.active, &status.wrapped_by);
    Ok(Platform { inner })
}

/// How many instances may exist at once. There are more than functions may run at once: a function that calls
/// another one does not count as running meanwhile, nor does one that waits for its client. A higher number
/// would only take address space for instances that the memory has no room for.
fn instances(places: usize, memory: usize) -> u32 {
    let called = (places / 2).max(CALLED_MIN);
    let all = places + called + conversations(places);
    let fitting = memory / runtime::GUEST_BYTES + WITHOUT_MEMORY;
    u32::try_from(all.min(fitting)).unwrap_or(u32::MAX)
}

/// How many instances may serve one client each on a node that runs so many functions at once.
pub(super) fn conversations(places: usize) -> usize {
    (places / 2).clamp(CALLED_MIN, CONVERSATIONS_MAX)
}

/// A thread for actors, so that they and the requests do not delay each other.
fn thread() -> Result<actix::Arbiter, StartError> {
    actix::Arbiter::try_new()
        .map_err(|error| StartError::Other(format!("a thread cannot be started: {error}")))
}

fn log_master_keys(active: &str, wrapped_by: &BTreeMap<String, u64>) {
    tracing::info!(active, "master keys open everything that is sealed");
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
                // A leader is being elected, or died with the answer. Making the
                // keys twice is harmless: the first ones stay.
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
