//! Lets a test of any crate report that this machine cannot run it.

/// Reports the current test as skipped, with a reason in `format!` syntax. With `ORAMA_TEST_FULL=1`, it fails the test
/// instead. The caller then returns, or continues with the checks that it can make.
///
/// Rust's test runners cannot skip a test that has started, so `scripts/skipped-tests` finds this line in the output.
#[doc(hidden)]
#[macro_export]
macro_rules! report_skipped {
    ($($reason:tt)+) => {{
        let reason = format!($($reason)+);
        let is_full = std::env::var_os("ORAMA_TEST_FULL").is_some_and(|value| value == "1");
        assert!(!is_full, "the full check skips no test: {reason}");
        println!("TEST SKIPPED: {reason}");
    }};
}
