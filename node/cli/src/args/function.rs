//! Arguments of `orama function …`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use orama_proto::Timestamp;
use orama_proto::quantities::parse_duration;

use super::operator::duration_up_to_a_day;
use crate::function::{Language, Purpose};

/// `orama function …`
#[derive(Debug, Subcommand)]
pub enum FunctionCommand {
    /// Scaffold a new function project in the directory NAME
    Init {
        /// Letters, digits, hyphens and underscores, not starting with a hyphen
        name: String,
        /// The programming language
        #[arg(long, value_enum, default_value = "go")]
        language: Language,
        /// The project template
        #[arg(long, value_enum, default_value = "greeting")]
        template: Purpose,
        /// Go and Rust: put the module or workspace and the SDK beside the function, where later functions share them
        #[arg(long)]
        shared_module: bool,
    },
    /// Set up unit tests in an existing project
    ///
    /// In Go and Rust, writes a first test, and updates an SDK that is too old for it. In other projects, writes
    /// vitest.config.mjs and package.json if they are missing, and updates orama.d.ts.
    InitTests(BuildArgs),
    /// Replace a project's copy of the Go or Rust SDK with this release's
    ///
    /// The old copy is kept in .fn-old, in case you have edited it. The command prints what to check in your code.
    UpdateSdk(BuildArgs),
    /// Write the Vitest plugin into `node_modules`; vitest.config.mjs runs this
    #[command(hide = true)]
    VitestPlugin(BuildArgs),
    /// Serve host functions on stdin and stdout; unit tests in Go and Rust run this
    #[command(hide = true)]
    TestHost,
    /// Compile a project to function.wasm
    ///
    /// Runs `build.command` from function.yaml if it is set. Otherwise Go files are compiled with TinyGo if it is
    /// installed, else with Go 1.24 or newer, and a Cargo.toml with cargo. A function.js or function.ts needs no
    /// compiler. If it imports npm packages, it is bundled with the project's esbuild.
    Build(BuildArgs),
    /// Deploy a project as a new version of its function
    ///
    /// Builds the project first, unless it is up to date. If the compiler is not installed, an existing function.wasm
    /// is deployed as is. A Cloudflare Worker needs no function.yaml: its Wrangler configuration is read instead.
    Deploy(DeployArgs),
    /// Invoke a function and print its output
    Invoke(InvokeArgs),
    /// Connect to a function over a WebSocket; each line of stdin is sent as a frame
    Connect {
        /// NAME, or NAME@VERSION
        name: String,
    },
    /// List the functions of the namespace
    #[command(visible_alias = "ls")]
    List,
    /// Show a function's settings as JSON
    Get {
        /// NAME, or NAME@VERSION
        name: String,
    },
    /// Delete a function, or one of its versions
    #[command(visible_alias = "rm")]
    Delete {
        /// NAME, or NAME@VERSION
        name: String,
        /// Also delete the function's logs
        #[arg(long)]
        logs: bool,
        /// Skip the confirmation prompt
        #[arg(long, short)]
        force: bool,
    },
    /// Download a deployed module, with a function.yaml that holds its settings
    Download {
        /// NAME, or NAME@VERSION
        name: String,
        /// The output directory [default: a new directory named after the function]
        dir: Option<PathBuf>,
    },
    /// Show a function's invocations and logs, oldest first
    Logs(LogsArgs),
    /// List a function's versions, newest first, with who deployed each and what changed
    Versions {
        /// The function's name
        name: String,
        /// Also show the values of changed environment variables
        #[arg(long)]
        values: bool,
    },
    /// Roll back by deploying a copy of an earlier version
    ///
    /// Also restores the triggers of that version. Triggers added with `triggers add` are kept.
    Rollback {
        /// The function's name
        name: String,
        /// The version to roll back to [default: the previous version; each repetition goes further back]
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        version: Option<u64>,
        /// Also if that version admits callers whom the current one rejects, for example by being public
        #[arg(long)]
        widen_access: bool,
    },
    /// Compare a running canary with the stable version, or change its share of clients
    Canary {
        /// NAME, or NAME@VERSION of the canary
        name: String,
        /// Change the percentage of clients that get the canary
        #[arg(long, value_parser = clap::value_parser!(u8).range(..=100))]
        percent: Option<u8>,
    },
    /// Make the canary the stable version
    Promote {
        /// NAME, or NAME@VERSION of the canary
        name: String,
    },
    /// End the canary and return all clients to the stable version; migrations are not undone
    Abort {
        /// NAME, or NAME@VERSION of the canary
        name: String,
    },
    /// Enable a disabled function
    Enable {
        /// The function's name
        name: String,
    },
    /// Disable a function: invocations are rejected, and its events are queued until it is enabled
    Disable {
        /// The function's name
        name: String,
        /// Discard its events instead of queueing them
        #[arg(long)]
        discard: bool,
    },
    /// Manage the secrets that functions read with get_secret
    #[command(subcommand, arg_required_else_help = true)]
    Secrets(SecretsCommand),
    /// Manage pub/sub and cron triggers
    #[command(subcommand, arg_required_else_help = true)]
    Triggers(TriggersCommand),
    /// Inspect, retry or discard events that a function failed to process
    #[command(subcommand, arg_required_else_help = true)]
    DeadLetters(DeadLettersCommand),
    /// Show the status and result of an `invoke --async` call
    Result {
        /// The invocation id that `invoke --async` printed
        id: String,
        /// Wait for the invocation to finish
        #[arg(long)]
        wait: bool,
        /// Delete the result instead of showing it
        #[arg(long, conflicts_with = "wait")]
        delete: bool,
    },
    /// Cancel a delayed invocation that is not due yet
    Cancel {
        /// The invocation id that `invoke --async` printed
        id: String,
    },
    /// Delete the results of all asynchronous invocations of a function
    DeleteResults {
        /// The function's name
        name: String,
    },
}

