//! Meters the work of a tenant's statement beyond SQLite's steps: one step may read or copy a megabyte. The
//! executing thread reports such work here, and it is charged to the entry's budget at the next tick, so it must be
//! deterministic.
//!
//! The budget is kept here too, because the allocator needs to know how much is left. An entry runs on one thread
//! from start to end, except on a private connection, which carries the budget between its calls.

use std::cell::Cell;

/// How many bytes of work cost one step.
pub(super) const BYTES_PER_STEP: u64 = 64;

thread_local! {
    static WORK_BYTES: Cell<u64> = const { Cell::new(0) };
    static STEPS_LEFT: Cell<u64> = const { Cell::new(0) };
}

/// Records work on this many bytes, such as a function's input or an allocation that SQLite fills.
pub(super) fn work(bytes: usize) {
    WORK_BYTES.set(WORK_BYTES.get().saturating_add(bytes as u64));
}

/// Converts the recorded work to steps, and keeps the remainder.
pub(super) fn take_steps() -> u64 {
    let bytes = WORK_BYTES.get();
    WORK_BYTES.set(bytes % BYTES_PER_STEP);
    bytes / BYTES_PER_STEP
}

/// The recorded work in steps.
pub(super) fn noted_steps() -> u64 {
    WORK_BYTES.get() / BYTES_PER_STEP
}

/// Discards the recorded work before a statement runs. Work during compilation depends on the statement cache.
pub(super) fn reset() {
    WORK_BYTES.set(0);
}

/// Starts an entry with this many steps.
pub(super) fn begin(steps: u64) {
    reset();
    STEPS_LEFT.set(steps);
}

/// Charges these steps and the recorded work. Returns whether the entry is within its budget.
pub(super) fn charge(steps: u64) -> bool {
    let left = STEPS_LEFT
        .get()
        .checked_sub(steps.saturating_add(take_steps()));
    STEPS_LEFT.set(left.unwrap_or(0));
    left.is_some()
}

/// Whether the recorded work exceeds the remaining budget.
pub(super) fn overdrawn() -> bool {
    noted_steps() > STEPS_LEFT.get()
}

/// The entry's remaining steps.
pub(super) fn left() -> u64 {
    STEPS_LEFT.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_charged_once() {
        reset();
        work(BYTES_PER_STEP as usize * 3 + 1);
        assert_eq!(take_steps(), 3);
        assert_eq!(take_steps(), 0);
        work(BYTES_PER_STEP as usize - 1);
        assert_eq!(take_steps(), 1, "remainders add up");
        work(usize::MAX);
        reset();
        assert_eq!(take_steps(), 0);
    }

    #[test]
    fn budget_is_exhausted_at_the_exact_step() {
        begin(10);
        work(BYTES_PER_STEP as usize * 4);
        assert!(charge(5));
        assert_eq!(left(), 1);
        work(BYTES_PER_STEP as usize * 2 - 1);
        assert!(!overdrawn());
        assert!(charge(0));
        assert_eq!(left(), 0);
        assert!(!overdrawn());
        work(1);
        assert!(overdrawn());
        assert!(!charge(0));
        assert!(!charge(1), "the budget stays exhausted");
        begin(1);
        assert!(charge(1) && !overdrawn());
    }
}
