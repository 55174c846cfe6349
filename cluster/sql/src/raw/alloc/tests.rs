//! The memory accounting of the allocator.

use super::*;

const WRITE: Allowance = Allowance {
    bytes: 100 << 10,
    kind: StatementKind::Write,
};
const KIB: c_int = 1 << 10;

fn watched<T>(allowance: Allowance, run: impl FnOnce() -> T) -> (T, Option<Denied>) {
    super::super::register().unwrap();
    watch(allowance, run)
}
fn malloc(bytes: c_int) -> *mut c_void {
    // SAFETY: as SQLite's users call it.
    unsafe { ffi::sqlite3_malloc(bytes) }
}
fn realloc(block: *mut c_void, bytes: c_int) -> *mut c_void {
    // SAFETY: as above, a live block.
    unsafe { ffi::sqlite3_realloc(block, bytes) }
}
fn free(block: *mut c_void) {
    // SAFETY: as above, a live block.
    unsafe { ffi::sqlite3_free(block) }
}

#[test]
fn large_blocks_are_counted_until_they_are_freed() {
    meter::begin(u64::MAX);
    let older_block = { super::super::register().map(|()| malloc(64 * KIB)).unwrap() };
    let (unfreed, denied) = watched(WRITE, || {
        let blocks: Vec<_> = (0..5).map(|_| malloc(20 * KIB)).collect();
        assert!(blocks.iter().all(|block| !block.is_null()));
        // Neither a small block nor an older block is counted.
        free(malloc(7 * KIB));
        free(older_block);
        for block in &blocks[1..] {
            free(*block);
        }
        blocks[0]
    });
    assert_eq!(denied, None);
    assert_eq!(last_watched(), (100 << 10, 20 << 10));
    let ((), denied) = watched(WRITE, || free(unfreed));
    assert_eq!((denied, last_watched()), (None, (0, 0)));
}

#[test]
fn large_allocations_fail_after_the_first_denial() {
    meter::begin(u64::MAX);
    let ((), denied) = watched(WRITE, || {
        let one = malloc(60 * KIB);
        assert!(malloc(60 * KIB).is_null());
        assert!(malloc(20 * KIB).is_null());
        assert!(realloc(one, 61 * KIB).is_null(), "realloc is denied too");
        let small = malloc(KIB);
        assert!(!small.is_null());
        free(small);
        free(one);
        assert!(malloc(20 * KIB).is_null());
    });
    assert_eq!(denied, Some(Denied::Statement));
    let (again, denied) = watched(WRITE, || malloc(20 * KIB));
    assert!(!again.is_null() && denied.is_none());
    free(again);
}

#[test]
fn realloc_is_counted_at_the_current_size() {
    meter::begin(u64::MAX);
    let ((), denied) = watched(WRITE, || {
        let mut block = malloc(KIB);
        for size in [10, 90, 50, 4, 99, 8, 100] {
            block = realloc(block, size * KIB);
            assert!(!block.is_null(), "{size}");
        }
        free(block);
    });
    assert_eq!((denied, last_watched()), (None, (100 << 10, 0)));
}

#[test]
fn allocation_beyond_the_step_budget_is_denied() {
    let steps = u64::from(20_u32 << 10) / meter::BYTES_PER_STEP;
    for (steps, is_granted) in [(steps, true), (steps - 1, false)] {
        meter::begin(steps);
        let (block, denied) = watched(WRITE, || malloc(20 * KIB));
        assert_eq!(!block.is_null(), is_granted);
        assert_eq!(denied, (!is_granted).then_some(Denied::Steps));
        assert_eq!(meter::charge(0), is_granted);
        free(block);
    }
    meter::begin(0);
    let read = Allowance {
        kind: StatementKind::Read,
        ..WRITE
    };
    let (block, denied) = watched(read, || malloc(20 * KIB));
    assert!(
        !block.is_null() && denied.is_none(),
        "a read has no step budget"
    );
    free(block);
}

#[test]
fn benign_allocations_are_not_counted() {
    meter::begin(0);
    let (block, denied) = watched(WRITE, || {
        // SAFETY: both functions only change a counter.
        unsafe { begin_benign() };
        let block = malloc(500 * KIB);
        unsafe { end_benign() };
        block
    });
    assert!(!block.is_null() && denied.is_none());
    assert_eq!(last_watched(), (0, 0));
    free(block);
}

#[test]
fn installing_after_first_use_fails() {
    super::super::register().unwrap();
    // SAFETY: SQLite is in use, so it refuses the first setting and changes none.
    let fault = unsafe { install() }.unwrap_err();
    assert!(fault.to_string().contains("was used"), "{fault}");
}

#[test]
fn pool_enforces_its_limit_and_reuses_freed_bytes() {
    let pool = Pool::new(10);
    assert!(pool.take(6) && !pool.take(5) && pool.take(4) && !pool.take(1));
    assert!(!pool.take(u64::MAX));
    pool.credit(5);
    assert!(pool.take(5));
}