/// `orama function build`
#[derive(Debug, Args)]
pub struct BuildArgs {
    /// The project's directory
    #[arg(default_value = ".")]
    pub dir: PathBuf,
}

/// `orama function deploy`
#[derive(Debug, Args)]
pub struct DeployArgs {
    /// The project's directory
    #[arg(default_value = ".")]
    pub dir: PathBuf,
    /// Always build: overwrite a prebuilt function.wasm, and fail if the compiler is missing
    #[arg(long, conflicts_with = "no_build")]
    pub rebuild: bool,
    /// Skip the build and deploy the existing function.wasm
    #[arg(long)]
    pub no_build: bool,
    /// Deploy a Wrangler project without the bindings that Orama does not support
    #[arg(long)]
    pub skip_unsupported: bool,
    /// Deploy only if this is still the latest version, to avoid overwriting a concurrent deploy
    #[arg(long, value_name = "N")]
    pub if_version: Option<u64>,
    /// Confirm a migration that deletes this Durable Object class and all its objects; may be repeated
    #[arg(long, value_name = "CLASS")]
    pub delete_class: Vec<String>,
    /// See [`DeployAllArgs::dev`].
    #[arg(skip)]
    pub dev: bool,
    #[command(flatten)]
    pub release: ReleaseArgs,
}

/// The canary flags of both deploy commands.
#[derive(Debug, Clone, Copy, Args)]
pub struct ReleaseArgs {
    /// Deploy as a canary that serves the HTTP requests of this percentage of clients
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=100))]
    pub canary: Option<u8>,
    /// Promote the canary after this time, such as 5m; abort it if it fails more often or gets too little traffic
    #[arg(long, value_name = "DURATION", requires = "canary", value_parser = duration_up_to_a_day)]
    pub watch: Option<Duration>,
}

/// `orama deploy`
#[derive(Debug, Args)]
pub struct DeployAllArgs {
    /// The directory that contains the projects and, optionally, `migrations/`
    #[arg(default_value = ".")]
    pub dir: PathBuf,
    /// Deploy a Wrangler project without the bindings that Orama does not support
    #[arg(long)]
    pub skip_unsupported: bool,
    /// Skip the builds and deploy each existing function.wasm
    #[arg(long)]
    pub no_build: bool,
    /// Let migrations cascade to other tables, and run on the rows of a database that has no record of them
    #[arg(long)]
    pub allow_data_loss: bool,
    /// Let a migration rebuild a table or view without its triggers
    #[arg(long)]
    pub allow_trigger_loss: bool,
    /// Confirm a migration that deletes this Durable Object class and all its objects; may be repeated
    #[arg(long, value_name = "CLASS")]
    pub delete_class: Vec<String>,
    /// Set by `orama dev`, which deploys while files are being edited
    #[arg(long, hide = true)]
    pub dev: bool,
    #[command(flatten)]
    pub release: ReleaseArgs,
}

