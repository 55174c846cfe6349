//! The settings after all checks.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use orama_actors::outbound::AllowRule;
use orama_actors::push::PushDefaults;
use orama_cli::node_settings::{DevArgs, NodeRunArgs, SettingArgs};
use orama_cluster::{HistoryOptions, LinkOptions};
use orama_proto::limits::{
    BODY_MEMORY_BYTES, DATABASE_MAX_BYTES, INVOKE_BODY_LARGEST_BYTES, INVOKE_BODY_MAX_BYTES, KIB,
    LOGS_KEPT_DAYS, LOGS_MAX_BYTES, MIB, STORAGE_MAX_BYTES,
};
use orama_proto::quantities::{parse_duration, parse_size, whole_number};
use orama_proto::topology::Location;

use super::layers::{FoundValue, Layers};
use super::{
    ADMIN_TOKEN, ConfigError, Environment, MASTER_KEY, Secret, cluster, console, memory, outbound,
    resources, secrets,
};
use crate::gateway::{ConsoleOptions, TrustedProxies};

/// The data directory of a node in production.
const DATA_DIR: &str = "/var/lib/orama";
/// The maximum number of data groups of a cluster.
const DATA_GROUPS_MAX: usize = 256;
/// Load balancers take this long to notice that a node is not ready.
const DRAIN_DELAY: Duration = Duration::from_secs(5);
/// The longest name of a node in characters.
const NODE_NAME_MAX: usize = 64;

/// The command that is run. It decides defaults, and whether secrets are required.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// `orama node run`.
    Node,
    /// `orama dev`.
    Dev,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// A JSON object on each line.
    Json,
}

/// All settings of a node.
#[derive(Debug, Clone)]
pub struct Config {
    pub mode: Mode,
    /// The name that is shown to users.
    pub node_name: String,
    /// The directory for everything that the node stores.
    pub data_dir: PathBuf,
    pub http_addr: SocketAddr,
    /// The address of /metrics, /livez and /readyz.
    pub metrics_addr: SocketAddr,
    /// `None` if the web console is off.
    pub console: Option<ConsoleOptions>,
    /// Hosts `ns-NAME.DOMAIN` select a namespace; lower case.
    pub base_domain: Option<String>,
    /// Whether responses are kept from setting or clearing the cookies of other namespaces.
    pub isolate_cookies: bool,
    pub trusted_proxies: TrustedProxies,
    /// How long clients are still accepted after readiness became false.
    pub drain_delay: Duration,
    /// How long running requests may take to finish at shutdown.
    pub drain_timeout: Duration,
    /// A tracing filter.
    pub log: String,
    /// `None` means that it depends on whether stderr is a terminal.
    pub log_format: Option<LogFormat>,
    /// Threads that serve HTTP and run functions.
    pub workers: usize,
    /// Functions that may run at once.
    pub max_running: usize,
    /// Functions of one namespace that may run at once.
    pub max_running_per_namespace: usize,
    /// Most invocations of one namespace that wait until they may run.
    pub max_queued_per_namespace: usize,
    /// How long an invocation waits until it may run.
    pub max_queue_wait: Duration,
    /// The CPU that the node may use, in cores.
    pub cpu_cores: f64,
    /// The queueing delay above which load is shed.
    pub shed_above: Option<Duration>,
    /// Whether a node that is much busier than a peer closes keep-alive connections.
    pub rebalance_connections: bool,
    /// How long an idle HTTP connection is kept.
    pub keep_alive_timeout: Duration,
    /// Memory that functions, compilers and the bodies of requests share.
    pub memory_budget: u64,
    /// The memory that finished instances may keep resident for the next ones, in bytes.
    pub warm_memory: u64,
    /// The memory for the caches of all namespaces.
    pub cache_memory: u64,
    /// Most HTTP connections of one worker.
    pub max_connections: usize,
    pub body_max_bytes: usize,
    /// The memory that the bodies of all requests may take together.
    pub body_memory_bytes: usize,
    /// The StatefulSet of this node's pod.
    pub statefulset: Option<String>,
    /// The node's zone and machine.
    pub location: Location,
    /// Whether the node holds no data.
    pub worker: bool,
    /// The settings of the mesh; `None` without a cluster secret, when the node stays alone.
    pub links: Option<LinkOptions>,
    /// A snapshot of the metadata is made after this many changes, and of data groups after a multiple of it.
    pub snapshot_every: u64,
    /// How many data groups a new cluster gets.
    pub data_groups: u32,
    /// Whether the operator has set that.
    pub has_data_groups: bool,
    /// The replicas of a member are replaced after it was out of contact for this long.
    pub replace_after: Duration,
    /// The interval of Raft's heartbeats.
    pub raft_heartbeat: Duration,
    /// Tenants' credentials are rejected after this long without a quorum.
    pub max_credential_staleness: Option<Duration>,
    /// How long deleted data may stay in this node's files.
    pub erasure_deadline: Duration,
    /// The maximum size of a namespace's SQL database.
    pub database_max_bytes: u64,
    /// How much history each database keeps for point-in-time recovery.
    pub database_history: HistoryOptions,
    /// The maximum size of all files of a namespace.
    pub storage_max_bytes: u64,
    /// How long the records of invocations are kept.
    pub logs_max_age: Duration,
    /// Bytes of such records that this node keeps.
    pub logs_max_bytes: u64,
    /// Addresses that functions may reach besides the public Internet.
    pub egress_allow: Vec<AllowRule>,
    /// Push services for namespaces that have none of their own.
    pub push: PushDefaults,
    /// The text of the master keys. `None` only in `dev`.
    pub master_key: Option<Secret>,
    /// The token of the administrative API. `None` only in `dev`.
    pub admin_token: Option<Secret>,
}

