//! Builds a node's configuration: the parsed settings table, plus the values that need I/O or several settings.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

use orama_actors::outbound::{AllowRule, Proxy};
use orama_actors::push::PushDefaults;
use orama_cluster::LinkOptions;
use orama_proto::node_settings::{
    BODY_MEMORY_RULE, Flags, Mode, Setting, Settings, is_node_name, non_empty,
};

use super::layers::{FoundValue, Layers};
use super::memory::{self, MemoryLayout};
use super::{
    ADMIN_TOKEN, ConfigError, Environment, MASTER_KEY, Secret, cluster, console, outbound,
    resources, secrets,
};
use crate::gateway::{ConsoleOptions, TrustedProxies};

/// The validated configuration of a node.
#[derive(Debug, Clone)]
pub struct Config {
    pub mode: Mode,
    /// Whether another `orama` process has started this development node.
    pub is_child: bool,
    /// `--site-port` of `orama dev`.
    pub site_port: Option<u16>,
    /// The values that the settings table parses. A new setting usually needs no other field.
    pub settings: Settings,
    /// The name that is shown to users.
    pub node_name: String,
    pub http_addr: SocketAddr,
    pub public_addr: Option<SocketAddr>,
    /// The address of /metrics, /livez and /readyz.
    pub metrics_addr: SocketAddr,
    /// `None` if the web console is off.
    pub console: Option<ConsoleOptions>,
    pub trusted_proxies: TrustedProxies,
    /// Threads that serve HTTP and run functions.
    pub workers: usize,
    /// The CPU that the node may use, in cores.
    pub cpu_cores: f64,
    pub memory: MemoryLayout,
    /// The settings of the mesh; `None` without a cluster secret, when the node runs standalone.
    pub links: Option<LinkOptions>,
    /// Whether the operator has set `data_groups`.
    pub has_data_groups: bool,
    /// Addresses that functions may reach besides the public Internet.
    pub egress_allow: Vec<AllowRule>,
    pub egress_proxy: Option<Proxy>,
    pub egress_tcp_ports: Vec<u16>,
    /// Push services for namespaces that have none of their own.
    pub push: PushDefaults,
    /// The text of the master keys. `None` only in `dev`.
    pub master_key: Option<Secret>,
    /// The token of the administrative API. `None` only in `dev`.
    pub admin_token: Option<Secret>,
    /// Shows tenants' names in the metrics to other machines.
    pub metrics_token: Option<Secret>,
}

/// The data directory of `orama node run` with the same settings.
pub fn data_dir(
    flag: Option<String>,
    environment: Environment<'_>,
) -> Result<PathBuf, ConfigError> {
    let mut flags = Flags::default();
    if let Some((setting, dir)) = Setting::find("data_dir").zip(flag) {
        flags.add(setting, &dir);
    }
    let layers = Layers::new(Mode::Node, &flags, environment)?;
    non_empty(layers.value("data_dir").as_deref()).map_err(|rule| layers.invalid("data_dir", &rule))
}

impl Config {
    pub fn for_node(flags: &Flags, environment: Environment<'_>) -> Result<Self, ConfigError> {
        let config = Self::resolve(Mode::Node, flags, environment)?;
        let missing = |variable, recipe| ConfigError::SecretMissing { variable, recipe };
        if config.master_key.is_none() {
            return Err(missing(MASTER_KEY, "openssl rand -base64 32"));
        }
        if config.admin_token.is_none() {
            return Err(missing(ADMIN_TOKEN, "openssl rand -hex 32"));
        }
        Ok(config)
    }

    pub fn for_dev(flags: &Flags, environment: Environment<'_>) -> Result<Self, ConfigError> {
        Self::resolve(Mode::Dev, flags, environment)
    }

    fn resolve(
        mode: Mode,
        flags: &Flags,
        environment: Environment<'_>,
    ) -> Result<Self, ConfigError> {
        let layers = Layers::new(mode, flags, environment)?;
        let settings = parse_settings(&layers)?;
        if settings.worker {
            cluster::check_worker(&layers, environment)?;
        }
        let config = Self {
            mode,
            is_child: false,
            site_port: None,
            node_name: settings.node_name.clone().unwrap_or_else(host_name),
            http_addr: address(&layers, "http_addr")?,
            public_addr: layers
                .is_set("public_addr")
                .then(|| address(&layers, "public_addr"))
                .transpose()?,
            metrics_addr: address(&layers, "metrics_addr")?,
            console: console::options(&layers)?,
            trusted_proxies: trusted_proxies(&layers)?,
            workers: settings.http_threads.unwrap_or_else(cores),
            cpu_cores: resources::cpu_cores(),
            memory: memory::layout(&settings, layers.is_set("cache_memory")),
            links: cluster::links(&layers, environment, settings.bootstrap_expect)?,
            has_data_groups: layers.is_set("data_groups"),
            egress_allow: outbound::egress_allow(&layers, mode)?,
            egress_proxy: outbound::proxy(&layers, environment)?,
            egress_tcp_ports: outbound::tcp_ports(&layers)?,
            push: outbound::push(&layers, environment)?,
            master_key: secrets::find(&layers, environment, MASTER_KEY, "master_key_file")?,
            admin_token: secrets::find(&layers, environment, ADMIN_TOKEN, "admin_token_file")?,
            metrics_token: secrets::find(
                &layers,
                environment,
                "ORAMA_METRICS_TOKEN",
                "metrics_token_file",
            )?,
            settings,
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

/// Parses the settings table, and applies the rules that involve several settings.
fn parse_settings(layers: &Layers<'_>) -> Result<Settings, ConfigError> {
    let mut settings = Settings::parse(|name| layers.value(name))
        .map_err(|error| layers.invalid(error.name, &error.rule))?;
    if settings.body_memory_bytes < settings.buffered_body_max_bytes() {
        return Err(layers.invalid("body_memory_bytes", BODY_MEMORY_RULE));
    }
    if settings.tls_cert.is_some() != settings.tls_key.is_some() {
        return Err(ConfigError::Value {
            origin: "--tls-cert and --tls-key".into(),
            problem: "must be set together".into(),
        });
    }
    // Load balancers need the delay to notice a failing probe, but by default it does not exceed the drain timeout.
    if !layers.is_set("drain_delay") {
        settings.drain_delay = settings.drain_delay.min(settings.drain_timeout);
    }
    // By default, one namespace gets at most three quarters of the concurrency slots, even on a small node.
    if !layers.is_set("max_running_per_namespace") {
        let share = settings.max_running - settings.max_running / 4;
        settings.max_running_per_namespace = settings.max_running_per_namespace.min(share);
    }
    if !layers.is_set("bootstrap_expect") && layers.is_set("join") {
        settings.bootstrap_expect = 0;
    }
    Ok(settings)
}

pub(super) fn address(layers: &Layers<'_>, name: &str) -> Result<SocketAddr, ConfigError> {
    let found = layers.find_or_default(name);
    // `:6001` means all IPv4 and IPv6 addresses.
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