/// `orama function invoke`
#[derive(Debug, Args)]
pub struct InvokeArgs {
    /// NAME, or NAME@VERSION
    pub name: String,
    /// The input, usually JSON; @FILE reads a file, - reads stdin
    #[arg(
        long,
        short,
        value_name = "DATA",
        default_value = "{}",
        allow_hyphen_values = true
    )]
    pub data: String,
    /// Invoke as this end user, with a short-lived token
    #[arg(long = "as", value_name = "USER")]
    pub user: Option<String>,
    /// A custom claim of that user; may be repeated
    #[arg(long = "claim", value_name = "NAME=VALUE", value_parser = super::claim, requires = "user")]
    pub claims: Vec<(String, String)>,
    /// Invoke asynchronously and print an id for `orama function result`
    #[arg(long = "async")]
    pub later: bool,
    /// Run after this duration, such as 30s, 2h or 3d
    #[arg(
        long,
        value_name = "DURATION",
        requires = "later",
        conflicts_with = "at"
    )]
    pub delay: Option<String>,
    /// Run at this time, such as 2026-01-31T09:00:00Z
    #[arg(long, value_name = "TIME", requires = "later")]
    pub at: Option<String>,
    /// Deduplicate: the function accepts an invocation with this id once
    #[arg(long, requires = "later")]
    pub id: Option<String>,
    /// Run one at a time and in order with the function's other invocations that have this key
    #[arg(long, requires = "later")]
    pub key: Option<String>,
}

/// `orama function triggers …`
#[derive(Debug, Subcommand)]
pub enum TriggersCommand {
    /// Add a trigger that invokes a function for each message on a topic, or on a cron schedule
    #[command(group(ArgGroup::new("source").required(true).args(["topic", "schedule"])))]
    Add {
        /// The function's name
        function: String,
        /// A topic, or a pattern such as `calls:*`
        #[arg(long)]
        topic: Option<String>,
        /// A cron expression with five or six fields, such as "*/5 * * * *"
        #[arg(long, value_name = "CRON")]
        schedule: Option<String>,
        /// The schedule's time zone, such as Europe/Berlin [default: UTC]
        #[arg(long, value_name = "ZONE", requires = "schedule")]
        timezone: Option<String>,
    },
    /// List a function's triggers with the status of their last run
    #[command(visible_alias = "ls")]
    List {
        /// The function's name
        function: String,
    },
    /// Run a cron schedule now, once, and show its outcome and log; the next tick is not affected
    Run {
        /// The function's name
        function: String,
        /// The cron expression as your configuration has it, or the trigger id; optional if there is only one
        #[arg(value_name = "CRON")]
        schedule: Option<String>,
    },
    /// Delete a trigger; the id is optional if the function has only one
    #[command(visible_alias = "rm")]
    Delete {
        /// The function's name
        function: String,
        /// The trigger id, from `orama function triggers list`
        id: Option<String>,
    },
}

/// Filters dead letters by time and error.
#[derive(Debug, Args)]
pub struct DeadLetterFilterArgs {
    /// Only events that failed since this time: 2026-01-31T09:00:00Z, or 2h for the last two hours
    #[arg(long, value_name = "TIME", value_parser = past_time)]
    pub since: Option<Timestamp>,
    /// Only events that failed before this time
    #[arg(long, value_name = "TIME", value_parser = past_time)]
    pub until: Option<Timestamp>,
    /// Only events whose error contains this text
    #[arg(long, value_name = "TEXT")]
    pub error: Option<String>,
}

/// Parses a timestamp, or a duration before now.
fn past_time(text: &str) -> Result<Timestamp, String> {
    let ago = |ago: Duration| {
        let micros = u64::try_from(ago.as_micros()).unwrap_or(u64::MAX);
        Timestamp(Timestamp::now().0.saturating_sub(micros))
    };
    let at = Timestamp::parse(text).or_else(|| parse_duration(text).map(ago));
    at.ok_or_else(|| "expected a time such as 2026-01-31T09:00:00Z or 2h".into())
}

