//! The node's log: lines on stderr, as text or JSON.

use std::io::IsTerminal;

use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer};

use crate::config::{Config, LogFormat};

/// Lowers the level of noisy libraries; the user's filter takes precedence. openraft logs errors for unreachable peers
/// and at shutdown, and our Raft groups log the relevant cases themselves. actix-http logs an error when a function
/// fails in the middle of its response, which the function's log already records. So does the certificate verifier for
/// a tenant's connection, whose caller gets that error.
const LIBRARY_FILTER: &str = "openraft=off,actix_http::h1::dispatcher=off,rustls_platform_verifier=off,sled=warn,actix_server=warn,actix_web=warn,wasmtime=warn,cranelift=warn";

/// Drops the error that actix-server logs when a client connects just as its workers stop. This hides no crash, because
/// a worker that dies logs a different error.
struct WithoutShutdownRace;

impl<S: Subscriber> Layer<S> for WithoutShutdownRace {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let mut is_race = false;
        if event.metadata().target() == "actix_server::accept" {
            event.record(&mut |_: &Field, value: &dyn std::fmt::Debug| {
                is_race |= format!("{value:?}") == "No workers";
            });
        }
        !is_race
    }
}

/// Starts logging, and returns the log format. Call once.
pub fn start(config: &Config) -> anyhow::Result<LogFormat> {
    let log = &config.settings.log;
    let filter = EnvFilter::try_new(format!("{LIBRARY_FILTER},{log}"))
        .map_err(|e| anyhow::anyhow!("--log: {log:?} is not a tracing filter: {e}"))?;
    let format = match config.settings.log_format {
        Some(format) => format,
        None if std::io::stderr().is_terminal() => LogFormat::Text,
        None => LogFormat::Json,
    };
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr);
    let started = match format {
        LogFormat::Text => builder
            .with_ansi(std::io::stderr().is_terminal())
            .finish()
            .with(WithoutShutdownRace)
            .try_init(),
        LogFormat::Json => builder
            .json()
            .flatten_event(true)
            .finish()
            .with(WithoutShutdownRace)
            .try_init(),
    };
    started.map_err(|e| anyhow::anyhow!("the log cannot be started: {e}"))?;
    Ok(format)
}

/// Starts logging only warnings, for offline commands such as `orama node recover`.
pub fn start_quiet() {
    let started = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(format!("warn,{LIBRARY_FILTER}")))
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .try_init();
    // This fails only if a subscriber is already installed, which is fine.
    drop(started);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_error_of_the_shutdown_race_is_dropped() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt().with_writer(file.reopen().unwrap());
        tracing::subscriber::with_default(log.finish().with(WithoutShutdownRace), || {
            tracing::error!(target: "actix_server::accept", "No workers");
            tracing::error!(target: "actix_server::accept", "Error accepting connection");
        });
        let text = std::fs::read_to_string(file.path()).unwrap();
        assert!(
            text.contains("Error accepting") && !text.contains("No workers"),
            "{text}"
        );
    }
}
