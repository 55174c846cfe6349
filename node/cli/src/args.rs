//! The command-line grammar: all commands, flags and help texts.

mod changes;
mod db;
mod function;
mod operator;

use std::time::Duration;

use clap::{Args, Parser, Subcommand};

pub use self::db::{
    ColumnType, CopyArgs, DateOrder, DbCommand, DbRestoreArgs, DecimalMark, EncodingArgs,
    ImportArgs, MigrateArgs, ReadArgs, StatementArgs, Times,
};
pub use self::function::{
    DeadLetterFilterArgs, DeadLettersCommand, DeployAllArgs, DeployArgs, FunctionCommand,
    InvokeArgs, LogsArgs, SecretsCommand, TriggersCommand,
};
pub use self::operator::{ClusterCommand, NamespaceCommand, lifetime};
use super::audit::AuditArgs;
use super::auth_providers::{IssuersCommand, WalletsCommand};
use super::backup::{BackupArgs, RestoreArgs};
use super::cache::CacheCommand;
use super::domain::DomainCommand;
use super::durable_objects::DurableObjectCommand;
use super::key::KeyCommand;
use super::kv_and_r2::ObjectCommand;
use super::logs::{LogsCommand, TraceArgs};
use super::operators::OperatorCommand;
use super::push::PushCommand;
use super::storage::StorageCommand;
use super::workflow::WorkflowCommand;
use crate::node_settings::{DevArgs, NodeRecoverArgs, NodeRunArgs};

const ENVIRONMENT_HELP: &str = "\
Environment:
  ORAMA_API_URL      gateway URL (alias: ORAMA_GATEWAY_URL)
  ORAMA_TOKEN        API key or token to use instead of the stored credential
  ORAMA_ADMIN_TOKEN  admin token or an operator's token, for commands such as namespace, key and cluster
  ORAMA_BACKUP_KEY   encryption key for backup and restore: 32 bytes in base64
  ORAMA_HOME         directory of environments.json and credentials.json [default: ~/.orama]
  ORAMA_GO           path of the `go` binary for `function build`
  ORAMA_TOKEN_FILE, ORAMA_ADMIN_TOKEN_FILE and ORAMA_BACKUP_KEY_FILE read the same values from files.

Exit codes:
  0 success, 1 error, 2 usage error, 3 not authorised, 4 not found, 5 unavailable,
  6 build failed, 7 deploy rejected, 8 deploy conflict, 9 partial backup or restore, 130 interrupted";

/// Self-hosted serverless functions in WebAssembly.
#[derive(Debug, Parser)]
#[command(name = "orama", version, after_help = ENVIRONMENT_HELP)]
#[command(arg_required_else_help = true)]
pub struct Cli {
    /// Flags every command takes.
    #[command(flatten)]
    pub global: GlobalArgs,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// Flags every command takes.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalArgs {
    /// Print the API response as JSON
    #[arg(long, global = true)]
    pub json: bool,
    /// Use this environment instead of the active one (see `orama env list`)
    #[arg(long = "env", value_name = "NAME", global = true)]
    pub environment: Option<String>,
    /// Use the gateway at this URL instead of an environment
    #[arg(
        long,
        value_name = "URL",
        global = true,
        conflicts_with = "environment"
    )]
    pub api_url: Option<String>,
    /// Use this namespace and its stored credential
    #[arg(long, short = 'n', value_name = "NAME", global = true)]
    pub namespace: Option<String>,
}

