//! Arguments of the commands that require the admin token.

use std::time::Duration;

use clap::Subcommand;
use orama_proto::quantities::parse_duration;

/// `orama namespace …`
#[derive(Debug, Subcommand)]
pub enum NamespaceCommand {
    /// Create a namespace and print its first API key
    Create {
        /// 2 to 40 lower-case letters, digits and hyphens
        name: String,
        /// Store the key, for later commands with --namespace NAME
        #[arg(long)]
        save: bool,
    },
    /// List all namespaces
    #[command(visible_alias = "ls")]
    List,
    /// Show the disk usage of each namespace, or with --month, its invocations, CPU time, traffic and storage
    ///
    /// A monthly report covers all namespaces, or the one that you name. Without the admin token, it covers the
    /// namespace of the API key.
    Usage(crate::usage::UsageArgs),
    /// Show or change the limits of a namespace, or the defaults
    ///
    /// Limits apply to the whole cluster. The value `unlimited` exempts a namespace from a default, and `default`
    /// removes a setting.
    Limits(Box<crate::quotas::LimitsArgs>),
    /// Stop all traffic of a namespace, and keep its data
    Suspend {
        /// The namespace; the same as --namespace
        name: Option<String>,
    },
    /// Lift the suspension of a namespace
    Unsuspend {
        /// The namespace; the same as --namespace
        name: Option<String>,
    },
    /// Stop schedules, triggers and events from invoking functions; events stay queued
    Pause {
        /// The namespace
        name: String,
    },
    /// Resume a paused namespace, for example after a restore
    Resume {
        /// The namespace
        name: String,
    },
    /// Delete a namespace with everything in it
    #[command(visible_alias = "rm")]
    Delete {
        /// The namespace
        name: String,
        /// Skip the confirmation prompt
        #[arg(long, short)]
        force: bool,
    },
}

/// `orama cluster …`
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show cluster health, nodes and Raft groups; exits with 1 if the cluster is unhealthy
    Status {
        /// Poll until the cluster is healthy, for at most this long (60s if no time is given)
        #[arg(
            long,
            value_name = "TIME",
            num_args = 0..=1,
            require_equals = true,
            default_missing_value = "60s",
            value_parser = duration_up_to_a_day,
        )]
        wait: Option<Duration>,
        /// Only check whether this node can be stopped safely; exits with 1 if a group would lose its write quorum, or the node has the only copy of some data
        #[arg(long, value_name = "NODE", conflicts_with = "wait")]
        without: Option<String>,
    },
    /// Run a smoke test (invocation, SQL, pub/sub, WebSocket) in a temporary namespace
    Check {
        /// Also test through this gateway URL; may be repeated; {name} expands to the name of each member
        #[arg(long, value_name = "URL")]
        through: Vec<String>,
    },
    /// List the functions of all namespaces that this release's changed defaults may affect; see the changelog
    Affected,
    /// Drain a node before maintenance: it stops leading groups and accepting work from other nodes
    Drain {
        /// Name or id of the node
        node: String,
        /// Return the node to active service
        #[arg(long)]
        undo: bool,
    },
    /// Decommission a node: move its data to other nodes and remove it from the cluster permanently
    Leave {
        /// Name or id of the node
        node: String,
        /// Skip the confirmation prompt
        #[arg(long, short = 'f', visible_alias = "yes")]
        force: bool,
        /// Remove the node even if it has the longest point-in-time history, or is unreachable and may have the only copy
        /// of some data
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Raise the number of data groups, for new namespaces; this cannot be undone
    DataGroups {
        /// The number of data groups that the cluster is to have
        count: u32,
    },
    /// Transfer the leadership of a Raft group to a node
    Transfer {
        /// `meta`, `data-N`, or the group's number
        group: String,
        /// Name or id of the node
        node: String,
    },
}

pub fn lifetime(text: &str) -> Result<Duration, String> {
    parse_duration(text).ok_or_else(|| "expected a duration such as 12h or 90d".into())
}

pub(super) fn duration_up_to_a_day(text: &str) -> Result<Duration, String> {
    parse_duration(text)
        .filter(|time| *time <= Duration::from_secs(24 * 3600))
        .ok_or_else(|| "expected a duration of at most 24h, such as 500ms, 30s or 2m".into())
}
