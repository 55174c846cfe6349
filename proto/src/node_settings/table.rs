//! The table of node settings, in the order of `--help`.
//!
//! A row is `name: flag => Type, parser;`, and its doc comment is the help text. It gives the flag, the environment
//! variable, the key in the configuration file, the default, and a field of [`Settings`]. A row without a type needs
//! I/O or a type of the server, so `node/src/config/` parses it.

use std::path::PathBuf;
use std::time::Duration;

use super::Arity::{CommaSeparated, Repeated, Switch};
use super::parsers::*;
use super::{InvalidSetting, LogFormat, Origin, Setting, flag};
use crate::limits::{
    DATA_GROUPS_MAX, INVOKE_BODY_LARGEST_BYTES, INVOKE_BODY_MAX_BYTES, STREAMED_BODY_MAX_BYTES,
};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;

/// The rule for `body_memory_bytes`. The node checks its second half, which involves another setting.
pub const BODY_MEMORY_RULE: &str =
    "must be a size from 1MiB to 64GiB such as 256MiB, and not less than the largest buffered body";

macro_rules! settings {
    ($($(#[doc = $help:literal])+ $name:ident: $flag:expr $(=> $type:ty, $parser:expr)?;)+) => {
        /// All settings.
        pub const SETTINGS: &[Setting] = &[
            $(Setting { name: stringify!($name), description: concat!($($help),+), flag: $flag },)+
        ];

        /// The validated values of the settings that have a type in the table.
        #[derive(Debug, Clone)]
        pub struct Settings {
            $($(pub $name: $type,)?)+
        }

        impl Settings {
            /// Parses the text that `lookup` returns for each name: the configured value, or else the default.
            pub fn parse(lookup: impl Fn(&str) -> Option<String>) -> Result<Self, InvalidSetting> {
                Ok(Self {$($($name: parse_field(stringify!($name), &lookup, $parser)?,)?)+})
            }
        }
    };
}

impl Settings {
    /// The limit of a request body that is held in memory as a whole.
    pub fn buffered_body_max_bytes(&self) -> usize {
        let limit = self.body_max_bytes.unwrap_or(INVOKE_BODY_MAX_BYTES);
        limit.min(INVOKE_BODY_LARGEST_BYTES)
    }

    /// The limit of a request body that is streamed to its function.
    pub fn streamed_body_max_bytes(&self) -> usize {
        self.body_max_bytes.unwrap_or(STREAMED_BODY_MAX_BYTES)
    }
}

fn parse_field<T>(
    name: &'static str,
    lookup: &dyn Fn(&str) -> Option<String>,
    parser: impl Parser<T>,
) -> Result<T, InvalidSetting> {
    parser(lookup(name).as_deref()).map_err(|rule| InvalidSetting { name, rule })
}

settings! {
    /// Display name, unique in the cluster; the node's identity is a key in its data directory
    node_name: flag("NAME").shown_as("host name") => Option<String>, optional(node_name);
    /// Directory for all of the node's data
    data_dir: flag("DIR").default("/var/lib/orama").dev("./.orama")
        .shown_as("{default}, dev: {dev}, in the home directory {dev}/dev") => PathBuf, non_empty;
    /// Listen address of the HTTP gateway; port 0 picks a free port
    http_addr: flag("ADDR").default("0.0.0.0:6001").dev("127.0.0.1:6001");
    /// A second listen address of the HTTP gateway, which rejects the admin API
    public_addr: flag("ADDR").shown_as("none");
    /// Listen address of /metrics, /livez and /readyz; port 0 picks a free port
    metrics_addr: flag("ADDR").default("0.0.0.0:9090").dev("127.0.0.1:6002");
    /// File with the token that shows tenants' names in /metrics to other machines, instead of ORAMA_METRICS_TOKEN
    metrics_token_file: flag("FILE");
    /// Listen address of the web console, or `off`; port 0 picks a free port
    console_addr: flag("ADDR").default("off").dev("127.0.0.1:6100")
        .shown_as("{default}, dev: {dev}, or a free port if that is taken");
    /// PEM certificate chain for serving the gateway and the console over HTTPS; reloaded when it changes
    tls_cert: flag("FILE") => Option<PathBuf>, optional(non_empty);
    /// PEM private key of --tls-cert
    tls_key: flag("FILE") => Option<PathBuf>, optional(non_empty);
    /// Route the host `ns-NAME.DOMAIN` to the namespace NAME
    base_domain: flag("DOMAIN") => Option<String>, optional(domain);
    /// The gateway's URL behind a proxy; the URLs shown for functions and sites take their scheme and port from it
    public_url: flag("URL").shown_as("that of the request") => Option<Origin>, optional(origin);
    /// Remove the Domain attribute from cookies that a site sets, unless it names one of the site's custom domains
    isolate_cookies: flag("BOOL").default("true") => bool, boolean;
    /// How long to keep accepting requests after SIGTERM while /readyz already fails; Ctrl-C skips the delay
    drain_delay: flag("TIME").default("5s").dev("0s") => Duration, up_to_a_day;
    /// Grace period for in-flight requests at shutdown, such as 30s
    drain_timeout: flag("TIME").default("30s") => Duration, up_to_a_day;
    /// Log level or tracing filter
    log: flag("FILTER").default("info").dev("warn").shown_as("{default}; dev: {dev}") => String, non_empty;
    /// Log format: `text` or `json`
    log_format: flag("FORMAT").dev("text").shown_as("text on a terminal, else json; dev: {dev}") => Option<LogFormat>,
        optional(log_format);
    /// Number of threads that serve HTTP and run functions
    http_threads: flag("N").shown_as("one per core") => Option<usize>, optional(number(1, 512));
    /// Concurrency limit: maximum running invocations on this node
    max_running: flag("N").default("2048") => usize, number(1, 16_384);
    /// Concurrency limit per namespace on this node
    max_running_per_namespace: flag("N").default("1024") => usize, number(1, 16_384);
    /// Maximum invocations per namespace that wait for a concurrency slot
    max_queued_per_namespace: flag("N").default("1024") => usize, number(0, 100_000);
    /// How long an invocation may wait for a concurrency slot
    max_queue_wait: flag("TIME").default("10s") => Duration, up_to_a_day;
    /// Longest time of an HTTP request to a function with `long_requests`, or with a streamed body; a function's own
    /// timeout applies if it is longer
    max_request_duration: flag("TIME").default("1h") => Duration, at_least_a_second;
    /// Shed load: return 503 to the heaviest namespaces while HTTP invocations would wait longer than this for a CPU on
    /// every node; 100ms to 60s
    // A busy node that is not overloaded has shorter delays than the minimum.
    shed_above: flag("TIME").default("off") => Option<Duration>,
        unless_off(duration(millis(100)..=secs(60), "must be off, or a duration from 100ms to 60s such as 500ms"));
    /// Close some HTTP keep-alive connections while this node is much busier than a peer, so that the load balancer
    /// moves them
    rebalance_connections: flag("BOOL").default("true") => bool, boolean;
    /// Fetch compiled functions from members instead of compiling them, and as a member, serve them to other nodes
    share_compiled_code: flag("BOOL").default("true") => bool, boolean;
    /// Close an idle HTTP connection after this time, which must be longer than the load balancer's
    keep_alive_timeout: flag("TIME").default("75s") => Duration, at_least_a_second;
    /// Memory limit of this node, in bytes or with KiB, MiB, GiB
    memory_limit: flag("SIZE").shown_as("its container's limit, else the machine's memory") => Option<u64>,
        optional(size(64 * MIB..=TIB, "must be a size from 64MiB to 1024GiB such as 256MiB"));
    /// Memory kept warm from finished invocations for reuse, in bytes or with KiB, MiB, GiB; more memory makes
    /// invocations faster
    warm_memory: flag("SIZE").shown_as("up to a quarter of the memory left after the node and the caches") => Option<u64>,
        optional(size(..=TIB, "must be a size up to 1024GiB such as 1073741824, 512MiB or 2GiB"));
    /// Memory for the caches of all namespaces; a single namespace may use half of it
    cache_memory: flag("SIZE").default("256MiB").shown_as("{default}, or an eighth of the memory limit") => u64,
        size(MIB..=TIB, "must be a size from 1MiB to 1024GiB such as 256MiB");
    /// Maximum HTTP connections per worker thread
    max_connections: flag("N").default("8192") => usize, number(1, 100_000);
    /// Maximum request body size of an invocation, in bytes or with KiB, MiB, GiB; a body that is not streamed is
    /// never larger than 128MiB
    body_max_bytes: flag("SIZE").shown_as("10MiB, or 100MiB if it is streamed") => Option<usize>,
        optional(size(KIB..=TIB, "must be a size from 1KiB to 1024GiB such as 1048576 or 10MiB"));
    /// Total memory for the bodies of all in-flight requests
    body_memory_bytes: flag("SIZE").default("256MiB") => usize, size(MIB..=64 * GIB, BODY_MEMORY_RULE);
    /// File with the master key, instead of ORAMA_MASTER_KEY
    master_key_file: flag("FILE");
    /// File with the admin token, instead of ORAMA_ADMIN_TOKEN
    admin_token_file: flag("FILE");
    /// File with the cluster secret, instead of ORAMA_CLUSTER_SECRET
    cluster_secret_file: flag("FILE");
    /// Bootstrap a new cluster once N nodes without data have found each other; 0 never bootstraps
    bootstrap_expect: flag("N").default("1").shown_as("{default}, with --join: 0") => u32, number(0, 64);
    /// Run as a stateless worker node, which can be added or removed at any time; requires --join
    worker: flag("BOOL").arity(Switch).default("false") => bool, boolean;
    /// The availability zone or data centre of this node; the replicas of a group are spread across zones
    zone: flag("NAME") => Option<String>, optional(location);
    /// The host of this node, if several nodes share a host; replicas are also spread across hosts
    machine: flag("NAME") => Option<String>, optional(location);
    /// On Kubernetes, the StatefulSet of this node's pod; on scale-down, the node hands over its data before it stops
    statefulset: flag("NAME") => Option<String>, optional(non_empty);
    /// Take a Raft snapshot of the metadata every N changes, and of a data group every 20 times N changes
    snapshot_every: flag("N").default("5000") => u64, number(1, 1_000_000);
    /// Number of Raft groups that hold namespace data in a new cluster; `orama cluster data-groups` adds more
    data_groups: flag("N").default("4") => u32, number(1, DATA_GROUPS_MAX as u64);
    /// Replace a node's replicas after it has been unreachable for this long
    replace_after: flag("TIME").default("5m") => Duration, at_least_a_second;
    /// Interval of Raft heartbeats, 150ms to 750ms; election timeouts grow with it. Use the same value on all nodes, at
    /// least 1.5 times the round trip between them
    raft_heartbeat: flag("TIME").default("150ms") => Duration,
        duration(millis(150)..=millis(750), "must be a duration from 150ms to 750ms");
    /// Return 503 to tenants and named operators after this long without a quorum, since they may have been revoked
    // Less than the minimum would reject requests during an ordinary election.
    max_credential_staleness: flag("TIME").default("1m") => Option<Duration>,
        unless_off(duration(secs(5)..secs(DAY + 1), "must be off, or a duration from 5s to 24h such as 1m"));
    /// Erase deleted namespaces and scrubbed rows from this node's files within this time
    erasure_deadline: flag("TIME").default("1h") => Duration, at_least_a_second;
    /// Delete nothing by a jump of the clock, or by the time of an outage, until the new time has held for this long
    clock_settle_time: flag("TIME").default("10m") => Duration, at_least_a_second;
    /// Database size limit per namespace, in bytes or with KiB, MiB, GiB
    // SQLite counts pages of 4 KiB with 32 bits; a new database has a few.
    database_max_bytes: flag("SIZE").default("1GiB") => u64,
        size(64 * KIB..=TIB, "must be a size from 64KiB to 1024GiB such as 1073741824, 512MiB or 2GiB");
    /// Size limit of a namespace's function versions, secrets and triggers, which every node keeps in memory
    metadata_max_bytes: flag("SIZE").default("16MiB") => u64,
        size(64 * KIB..=4096 * MIB, "must be a size from 64KiB to 4GiB such as 16MiB");
    /// How far back a database can be restored, such as 6h or 7d; 0 turns point-in-time recovery off
    database_history_max_age: flag("TIME").default("24h") => Duration,
        duration(..=secs(365 * DAY), "must be 0, or a duration up to 365d such as 6h or 7d");
    /// Size limit of each database's history, not counting three copies of the database; 0 turns point-in-time recovery
    /// off
    database_history_max_bytes: flag("SIZE").shown_as("1GiB, or half of the database if that is more") => Option<u64>,
        optional(zero_or(size(MIB..=TIB, "must be 0, or a size from 1MiB to 1024GiB such as 2GiB")));
    /// File storage quota per namespace, in bytes or with KiB, MiB, GiB
    storage_max_bytes: flag("SIZE").default("10GiB") => u64,
        size(..=1024 * TIB, "must be a size such as 10737418240, 512MiB or 10GiB");
    /// Retention period of function logs, such as 12h or 30d
    logs_max_age: flag("TIME").default("7d") => Duration,
        duration(secs(60)..=secs(3_650 * DAY), "must be a duration from 1m to 3650d such as 12h or 30d");
    /// Size limit of all function logs on this node; the oldest logs of the function with the most logs are deleted
    /// first
    logs_max_bytes: flag("SIZE").default("1GiB") => u64,
        size(MIB..=TIB, "must be a size from 1MiB to 1024GiB such as 512MiB or 2GiB");
    /// Default ntfy server for namespaces that configure none
    push_ntfy_url: flag("URL");
    /// File with the token of the default ntfy server, instead of ORAMA_PUSH_NTFY_TOKEN
    push_ntfy_token_file: flag("FILE");
    /// File with the default Expo access token for namespaces that configure none, instead of ORAMA_PUSH_EXPO_TOKEN
    push_expo_token_file: flag("FILE");
    /// Send Expo notifications to this URL instead of Expo's push API
    push_expo_url: flag("URL");
    /// Listen address for node-to-node traffic; may be repeated; requires ORAMA_CLUSTER_SECRET
    mesh_listen: flag("MULTIADDR").arity(Repeated).default("/ip4/0.0.0.0/tcp/4001").dev("/ip4/127.0.0.1/tcp/4001");
    /// Address to advertise to other nodes, if it differs from the listen address; may be repeated
    mesh_advertise: flag("MULTIADDR").arity(Repeated);
    /// A cluster member to join: a multiaddress such as /ip4/10.0.0.1/tcp/4001, or dns:NAME:PORT; may be repeated
    join: flag("ADDRESS").arity(CommaSeparated);
    /// A network such as 10.1.0.0/16, or a host, that functions may reach besides the public Internet; may be repeated
    egress_allow: flag("NETWORK|HOST").arity(CommaSeparated).shown_as("none, dev: this machine");
    /// An HTTP proxy for the requests of functions, OIDC and push. It must block private addresses, because it resolves
    /// host names itself
    egress_proxy: flag("URL");
    /// File with USER:PASSWORD for the egress proxy, instead of ORAMA_EGRESS_PROXY_AUTH
    egress_proxy_auth_file: flag("FILE");
    /// A domain or a network that is reached without the egress proxy; may be repeated
    egress_no_proxy: flag("NETWORK|DOMAIN").arity(CommaSeparated).shown_as("none");
    /// A port, such as 5432, that TCP sockets of functions may connect to; may be repeated
    egress_tcp_ports: flag("PORT").arity(CommaSeparated).shown_as("none");
    /// The address or network of a reverse proxy whose X-Forwarded-For and X-Forwarded-Proto are believed; may be
    /// repeated
    trusted_proxies: flag("NETWORK").arity(CommaSeparated).shown_as("none");
    /// A host name of the web console, besides localhost and IP addresses; may be repeated
    console_hosts: flag("HOST").arity(CommaSeparated).shown_as("none");
}