/// The data directory of `orama node run` with the same settings.
pub fn data_dir(
    flag: Option<String>,
    environment: Environment<'_>,
) -> Result<PathBuf, ConfigError> {
    let flags = SettingArgs {
        data_dir: flag,
        ..SettingArgs::default()
    };
    let found = text(&Layers::new(&flags, environment)?, "data_dir")?;
    Ok(found.unwrap_or_else(|| DATA_DIR.into()).into())
}

impl Config {
    pub fn for_node(args: &NodeRunArgs, environment: Environment<'_>) -> Result<Self, ConfigError> {
        let config = Self::resolve(Mode::Node, &args.settings, environment)?;
        let missing = |variable, recipe| ConfigError::SecretMissing { variable, recipe };
        if config.master_key.is_none() {
            return Err(missing(MASTER_KEY, "openssl rand -base64 32"));
        }
        if config.admin_token.is_none() {
            return Err(missing(ADMIN_TOKEN, "openssl rand -hex 32"));
        }
        Ok(config)
    }

    pub fn for_dev(args: &DevArgs, environment: Environment<'_>) -> Result<Self, ConfigError> {
        Self::resolve(Mode::Dev, &args.settings, environment)
    }

    fn resolve(
        mode: Mode,
        flags: &SettingArgs,
        environment: Environment<'_>,
    ) -> Result<Self, ConfigError> {
        let layers = Layers::new(flags, environment)?;
        let dev = mode == Mode::Dev;
        let drain_timeout = duration(&layers, "drain_timeout", Duration::from_secs(30))?;
        let drain_delay = match mode {
            Mode::Dev => Duration::ZERO,
            // The delay is not longer than the time for running requests.
            Mode::Node => DRAIN_DELAY.min(drain_timeout),
        };
        let body_max_bytes = body_max_bytes(&layers)?;
        let max_running = number(&layers, "max_running", 2048, 1, 16_384)?;
        let shares = memory::layout(&layers)?;
        let config = Self {
            mode,
            node_name: node_name(&layers)?,
            data_dir: text(&layers, "data_dir")?
                .unwrap_or_else(|| if dev { "./.orama" } else { DATA_DIR }.into())
                .into(),
            http_addr: address(
                &layers,
                "http_addr",
                if dev {
                    "127.0.0.1:6001"
                } else {
                    "0.0.0.0:6001"
                },
            )?,
            metrics_addr: address(
                &layers,
                "metrics_addr",
                if dev {
                    "127.0.0.1:6002"
                } else {
                    "0.0.0.0:9090"
                },
            )?,
            console: console::options(&layers, mode)?,
            base_domain: domain(&layers)?,
            isolate_cookies: switch(&layers, "isolate_cookies", false)?,
            trusted_proxies: trusted_proxies(&layers)?,
            drain_delay: duration(&layers, "drain_delay", drain_delay)?,
            drain_timeout,
            log: text(&layers, "log")?.unwrap_or_else(|| if dev { "warn" } else { "info" }.into()),
            log_format: log_format(&layers)?.or(dev.then_some(LogFormat::Text)),
            workers: number(&layers, "workers", cores(), 1, 512)?,
            max_running,
            max_running_per_namespace: number(
                &layers,
                "max_running_per_namespace",
                // On a small node, one namespace may not use everything.
                (max_running - max_running / 4).min(1024),
                1,
                16_384,
            )?,
            max_queued_per_namespace: number(
                &layers,
                "max_queued_per_namespace",
                1024,
                0,
                100_000,
            )?,
            max_queue_wait: duration(&layers, "max_queue_wait", Duration::from_secs(10))?,
            cpu_cores: resources::cpu_cores(),
            shed_above: shed_above(&layers)?,
            rebalance_connections: switch(&layers, "rebalance_connections", true)?,
            keep_alive_timeout: at_least_a_second(&layers, "keep_alive_timeout", 75)?,
            memory_budget: shares.budget,
            warm_memory: shares.warm,
            cache_memory: shares.cache,
            max_connections: number(&layers, "max_connections", 8192, 1, 100_000)?,
            body_max_bytes,
            body_memory_bytes: body_memory_bytes(&layers, body_max_bytes)?,
            statefulset: text(&layers, "statefulset")?,
            location: cluster::location(&layers)?,
            worker: cluster::worker(&layers, environment)?,
            links: cluster::links(&layers, environment, mode)?,
            snapshot_every: number(&layers, "snapshot_every", 5_000, 1, 1_000_000)? as u64,
            // At most 256, so the cast keeps the number.
            data_groups: number(&layers, "data_groups", 4, 1, DATA_GROUPS_MAX)? as u32,
            has_data_groups: layers.find("data_groups").is_some(),
            replace_after: at_least_a_second(&layers, "replace_after", 300)?,
            raft_heartbeat: cluster::raft_heartbeat(&layers)?,
            max_credential_staleness: cluster::max_credential_staleness(&layers)?,
            erasure_deadline: at_least_a_second(&layers, "erasure_deadline", 3600)?,
            database_max_bytes: database_max_bytes(&layers)?,
            database_history: database_history(&layers)?,
            storage_max_bytes: storage_max_bytes(&layers)?,
            logs_max_age: logs_max_age(&layers)?,
            logs_max_bytes: logs_max_bytes(&layers)?,
            egress_allow: outbound::egress_allow(&layers, mode)?,
            push: outbound::push(&layers, environment)?,
            master_key: secrets::find(&layers, environment, MASTER_KEY, "master_key_file")?,
            admin_token: secrets::find(&layers, environment, ADMIN_TOKEN, "admin_token_file")?,
        };
        if let Some(Err(problem)) = config.admin_token.as_ref().map(secrets::check_admin_tokens) {
            return Err(ConfigError::Value {
                origin: ADMIN_TOKEN.into(),
                problem: problem.into(),
            });
        }
        Ok(config)
    }
}

