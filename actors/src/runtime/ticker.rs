//! The engine's clock: one thread that advances the epoch every millisecond.
//!
//! Guests check the epoch in every loop and function. When it has advanced they return to the host, which
//! decides whether they continue. The thread sleeps when no guest has run for a while, and the next guest wakes
//! it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread::{JoinHandle, Thread};
use std::time::Duration;

use wasmtime::{Engine, EngineWeak};

/// The length of a guest's slice.
pub(crate) const TICK_INTERVAL: Duration = Duration::from_millis(1);
/// Ticks without a guest before the thread sleeps. Waking it costs a system call, so it stays awake on a node
/// that gets a request now and then.
const IDLE_TICKS: u32 = 250;

#[derive(Default)]
struct State {
    running: AtomicUsize,
    asleep: AtomicBool,
    stop: AtomicBool,
    ticks: AtomicU64,
}

/// Owns the thread, which ends when this is dropped.
pub(crate) struct Ticker {
    state: Arc<State>,
    thread: Thread,
    handle: Option<JoinHandle<()>>,
}

/// A running guest. The clock advances while this exists.
pub(crate) struct Running<'a>(&'a Ticker);

impl Ticker {
    pub(crate) fn start(engines: &[Engine]) -> std::io::Result<Self> {
        let state = Arc::new(State::default());
        let engines = Vec::from_iter(engines.iter().map(Engine::weak));
        let shared = state.clone();
        let handle = std::thread::Builder::new()
            .name("orama-epoch".into())
            .spawn(move || tick(&engines, &shared))?;
        Ok(Self {
            state,
            thread: handle.thread().clone(),
            handle: Some(handle),
        })
    }

    /// Counts a running guest, and wakes the clock if it sleeps.
    pub(crate) fn enter(&self) -> Running<'_> {
        self.state.running.fetch_add(1, Ordering::SeqCst);
        // `tick` sets `asleep` before it reads `running`, and this does the reverse, so no wake-up is lost.
        if self.state.asleep.load(Ordering::SeqCst) {
            self.thread.unpark();
        }
        Running(self)
    }

    /// A coarse, cheap clock that stands still while nothing runs.
    pub(crate) fn now(&self) -> u64 {
        self.state.ticks.load(Ordering::Relaxed)
    }

    #[cfg(test)]
    pub(crate) fn is_asleep(&self) -> bool {
        self.state.asleep.load(Ordering::SeqCst)
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.state.running.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        self.state.stop.store(true, Ordering::SeqCst);
        self.thread.unpark();
        if let Some(handle) = self.handle.take() {
            // Fails only if the thread panicked, which cannot happen.
            let _ = handle.join();
        }
    }
}

fn tick(engines: &[EngineWeak], state: &State) {
    let mut idle = 0;
    while !state.stop.load(Ordering::SeqCst) {
        std::thread::park_timeout(TICK_INTERVAL);
        for engine in engines {
            let Some(engine) = engine.upgrade() else {
                return;
            };
            engine.increment_epoch();
        }
        state.ticks.fetch_add(1, Ordering::Relaxed);
        if state.running.load(Ordering::SeqCst) > 0 {
            idle = 0;
            continue;
        }
        idle += 1;
        if idle < IDLE_TICKS {
            continue;
        }
        state.asleep.store(true, Ordering::SeqCst);
        while state.running.load(Ordering::SeqCst) == 0 && !state.stop.load(Ordering::SeqCst) {
            std::thread::park();
        }
        state.asleep.store(false, Ordering::SeqCst);
        idle = 0;
    }
}
