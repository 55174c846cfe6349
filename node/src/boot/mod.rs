//! Starts a node from its settings, and stops it again.
//!
//! Components start in dependency order: data directory with its lock, metrics server (so that a slow recovery or peer
//! discovery can be observed), cluster (mesh, groups, membership), blobs, journal, platform, gateway. They stop in
//! reverse order.

mod announce;
mod clock;
mod dev;
mod dev_cluster;
mod failure;
mod node;
mod options;
mod pod_names;
mod rebuilds;
pub mod reexec;
mod scale_down;
mod signals;
mod source_files;
mod start;
pub mod statefulset;
mod stop;
mod stored_secret;
mod watch;

use std::path::PathBuf;

use anyhow::Context;
use orama_cli::node_settings::DevArgs;
use orama_proto::node_settings::Flags;
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::runtime::{Builder, Runtime};

use crate::config::{Config, LogFormat, unknown_variables};
use crate::logging;

/// The minimum number of threads for consensus and the mesh. With only one, a long poll would delay heartbeats.
const CORE_THREADS_MIN: usize = 2;

fn environment(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// Keeps only the error's own text. Our errors contain the text of their cause, which would otherwise be
/// printed twice.
pub fn without_source(error: impl std::fmt::Display) -> anyhow::Error {
    anyhow::anyhow!("{error}")
}

/// Runs a node until it receives a stop signal.
///
/// # Errors
/// A message for the operator, if the node cannot start or shut down cleanly.
pub fn run_node(flags: &Flags) -> anyhow::Result<()> {
    run(Config::for_node(flags, &environment)?, None)
}

/// Runs a development node until it receives a stop signal.
pub fn run_dev(args: DevArgs) -> anyhow::Result<()> {
    let flags = &args.settings.0;
    let mut config = Config::for_dev(flags, &environment)?;
    dev::adjust_settings(&mut config.settings);
    config.site_port = args
        .site_port
        .or((config.http_addr.port() == 0).then_some(0));
    if args.child {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        config.is_child = true;
        return run(config, None);
    }
    if let Some(dir) = &args.watch {
        anyhow::ensure!(
            dir.is_dir(),
            "--watch: {} is not a directory",
            dir.display()
        );
    }
    let here =
        || Some(PathBuf::from(".")).filter(|dir| orama_cli::development::is_wrangler_project(dir));
    let watched = args.watch.or_else(here).map(|dir| watch::Watched {
        dir,
        skip_unsupported: args.skip_unsupported,
    });
    if args.nodes > 1 {
        return runtime()?.block_on(dev_cluster::run(config, flags, args.nodes, watched));
    }
    run(config, watched)
}

fn run(config: Config, watched: Option<watch::Watched>) -> anyhow::Result<()> {
    let log_format = logging::start(&config)?;
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for (variable, similar) in unknown_variables(names) {
        tracing::warn!(variable, similar, "ignoring an unknown setting");
    }
    let runtime = runtime()?;
    // Startup and shutdown run on this thread. Consensus, the mesh and other tasks run on the runtime's worker threads.
    // Functions run on separate threads, which belong to the gateway or serve forwarded invocations.
    let system = actix::System::with_tokio_rt(move || runtime);
    let result = system.block_on(node::serve(config, watched));
    if let Err(error) = &result
        && log_format == LogFormat::Json
    {
        // The CLI prints the same message on exit, but log collectors need it with a time and a level.
        tracing::error!(error = format!("{error:#}"), "the node cannot continue");
    }
    result
}

/// Builds the tokio runtime, which runs everything except functions.
pub fn runtime() -> anyhow::Result<Runtime> {
    raise_open_files();
    // Grow the table of file descriptors now. Once there are threads, each doubling blocks `open` for about 15 ms.
    drop(rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), 2_048));
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Builder::new_multi_thread()
        .worker_threads(cores.max(CORE_THREADS_MIN))
        .thread_name("orama-core")
        // The blocking threads apply log entries to databases, which needs a large stack. Unused stack pages take no
        // memory.
        .thread_stack_size(orama_cluster::SQL_STACK_BYTES)
        .enable_all()
        .build()
        .context("cannot start the runtime's threads")
}

/// Raises the limit of open files as far as possible, because every connection and every open blob needs one.
fn raise_open_files() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current == limit.maximum {
        return;
    }
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "the limit of open files cannot be raised");
    }
}
