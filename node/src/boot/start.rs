//! Starts the components of a node, in dependency order.

use std::sync::Arc;
use std::time::Instant;

use anyhow::Context;
use orama_actors::Platform;
use orama_actors::secrets::MasterKeys;
use orama_cluster::{BlobStore, Cluster, ClusterError, DataDir, JournalStore};
use orama_proto::Namespace;
use prometheus::Registry;
use tokio::sync::watch;

use super::announce::announcement;
use super::failure::{self, FailureWatch};
use super::options::{cluster_options, platform_options, tcp_ports};
use super::scale_down::Pod;
use super::watch::Watched;
use super::{dev, pod_names, without_source};
use crate::config::{ADMIN_TOKEN, Config, MASTER_KEY, Mode};
use crate::gateway::health::Health;
use crate::gateway::{self, Gateway, GatewayOptions, NodeFacts, Reload, SignIn, Tls};
use crate::metrics::{self, MetricsServer};

/// The components of a started node.
pub(super) struct Running {
    pub(super) started_at: Instant,
    /// Printed to stdout once the node is ready.
    pub(super) announcement: String,
    /// Becomes true when the node was removed from its cluster.
    pub(super) removed: watch::Receiver<bool>,
    pub(super) platform: Platform,
    pub(super) gateway: Gateway,
    pub(super) metrics: MetricsServer,
    pub(super) health: Health,
    pub(super) failure: FailureWatch,
    /// Holds the lock until everything has stopped.
    pub(super) _dir: DataDir,
    /// Removes the node's environment from the CLI when it is dropped.
    pub(super) development: Option<dev::Development>,
}

