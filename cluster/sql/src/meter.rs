//! Meters the work of a tenant's statement beyond SQLite's steps: one step may read or copy a megabyte. The
//! executing thread reports such work here, and it is charged to the entry's budget at the next tick, so it must be
//! deterministic.
//!
//! The budget is kept here too, because the allocator needs to know how much is left. An entry runs on one thread
//! from start to end.

use std::cell::Cell;

/// Bytes looked at or produced that cost as much as one step.
pub(super) const BYTES_A_STEP: u64 = 64;

thread_local! {
    static WORK: Cell<u64> = const { Cell::new(0) };
    static LEFT: Cell<u64> = const { Cell::new(0) };
}

/// Notes work on this many bytes: a function's arguments, or what it compares them with, or memory
/// that SQLite asks for to fill it.
pub(super) fn work(bytes: usize) {
    WORK.set(WORK.get().saturating_add(bytes as u64));
}

/// Takes the steps that the work since the last call is worth; the rest stays noted.
pub(super) fn take_steps() -> u64 {
    let bytes = WORK.get();
    WORK.set(bytes % BYTES_A_STEP);
    bytes / BYTES_A_STEP
}

/// The steps that the noted work is worth.
pub(super) fn noted_steps() -> u64 {
    WORK.get() / BYTES_A_STEP
}

/// Forgets what was noted: a statement begins to run. What was noted while it was compiled was noted
/// only where it was not cached.
pub(super) fn reset() {
    WORK.set(0);
}

/// Another entry begins, with this many steps.
pub(super) fn begin(steps: u64) {
    reset();
    LEFT.set(steps);
}

/// Charges this many steps and the work that was noted. Answers whether the entry may go on.
pub(super) fn charge(steps: u64) -> bool {
    let left = LEFT.get().checked_sub(steps.saturating_add(take_steps()));
    LEFT.set(left.unwrap_or(0));
    left.is_some()
}

/// Whether the work noted since the last charge is more than what is left.
pub(super) fn overdrawn() -> bool {
    noted_steps() > LEFT.get()
}

/// What is left of the entry's steps.
#[cfg(test)]
pub(super) fn left() -> u64 {
    LEFT.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_taken_once() {
        reset();
        work(BYTES_A_STEP as usize * 3 + 1);
        assert_eq!(take_steps(), 3);
        assert_eq!(take_steps(), 0);
        work(BYTES_A_STEP as usize - 1);
        assert_eq!(take_steps(), 1, "rests add up");
        work(usize::MAX);
        reset();
        assert_eq!(take_steps(), 0);
    }

    #[test]
    fn a_budget_ends_exactly() {
        begin(10);
        work(BYTES_A_STEP as usize * 4);
        assert!(charge(5));
        assert_eq!(left(), 1);
        work(BYTES_A_STEP as usize * 2 - 1);
        assert!(!overdrawn());
        assert!(charge(0));
        assert_eq!(left(), 0);
        assert!(!overdrawn());
        work(1);
        assert!(overdrawn());
        assert!(!charge(0));
        assert!(!charge(1), "nothing comes back");
        begin(1);
        assert!(charge(1) && !overdrawn());
    }
}