fn text(layers: &Layers<'_>, name: &str) -> Result<Option<String>, ConfigError> {
    match layers.find(name) {
        Some(found) if found.text.trim().is_empty() => Err(found.invalid("must not be empty")),
        found => Ok(found.map(|found| found.text)),
    }
}

pub(super) fn number(
    layers: &Layers<'_>,
    name: &str,
    default: usize,
    low: usize,
    high: usize,
) -> Result<usize, ConfigError> {
    let Some(found) = layers.find(name) else {
        return Ok(default);
    };
    whole_number(&found.text)
        .and_then(|n| usize::try_from(n).ok())
        .filter(|n| (low..=high).contains(n))
        .ok_or_else(|| found.invalid(&format!("must be a whole number from {low} to {high}")))
}

fn duration(layers: &Layers<'_>, name: &str, default: Duration) -> Result<Duration, ConfigError> {
    let Some(found) = layers.find(name) else {
        return Ok(default);
    };
    parse_duration(&found.text)
        .filter(|d| *d <= Duration::from_secs(24 * 3600))
        .ok_or_else(|| {
            found.invalid("must be a duration of at most 24h such as 500ms, 30s, 2m or 1h")
        })
}

pub(super) fn switch(layers: &Layers<'_>, name: &str, default: bool) -> Result<bool, ConfigError> {
    layers.find(name).map_or(Ok(default), |found| {
        let value = found.text.parse();
        value.map_err(|_| found.invalid("must be true or false"))
    })
}