/// `retry` and `discard` require an event id, `--all` or a filter.
fn dead_letter_selection() -> ArgGroup {
    let selectors = ["event", "all", "since", "until", "error"];
    ArgGroup::new("which")
        .args(selectors)
        .required(true)
        .multiple(true)
}

/// `orama function dead-letters …`
#[derive(Debug, Subcommand)]
pub enum DeadLettersCommand {
    /// List dead letters with their errors, newest first
    #[command(visible_alias = "ls")]
    List {
        /// The function's name
        function: String,
        #[command(flatten)]
        chosen: DeadLetterFilterArgs,
        /// List all dead letters instead of the newest 100
        #[arg(long)]
        all: bool,
        /// Include the input of each event; prints one JSON object per line
        #[arg(long)]
        input: bool,
    },
    /// Show a dead letter with its input
    Show {
        /// The function's name
        function: String,
        /// The event id, from `dead-letters list`
        event: String,
    },
    /// Redeliver dead letters to the function
    #[command(group = dead_letter_selection())]
    Retry {
        /// The function's name
        function: String,
        /// The event id, from `dead-letters list`
        #[arg(conflicts_with_all = ["all", "since", "until", "error"])]
        event: Option<String>,
        /// Retry all dead letters
        #[arg(long, conflicts_with_all = ["since", "until", "error"])]
        all: bool,
        #[command(flatten)]
        chosen: DeadLetterFilterArgs,
    },
    /// Delete dead letters
    #[command(group = dead_letter_selection())]
    Discard {
        /// The function's name
        function: String,
        /// The event id, from `dead-letters list`
        #[arg(conflicts_with_all = ["all", "since", "until", "error"])]
        event: Option<String>,
        /// Discard all dead letters
        #[arg(long, conflicts_with_all = ["since", "until", "error"])]
        all: bool,
        #[command(flatten)]
        chosen: DeadLetterFilterArgs,
        /// Skip the confirmation prompt
        #[arg(long, short)]
        force: bool,
    },
}

/// `orama function logs`
#[derive(Debug, Args)]
pub struct LogsArgs {
    /// The function's name
    pub name: String,
    /// Show at most the N most recent entries
    #[arg(long, default_value_t = 50, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=500))]
    pub limit: u32,
    /// Keep printing new invocations until interrupted
    #[arg(long, short)]
    pub follow: bool,
    /// Show only the lines that the function logged
    #[arg(long)]
    pub wasm_only: bool,
    /// Show only this request
    #[arg(long, value_name = "ID")]
    pub request_id: Option<String>,
    /// Show only this trace: a trace id, a request id, an event id or a `traceparent` value
    #[arg(long, value_name = "ID")]
    pub trace: Option<String>,
}

/// `orama function secrets …`
#[derive(Debug, Subcommand)]
pub enum SecretsCommand {
    /// Set a secret; give exactly one of VALUE, --from-file and - (stdin)
    ///
    /// A file is stored byte for byte. One trailing newline is removed from stdin.
    Set {
        /// The secret's name
        name: String,
        /// The value; - reads stdin, which keeps the value out of the shell history
        #[arg(allow_hyphen_values = true)]
        value: Option<String>,
        /// Read the value from this file
        #[arg(long, value_name = "FILE")]
        from_file: Option<PathBuf>,
    },
    /// Set the secrets of a dotenv file, such as Wrangler's .dev.vars
    Import {
        /// A file of NAME=VALUE lines [default: Wrangler's choice: .dev.vars.ENV, else .dev.vars, else the .env files]
        file: Option<PathBuf>,
        /// Also replace the secrets that are set already
        #[arg(long)]
        overwrite: bool,
        /// Keep the secrets that are set already, and import the others
        #[arg(long, conflicts_with = "overwrite")]
        skip_existing: bool,
        /// The encoding of the file
        #[command(flatten)]
        encoding: super::EncodingArgs,
    },
    /// List the names of all secrets; values are never shown
    #[command(visible_alias = "ls")]
    List {
        /// Show when a function last read each secret
        #[arg(long)]
        used: bool,
    },
    /// Delete a secret
    #[command(visible_alias = "rm")]
    Delete {
        /// The secret's name
        name: String,
        /// Skip the confirmation prompt
        #[arg(long, short)]
        force: bool,
    },
}
