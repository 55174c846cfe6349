//! The flags of `orama node run` and `orama dev`.
//!
//! Values stay text here: they are checked together with those of the
//! environment and the file, so that all three are refused in the same words.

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
    /// Deploy this directory as `orama deploy` does, now and whenever a file in it is saved; pages reload
    #[arg(long, value_name = "DIR")]
    pub watch: Option<PathBuf>,
    #[command(flatten)]
    pub settings: SettingArgs,
}

/// Flags of `orama node recover`.
#[derive(Debug, Clone, Default, Args)]
pub struct NodeRecoverArgs {
    /// Directory of the node that is to go on [env: ORAMA_DATA_DIR] [default: /var/lib/orama]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Directories of other nodes, to compare; with --yes, the databases that they have farther are taken
    #[arg(value_name = "DIR")]
    pub others: Vec<PathBuf>,
    /// Do it. Copy the directories first
    #[arg(long)]
    pub yes: bool,
    /// Accept that this group, such as data-2, is lost with all databases in it; may be repeated
    #[arg(long, value_name = "GROUP", requires = "yes")]
    pub lose: Vec<String>,
    /// After a recovery: let the node delete again what its metadata do not know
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
            /// YAML file with settings, names in snake_case [env: ORAMA_CONFIG]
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
            /// Gives a flag, as if it had been on the command line. Answers whether there is such a setting.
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
        /// Name shown to people; unique in its cluster; identity is a key in the data directory [env: ORAMA_NODE_NAME] [default: host name]
        #[arg(long, value_name = "NAME")]
        node_name,
        /// Everything the node stores [env: ORAMA_DATA_DIR] [default: /var/lib/orama, dev: ./.orama, in the home directory ./.orama/dev]
        #[arg(long, value_name = "DIR")]
        data_dir,
        /// Address of the gateway; port 0 picks one [env: ORAMA_HTTP_ADDR] [default: 0.0.0.0:6001, dev: 127.0.0.1:6001]
        #[arg(long, value_name = "ADDR")]
        http_addr,
        /// Address of /metrics, /livez and /readyz; port 0 picks one [env: ORAMA_METRICS_ADDR] [default: 0.0.0.0:9090, dev: 127.0.0.1:6002]
        #[arg(long, value_name = "ADDR")]
        metrics_addr,
        /// Hosts `ns-NAME.DOMAIN` select namespace NAME [env: ORAMA_BASE_DOMAIN]
        #[arg(long, value_name = "DOMAIN")]
        base_domain,
        /// How long clients are still accepted after SIGTERM, while /readyz is false already; Ctrl-C does not wait [env: ORAMA_DRAIN_DELAY] [default: 5s, dev: 0s]
        #[arg(long, value_name = "TIME")]
        drain_delay,
        /// How long running requests may take to finish at shutdown, such as 30s [env: ORAMA_DRAIN_TIMEOUT] [default: 30s]
        #[arg(long, value_name = "TIME")]
        drain_timeout,
        /// What is logged: a level or a tracing filter [env: ORAMA_LOG] [default: info]
        #[arg(long, value_name = "FILTER")]
        log,
        /// `text` or `json` [env: ORAMA_LOG_FORMAT] [default: text on a terminal, else json; dev: text]
        #[arg(long, value_name = "FORMAT")]
        log_format,
        /// Threads that serve HTTP and run functions [env: ORAMA_WORKERS] [default: one per core]
        #[arg(long, value_name = "N")]
        workers,
        /// Functions that may run at once on this node [env: ORAMA_MAX_RUNNING] [default: 2048]
        #[arg(long, value_name = "N")]
        max_running,
        /// Functions of one namespace that may run at once on this node [env: ORAMA_MAX_RUNNING_PER_NAMESPACE] [default: 1024]
        #[arg(long, value_name = "N")]
        max_running_per_namespace,
        /// Invocations of one namespace that may wait for a place [env: ORAMA_MAX_QUEUED_PER_NAMESPACE] [default: 1024]
        #[arg(long, value_name = "N")]
        max_queued_per_namespace,
        /// How long an invocation may wait for a place [env: ORAMA_MAX_QUEUE_WAIT] [default: 10s]
        #[arg(long, value_name = "TIME")]
        max_queue_wait,
        /// Shed load: return 503 to the heaviest namespaces while HTTP invocations would wait longer than this for a CPU on every node; 100ms to 60s [env: ORAMA_SHED_ABOVE] [default: off]
        #[arg(long, value_name = "TIME")]
        shed_above,
        /// Close some HTTP keep-alive connections while this node is much busier than a peer, so that the load balancer moves them [env: ORAMA_REBALANCE_CONNECTIONS] [default: true]
        #[arg(long, value_name = "BOOL")]
        rebalance_connections,
        /// Memory that this node may use, in bytes or with KiB, MiB, GiB [env: ORAMA_MEMORY_LIMIT] [default: its container's limit, else the machine's memory]
        #[arg(long, value_name = "SIZE")]
        memory_limit,
        /// Memory that functions which are done may leave for the next ones, in bytes or with KiB, MiB, GiB; more makes calls faster [env: ORAMA_WARM_MEMORY] [default: a quarter of what the node and the caches leave]
        #[arg(long, value_name = "SIZE")]
        warm_memory,
        /// Memory for the caches of all namespaces; one may use half of it [env: ORAMA_CACHE_MEMORY] [default: 256MiB, or an eighth of what the node may use]
        #[arg(long, value_name = "SIZE")]
        cache_memory,
        /// HTTP connections of one worker [env: ORAMA_MAX_CONNECTIONS] [default: 8192]
        #[arg(long, value_name = "N")]
        max_connections,
        /// Largest body of an invocation, in bytes or with KiB, MiB, GiB [env: ORAMA_BODY_MAX_BYTES] [default: 10MiB]
        #[arg(long, value_name = "SIZE")]
        body_max_bytes,
        /// Memory that the bodies of all requests may take together [env: ORAMA_BODY_MEMORY_BYTES] [default: 256MiB]
        #[arg(long, value_name = "SIZE")]
        body_memory_bytes,
        /// File with the master key, instead of ORAMA_MASTER_KEY [env: ORAMA_MASTER_KEY_FILE]
        #[arg(long, value_name = "FILE")]
        master_key_file,
        /// File with the administrative token, instead of ORAMA_ADMIN_TOKEN [env: ORAMA_ADMIN_TOKEN_FILE]
        #[arg(long, value_name = "FILE")]
        admin_token_file,
        /// File with the cluster secret, instead of ORAMA_CLUSTER_SECRET [env: ORAMA_CLUSTER_SECRET_FILE]
        #[arg(long, value_name = "FILE")]
        cluster_secret_file,
        /// Form a new cluster once so many nodes without data see each other; 0 never forms one [env: ORAMA_BOOTSTRAP_EXPECT] [default: 1, with --join: 0]
        #[arg(long, value_name = "N")]
        bootstrap_expect,
        /// Run functions and hold no data: this node may come and go at any time; needs --join [env: ORAMA_WORKER] [default: false]
        #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", require_equals = true)]
        worker,
        /// The zone that this node runs in, such as a data centre; the replicas of a group are spread over zones [env: ORAMA_ZONE]
        #[arg(long, value_name = "NAME")]
        zone,
        /// The machine that this node runs on, where several share one; replicas are spread over machines too [env: ORAMA_MACHINE]
        #[arg(long, value_name = "NAME")]
        machine,
        /// On Kubernetes, the StatefulSet of this node's pod: when it has fewer replicas, the node hands its data over before it stops [env: ORAMA_STATEFULSET]
        #[arg(long, value_name = "NAME")]
        statefulset,
        /// A snapshot of the metadata is made after so many changes, of a data group after 20 times as many [env: ORAMA_SNAPSHOT_EVERY] [default: 5000]
        #[arg(long, value_name = "N")]
        snapshot_every,
        /// Groups that hold the namespaces' data, fixed when a cluster is formed [env: ORAMA_DATA_GROUPS] [default: 4]
        #[arg(long, value_name = "N")]
        data_groups,
        /// Replace a node's replicas when it has been out of contact for so long [env: ORAMA_REPLACE_AFTER] [default: 5m]
        #[arg(long, value_name = "TIME")]
        replace_after,
        /// How large a namespace's database may become, in bytes or with KiB, MiB, GiB [env: ORAMA_DATABASE_MAX_BYTES] [default: 1GiB]
        #[arg(long, value_name = "SIZE")]
        database_max_bytes,
        /// How much the files of a namespace may have together, in bytes or with KiB, MiB, GiB [env: ORAMA_STORAGE_MAX_BYTES] [default: 10GiB]
        #[arg(long, value_name = "SIZE")]
        storage_max_bytes,
        /// How long the logs of functions are kept, such as 12h or 30d [env: ORAMA_LOGS_MAX_AGE] [default: 7d]
        #[arg(long, value_name = "TIME")]
        logs_max_age,
        /// How much the logs of functions may have together on this node; the function with the most loses its oldest first [env: ORAMA_LOGS_MAX_BYTES] [default: 1GiB]
        #[arg(long, value_name = "SIZE")]
        logs_max_bytes,
        /// The ntfy server of namespaces that have set none [env: ORAMA_PUSH_NTFY_URL]
        #[arg(long, value_name = "URL")]
        push_ntfy_url,
        /// File with the token that it wants, instead of ORAMA_PUSH_NTFY_TOKEN [env: ORAMA_PUSH_NTFY_TOKEN_FILE]
        #[arg(long, value_name = "FILE")]
        push_ntfy_token_file,
        /// File with the access token of Expo for namespaces that have set none, instead of ORAMA_PUSH_EXPO_TOKEN [env: ORAMA_PUSH_EXPO_TOKEN_FILE]
        #[arg(long, value_name = "FILE")]
        push_expo_token_file,
        /// Where notifications for Expo are sent, when not to Expo itself [env: ORAMA_PUSH_EXPO_URL]
        #[arg(long, value_name = "URL")]
        push_expo_url,
    }
    many {
        /// Where other nodes reach this one; may be repeated; needs ORAMA_CLUSTER_SECRET [env: ORAMA_MESH_LISTEN] [default: /ip4/0.0.0.0/tcp/4001]
        #[arg(long, value_name = "MULTIADDR")]
        mesh_listen,
        /// Address told to other nodes, when it is not the one listened on; may be repeated [env: ORAMA_MESH_ADVERTISE]
        #[arg(long, value_name = "MULTIADDR")]
        mesh_advertise,
        /// A member to join: a multiaddress such as /ip4/10.0.0.1/tcp/4001, or dns:NAME:PORT; may be repeated [env: ORAMA_JOIN, with commas]
        #[arg(long, value_name = "ADDRESS")]
        join,
        /// A network such as 10.1.0.0/16, or a host, that functions may reach besides the public Internet; may be repeated [env: ORAMA_EGRESS_ALLOW, with commas] [default: none, dev: this machine]
        #[arg(long, value_name = "NETWORK|HOST")]
        egress_allow,
    }
}
