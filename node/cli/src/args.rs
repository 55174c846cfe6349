//! The grammar of the command line: every command, flag and help text.

mod db;
mod function;
mod operator;

use std::time::Duration;

use clap::{Args, Parser, Subcommand};

pub use self::db::{
    ColumnType, CopyArgs, DbCommand, ImportArgs, MigrateArgs, ReadArgs, StatementArgs,
};
pub use self::function::{
    ChosenLetters, DeadLettersCommand, DeployAllArgs, DeployArgs, FunctionCommand, InvokeArgs,
    LogsArgs, SecretsCommand, TriggersCommand,
};
pub use self::operator::{ClusterCommand, KeyCommand, NamespaceCommand};
use super::backup::{BackupArgs, RestoreArgs};
use super::cache::CacheCommand;
use super::domain::DomainCommand;
use super::logs::{LogsCommand, TraceArgs};
use super::push::PushCommand;
use super::sign_in::{IssuersCommand, WalletsCommand};
use super::storage::StorageCommand;
use crate::node_settings::{DevArgs, NodeRecoverArgs, NodeRunArgs};

const ENVIRONMENT_HELP: &str = "\
Environment:
  ORAMA_API_URL      URL of the gateway; ORAMA_GATEWAY_URL is the same
  ORAMA_TOKEN        API key or token to send, instead of the stored one
  ORAMA_ADMIN_TOKEN  operator's token, for the namespace and key commands
  ORAMA_BACKUP_KEY   32 bytes in base64, for backup and restore
  ORAMA_HOME         directory of environments.json and credentials.json [default: ~/.orama]
  ORAMA_GO           the Go toolchain's `go` for `function build`
  ORAMA_TOKEN_FILE, ORAMA_ADMIN_TOKEN_FILE and ORAMA_BACKUP_KEY_FILE name files that hold them.

Exit codes:
  0 success, 1 error, 2 wrong usage, 3 not authorised, 4 not found, 5 unavailable";

/// Self-hosted serverless functions in WebAssembly.
#[derive(Debug, Parser)]
#[command(name = "orama", version, after_help = ENVIRONMENT_HELP)]
#[command(arg_required_else_help = true)]
pub struct Cli {
    /// Flags every command takes.
    #[command(flatten)]
    pub global: GlobalArgs,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// Flags every command takes.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalArgs {
    /// Print the API's answer as JSON, for programs
    #[arg(long, global = true)]
    pub json: bool,
    /// Use this environment instead of the active one (see `orama env list`)
    #[arg(long = "env", value_name = "NAME", global = true)]
    pub environment: Option<String>,
    /// Use the gateway at this URL instead of an environment's
    #[arg(
        long,
        value_name = "URL",
        global = true,
        conflicts_with = "environment"
    )]
    pub api_url: Option<String>,
    /// Work in this namespace: use the credential stored for it
    #[arg(long, short = 'n', value_name = "NAME", global = true)]
    pub namespace: Option<String>,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a node for development on this machine, everything included
    ///
    /// Makes the namespace `default` with an API key, and makes itself the
    /// active environment `local`, so that the other commands reach it. As long as
    /// another node is `local`, it gets an environment of its own and says which.
    Dev(Box<DevArgs>),
    /// Run a node in production
    #[command(subcommand, arg_required_else_help = true)]
    Node(NodeCommand),
    /// Put a whole repository online: its migrations, then all its functions, or none
    ///
    /// Finds every directory with a function.yaml, and the migrations in DIR/migrations (see `orama db migrate`).
    /// All functions switch to their new versions at the same moment; those that have not changed keep theirs.
    /// Nothing is published when somebody else has deployed one of them meanwhile.
    Deploy(DeployAllArgs),
    /// Write, build, deploy and call functions
    #[command(subcommand, arg_required_else_help = true)]
    Function(FunctionCommand),
    /// Find invocations and what they logged, of all functions of a namespace
    ///
    /// Prints the newest that match, oldest first. A function's log is what it wrote and what went wrong, so search
    /// for what it logs, such as the number of an order.
    #[command(args_conflicts_with_subcommands = true)]
    Logs(LogsCommand),
    /// Show all that a request led to: functions, the events that they published, and what these started
    Trace(TraceArgs),
    /// Manage the secrets of a namespace (same as `orama function secrets`)
    #[command(subcommand, arg_required_else_help = true)]
    Secrets(SecretsCommand),
    /// Set up push notifications of a namespace
    #[command(subcommand, arg_required_else_help = true)]
    Push(PushCommand),
    /// Manage namespaces (needs the operator's token)
    #[command(subcommand, arg_required_else_help = true)]
    Namespace(NamespaceCommand),
    /// Manage API keys and the master key (needs the operator's token)
    #[command(subcommand, arg_required_else_help = true)]
    Key(KeyCommand),
    /// Lead domains to the sites of namespaces (needs the operator's token)
    #[command(subcommand, arg_required_else_help = true)]
    Domain(DomainCommand),
    /// Query and change the SQL database of a namespace
    #[command(subcommand, arg_required_else_help = true)]
    Db(DbCommand),
    /// Read and change the cache of a namespace
    #[command(subcommand, arg_required_else_help = true)]
    Cache(CacheCommand),
    /// Store and read files of a namespace
    #[command(subcommand, arg_required_else_help = true)]
    Storage(StorageCommand),
    /// Publish and hear messages
    #[command(subcommand, arg_required_else_help = true)]
    Pubsub(PubsubCommand),
    /// Look at the cluster and move work in it (needs the operator's token)
    #[command(subcommand, arg_required_else_help = true)]
    Cluster(ClusterCommand),
    /// Back up the whole cluster, or one namespace, while it runs (needs the operator's token)
    ///
    /// Takes databases with the events that wait in them, functions, secrets, triggers, files and API keys. Everything is
    /// encrypted with the key in ORAMA_BACKUP_KEY. What the directory has already is not taken again.
    Backup(BackupArgs),
    /// Bring a backup into a cluster (needs the operator's token)
    ///
    /// Namespaces that are there already stay as they are. What is restored is paused until `orama namespace resume`.
    Restore(RestoreArgs),
    /// Manage environments: named gateways
    #[command(subcommand, arg_required_else_help = true)]
    Env(EnvCommand),
    /// Log in to a gateway and out again, and say how people sign in
    #[command(subcommand, arg_required_else_help = true)]
    Auth(AuthCommand),
    /// Print the completions of a shell, for it to load
    ///
    /// bash: `source <(orama completions bash)` in ~/.bashrc; zsh: the same in ~/.zshrc, after
    /// compinit; fish: `orama completions fish | source` in ~/.config/fish/config.fish.
    Completions {
        /// Which shell
        shell: clap_complete::Shell,
    },
}

