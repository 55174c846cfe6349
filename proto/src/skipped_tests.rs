//! Lets a test of any crate report that this machine cannot run it.

/// Reports the current test as skipped, with a reason in `format!` syntax. The caller then returns, or continues with
/// the checks that it can make.
///
/// Rust's test runners cannot skip a test that has started, so `scripts/skipped-tests` finds this line in the output.
#[doc(hidden)]
#[macro_export]
macro_rules! report_skipped {
    ($($reason:tt)+) => {{
        let reason = format!($($reason)+);
        println!("TEST SKIPPED: {reason}");
    }};
}
