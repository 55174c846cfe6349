//! Reports the progress of an import: at the start if it is large, and then every second.

use std::time::{Duration, Instant};

use crate::App;

/// The pause between two lines.
const INTERVAL: Duration = Duration::from_secs(1);
/// Imports of up to this many rows or statements are too quick to announce.
const ANNOUNCE_ABOVE: usize = 10_000;

/// The progress of an import.
pub(super) struct Progress {
    /// The unit of `total`, such as `rows`.
    unit: &'static str,
    total: usize,
    reported_at: Instant,
}

impl Progress {
    /// Starts reporting an import of `total` units.
    pub(super) fn begin(app: &mut App, unit: &'static str, total: usize) -> Self {
        if total > ANNOUNCE_ABOVE && !app.out.json() {
            app.out.progress(format_args!("Sending {total} {unit}."));
        }
        Self {
            unit,
            total,
            reported_at: Instant::now(),
        }
    }

    /// Reports that `sent` units have been sent.
    pub(super) fn reached(&mut self, app: &mut App, sent: usize) {
        if self.reported_at.elapsed() < INTERVAL || app.out.json() {
            return;
        }
        self.reported_at = Instant::now();
        let percent = sent.saturating_mul(100) / self.total.max(1);
        app.out.progress(format_args!(
            "{sent} of {} {} ({percent} %)",
            self.total, self.unit
        ));
    }
}

/// Announces that a large file is being read.
pub(super) fn reading(app: &mut App, file: &std::path::Path) {
    /// Smaller files are read too quickly to announce.
    const SMALL_MIB: u64 = 16;
    let mib = std::fs::metadata(file).map_or(0, |meta| meta.len() >> 20);
    if mib >= SMALL_MIB && !app.out.json() {
        let file = file.display();
        app.out
            .progress(format_args!("Reading {file} ({mib} MiB)."));
    }
}
