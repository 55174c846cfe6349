//! The lowest layer of a starting platform: keys, stores, budgets and links that several features share.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::{BlobNet, BlobStore, Cluster, MetaStore, ProposeError};
use orama_proto::RequestId;
use orama_proto::command::MetaCommand;
use prometheus::Registry;

use super::{PlatformOptions, StartError};
use crate::admin::master_keys;
use crate::admission::cpu::Cpu;
use crate::admission::quotas::Quotas;
use crate::auth::credentials::Credentials;
use crate::auth::identity::PlatformKeys;
use crate::budget::MemoryBudget;
use crate::database::Sql;
use crate::instrumentation::metering::Metering;
use crate::instrumentation::telemetry::Telemetry;
use crate::invoke::BodyMemory;
use crate::invoke::router::Router;
use crate::last_uses::LastUses;
use crate::metadata::Metadata;
use crate::metadata::memory::MetadataMemory;
use crate::outbound::{Egress, Outbound};
use crate::secrets::MasterKeys;
use crate::secrets::vault::{VaultError, VaultOptions, Vaults};

/// How long a node that starts tries to create the cluster's keys, and the pause between two tries.
const KEYS_TIMEOUT: Duration = Duration::from_secs(30);
const KEYS_RETRY_DELAY: Duration = Duration::from_millis(200);

pub(super) struct Base {
    pub(super) cluster: Cluster,
    pub(super) meta: Metadata,
    pub(super) metering: Metering,
    pub(super) credentials: Arc<Credentials>,
    pub(super) vaults: Vaults,
    pub(super) sql: Sql,
    pub(super) telemetry: Telemetry,
    pub(super) quotas: Quotas,
    pub(super) cpu: Arc<Cpu>,
    pub(super) router: Router,
    pub(super) outbound: Arc<Outbound>,
    pub(super) uses: Arc<LastUses>,
    pub(super) budget: Arc<MemoryBudget>,
    pub(super) metadata_memory: MetadataMemory,
    pub(super) blobs: BlobNet,
    pub(super) bodies: Arc<BodyMemory>,
}

impl Base {
    pub(super) async fn start(
        options: &PlatformOptions,
        cluster: Cluster,
        blobs: BlobStore,
        registry: &Registry,
    ) -> Result<Self, StartError> {
        let metering = Metering::new(&cluster, registry)?;
        let meta = Metadata::new(&cluster, registry)?;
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
            options.admin_token.clone(),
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
        let telemetry = Telemetry::start(options.telemetry.clone(), cluster.name(), registry)?;
        let quotas = Quotas::new(cluster.meta().clone(), registry)?;
        let cpu = Cpu::new(options.cpu, metering.clone(), registry)?;
        let router = Router::new(&cluster, &cpu, registry)?;
        let egress =
            Egress::new(options.egress_allow.clone()).with_proxy(options.egress_proxy.clone());
        let members = cluster.meta().clone();
        let outbound = Outbound::new(egress, Arc::new(move || members.topology()), registry)?;
        let outbound = Arc::new(outbound);
        let uses = Arc::new(LastUses::default());
        let memory = usize::try_from(options.memory).unwrap_or(usize::MAX);
        let budget = MemoryBudget::register(memory, registry)?;
        let metadata_memory =
            MetadataMemory::new(&meta, &budget, options.metadata_max_bytes, registry)?;
        let blobs = BlobNet::start(blobs, cluster.clone(), registry)?;
        let bodies =
            BodyMemory::register("requests", options.body_memory_bytes, &budget, registry)?;
        let bodies = Arc::new(bodies);
        Ok(Self {
            cluster,
            meta,
            metering,
            credentials,
            vaults,
            sql,
            telemetry,
            quotas,
            cpu,
            router,
            outbound,
            uses,
            budget,
            metadata_memory,
            blobs,
            bodies,
        })
    }
}

/// Starts a dedicated thread for actors, so that they do not compete with request handling.
pub(super) fn thread() -> Result<actix::Arbiter, StartError> {
    actix::Arbiter::try_new()
        .map_err(|error| StartError::Other(format!("a thread cannot be started: {error}")))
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
