//! Arguments of `orama function …`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use orama_proto::Timestamp;

use crate::function::{Language, Purpose};
use crate::quantities::parse_duration;

/// `orama function …`
#[derive(Debug, Subcommand)]
pub enum FunctionCommand {
    /// Make a directory NAME with a function that builds and runs as it is
    Init {
        /// Letters, digits, hyphens and underscores, not starting with a hyphen
        name: String,
        /// What it is written in
        #[arg(long, value_enum, default_value = "go")]
        language: Language,
        /// What it does
        #[arg(long, value_enum, default_value = "greeting")]
        template: Purpose,
    },
    /// Compile a project to function.wasm
    ///
    /// Runs `build.command` of function.yaml when there is one. Otherwise Go
    /// files are compiled with TinyGo if it is installed, else with Go 1.24 or
    /// newer, and a Cargo.toml with cargo. A function.js or function.ts needs no
    /// compiler.
    Build(BuildArgs),
    /// Deploy a project as the function's next version
    ///
    /// Builds it first, which is quick when nothing has changed. Where its compiler is not
    /// installed, a function.wasm that was made elsewhere is taken as it is.
    Deploy(DeployArgs),
    /// Call a function and print its output
    Invoke(InvokeArgs),
    /// Speak to a function over a WebSocket: each line of stdin is a frame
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
        /// Delete the logs of the function too
        #[arg(long)]
        logs: bool,
        /// Do not ask
        #[arg(long, short)]
        force: bool,
    },
    /// Get a deployed module back, with a function.yaml of its settings
    Download {
        /// NAME, or NAME@VERSION
        name: String,
        /// Where to put them; a new directory of the function's name when absent
        dir: Option<PathBuf>,
    },
    /// Show a function's invocations and what they logged, oldest first
    Logs(LogsArgs),
    /// List a function's versions, newest first: who deployed them, and what each has changed
    Versions {
        /// The function's name
        name: String,
        /// Show the values of environment variables that have changed, too
        #[arg(long)]
        values: bool,
    },
    /// Deploy a copy of an earlier version as the newest
    ///
    /// Its triggers come back with it. Those that were added by hand stay.
    Rollback {
        /// The function's name
        name: String,
        /// The version to go back to; without it, the one before the newest
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        version: Option<u64>,
    },
    /// Let a disabled function be invoked again
    Enable {
        /// The function's name
        name: String,
    },
    /// Refuse invocations of a function until it is enabled again; its events wait
    Disable {
        /// The function's name
        name: String,
        /// Throw its events away in place of letting them wait
        #[arg(long)]
        discard: bool,
    },
    /// Manage the secrets that functions read with get_secret
    #[command(subcommand, arg_required_else_help = true)]
    Secrets(SecretsCommand),
    /// Have messages and times start a function
    #[command(subcommand, arg_required_else_help = true)]
    Triggers(TriggersCommand),
    /// See to events that a function failed to handle
    #[command(subcommand, arg_required_else_help = true)]
    DeadLetters(DeadLettersCommand),
    /// Show what became of a call made with `invoke --async`
    Result {
        /// What that call printed
        id: String,
        /// Wait until it has ended
        #[arg(long)]
        wait: bool,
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
    /// Build always: replace a function.wasm that was made by hand, and fail without a compiler
    #[arg(long, conflicts_with = "no_build")]
    pub rebuild: bool,
    /// Deploy function.wasm as it is
    #[arg(long)]
    pub no_build: bool,
    /// Deploy only if this version is the newest, so that nobody else's deploy is replaced unseen
    #[arg(long, value_name = "N")]
    pub if_version: Option<u64>,
}

/// `orama deploy`
#[derive(Debug, Args)]
pub struct DeployAllArgs {
    /// The directory with the projects, and with `migrations/` if there are any
    #[arg(default_value = ".")]
    pub dir: PathBuf,
    /// Deploy each function.wasm as it is
    #[arg(long)]
    pub no_build: bool,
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
    /// Do not wait: print an id, for `orama function result`
    #[arg(long = "async")]
    pub later: bool,
}

/// `orama function triggers …`
#[derive(Debug, Subcommand)]
pub enum TriggersCommand {
    /// Start a function with each message on a topic, or at set times
    #[command(group(ArgGroup::new("source").required(true).args(["topic", "schedule"])))]
    Add {
        /// The function's name
        function: String,
        /// A topic, or a pattern such as `calls:*`
        #[arg(long)]
        topic: Option<String>,
        /// Five or six fields of cron, such as "*/5 * * * *"
        #[arg(long, value_name = "CRON")]
        schedule: Option<String>,
        /// The schedule's time zone, such as Europe/Berlin [default: UTC]
        #[arg(long, value_name = "ZONE", requires = "schedule")]
        timezone: Option<String>,
    },
    /// List what starts a function, and what came of it last
    #[command(visible_alias = "ls")]
    List {
        /// The function's name
        function: String,
    },
    /// Remove a trigger; its id may be left out when there is one only
    #[command(visible_alias = "rm")]
    Delete {
        /// The function's name
        function: String,
        /// Its id, from `orama function triggers list`
        id: Option<String>,
    },
}

