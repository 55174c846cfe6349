//! Reads the lines of a shell.

#[cfg(test)]
use std::collections::VecDeque;

use encoding_rs::Encoding;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::error::{CliError, Result};
use crate::prompt::next_line;
use crate::text;

/// The size limit of a script that is not plain UTF-8, and so is read into memory.
const SCRIPT_MAX_BYTES: usize = 1 << 30;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// A line without its line end.
    Line(String),
    /// There are no more lines.
    End,
    /// Ctrl-C on a terminal.
    Interrupt,
}

/// A source of lines and interrupts.
pub(super) enum Input {
    /// A thread reads one line in advance, so that a statement can be interrupted.
    Stdin {
        lines: mpsc::Receiver<Result<Option<String>>>,
        /// `None` without a terminal, where SIGINT ends the process.
        interrupt: Option<Signal>,
    },
    #[cfg(test)]
    Scripted(VecDeque<Event>),
}

impl Input {
    pub(super) fn stdin(is_interactive: bool, encoding: &'static Encoding) -> Result<Self> {
        let failed = |e| CliError::Failed(format!("cannot start: {e}"));
        let interrupt = if is_interactive {
            Some(signal(SignalKind::interrupt()).map_err(failed)?)
        } else {
            None
        };
        let (sender, lines) = mpsc::channel(1);
        std::thread::Builder::new()
            .name("stdin".into())
            .spawn(move || {
                let mut stdin =
                    match text::stdin_as_utf8(encoding, SCRIPT_MAX_BYTES, text::with_encoding_hint)
                    {
                        Ok(stdin) => stdin,
                        Err(error) => {
                            let _ = sender.blocking_send(Err(error));
                            return;
                        }
                    };
                loop {
                    let line = next_line(&mut stdin);
                    let is_last = !matches!(line, Ok(Some(_)));
                    if sender.blocking_send(line).is_err() || is_last {
                        break;
                    }
                }
            })
            .map_err(failed)?;
        Ok(Self::Stdin { lines, interrupt })
    }

    pub(super) async fn next(&mut self) -> Result<Event> {
        match self {
            Self::Stdin { lines, interrupt } => {
                tokio::select! {
                    line = lines.recv() => match line.transpose()?.flatten() {
                        Some(line) => Ok(Event::Line(line)),
                        None => Ok(Event::End),
                    },
                    () = interrupted(interrupt) => Ok(Event::Interrupt),
                }
            }
            #[cfg(test)]
            Self::Scripted(events) => Ok(events.pop_front().unwrap_or(Event::End)),
        }
    }

    /// Waits for an interrupt.
    pub(super) async fn interrupted(&mut self) {
        match self {
            Self::Stdin { interrupt, .. } => interrupted(interrupt).await,
            #[cfg(test)]
            Self::Scripted(events) => {
                if events.front() != Some(&Event::Interrupt) {
                    return std::future::pending().await;
                }
                events.pop_front();
            }
        }
    }
}

async fn interrupted(signal: &mut Option<Signal>) {
    if let Some(signal) = signal
        && signal.recv().await.is_some()
    {
        return;
    }
    std::future::pending::<()>().await;
}