/// The top-level commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a local development node with all services included
    ///
    /// Creates the namespace `default` and an API key, and registers the node as the active environment `local`, so
    /// that other commands use it. If another running node is already `local`, this node registers under a different
    /// environment name and prints that name.
    Dev(Box<DevArgs>),
    /// Print a new sign-in link for the web console of `orama dev`
    ///
    /// The link works once and expires after an hour. It replaces the previous link.
    Console,
    /// Run a node in production
    #[command(subcommand, arg_required_else_help = true)]
    Node(NodeCommand),
    /// Deploy a repository: apply its migrations, then publish all its functions atomically
    ///
    /// Finds every directory with a function.yaml, and the migrations in DIR/migrations (see `orama db migrate`). All
    /// functions switch to their new versions at the same moment. Unchanged functions keep their version. If a
    /// concurrent deploy changes one of the functions, nothing is published. DIR may also be a Wrangler project.
    Deploy(DeployAllArgs),
    /// Create, build, deploy and invoke functions
    #[command(subcommand, arg_required_else_help = true)]
    Function(FunctionCommand),
    /// Start, inspect and control workflow runs
    #[command(subcommand, arg_required_else_help = true)]
    Workflow(WorkflowCommand),
    /// Search the invocation logs of all functions in a namespace
    ///
    /// Prints the most recent matches, oldest first. A log holds the lines that the function wrote and its error, so
    /// search for a value that the function logs, such as an order number.
    #[command(args_conflicts_with_subcommands = true)]
    Logs(LogsCommand),
    /// Show the trace of a request: its invocations, the events they published, and the functions those triggered
    Trace(TraceArgs),
    /// Show who changed what: the audit log, oldest first
    ///
    /// An API key with the scope `admin` reads the records of its namespace. The admin token reads all records, and is
    /// used with --all or when there is no API key.
    Audit(AuditArgs),
    /// Manage the secrets of a namespace (same as `orama function secrets`)
    #[command(subcommand, arg_required_else_help = true)]
    Secrets(SecretsCommand),
    /// Configure and send push notifications
    #[command(subcommand, arg_required_else_help = true)]
    Push(PushCommand),
    /// Manage namespaces (requires the admin token)
    #[command(subcommand, arg_required_else_help = true)]
    Namespace(NamespaceCommand),
    /// Manage API keys, and rotate the cluster's keys (requires the admin token, or for API keys the scope `keys`)
    #[command(subcommand, arg_required_else_help = true)]
    Key(KeyCommand),
    /// Manage named operators and their tokens (requires the admin token)
    #[command(subcommand, arg_required_else_help = true)]
    Operator(OperatorCommand),
    /// Manage custom domains (requires the admin token)
    #[command(subcommand, arg_required_else_help = true)]
    Domain(DomainCommand),
    /// Query, migrate, import and export the SQL database of a namespace
    #[command(subcommand, arg_required_else_help = true)]
    Db(DbCommand),
    /// Read and write the key-value cache of a namespace
    #[command(subcommand, arg_required_else_help = true)]
    Cache(CacheCommand),
    /// Upload, download and manage the files of a namespace
    #[command(subcommand, arg_required_else_help = true)]
    Storage(StorageCommand),
    /// List, read, write and import the entries of Workers KV namespaces
    #[command(subcommand, arg_required_else_help = true)]
    Kv(ObjectCommand),
    /// List, read, write and import the objects of R2 buckets
    #[command(subcommand, arg_required_else_help = true)]
    R2(ObjectCommand),
    /// List, read, export and delete Durable Objects
    #[command(subcommand, arg_required_else_help = true)]
    DurableObject(DurableObjectCommand),
    /// Publish messages, subscribe to topics and manage topic access
    #[command(subcommand, arg_required_else_help = true)]
    Pubsub(PubsubCommand),
    /// Check cluster health and manage nodes (requires the admin token)
    #[command(subcommand, arg_required_else_help = true)]
    Cluster(ClusterCommand),
    /// Take an online backup of the cluster or of one namespace (requires the admin token, or the scope `backup`)
    ///
    /// A backup holds databases with their queued events, functions, secrets, triggers, files and API keys, all
    /// encrypted with the key in ORAMA_BACKUP_KEY. Backups are incremental: data that the destination already has is
    /// not stored again.
    Backup(BackupArgs),
    /// Restore a backup into a cluster (requires the admin token)
    ///
    /// Existing namespaces are left unchanged. Restored namespaces stay paused until you run `orama namespace resume`.
    Restore(RestoreArgs),
    /// Manage environments (a gateway and a namespace under a name)
    #[command(subcommand, arg_required_else_help = true)]
    Env(EnvCommand),
    /// Log in to a gateway, issue tokens and configure end-user authentication
    #[command(subcommand, arg_required_else_help = true)]
    Auth(AuthCommand),
    /// Print a shell completion script
    ///
    /// bash: `source <(orama completions bash)` in ~/.bashrc; zsh: the same in ~/.zshrc, after compinit; fish:
    /// `orama completions fish | source` in ~/.config/fish/config.fish.
    Completions {
        /// The shell to generate completions for
        shell: clap_complete::Shell,
    },
}

impl Command {
    /// The environment variable that overrides the stored credential of this command.
    pub fn credential_variable(&self) -> Option<&'static str> {
        match self {
            Self::Auth(AuthCommand::Login { .. }) | Self::Db(DbCommand::Copy(_)) => None,
            Self::Audit(AuditArgs { all: true, .. })
            | Self::Console
            | Self::Namespace(_)
            | Self::Key(_)
            | Self::Operator(_)
            | Self::Domain(_)
            | Self::Cluster(_)
            | Self::Backup(_)
            | Self::Restore(_) => Some("ORAMA_ADMIN_TOKEN"),
            _ => Some("ORAMA_TOKEN"),
        }
    }
}

