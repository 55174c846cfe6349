//! The `orama` CLI: parses arguments, selects the gateway and credential, sends requests and prints the result. Nodes
//! are started by the binary, through [`NodeStarter`].
//!
//! Invariants: only `target` decides which gateway is called and with which credential; only `output` writes to stdout
//! and stderr; with `--json`, stdout holds the API response and nothing else.

mod admin;
mod args;
mod audit;
mod auth;
mod auth_providers;
mod backup;
mod cache;
pub mod child_node;
mod client;
mod cluster;
mod console;
mod credentials;
mod csv_cell;
mod db;
pub mod development;
mod domain;
mod durable_objects;
mod env;
mod environments;
mod error;
mod failover;
mod files;
mod function;
#[cfg(test)]
mod harness;
mod help;
mod input;
mod interrupt;
mod key;
mod kv_and_r2;
mod logs;
mod new_file;
pub mod node_settings;
mod operators;
mod output;
mod prompt;
mod pubsub;
mod push;
mod quotas;
#[cfg(test)]
mod scripted;
mod secrets;
mod signing;
mod socket;
mod storage;
mod table;
mod target;
pub mod text;
mod usage;
mod workflow;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};
use orama_proto::api::kv_and_r2::StoreKind;

use args::{Cli, Command, GlobalArgs, NodeCommand};
use client::Client;
use error::{CliError, Exit, Result};
use files::Home;
use node_settings::{DevArgs, NodeRecoverArgs, NodeRunArgs};
use output::Output;
use target::{Target, Variables};

/// The state that all commands use.
struct App {
    home: Home,
    vars: Variables,
    global: GlobalArgs,
    out: Output,
}

impl App {
    /// `orama` plus the current gateway and namespace flags, as the prefix of commands suggested in hints.
    fn orama(&self) -> String {
        let mut line = "orama".to_owned();
        for (flag, value) in [
            ("--env", &self.global.environment),
            ("--api-url", &self.global.api_url),
            ("-n", &self.global.namespace),
        ] {
            if let Some(value) = value {
                line += &format!(" {flag} {value}");
            }
        }
        line
    }

    /// Finds the gateway and the credential.
    fn target(&self) -> Result<Target> {
        Target::resolve(&self.home, &self.vars, &self.global)
    }

    /// A client with the namespace's credential.
    fn client(&self) -> Result<Client> {
        let target = self.target()?;
        let token = target.require_credential()?;
        target.client(Some(token))
    }
}

/// The entry points that start a node. The binary provides them; the rest of this crate is a client.
pub struct NodeStarter {
    /// `orama node run`, until the node ends.
    pub run_node: fn(NodeRunArgs) -> anyhow::Result<()>,
    /// `orama node recover`; returns the text to print.
    pub recover: fn(NodeRecoverArgs) -> anyhow::Result<String>,
    /// `orama dev`, until the node ends.
    pub run_dev: fn(DevArgs) -> anyhow::Result<()>,
}

/// Runs the command line of this process.
pub fn main(node: &NodeStarter) -> ExitCode {
    let matches = help::grouped(Cli::command()).try_get_matches();
    let cli = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(e) => {
            let _ = e.print();
            return match e.exit_code() {
                0 => ExitCode::SUCCESS,
                _ => Exit::Usage.into(),
            };
        }
    };
    if std::env::var_os(function::IN_BUILD_VARIABLE).is_some() {
        return node_exit_code(Err(anyhow::anyhow!(
            "a build that `orama dev` started cannot run `orama`; set `build.command` in Wrangler's configuration to \
             a command that only builds"
        )));
    }
    match cli.command {
        Command::Dev(args) => node_exit_code((node.run_dev)(*args)),
        Command::Node(NodeCommand::Run(args)) => node_exit_code((node.run_node)(*args)),
        Command::Node(NodeCommand::Recover(args)) => {
            node_exit_code((node.recover)(args).and_then(print))
        }
        command => {
            let mut out = Output::standard(cli.global.json);
            if let Err(error) = run_blocking(cli.global, command, &mut out)
                && let Some(exit) = error.exit()
            {
                out.failure(&error);
                return exit.into();
            }
            ExitCode::SUCCESS
        }
    }
}

