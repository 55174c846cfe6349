//! Writes and syncs a small file every second, on a thread of its own. Its state is read from memory.

use std::collections::VecDeque;
use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use orama_sql::disk::has_room;
use parking_lot::Mutex;

use super::verdict::{Cause, Delay, SyncTimes};

const FILE: &str = "disk-probe";
const INTERVAL: Duration = Duration::from_secs(1);
const SAMPLES_MAX: usize = 30;
/// With fewer samples, a disk does not count as slow.
const SAMPLES_MIN: usize = 10;

#[derive(Default)]
struct State {
    /// The start of the probe that is running.
    running_since: Option<Instant>,
    /// Why probes fail, and since when.
    failure: Option<(Cause, Instant)>,
    durations: VecDeque<Duration>,
}

/// Dropping it ends the thread.
pub(super) struct DiskProbe {
    state: Arc<Mutex<State>>,
    _stop: mpsc::Sender<()>,
}

impl DiskProbe {
    pub(super) fn start(data_dir: PathBuf) -> io::Result<Self> {
        let state = Arc::<Mutex<State>>::default();
        let (_stop, stopped) = mpsc::channel();
        let shared = Arc::clone(&state);
        let thread = std::thread::Builder::new().name("disk-probe".into());
        thread.spawn(move || run(&data_dir, &shared, &stopped))?;
        Ok(Self { state, _stop })
    }

    /// For how long the disk has not completed a write.
    pub(super) fn delay(&self) -> Option<Delay> {
        let state = self.state.lock();
        let running = state.running_since.map(|since| (Cause::DiskHung, since));
        let (cause, since) = state.failure.or(running)?;
        let time = since.elapsed();
        Some(Delay { time, cause })
    }

    pub(super) fn sync_times(&self) -> SyncTimes {
        let mut durations = Vec::from(self.state.lock().durations.clone());
        durations.sort_unstable();
        let at_percent = |percent| durations.get(durations.len() * percent / 100).copied();
        let median = at_percent(50).filter(|_| durations.len() >= SAMPLES_MIN);
        SyncTimes {
            median: median.unwrap_or_default(),
            high: at_percent(80).unwrap_or_default(),
        }
    }
}

fn run(dir: &Path, state: &Mutex<State>, stopped: &mpsc::Receiver<()>) {
    loop {
        let began = Instant::now();
        state.lock().running_since = Some(began);
        let cause = probe(dir).err().map(|error| match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Cause::DiskFull,
            ErrorKind::NotFound => Cause::DirectoryMissing,
            _ => Cause::DiskFailing,
        });
        let mut state = state.lock();
        let failing_since = state.failure.map_or(began, |(_, since)| since);
        state.failure = cause.map(|cause| (cause, failing_since));
        state.running_since = None;
        state.durations.truncate(SAMPLES_MAX - 1);
        state.durations.push_front(began.elapsed());
        drop(state);
        if stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

/// Uses paths, because open files outlive their directory.
fn probe(dir: &Path) -> io::Result<()> {
    // An emptied directory, or the bare mount point, has no log.
    dir.join("raft").metadata()?;
    // A replica already declines a batch of entries that would cut into the reserve.
    if !has_room(dir, orama_raft::APPEND_MAX_BYTES as u64) {
        return Err(ErrorKind::StorageFull.into());
    }
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(0o600);
    let mut file = options.open(dir.join(FILE))?;
    file.write_all(b"\n")?;
    file.sync_data()
}