/// `orama node …`
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Run a node in the foreground until it receives SIGTERM
    Run(Box<NodeRunArgs>),
    /// Inspect a stopped node, and force a new cluster from it after a permanent loss of quorum
    ///
    /// Without --yes, nothing is changed. Given the data directories of several nodes, the command reports which node
    /// has the most recent data. With --yes, the node in --data-dir becomes a single-node cluster. Other nodes join it
    /// with empty data directories, and members of the old cluster are rejected.
    Recover(NodeRecoverArgs),
}

/// `orama pubsub …`
#[derive(Debug, Subcommand)]
pub enum PubsubCommand {
    /// Publish a message to a topic
    Publish {
        /// The topic
        topic: String,
        /// The message; @FILE reads a file, - reads stdin
        #[arg(allow_hyphen_values = true)]
        data: String,
    },
    /// Print the messages of a topic, one per line, until Ctrl-C
    ///
    /// With --json, each line is the frame that the gateway sent. The command reconnects if the connection drops.
    Subscribe {
        /// The topic
        topic: String,
    },
    /// Allow end users to subscribe to topics with their own tokens
    Allow {
        /// A topic, or a pattern such as 'list:*'; {user} is replaced by the user's id
        pattern: String,
        /// Also allow end users to publish
        #[arg(long)]
        publish: bool,
    },
    /// Revoke access that `allow` granted
    Deny {
        /// The pattern, exactly as given to `allow`
        pattern: String,
    },
    /// List the topics that end users may access
    Allowed,
}

/// `orama env …`
#[derive(Debug, Subcommand)]
pub enum EnvCommand {
    /// Add an environment, or change its URL; --namespace sets its namespace, as the first login otherwise does
    Add {
        /// The environment name
        name: String,
        /// The gateway URL
        url: String,
        /// Other gateways of the same cluster, which are tried in order when a connection fails
        fallback_urls: Vec<String>,
        /// A description, shown by `orama env list`
        #[arg(long, default_value = "", hide_default_value = true)]
        description: String,
    },
    /// Switch the active environment
    Use {
        /// The environment name
        name: String,
    },
    /// List environments
    #[command(visible_alias = "ls")]
    List,
    /// Show the environment in use
    Current,
    /// Remove an environment; its credentials stay stored until `auth logout`
    #[command(visible_alias = "rm")]
    Remove {
        /// The environment name
        name: String,
    },
}

/// `orama auth …`
#[derive(Debug, Subcommand)]
pub enum AuthCommand {
    /// Verify a credential with the gateway and store it
    ///
    /// If no credential is given, prompts for an API key without echo, or reads one line from stdin when that is not a
    /// terminal.
    Login {
        /// API key of a namespace
        #[arg(long, visible_alias = "token", value_name = "KEY")]
        api_key: Option<String>,
        /// Admin token of the gateway, or the token of a named operator
        #[arg(long, value_name = "TOKEN", conflicts_with = "api_key")]
        admin_token: Option<String>,
    },
    /// Show the identity of the current credential
    Whoami,
    /// Issue an access token (JWT) for an end user
    Token {
        /// The user id, which functions see as the caller's subject
        user: String,
        /// A custom claim that functions can read; may be repeated
        #[arg(long = "claim", value_name = "NAME=VALUE", value_parser = claim)]
        claims: Vec<(String, String)>,
        /// Token lifetime, at most 24h
        #[arg(
            long,
            value_name = "TIME",
            default_value = "15m",
            value_parser = operator::duration_up_to_a_day,
        )]
        expires_in: Duration,
    },
    /// Invalidate all tokens and wallet sessions that the namespace has issued, and close their WebSockets
    RevokeTokens {
        /// Skip the confirmation prompt
        #[arg(long, short)]
        force: bool,
    },
    /// Configure sign-in with Ethereum and Solana wallets
    #[command(subcommand, arg_required_else_help = true)]
    Wallets(WalletsCommand),
    /// Accept JWTs from OIDC providers such as Auth0, Keycloak, Supabase or Google
    #[command(subcommand, arg_required_else_help = true)]
    Issuers(IssuersCommand),
    /// Remove the stored credentials for the gateway, except other environments' keys; with --namespace, only that key
    Logout,
}

fn claim(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