/// Chooses dead letters by time and error.
#[derive(Debug, Args)]
pub struct ChosenLetters {
    /// Only those that failed since then: a time such as 2026-01-31T09:00:00Z, or 2h for the last two hours
    #[arg(long, value_name = "TIME", value_parser = past)]
    pub since: Option<Timestamp>,
    /// Only those that failed before then
    #[arg(long, value_name = "TIME", value_parser = past)]
    pub until: Option<Timestamp>,
    /// Only those whose error has this text in it
    #[arg(long, value_name = "TEXT")]
    pub error: Option<String>,
}

/// A time, or how long ago it was.
fn past(text: &str) -> Result<Timestamp, String> {
    let ago = |ago: Duration| {
        let micros = u64::try_from(ago.as_micros()).unwrap_or(u64::MAX);
        Timestamp(Timestamp::now().0.saturating_sub(micros))
    };
    let at = Timestamp::parse(text).or_else(|| parse_duration(text).map(ago));
    at.ok_or_else(|| "a time such as 2026-01-31T09:00:00Z or 2h is expected".into())
}

/// What `retry` and `discard` need: an event, or a choice of several.
fn some_letters() -> ArgGroup {
    let ways = ["event", "all", "since", "until", "error"];
    ArgGroup::new("which")
        .args(ways)
        .required(true)
        .multiple(true)
}

/// `orama function dead-letters …`
#[derive(Debug, Subcommand)]
pub enum DeadLettersCommand {
    /// List them, newest first, with the error of each
    #[command(visible_alias = "ls")]
    List {
        /// The function's name
        function: String,
        #[command(flatten)]
        chosen: ChosenLetters,
        /// Show all, and not only the newest 100
        #[arg(long)]
        all: bool,
        /// Show what the function got, too: each on a line, as JSON
        #[arg(long)]
        input: bool,
    },
    /// Show one with what the function got
    Show {
        /// The function's name
        function: String,
        /// The event's id, from the list
        event: String,
    },
    /// Give the function events again
    #[command(group = some_letters())]
    Retry {
        /// The function's name
        function: String,
        /// The event's id, from the list
        #[arg(conflicts_with_all = ["all", "since", "until", "error"])]
        event: Option<String>,
        /// All of them
        #[arg(long, conflicts_with_all = ["since", "until", "error"])]
        all: bool,
        #[command(flatten)]
        chosen: ChosenLetters,
    },
    /// Throw events away
    #[command(group = some_letters())]
    Discard {
        /// The function's name
        function: String,
        /// The event's id, from the list
        #[arg(conflicts_with_all = ["all", "since", "until", "error"])]
        event: Option<String>,
        /// All of them
        #[arg(long, conflicts_with_all = ["since", "until", "error"])]
        all: bool,
        #[command(flatten)]
        chosen: ChosenLetters,
        /// Do not ask
        #[arg(long, short)]
        force: bool,
    },
}

/// `orama function logs`
#[derive(Debug, Args)]
pub struct LogsArgs {
    /// The function's name
    pub name: String,
    /// Show at most so many, the newest
    #[arg(long, default_value_t = 50, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=500))]
    pub limit: u32,
    /// Keep printing new invocations until interrupted
    #[arg(long, short)]
    pub follow: bool,
    /// Only the lines the function logged
    #[arg(long)]
    pub wasm_only: bool,
    /// Only this request
    #[arg(long, value_name = "ID")]
    pub request_id: Option<String>,
}

/// `orama function secrets …`
#[derive(Debug, Subcommand)]
pub enum SecretsCommand {
    /// Set a secret; give exactly one of VALUE, --from-file and - (stdin)
    ///
    /// A file is taken byte for byte; from stdin one line end is removed.
    Set {
        /// The secret's name
        name: String,
        /// Its value; - reads stdin, which keeps it out of the shell's history
        #[arg(allow_hyphen_values = true)]
        value: Option<String>,
        /// Read the value from this file
        #[arg(long, value_name = "FILE")]
        from_file: Option<PathBuf>,
    },
    /// List the names of all secrets; values are never shown
    #[command(visible_alias = "ls")]
    List {
        /// Say when functions last read each secret
        #[arg(long)]
        used: bool,
    },
    /// Delete a secret
    #[command(visible_alias = "rm")]
    Delete {
        /// The secret's name
        name: String,
        /// Do not ask
        #[arg(long, short)]
        force: bool,
    },
}
