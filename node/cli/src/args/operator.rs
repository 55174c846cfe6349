//! Arguments of the commands that need the operator's token.

use std::time::Duration;

use clap::Subcommand;
use orama_proto::Scope;

use crate::quantities::parse_duration;

/// `orama namespace …`
#[derive(Debug, Subcommand)]
pub enum NamespaceCommand {
    /// Make a namespace and print its first API key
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
    /// Show what each namespace takes on the disk: database, files, modules and records of invocations
    Usage,
    /// Keep schedules, triggers and events from starting functions; events wait
    Pause {
        /// Its name
        name: String,
    },
    /// Let them start functions again, as after a restore
    Resume {
        /// Its name
        name: String,
    },
    /// Delete a namespace with everything in it
    #[command(visible_alias = "rm")]
    Delete {
        /// Its name
        name: String,
        /// Do not ask
        #[arg(long, short)]
        force: bool,
    },
}

/// `orama key …`
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Make a further API key of a namespace and print it
    Create {
        /// For people, shown in lists
        #[arg(long, default_value = "", hide_default_value = true)]
        label: String,
        /// What it may do: admin (everything), deploy, invoke, publish, read; several with commas [default: admin]
        #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', value_parser = scope)]
        scopes: Vec<Scope>,
        /// How long it is valid, such as 90d [default: for ever]
        #[arg(long, value_name = "TIME", value_parser = lifetime)]
        lives: Option<Duration>,
    },
    /// List the API keys of a namespace; the keys themselves are never shown
    #[command(visible_alias = "ls")]
    List,
    /// Revoke an API key
    Revoke {
        /// Its identifier, from `orama key list`
        id: String,
        /// Do not ask
        #[arg(long, short)]
        force: bool,
    },
    /// Re-wrap every data key under the node's active master key
    RotateMaster,
    /// Show which master keys are still in use
    MasterStatus,
}

/// `orama cluster …`
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show whether all is well, then the nodes and groups; exit code 1 when something is wrong
    Status {
        /// Ask again until all is well, at most for this time (60s when none is given)
        #[arg(
            long,
            value_name = "TIME",
            num_args = 0..=1,
            require_equals = true,
            default_missing_value = "60s",
            value_parser = waiting_time,
        )]
        wait: Option<Duration>,
        /// Show only whether this node may be stopped now; exit code 1 when changes would stop with it
        #[arg(long, value_name = "NODE", conflicts_with = "wait")]
        without: Option<String>,
    },
    /// Try a call, a row, a message and a socket, in a namespace that is deleted afterwards
    Check {
        /// Try them through this node too; may be repeated; {name} stands for the name of each member
        #[arg(long, value_name = "URL")]
        through: Vec<String>,
    },
    /// Stop a node from leading groups and taking other nodes' work, before work on it
    Drain {
        /// Name or id of the node
        node: String,
        /// Make it active again
        #[arg(long)]
        undo: bool,
    },
    /// Move everything away from a node and remove it from the cluster for good
    Leave {
        /// Name or id of the node
        node: String,
        /// Do not ask
        #[arg(long, short = 'f', visible_alias = "yes")]
        force: bool,
    },
    /// Let a node lead a group
    Transfer {
        /// `meta`, `data-N`, or the group's number
        group: String,
        /// Name or id of the node
        node: String,
    },
}

fn scope(text: &str) -> Result<Scope, String> {
    let known = Scope::ALL.map(Scope::as_str).join(", ");
    Scope::parse(text).ok_or(format!("it is one of {known}"))
}

fn lifetime(text: &str) -> Result<Duration, String> {
    parse_duration(text).ok_or_else(|| "it is a time such as 12h or 90d".into())
}

pub(super) fn waiting_time(text: &str) -> Result<Duration, String> {
    parse_duration(text)
        .filter(|time| *time <= Duration::from_secs(24 * 3600))
        .ok_or_else(|| "it is a time of at most 24h such as 500ms, 30s or 2m".into())
}
