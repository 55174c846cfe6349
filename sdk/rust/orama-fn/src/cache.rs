use std::time::Duration;

use crate::host::{call, check_success, take_result};
use crate::Result;

/// Reads the value of a key. Returns `None` for a missing key or an empty value.
pub fn cache_get(key: &str) -> Option<Vec<u8>> {
    let found = take_result(call!(cache_get(key)));
    (!found.is_empty()).then_some(found)
}

/// Stores a value in the namespace's cache. The TTL is rounded up to whole seconds; with `None` the entry stays
/// until it is deleted or evicted.
///
/// ```no_run
/// # use std::time::Duration;
/// orama_fn::cache_set("greeting", "hello", Some(Duration::from_secs(60)))?;
/// # orama_fn::Result::Ok(())
/// ```
pub fn cache_set(key: &str, value: impl AsRef<[u8]>, ttl: Option<Duration>) -> Result<()> {
    let value = value.as_ref();
    check_success("cache set", call!(cache_put(key, value; seconds(ttl))))
}

/// Like [`cache_set`], but stores the value only if the key is missing, and returns whether it did. Exactly one of
/// several concurrent calls succeeds, so the key can serve as a lock.
pub fn cache_set_if_absent(
    key: &str,
    value: impl AsRef<[u8]>,
    ttl: Option<Duration>,
) -> Result<bool> {
    let value = value.as_ref();
    match call!(cache_put_if_absent(key, value; seconds(ttl))) {
        2 => Ok(false),
        response => check_success("cache set if absent", response).map(|()| true),
    }
}

/// Rounds up to whole seconds, so that nothing expires early.
pub(crate) fn seconds(ttl: Option<Duration>) -> i64 {
    ttl.map_or(0, |ttl| ttl.as_secs_f64().ceil().max(1.0) as i64)
}

/// Removes a key. A missing key is not an error.
pub fn cache_delete(key: &str) -> Result<()> {
    check_success("cache delete", call!(cache_delete(key)))
}

/// Atomically increments a counter and returns the new value. A missing counter starts at 0. If the value is not a
/// number, returns 0 and logs the reason.
pub fn cache_add(key: &str, by: i64) -> i64 {
    call!(cache_incr_by(key; by))
}

/// Like [`cache_add`], but sets a TTL, in whole seconds, if this call creates the counter. Use it for fixed-window
/// rate limits.
///
/// ```no_run
/// # use std::time::Duration;
/// if orama_fn::cache_add_for("calls:ada", 1, Duration::from_secs(60)) > 100 {
///     orama_fn::set_response(429, &[], "later, please")?;
/// }
/// # orama_fn::Result::Ok(())
/// ```
pub fn cache_add_for(key: &str, by: i64, ttl: Duration) -> i64 {
    call!(cache_incr_ttl(key; by, seconds(Some(ttl))))
}