/// `orama node …`
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Run this node in the foreground until it gets SIGTERM
    Run(Box<NodeRunArgs>),
    /// Look what a stopped node has of its cluster, and have it go on alone when a majority is lost for good
    ///
    /// Without --yes nothing is changed. Given the data directories of several nodes, it says which of them
    /// has the most. With --yes the node of --data-dir becomes a cluster of one, which other nodes join with
    /// empty directories; members of the old cluster are refused.
    Recover(NodeRecoverArgs),
}

/// `orama pubsub …`
#[derive(Debug, Subcommand)]
pub enum PubsubCommand {
    /// Publish a message on a topic
    Publish {
        /// The topic
        topic: String,
        /// The message; @FILE reads a file, - reads stdin
        #[arg(allow_hyphen_values = true)]
        data: String,
    },
    /// Print what is published on a topic, a message a line, until Ctrl-C
    ///
    /// With --json, each line is the frame that the gateway sends. A broken connection is made
    /// again.
    Subscribe {
        /// The topic
        topic: String,
    },
    /// Let people listen to topics with their tokens
    Allow {
        /// A topic, or a pattern such as 'list:*'; {user} stands for the person
        pattern: String,
        /// Let them publish there too
        #[arg(long)]
        publish: bool,
    },
    /// Take back what `allow` has opened
    Deny {
        /// The pattern, as it was allowed
        pattern: String,
    },
    /// List the topics that are open to people
    Allowed,
}

/// `orama env …`
#[derive(Debug, Subcommand)]
pub enum EnvCommand {
    /// Add an environment, or change its URL
    Add {
        /// Its name
        name: String,
        /// URL of its gateway
        url: String,
        /// For people
        #[arg(long, default_value = "", hide_default_value = true)]
        description: String,
    },
    /// Make an environment the active one
    Use {
        /// Its name
        name: String,
    },
    /// List environments
    #[command(visible_alias = "ls")]
    List,
    /// Show the environment that commands use now
    Current,
    /// Remove an environment; credentials for its URL stay until `auth logout`
    #[command(visible_alias = "rm")]
    Remove {
        /// Its name
        name: String,
    },
}

/// `orama auth …`
#[derive(Debug, Subcommand)]
pub enum AuthCommand {
    /// Check a credential with the gateway and store it for that gateway
    ///
    /// Asks for an API key when none is given: on a terminal without echo,
    /// otherwise it reads one line of stdin.
    Login {
        /// API key of a namespace
        #[arg(long, visible_alias = "token", value_name = "KEY")]
        api_key: Option<String>,
        /// Operator's token of the gateway
        #[arg(long, value_name = "TOKEN", conflicts_with = "api_key")]
        admin_token: Option<String>,
    },
    /// Show who the gateway takes you for
    Whoami,
    /// Sign a token for a user of the namespace's functions
    Token {
        /// Who it is: what functions see as the caller
        user: String,
        /// A fact that functions can read; may be given several times
        #[arg(long = "claim", value_name = "NAME=VALUE", value_parser = claim)]
        claims: Vec<(String, String)>,
        /// How long it is valid, a day at most
        #[arg(long, value_name = "TIME", default_value = "15m", value_parser = operator::waiting_time)]
        lives: Duration,
    },
    /// Let people sign in with wallets of Ethereum and Solana
    #[command(subcommand, arg_required_else_help = true)]
    Wallets(WalletsCommand),
    /// Accept the tokens of other services, such as Auth0, Keycloak, Supabase or Google
    #[command(subcommand, arg_required_else_help = true)]
    Issuers(IssuersCommand),
    /// Remove stored credentials for the gateway, all or those of --namespace
    Logout,
}

fn claim(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write it as NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
