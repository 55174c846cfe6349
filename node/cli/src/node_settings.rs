//! The flags of `orama node run`, `orama node recover` and `orama dev`.
//!
//! Values stay strings here. The node validates them together with environment variables and the configuration file, so
//! that all three sources produce the same error messages.

use std::path::PathBuf;

use clap::Args;

/// Flags of `orama node run`.
#[derive(Debug, Clone, Default, Args)]
pub struct NodeRunArgs {
    #[command(flatten)]
    pub settings: SettingArgs,
}

/// Flags of `orama dev`.
#[derive(Debug, Clone, Default, Args)]
pub struct DevArgs {
    /// Deploy this directory like `orama deploy`, redeploy when a file changes, and live-reload open browser tabs
    #[arg(long, value_name = "DIR")]
    pub watch: Option<PathBuf>,
    #[command(flatten)]
    pub settings: SettingArgs,
}

/// Flags of `orama node recover`.
#[derive(Debug, Clone, Default, Args)]
pub struct NodeRecoverArgs {
    /// Data directory of the node to recover [env: ORAMA_DATA_DIR] [default: /var/lib/orama]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Data directories of other nodes to compare; with --yes, their databases are used where they are more recent
    #[arg(value_name = "DIR")]
    pub others: Vec<PathBuf>,
    /// Perform the recovery. Back up the data directories first
    #[arg(long)]
    pub yes: bool,
    /// Accept the loss of this data group, such as data-2, and all its databases; may be repeated
    #[arg(
        long = "accept-data-loss",
        alias = "lose",
        value_name = "GROUP",
        requires = "yes"
    )]
    pub lose: Vec<String>,
    /// After a recovery: let the node resume deleting data that its metadata does not reference
    #[arg(long, conflicts_with_all = ["yes", "others"])]
    pub finish: bool,
}