fn shed_above(layers: &Layers<'_>) -> Result<Option<Duration>, ConfigError> {
    let Some(found) = layers
        .find("shed_above")
        .filter(|found| found.text != "off")
    else {
        return Ok(None);
    };
    // A busy node that is not overloaded has shorter delays than this.
    parse_duration(&found.text)
        .filter(|delay| (Duration::from_millis(100)..=Duration::from_secs(60)).contains(delay))
        .map(Some)
        .ok_or_else(|| found.invalid("must be off, or a duration from 100ms to 60s such as 500ms"))
}

fn at_least_a_second(
    layers: &Layers<'_>,
    name: &'static str,
    default_secs: u64,
) -> Result<Duration, ConfigError> {
    let time = duration(layers, name, Duration::from_secs(default_secs))?;
    match layers.find(name) {
        // A shorter time would be over before an election is.
        Some(found) if time < Duration::from_secs(1) => Err(found.invalid("must be at least 1s")),
        _ => Ok(time),
    }
}

fn body_max_bytes(layers: &Layers<'_>) -> Result<usize, ConfigError> {
    let Some(found) = layers.find("body_max_bytes") else {
        return Ok(INVOKE_BODY_MAX_BYTES);
    };
    parse_size(&found.text)
        .and_then(|bytes| usize::try_from(bytes).ok())
        .filter(|bytes| (KIB..=INVOKE_BODY_LARGEST_BYTES).contains(bytes))
        .ok_or_else(|| found.invalid("must be a size from 1KiB to 128MiB such as 1048576 or 10MiB"))
}

fn body_memory_bytes(layers: &Layers<'_>, largest: usize) -> Result<usize, ConfigError> {
    let Some(found) = layers.find("body_memory_bytes") else {
        return Ok(BODY_MEMORY_BYTES);
    };
    parse_size(&found.text)
        .and_then(|bytes| usize::try_from(bytes).ok())
        .filter(|bytes| (largest.max(MIB)..=64 * 1024 * MIB).contains(bytes))
        .ok_or_else(|| {
            found.invalid(
                "must be a size from 1MiB to 64GiB such as 256MiB, and not less than the largest body",
            )
        })
}

fn database_max_bytes(layers: &Layers<'_>) -> Result<u64, ConfigError> {
    let Some(found) = layers.find("database_max_bytes") else {
        return Ok(DATABASE_MAX_BYTES as u64);
    };
    // SQLite counts pages of 4 KiB with 32 bits; a new database has a few.
    parse_size(&found.text)
        .filter(|bytes| (64 << 10..=1 << 40).contains(bytes))
        .ok_or_else(|| {
            found.invalid("must be a size from 64KiB to 1024GiB such as 1073741824, 512MiB or 2GiB")
        })
}

fn storage_max_bytes(layers: &Layers<'_>) -> Result<u64, ConfigError> {
    let Some(found) = layers.find("storage_max_bytes") else {
        return Ok(STORAGE_MAX_BYTES);
    };
    parse_size(&found.text)
        .filter(|bytes| *bytes <= 1 << 50)
        .ok_or_else(|| found.invalid("must be a size such as 10737418240, 512MiB or 10GiB"))
}

fn database_history(layers: &Layers<'_>) -> Result<HistoryOptions, ConfigError> {
    let mut options = HistoryOptions::default();
    if let Some(found) = layers.find("database_history_max_age") {
        let off = (found.text == "0").then_some(Duration::ZERO);
        options.max_age = off
            .or_else(|| parse_duration(&found.text))
            .filter(|age| *age <= Duration::from_secs(365 * 86_400))
            .ok_or_else(|| found.invalid("must be 0, or a duration up to 365d such as 6h or 7d"))?;
    }
    if let Some(found) = layers.find("database_history_max_bytes") {
        options.max_bytes = parse_size(&found.text)
            .filter(|bytes| *bytes == 0 || (1 << 20..=1 << 40).contains(bytes))
            .ok_or_else(|| {
                found.invalid("must be 0, or a size from 1MiB to 1024GiB such as 2GiB")
            })?;
    }
    Ok(options)
}

