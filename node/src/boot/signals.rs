//! Handles SIGTERM and SIGINT. The first signal starts a graceful shutdown, and the second exits immediately.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// A signal that stops the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub(super) enum StopSignal {
    /// SIGTERM, from a supervisor. There may be a load balancer in front of the nodes.
    #[display("SIGTERM")]
    Terminate,
    /// SIGINT: Ctrl-C, from an interactive user.
    #[display("SIGINT")]
    Interrupt,
}

/// The listeners for stop signals.
pub(super) struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    /// Handles the signals instead of letting them end the process.
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    pub(super) async fn next(&mut self) -> StopSignal {
        tokio::select! {
            _ = self.terminate.recv() => StopSignal::Terminate,
            _ = self.interrupt.recv() => StopSignal::Interrupt,
        }
    }
}

/// Ends the process at once.
pub(super) fn stop_now() -> ! {
    #[expect(
        clippy::disallowed_methods,
        reason = "second stop signal or a failed disk; durable data is already on disk"
    )]
    std::process::exit(1)
}