fn print(text: String) -> anyhow::Result<()> {
    Ok(Output::standard(false).raw(text.as_bytes())?)
}

fn node_exit_code(result: anyhow::Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Print the whole error chain, because the causes name the file or setting at fault.
            Output::standard(false).failure(&CliError::Failed(format!("{error:#}")));
            Exit::Error.into()
        }
    }
}

fn run_blocking(global: GlobalArgs, command: Command, out: &mut Output) -> Result<()> {
    let mut app = App {
        home: Home::from_env()?,
        vars: Variables::from_env()?,
        out: Output::standard(global.json),
        global,
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| CliError::Failed(format!("cannot start: {e}")))?;
    std::mem::swap(&mut app.out, out);
    let result = runtime.block_on(run(&mut app, command));
    std::mem::swap(&mut app.out, out);
    // Do not wait for blocking tasks: one may still be reading from the terminal.
    runtime.shutdown_background();
    result
}

/// Runs a command. If a credential is missing and the local node is not running, reports the latter, because a new user
/// has to start a node first.
async fn run(app: &mut App, command: Command) -> Result<()> {
    if command.changes_data() {
        let target = app.target()?;
        target.check_namespace_is_chosen()?;
        if let Some(line) = target.announcement() {
            app.out.progress(line);
        }
    }
    let variable = command.credential_variable();
    let mut result = dispatch(app, command).await;
    if let Some(variable) = variable.filter(|name| app.vars.has_credential(name)) {
        result = result.map_err(|error| error.with_credential_from(variable));
    }
    if let Err(CliError::NoCredential(_) | CliError::Operator(_)) = &result {
        let target = app.target()?;
        if target.fallback_urls.is_empty() {
            client::check_listening(&target.url).await?;
        }
    }
    result
}

async fn dispatch(app: &mut App, command: Command) -> Result<()> {
    match command {
        Command::Console => console::run(app).await,
        Command::Deploy(args) => function::deploy_all(app, &args).await,
        Command::Function(command) => function::run(app, command).await,
        Command::Workflow(command) => workflow::run(app, command).await,
        Command::Logs(command) => logs::run(app, command).await,
        Command::Trace(args) => logs::trace(app, args).await,
        Command::Audit(args) => audit::run(app, args).await,
        Command::Secrets(command) => secrets::run(app, command).await,
        Command::Push(command) => push::run(app, command).await,
        Command::Namespace(command) => admin::namespace(app, command).await,
        Command::Key(command) => key::run(app, command).await,
        Command::Operator(command) => operators::run(app, command).await,
        Command::Domain(command) => domain::run(app, command).await,
        Command::Cluster(command) => cluster::run(app, command).await,
        Command::Backup(args) => backup::run(app, args).await,
        Command::Restore(args) => backup::restore(app, args).await,
        Command::Cache(command) => cache::run(app, command).await,
        Command::Storage(command) => storage::run(app, command).await,
        Command::Kv(command) => kv_and_r2::run(app, StoreKind::Kv, command).await,
        Command::R2(command) => kv_and_r2::run(app, StoreKind::R2, command).await,
        Command::DurableObject(command) => durable_objects::run(app, command).await,
        Command::Db(command) => db::run(app, command).await,
        Command::Pubsub(command) => pubsub::run(app, command).await,
        Command::Env(command) => env::run(app, command),
        Command::Auth(command) => auth::run(app, command).await,
        Command::Completions { shell } => completions(app, shell),
        Command::Dev(_) | Command::Node(_) => Err(CliError::Failed(
            "a node is not started from here".to_owned(),
        )),
    }
}

fn completions(app: &mut App, shell: clap_complete::Shell) -> Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "orama", &mut script);
    app.out.raw(&script)
}

#[cfg(test)]
mod tests;