fn logs_max_age(layers: &Layers<'_>) -> Result<Duration, ConfigError> {
    let day = Duration::from_secs(86_400);
    let Some(found) = layers.find("logs_max_age") else {
        return Ok(day * LOGS_KEPT_DAYS);
    };
    parse_duration(&found.text)
        .filter(|age| (Duration::from_secs(60)..=day * 3_650).contains(age))
        .ok_or_else(|| found.invalid("must be a duration from 1m to 3650d such as 12h or 30d"))
}

fn logs_max_bytes(layers: &Layers<'_>) -> Result<u64, ConfigError> {
    let Some(found) = layers.find("logs_max_bytes") else {
        return Ok(LOGS_MAX_BYTES);
    };
    parse_size(&found.text)
        .filter(|bytes| (1 << 20..=1 << 40).contains(bytes))
        .ok_or_else(|| found.invalid("must be a size from 1MiB to 1024GiB such as 512MiB or 2GiB"))
}

fn node_name(layers: &Layers<'_>) -> Result<String, ConfigError> {
    let Some(found) = layers.find("node_name") else {
        return Ok(host_name());
    };
    if !is_node_name(&found.text) {
        return Err(found.invalid(
            "must have 1 to 64 letters, digits, dots, hyphens and underscores, and not look like a node's id",
        ));
    }
    Ok(found.text)
}

/// Names are used in URLs and tables, and wherever an id may be used.
fn is_node_name(name: &str) -> bool {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b".-_".contains(&b);
    let an_id = name.len() == 16 && name.bytes().all(|b| b.is_ascii_hexdigit());
    (1..=NODE_NAME_MAX).contains(&name.len())
        && name.bytes().all(plain)
        && !name.bytes().all(|b| b == b'.')
        && !an_id
}

pub(super) fn address(
    layers: &Layers<'_>,
    name: &str,
    default: &str,
) -> Result<SocketAddr, ConfigError> {
    let found = layers.find(name).unwrap_or_else(|| FoundValue {
        text: default.to_owned(),
        origin: format!("default of --{}", name.replace('_', "-")),
    });
    // `:6001` is what users write for every address, of both families.
    let text = match found.text.strip_prefix(':') {
        Some(port) if has_ipv6() => format!("[::]:{port}"),
        Some(port) => format!("0.0.0.0:{port}"),
        None => found.text.clone(),
    };
    text.parse()
        .ok()
        .or_else(|| text.to_socket_addrs().ok()?.next())
        .ok_or_else(|| found.invalid("must be an address with a port, such as 127.0.0.1:6001"))
}

/// Whether this machine's kernel supports IPv6. A socket on `[::]` then accepts IPv4 as well.
pub(super) fn has_ipv6() -> bool {
    std::net::UdpSocket::bind((std::net::Ipv6Addr::UNSPECIFIED, 0)).is_ok()
}

fn trusted_proxies(layers: &Layers<'_>) -> Result<TrustedProxies, ConfigError> {
    let Some(FoundValue { text, origin }) = layers.find("trusted_proxies") else {
        return Ok(TrustedProxies::default());
    };
    TrustedProxies::parse(&text).map_err(|problem| ConfigError::Value { origin, problem })
}

fn domain(layers: &Layers<'_>) -> Result<Option<String>, ConfigError> {
    let Some(found) = layers.find("base_domain") else {
        return Ok(None);
    };
    let invalid = || found.invalid("must be a domain name such as example.com");
    domain_name(&found.text).ok_or_else(invalid).map(Some)
}

/// The name in lower case, if it is valid.
pub(super) fn domain_name(text: &str) -> Option<String> {
    let domain = text.trim().trim_matches('.').to_ascii_lowercase();
    let plain = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'.';
    ((1..=253).contains(&domain.len()) && domain.bytes().all(plain)).then_some(domain)
}

fn log_format(layers: &Layers<'_>) -> Result<Option<LogFormat>, ConfigError> {
    let Some(found) = layers.find("log_format") else {
        return Ok(None);
    };
    match found.text.as_str() {
        "text" => Ok(Some(LogFormat::Text)),
        "json" => Ok(Some(LogFormat::Json)),
        _ => Err(found.invalid("must be text or json")),
    }
}

fn host_name() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname")
        .ok()
        .map(|name| name.trim().to_owned())
        .filter(|name| is_node_name(name))
        .unwrap_or_else(|| "orama".into())
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, |n| n.get().min(512))
}
