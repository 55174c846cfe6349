//! Turns a node's configuration into the options of its cluster and its platform.

use orama_actors::PlatformOptions;
use orama_actors::admission::cpu::CpuOptions;
use orama_actors::instrumentation::telemetry::TelemetryOptions;
use orama_actors::outbound::TcpPorts;
use orama_actors::runtime::{Compiler, Tuning};
use orama_actors::secrets::MasterKeys;
use orama_cluster::{ClusterOptions, DataDir, HistoryOptions};
use orama_proto::topology::Location;
use zeroize::Zeroizing;

use super::statefulset;
use crate::config::{Config, Mode};
use crate::metrics::MetricsServer;

/// Builds the cluster options from the node's configuration.
pub(super) fn cluster_options(config: &mut Config) -> ClusterOptions {
    // The pods with the lowest ordinals bootstrap the cluster. The others only join, even if they find no peer at
    // first.
    if let (Some(set), Some(links)) = (&config.settings.statefulset, &mut config.links)
        && let Some(ordinal) = statefulset::ordinal(set, &config.node_name)
        && ordinal >= links.bootstrap_expect.into()
    {
        links.bootstrap_expect = 0;
    }
    ClusterOptions {
        name: config.node_name.clone(),
        version: env!("CARGO_PKG_VERSION").into(),
        links: config.links.take(),
        worker: config.settings.worker,
        location: Location {
            zone: config.settings.zone.clone(),
            machine: config.settings.machine.clone(),
        },
        snapshot_every: config.settings.snapshot_every,
        database_history: HistoryOptions {
            max_age: config.settings.database_history_max_age,
            max_bytes: config.settings.database_history_max_bytes,
        },
        data_groups: config.settings.data_groups,
        replace_after: config.settings.replace_after,
        raft_heartbeat: config.settings.raft_heartbeat,
        max_staleness: config.settings.max_credential_staleness,
        erasure_deadline: config.settings.erasure_deadline,
        storage_cache_bytes: usize::try_from(config.memory.storage).unwrap_or(usize::MAX),
        live_bytes: config.memory.cache,
        ..ClusterOptions::default()
    }
}

pub(super) fn tcp_ports(config: &Config, metrics: &MetricsServer) -> TcpPorts {
    let mesh = config
        .links
        .iter()
        .flat_map(|links| &links.listen)
        .filter_map(|address| address.rsplit('/').next()?.parse::<u16>().ok());
    let console = config.console.as_ref().map(|console| console.addr.port());
    TcpPorts {
        allowed: config.egress_tcp_ports.clone(),
        internal: mesh.chain(console).chain([metrics.addr.port()]).collect(),
    }
}

pub(super) fn platform_options(
    config: &mut Config,
    dir: &DataDir,
    master_keys: MasterKeys,
    admin_token: Zeroizing<String>,
    tcp_ports: TcpPorts,
) -> PlatformOptions {
    PlatformOptions {
        node_name: config.node_name.clone(),
        compiled_dir: dir.compiled(),
        files_dir: dir.files(),
        compiler: Compiler::current_binary(match config.mode {
            Mode::Node => Tuning::FastCode,
            Mode::Dev => Tuning::FastCompilation,
        }),
        share_compiled_code: config.settings.share_compiled_code,
        master_keys,
        admin_token,
        max_running: orama_actors::platform::addressable_slots(config.settings.max_running),
        max_running_per_namespace: config.settings.max_running_per_namespace,
        max_queued_per_namespace: config.settings.max_queued_per_namespace,
        max_queue_wait: config.settings.max_queue_wait,
        max_request_duration: config.settings.max_request_duration,
        cpu: CpuOptions {
            cores: config.cpu_cores,
            threads: config.workers,
            shed_above: config.settings.shed_above,
        },
        body_memory_bytes: config.settings.body_memory_bytes,
        memory: config.memory.budget,
        warm_memory: config.memory.warm,
        module_memory: config.memory.modules,
        database_max_bytes: config.settings.database_max_bytes,
        metadata_max_bytes: config.settings.metadata_max_bytes,
        storage_max_bytes: config.settings.storage_max_bytes,
        egress_allow: std::mem::take(&mut config.egress_allow),
        egress_proxy: config.egress_proxy.take(),
        tcp_ports,
        push: std::mem::take(&mut config.push),
        log_retention: config.settings.logs_max_age,
        telemetry: TelemetryOptions::from_environment(&super::environment),
    }
}
