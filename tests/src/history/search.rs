//! Searches for a linearization with Wing and Gong's algorithm, and Lowe's memoization of failed configurations.

use std::collections::HashSet;

/// Steps after which the search gives up: far beyond what a history of a
/// few hundred operations by a few dozen clients takes.
const STEPS_MAX: u64 = 20_000_000;

/// What an operation does to the register. Values are numbers; 0 is no value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// Requires the register to hold this value.
    Is(u32),
    /// Requires the register to hold any other value.
    IsNot(u32),
    /// Writes this value unconditionally.
    Set(u32),
    /// Requires the first value, and writes the second.
    Swap(u32, u32),
}

impl Effect {
    fn is_read_only(self) -> bool {
        matches!(self, Self::Is(_) | Self::IsNot(_))
    }
    fn apply(self, state: u32) -> Option<u32> {
        match self {
            Self::Is(value) => (state == value).then_some(state),
            Self::IsNot(value) => (state != value).then_some(state),
            Self::Set(value) => Some(value),
            Self::Swap(from, to) => (state == from).then_some(to),
        }
    }
}

/// An operation, and the time interval in which it took effect.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub effect: Effect,
    pub start: u64,
    /// `u64::MAX` if the operation may never have taken effect.
    pub end: u64,
}

impl Step {
    fn is_optional(&self) -> bool {
        self.end == u64::MAX
    }
}

/// The result of a search.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A valid order exists.
    Linearizable,
    /// No valid order exists. Holds the longest valid prefix that was found.
    Impossible(Vec<usize>),
    /// The search exceeded its step limit.
    GaveUp,
}

/// The memoization key. The operations placed so far are all indexes below `low`, plus the bitset `bits`, which starts
/// at `low` and has no trailing zeros.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Config {
    low: u32,
    bits: Box<[u64]>,
    state: u32,
}

struct Search<'a> {
    steps: &'a [Step],
    placed: Vec<bool>,
    low: usize,
    remaining: usize,
    state: u32,
    order: Vec<usize>,
}

impl Search<'_> {
    fn config(&self) -> Config {
        let last = (self.low..self.steps.len())
            .rev()
            .find(|i| self.placed[*i])
            .map_or(self.low, |i| i + 1);
        let mut bits = vec![0u64; (last - self.low).div_ceil(64)];
        for i in self.low..last {
            if self.placed[i] {
                bits[(i - self.low) / 64] |= 1 << ((i - self.low) % 64);
            }
        }
        Config {
            low: self.low as u32,
            bits: bits.into(),
            state: self.state,
        }
    }

    /// The operations that may come next, because they started before any remaining operation ended.
    fn candidates(&self) -> Vec<usize> {
        let mut first_end = u64::MAX;
        let mut found = Vec::new();
        for i in self.low..self.steps.len() {
            let step = &self.steps[i];
            if step.start > first_end {
                break;
            }
            if !self.placed[i] {
                first_end = first_end.min(step.end);
                found.push(i);
            }
        }
        found.retain(|i| self.steps[*i].start <= first_end);
        // A read-only operation that is valid now can always go next, because moving it earlier keeps an order valid.
        // No alternative needs to be tried.
        let read_only = found.iter().copied().find(|i| {
            let effect = self.steps[*i].effect;
            effect.is_read_only() && effect.apply(self.state).is_some()
        });
        if let Some(read_only) = read_only {
            return vec![read_only];
        }
        // Try the operation that ends first. In most histories, that is the right choice.
        found.sort_by_key(|i| self.steps[*i].end);
        found
    }

    fn push(&mut self, i: usize, state: u32) {
        self.placed[i] = true;
        self.order.push(i);
        self.remaining -= usize::from(!self.steps[i].is_optional());
        self.state = state;
        while self.placed.get(self.low) == Some(&true) {
            self.low += 1;
        }
    }

    fn backtrack(&mut self, state: u32) {
        if let Some(i) = self.order.pop() {
            self.placed[i] = false;
            self.low = self.low.min(i);
            self.remaining += usize::from(!self.steps[i].is_optional());
            self.state = state;
        }
    }
}

/// A choice point for backtracking.
struct Frame {
    state: u32,
    untried: std::vec::IntoIter<usize>,
}

/// Searches for an order in which each operation takes effect within its time interval. `steps` must be sorted by start
/// time. The register is initially empty.
pub(super) fn search(steps: &[Step]) -> Verdict {
    debug_assert!(steps.is_sorted_by_key(|step| step.start));
    let mut search = Search {
        steps,
        placed: vec![false; steps.len()],
        low: 0,
        remaining: steps.iter().filter(|step| !step.is_optional()).count(),
        state: 0,
        order: Vec::new(),
    };
    let mut seen = HashSet::new();
    let mut longest_order = Vec::new();
    let mut frames = vec![Frame {
        state: 0,
        untried: search.candidates().into_iter(),
    }];
    let mut attempts = 0u64;
    while search.remaining > 0 {
        let Some(frame) = frames.last_mut() else {
            return Verdict::Impossible(longest_order);
        };
        let Some(next) = frame.untried.next() else {
            frames.pop();
            if let Some(frame) = frames.last() {
                search.backtrack(frame.state);
            }
            continue;
        };
        attempts += 1;
        if attempts > STEPS_MAX {
            return Verdict::GaveUp;
        }
        let before = frame.state;
        let Some(after) = steps[next].effect.apply(before) else {
            continue;
        };
        search.push(next, after);
        if search.order.len() > longest_order.len() {
            longest_order.clone_from(&search.order);
        }
        if seen.insert(search.config()) {
            frames.push(Frame {
                state: after,
                untried: search.candidates().into_iter(),
            });
        } else {
            search.backtrack(before);
        }
    }
    Verdict::Linearizable
}
