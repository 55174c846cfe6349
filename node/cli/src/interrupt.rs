//! Handles signals in commands that must report or clean up something before they end.

use tokio::signal::unix::{Signal, SignalKind, signal};
#[cfg(test)]
use tokio::sync::mpsc;

use super::error::{CliError, Result};

/// Receives SIGINT, SIGTERM and SIGHUP, which then do not end the process.
pub enum Interrupt {
    /// Signals of the process.
    Signals([Signal; 3]),
    /// Signals of a test.
    #[cfg(test)]
    Scripted(mpsc::Receiver<()>),
}

impl Interrupt {
    /// Starts to receive signals.
    pub fn new() -> Result<Self> {
        let receive = |kind| {
            signal(kind).map_err(|e| CliError::Failed(format!("cannot receive signals: {e}")))
        };
        Ok(Self::Signals([
            receive(SignalKind::interrupt())?,
            receive(SignalKind::terminate())?,
            receive(SignalKind::hangup())?,
        ]))
    }

    /// Runs `work` until it ends or a signal arrives.
    pub async fn run_until_signal<T>(
        &mut self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        tokio::select! {
            result = work => result,
            () = self.next() => Err(CliError::Interrupted("interrupted".into())),
        }
    }

    /// Like [`Self::run_until_signal`], with a note on the state that an interrupt leaves behind.
    pub async fn run_with_note<T>(
        &mut self,
        work: impl Future<Output = Result<T>>,
        note: &str,
    ) -> Result<T> {
        let finished = self.run_until_signal(async { Ok(work.await) }).await;
        finished.map_err(|interrupted| interrupted.and(note))?
    }

    pub async fn next(&mut self) {
        match self {
            Self::Signals([interrupt, terminate, hangup]) => {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                    _ = hangup.recv() => {}
                }
            }
            #[cfg(test)]
            Self::Scripted(receiver) => {
                if receiver.recv().await.is_none() {
                    std::future::pending::<()>().await;
                }
            }
        }
    }
}
