//! Decides how the functions of a module start: from the beginning, or from a snapshot.
//!
//! A snapshot is created during a deploy. A node that missed the deploy creates it when it prefetches the module, or at
//! the function's first call. Until then, calls start from the beginning.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use orama_proto::function::{FunctionSpec, FunctionVersion};
use orama_proto::gather::{Lookup, Program};
use parking_lot::RwLock;

use super::prepared::PreparedModule;

/// A postponed snapshot is requested again after this many calls. On a full disk, each attempt wastes seconds.
const CALLS_UNTIL_RETRY: u32 = 100_000;
/// The maximum number of programs of one module that have snapshots. Others start from the beginning.
const PROGRAMS_MAX: usize = 64;

/// How one function starts.
#[derive(Debug, Clone)]
pub enum Start {
    /// From the beginning, with the number of calls until a snapshot is requested.
    Plain(Arc<AtomicU32>),
    /// From the beginning, while the snapshot is being made.
    Requested,
    /// Always from the beginning, for this reason.
    Unsupported(Arc<str>),
    /// From a snapshot, with the time that this takes.
    Snapshot(Arc<PreparedModule>, Duration),
}

impl Start {
    /// Starts from the beginning, and requests a snapshot after this many calls.
    pub(crate) fn postponed(calls: u32) -> Self {
        Self::Plain(Arc::new(calls.into()))
    }

    /// Starts from the beginning until a snapshot is retried after many calls.
    pub(crate) fn failed() -> Self {
        Self::postponed(CALLS_UNTIL_RETRY)
    }

    /// Whether the state is final.
    pub fn is_settled(&self) -> bool {
        matches!(self, Self::Unsupported(_) | Self::Snapshot(..))
    }
}

/// Whether to create a function's snapshot before its first call. Persistent WebSocket functions get none, because they
/// start only once per connection.
pub fn wants_snapshot(spec: &FunctionSpec) -> bool {
    spec.options.snapshot != Some(false) && !spec.options.ws_persistent
}

/// A request to create a snapshot in the background.
#[derive(Debug, Clone)]
pub struct SnapshotRequest {
    pub module: Arc<PreparedModule>,
    pub function: Arc<FunctionVersion>,
    pub program: Program,
}

/// How each program of a module starts.
#[derive(Default)]
pub(crate) struct Starts {
    programs: RwLock<Vec<(Program, Start)>>,
    /// Held while a snapshot of the module is made, so that a deploy and a call do not both make the same one.
    pub(super) making: tokio::sync::Mutex<()>,
}

impl Starts {
    /// How a program starts, or `None` if its snapshot was never requested.
    pub(crate) fn get(&self, program: &Program) -> Option<Start> {
        let starts = self.programs.read();
        let found = starts.iter().find(|(known, _)| known == program);
        found.map(|(_, start)| start.clone())
    }

    /// The snapshots of all programs.
    pub(super) fn snapshots(&self) -> Vec<Arc<PreparedModule>> {
        let starts = self.programs.read();
        let snapshots = starts.iter().filter_map(|(_, start)| match start {
            Start::Snapshot(snapshot, _) => Some(Arc::clone(snapshot)),
            _ => None,
        });
        snapshots.collect()
    }

    /// Records how a program starts, unless its state is final. Returns whether it was recorded.
    pub(crate) fn set(&self, program: &Program, start: Start) -> bool {
        let mut starts = self.programs.write();
        match starts.iter().position(|(known, _)| known == program) {
            Some(at) if starts[at].1.is_settled() => return false,
            Some(at) => starts[at].1 = start,
            None if starts.len() < PROGRAMS_MAX => starts.push((program.clone(), start)),
            None => return false,
        }
        true
    }

    /// Forgets programs, and returns how they started.
    pub(super) fn remove(&self, is_unwanted: impl Fn(&Program) -> bool) -> Vec<Start> {
        let mut starts = self.programs.write();
        let removed = starts.extract_if(.., |(program, _)| is_unwanted(program));
        removed.map(|(_, start)| start).collect()
    }
}

impl PreparedModule {
    /// How a version starts while `is_set` tells which secrets exist, and the lookup at which that snapshot ends.
    ///
    /// No snapshot holds a secret. If the start-up has missed one that exists, a second snapshot ends at its lookup.
    pub(crate) fn start_of(
        &self,
        function: &FunctionVersion,
        is_set: impl Fn(&Lookup) -> bool,
    ) -> (Option<Start>, Option<Lookup>) {
        let env = self.env(&function.spec);
        let starts = self.starts.programs.read();
        let find = |ends_at: &Option<Lookup>| {
            let is_same = |it: &Program| {
                it.function == function.name
                    && it.ends_at == *ends_at
                    && it.env == *env
                    && it.args == function.spec.options.args
            };
            starts
                .iter()
                .find(|(program, _)| is_same(program))
                .map(|(_, start)| start)
        };
        let first_found = |start: Option<&Start>| match start {
            Some(Start::Snapshot(module, _)) => module
                .resumed
                .as_ref()?
                .missed
                .iter()
                .find(|it| is_set(it))
                .cloned(),
            _ => None,
        };
        let whole = find(&None);
        let ends_at = first_found(whole);
        let start = if ends_at.is_some() {
            find(&ends_at)
        } else {
            whole
        };
        let unsupported = |reason: &str| Some(Start::Unsupported(reason.into()));
        let start = match start {
            Some(_) if ends_at.is_some() && first_found(start).is_some() => {
                unsupported("its start-up reads secrets in a changing order")
            }
            None if starts.len() >= PROGRAMS_MAX => {
                unsupported("too many functions run the same module")
            }
            start => start.cloned(),
        };
        (start, ends_at)
    }
}