pub(super) async fn start(
    mut config: Config,
    watched: Option<Watched>,
    pod: Option<&Pod>,
) -> anyhow::Result<Running> {
    let started_at = Instant::now();
    let health = Health::starting();
    let registry = Registry::new();
    let settings = &config.settings;
    let tls_files = settings.tls_cert.clone().zip(settings.tls_key.clone());
    let tls = Tls::start(tls_files, &registry).map_err(without_source)?;
    if pod.is_some() {
        DataDir::set_aside_if_left(&config.settings.data_dir).map_err(without_source)?;
    }
    let dir = if config.settings.worker {
        DataDir::open_for_worker(&config.settings.data_dir)
    } else {
        DataDir::open(&config.settings.data_dir)
    };
    let dir = dir.map_err(without_source)?;
    super::clock::start(dir.path(), settings.clock_settle_time)
        .context("cannot start the thread that watches the clock")?;
    let addr = config.metrics_addr;
    let base_domain = settings.base_domain.clone();
    let names = metrics::TenantNames::new(config.metrics_token.take(), config.master_key.as_ref());
    let metrics = metrics::start(
        addr,
        base_domain,
        names,
        health.clone(),
        &registry,
        dir.path(),
    )
    .map_err(without_source)?;
    if config.mode == Mode::Dev {
        dev::fill_secrets(&mut config, dir.path())?;
    }
    let master_key = config.master_key.take().context(MASTER_KEY)?;
    let admin_token = config.admin_token.take().context(ADMIN_TOKEN)?;
    let master_keys = MasterKeys::parse(master_key.expose()).map_err(without_source)?;
    drop(master_key);

    health.set_waiting("it is waiting for its Kubernetes DNS name");
    pod_names::prepare(&mut config, &metrics).await;
    let tcp_ports = tcp_ports(&config, &metrics);
    let options = cluster_options(&mut config);
    if options.links.is_some() {
        health.set_waiting("it is looking for its cluster or waiting for a quorum");
    }
    let cluster = Cluster::start(&dir, options, &registry)
        .await
        .map_err(|error| cluster_start_error(error, pod, config.settings.worker))?;
    let failure = FailureWatch::start(cluster.clone(), health.clone());
    health.set_waiting("it is opening its storage");
    let topology = cluster.topology();
    let group_counts = [topology.hashed_groups(), topology.data_groups];
    if config.has_data_groups && !group_counts.contains(&config.settings.data_groups) {
        tracing::warn!(
            setting = config.settings.data_groups,
            cluster = topology.data_groups,
            "--data-groups applies only to a new cluster; `orama cluster data-groups N` adds groups"
        );
    }
    health.watch_cluster(&cluster);
    let node_id = cluster.node_id();
    let removed = cluster.removed();
    let mesh = cluster.mesh().map(|mesh| mesh.addresses());
    let blobs = BlobStore::open(&dir.blobs(), &registry)
        .with_context(|| format!("blobs in {}", dir.blobs().display()))?;
    let journal = JournalStore::open(&dir.journal(), config.settings.logs_max_bytes)
        .map_err(without_source)?;
    let options = platform_options(
        &mut config,
        &dir,
        master_keys,
        admin_token.expose().clone(),
        tcp_ports,
    );
    let platform = Platform::start(options, cluster, blobs, journal, &registry)
        .await
        .map_err(without_source)?;
    let watched = watched.map(|dir| (dir, Arc::<Reload>::default()));
    let sign_in = Arc::<SignIn>::default();
    let gateway = gateway::start(
        GatewayOptions {
            addr: config.http_addr,
            public_addr: config.public_addr,
            console: config.console.clone(),
            tls,
            sign_in: Arc::clone(&sign_in),
            workers: config.workers,
            max_connections: config.settings.max_connections,
            rebalance_connections: config.settings.rebalance_connections,
            keep_alive: config.settings.keep_alive_timeout,
            base_domain: config.settings.base_domain.clone(),
            public_url: config.settings.public_url.clone(),
            isolate_cookies: config.settings.isolate_cookies,
            trusted_proxies: config.trusted_proxies.clone(),
            body_max_bytes: config.settings.buffered_body_max_bytes(),
            streamed_body_max_bytes: config.settings.streamed_body_max_bytes(),
            drain_timeout: config.settings.drain_timeout,
            reload: watched.as_ref().map(|(_, reload)| Arc::clone(reload)),
            dev_namespace: match config.mode {
                Mode::Node => None,
                Mode::Dev => Some(Namespace::parse(dev::NAMESPACE)?),
            },
            site_port: config.site_port,
            facts: NodeFacts {
                node_id: node_id.to_string(),
                node_name: config.node_name.clone(),
            },
        },
        platform.clone(),
        health.clone(),
        &registry,
    )
    .map_err(without_source)?;
    let development = match config.mode {
        Mode::Node => None,
        Mode::Dev => {
            let access =
                dev::grant_access(&platform, &dir, &gateway, &sign_in, &config, &admin_token)
                    .await?;
            Some(if config.is_child {
                dev::Development::of_child(&access)?
            } else {
                dev::introduce(&access, &[], dir.path(), &admin_token, watched).await?
            })
        }
    };
    let greeting = development
        .as_ref()
        .map_or("", |prepared| &prepared.greeting);
    let console = gateway
        .console
        .map(|addr| format!("console on {}://{addr}\n", gateway.scheme));
    let extra_lines = console.unwrap_or_default() + greeting;
    let url = format!("{}://{}", gateway.scheme, gateway.addr);
    let announcement = announcement(&url, metrics.addr, mesh.as_deref(), &extra_lines);
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        node = %node_id,
        name = config.node_name,
        http = %gateway.addr,
        metrics = %metrics.addr,
        console = gateway.console.map(tracing::field::display),
        mesh = mesh.unwrap_or_default().join(" "),
        data_dir = %dir.path().display(),
        workers = config.workers,
        cpu_cores = config.cpu_cores,
        memory_budget = config.memory.budget,
        "the node has started"
    );
    Ok(Running {
        started_at,
        announcement,
        removed,
        platform,
        gateway,
        metrics,
        health,
        failure,
        _dir: dir,
        development,
    })
}

/// Explains why the node cannot become a member, and completes the departure of a pod that was removed meanwhile.
fn cluster_start_error(error: ClusterError, pod: Option<&Pod>, is_worker: bool) -> anyhow::Error {
    match (&error, pod) {
        (ClusterError::Removed, Some(pod)) => match pod.finish_departure() {
            Ok(true) => anyhow::anyhow!(
                "this node has left its cluster after a scale-down: its next start joins as a new member"
            ),
            Ok(false) => without_source(error),
            Err(error) => without_source(error),
        },
        (ClusterError::Storage(_), _) if is_worker => {
            anyhow::anyhow!("{error}; {}", failure::WORKER_ADVICE)
        }
        _ => without_source(error),
    }
}