macro_rules! setting_args {
    (
        one { $($(#[$meta:meta])* $field:ident,)* }
        many { $($(#[$list_meta:meta])* $list:ident,)* }
    ) => {
        /// One flag for each setting.
        #[derive(Debug, Clone, Default, Args)]
        pub struct SettingArgs {
            /// YAML configuration file; its keys are the flag names in snake_case [env: ORAMA_CONFIG]
            #[arg(long, value_name = "FILE")]
            pub config: Option<PathBuf>,
            $($(#[$meta])* pub $field: Option<String>,)*
            $($(#[$list_meta])* pub $list: Vec<String>,)*
        }

        /// Every setting's name, as it is written in the file.
        pub const SETTINGS: &[&str] = &[$(stringify!($field),)* $(stringify!($list)),*];
        /// Those of them that may be given several times.
        pub const LISTS: &[&str] = &[$(stringify!($list)),*];

        impl SettingArgs {
            /// The flag of this setting, when it was given; of a list, all of them.
            pub fn flag(&self, name: &str) -> Option<String> {
                match name {
                    $(stringify!($field) => self.$field.clone(),)*
                    $(stringify!($list) if !self.$list.is_empty() => Some(self.$list.join(",")),)*
                    _ => None,
                }
            }
            /// Sets a flag as if it had been on the command line. Returns whether the setting exists.
            pub fn give(&mut self, name: &str, value: &str) -> bool {
                match name {
                    $(stringify!($field) => self.$field = Some(value.to_owned()),)*
                    $(stringify!($list) => self.$list.push(value.to_owned()),)*
                    _ => return false,
                }
                true
            }
        }
    };
}

setting_args! {
    one {
        /// Display name, unique in the cluster; the node's identity is a key in its data directory
        /// [env: ORAMA_NODE_NAME] [default: host name]
        #[arg(long, value_name = "NAME")]
        node_name,
        /// Directory for all of the node's data [env: ORAMA_DATA_DIR] [default: /var/lib/orama, dev: ./.orama, in the
        /// home directory ./.orama/dev]
        #[arg(long, value_name = "DIR")]
        data_dir,
        /// Listen address of the HTTP gateway; port 0 picks a free port [env: ORAMA_HTTP_ADDR]
        /// [default: 0.0.0.0:6001, dev: 127.0.0.1:6001]
        #[arg(long, value_name = "ADDR")]
        http_addr,
        /// Listen address of /metrics, /livez and /readyz; port 0 picks a free port [env: ORAMA_METRICS_ADDR]
        /// [default: 0.0.0.0:9090, dev: 127.0.0.1:6002]
        #[arg(long, value_name = "ADDR")]
        metrics_addr,
        /// Listen address of the web console, or `off`; port 0 picks a free port [env: ORAMA_CONSOLE_ADDR]
        /// [default: off, dev: 127.0.0.1:6100, or a free port if that is taken]
        #[arg(long, value_name = "ADDR")]
        console_addr,
        /// Route the host `ns-NAME.DOMAIN` to the namespace NAME [env: ORAMA_BASE_DOMAIN]
        #[arg(long, value_name = "DOMAIN")]
        base_domain,
        /// Remove the Domain attribute from cookies that a site sets, unless it names one of the site's custom domains
        /// [env: ORAMA_ISOLATE_COOKIES] [default: false]
        #[arg(long, value_name = "BOOL")]
        isolate_cookies,
        /// How long to keep accepting requests after SIGTERM while /readyz already fails; Ctrl-C skips the delay
        /// [env: ORAMA_DRAIN_DELAY] [default: 5s, dev: 0s]
        #[arg(long, value_name = "TIME")]
        drain_delay,
        /// Grace period for in-flight requests at shutdown, such as 30s [env: ORAMA_DRAIN_TIMEOUT] [default: 30s]
        #[arg(long, value_name = "TIME")]
        drain_timeout,
        /// Log level or tracing filter [env: ORAMA_LOG] [default: info; dev: warn]
        #[arg(long, value_name = "FILTER")]
        log,
        /// Log format: `text` or `json` [env: ORAMA_LOG_FORMAT] [default: text on a terminal, else json; dev: text]
        #[arg(long, value_name = "FORMAT")]
        log_format,
        /// Number of worker threads that serve HTTP and run functions [env: ORAMA_WORKERS] [default: one per core]
        #[arg(long, value_name = "N")]
        workers,
        /// Concurrency limit: maximum running invocations on this node [env: ORAMA_MAX_RUNNING] [default: 2048]
        #[arg(long, value_name = "N")]
        max_running,
        /// Concurrency limit per namespace on this node [env: ORAMA_MAX_RUNNING_PER_NAMESPACE] [default: 1024]
        #[arg(long, value_name = "N")]
        max_running_per_namespace,
        /// Maximum invocations per namespace that wait for a concurrency slot [env: ORAMA_MAX_QUEUED_PER_NAMESPACE]
        /// [default: 1024]
        #[arg(long, value_name = "N")]
        max_queued_per_namespace,
        /// How long an invocation may wait for a concurrency slot [env: ORAMA_MAX_QUEUE_WAIT] [default: 10s]
        #[arg(long, value_name = "TIME")]
        max_queue_wait,
        /// Shed load: return 503 to the heaviest namespaces while HTTP invocations would wait longer than this for a CPU on every node; 100ms to 60s [env: ORAMA_SHED_ABOVE] [default: off]
        #[arg(long, value_name = "TIME")]
        shed_above,
        /// Close some HTTP keep-alive connections while this node is much busier than a peer, so that the load balancer moves them [env: ORAMA_REBALANCE_CONNECTIONS] [default: true]
        #[arg(long, value_name = "BOOL")]
        rebalance_connections,
        /// Close an idle HTTP connection after this time, which must be longer than the load balancer's
        /// [env: ORAMA_KEEP_ALIVE_TIMEOUT] [default: 75s]
        #[arg(long, value_name = "TIME")]
        keep_alive_timeout,
        /// Memory limit of this node, in bytes or with KiB, MiB, GiB [env: ORAMA_MEMORY_LIMIT] [default: its
        /// container's limit, else the machine's memory]
        #[arg(long, value_name = "SIZE")]
        memory_limit,
        /// Memory kept warm from finished invocations for reuse, in bytes or with KiB, MiB, GiB; more memory makes
        /// invocations faster [env: ORAMA_WARM_MEMORY] [default: a quarter of the memory left after the node and the
        /// caches]
        #[arg(long, value_name = "SIZE")]
        warm_memory,
        /// Memory for the caches of all namespaces; a single namespace may use half of it [env: ORAMA_CACHE_MEMORY]
        /// [default: 256MiB, or an eighth of the memory limit]
        #[arg(long, value_name = "SIZE")]
        cache_memory,
        /// Maximum HTTP connections per worker thread [env: ORAMA_MAX_CONNECTIONS] [default: 8192]
        #[arg(long, value_name = "N")]
        max_connections,
        /// Maximum request body size of an invocation, in bytes or with KiB, MiB, GiB [env: ORAMA_BODY_MAX_BYTES]
        /// [default: 10MiB]
        #[arg(long, value_name = "SIZE")]
        body_max_bytes,
        /// Total memory for the bodies of all in-flight requests [env: ORAMA_BODY_MEMORY_BYTES] [default: 256MiB]
        #[arg(long, value_name = "SIZE")]
        body_memory_bytes,
        /// File with the master key, instead of ORAMA_MASTER_KEY [env: ORAMA_MASTER_KEY_FILE]
        #[arg(long, value_name = "FILE")]
        master_key_file,
        /// File with the admin token, instead of ORAMA_ADMIN_TOKEN [env: ORAMA_ADMIN_TOKEN_FILE]
        #[arg(long, value_name = "FILE")]
        admin_token_file,
        /// File with the cluster secret, instead of ORAMA_CLUSTER_SECRET [env: ORAMA_CLUSTER_SECRET_FILE]
        #[arg(long, value_name = "FILE")]
        cluster_secret_file,
        /// Bootstrap a new cluster once N nodes without data have found each other; 0 never bootstraps
        /// [env: ORAMA_BOOTSTRAP_EXPECT] [default: 1, with --join: 0]
        #[arg(long, value_name = "N")]
        bootstrap_expect,
        /// Run as a stateless worker node, which can be added or removed at any time; requires --join
        /// [env: ORAMA_WORKER] [default: false]
        #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", require_equals = true)]
        worker,
        /// The availability zone or data centre of this node; the replicas of a group are spread across zones
        /// [env: ORAMA_ZONE]
        #[arg(long, value_name = "NAME")]
        zone,
        /// The host of this node, if several nodes share a host; replicas are also spread across hosts
        /// [env: ORAMA_MACHINE]
        #[arg(long, value_name = "NAME")]
        machine,
        /// On Kubernetes, the StatefulSet of this node's pod; on scale-down, the node hands over its data before it
        /// stops [env: ORAMA_STATEFULSET]
        #[arg(long, value_name = "NAME")]
        statefulset,
        /// Take a Raft snapshot of the metadata every N changes, and of a data group every 20 times N changes
        /// [env: ORAMA_SNAPSHOT_EVERY] [default: 5000]
        #[arg(long, value_name = "N")]
        snapshot_every,
        /// Number of Raft groups that hold namespace data in a new cluster; `orama cluster data-groups` adds more
        /// [env: ORAMA_DATA_GROUPS] [default: 4]
        #[arg(long, value_name = "N")]
        data_groups,
        /// Replace a node's replicas after it has been unreachable for this long [env: ORAMA_REPLACE_AFTER]
        /// [default: 5m]
        #[arg(long, value_name = "TIME")]
        replace_after,
        /// Interval of Raft heartbeats, 150ms to 750ms; election timeouts grow with it. Use the same value on all
        /// nodes, at least 1.5 times the round trip between them [env: ORAMA_RAFT_HEARTBEAT] [default: 150ms]
        #[arg(long, value_name = "TIME")]
        raft_heartbeat,
        /// Reject tenants' credentials with 503 after this long without a quorum, since they may have been revoked
        /// [env: ORAMA_MAX_CREDENTIAL_STALENESS] [default: off]
        #[arg(long, value_name = "TIME")]
        max_credential_staleness,
        /// Erase deleted namespaces and scrubbed rows from this node's files within this time
        /// [env: ORAMA_ERASURE_DEADLINE] [default: 1h]
        #[arg(long, value_name = "TIME")]
        erasure_deadline,
        /// Database size limit per namespace, in bytes or with KiB, MiB, GiB [env: ORAMA_DATABASE_MAX_BYTES]
        /// [default: 1GiB]
        #[arg(long, value_name = "SIZE")]
        database_max_bytes,
        /// How far back a database can be restored, such as 6h or 7d; 0 turns point-in-time recovery off
        /// [env: ORAMA_DATABASE_HISTORY_MAX_AGE] [default: 24h]
        #[arg(long, value_name = "TIME")]
        database_history_max_age,
        /// Size limit of each database's history, not counting three copies of the database; 0 turns point-in-time
        /// recovery off [env: ORAMA_DATABASE_HISTORY_MAX_BYTES] [default: 1GiB]
        #[arg(long, value_name = "SIZE")]
        database_history_max_bytes,
        /// File storage quota per namespace, in bytes or with KiB, MiB, GiB [env: ORAMA_STORAGE_MAX_BYTES]
        /// [default: 10GiB]
        #[arg(long, value_name = "SIZE")]
        storage_max_bytes,
        /// Retention period of function logs, such as 12h or 30d [env: ORAMA_LOGS_MAX_AGE] [default: 7d]
        #[arg(long, value_name = "TIME")]
        logs_max_age,
        /// Size limit of all function logs on this node; the oldest logs of the function with the most logs are deleted
        /// first [env: ORAMA_LOGS_MAX_BYTES] [default: 1GiB]
        #[arg(long, value_name = "SIZE")]
        logs_max_bytes,
        /// Default ntfy server for namespaces that configure none [env: ORAMA_PUSH_NTFY_URL]
        #[arg(long, value_name = "URL")]
        push_ntfy_url,
        /// File with the token of the default ntfy server, instead of ORAMA_PUSH_NTFY_TOKEN
        /// [env: ORAMA_PUSH_NTFY_TOKEN_FILE]
        #[arg(long, value_name = "FILE")]
        push_ntfy_token_file,
        /// File with the default Expo access token for namespaces that configure none, instead of ORAMA_PUSH_EXPO_TOKEN
        /// [env: ORAMA_PUSH_EXPO_TOKEN_FILE]
        #[arg(long, value_name = "FILE")]
        push_expo_token_file,
        /// Send Expo notifications to this URL instead of Expo's push API [env: ORAMA_PUSH_EXPO_URL]
        #[arg(long, value_name = "URL")]
        push_expo_url,
    }
    many {
        /// Listen address for node-to-node traffic; may be repeated; requires ORAMA_CLUSTER_SECRET
        /// [env: ORAMA_MESH_LISTEN] [default: /ip4/0.0.0.0/tcp/4001]
        #[arg(long, value_name = "MULTIADDR")]
        mesh_listen,
        /// Address to advertise to other nodes, if it differs from the listen address; may be repeated
        /// [env: ORAMA_MESH_ADVERTISE]
        #[arg(long, value_name = "MULTIADDR")]
        mesh_advertise,
        /// A cluster member to join: a multiaddress such as /ip4/10.0.0.1/tcp/4001, or dns:NAME:PORT; may be repeated
        /// [env: ORAMA_JOIN, comma-separated]
        #[arg(long, value_name = "ADDRESS")]
        join,
        /// A network such as 10.1.0.0/16, or a host, that functions may reach besides the public Internet; may be
        /// repeated [env: ORAMA_EGRESS_ALLOW, comma-separated] [default: none, dev: this machine]
        #[arg(long, value_name = "NETWORK|HOST")]
        egress_allow,
        /// The address or network of a reverse proxy whose X-Forwarded-For and X-Forwarded-Proto are believed; may be
        /// repeated [env: ORAMA_TRUSTED_PROXIES, comma-separated] [default: none]
        #[arg(long, value_name = "NETWORK")]
        trusted_proxies,
        /// A host name of the web console, besides localhost and IP addresses; may be repeated
        /// [env: ORAMA_CONSOLE_HOSTS, comma-separated] [default: none]
        #[arg(long, value_name = "HOST")]
        console_hosts,
    }
}
