use std::time::Duration;

use crate::host::{call, check_last_error, check_success, take_if_found};
use crate::Result;

/// Reads the value of a key. Returns `None` for a missing key or an empty value.
pub fn try_cache_get(key: &str) -> Result<Option<Vec<u8>>> {
    take_if_found("cache get", call!(cache_get(key)))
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
    ttl_in(Duration::from_secs(1), ttl)
}

/// Rounds up to at least one unit, because the host takes 0 for no TTL.
pub(crate) fn ttl_in(unit: Duration, ttl: Option<Duration>) -> i64 {
    ttl.map_or(0, |ttl| {
        let units = ttl.as_nanos().div_ceil(unit.as_nanos());
        i64::try_from(units.max(1)).unwrap_or(i64::MAX)
    })
}

/// Removes a key. A missing key is not an error.
pub fn cache_delete(key: &str) -> Result<()> {
    check_success("cache delete", call!(cache_delete(key)))
}

/// Atomically increments a counter and returns the new value. A missing counter starts at 0, and only then gets the
/// TTL, which suits fixed-window rate limits. Fails with `CONFLICT` if the value is not a number, or would overflow.
///
/// ```no_run
/// # use std::time::Duration;
/// if orama_fn::cache_increment("calls:ada", 1, Some(Duration::from_secs(60)))? > 100 {
///     orama_fn::set_response(429, &[], "later, please")?;
/// }
/// # orama_fn::Result::Ok(())
/// ```
pub fn cache_increment(key: &str, by: i64, ttl: Option<Duration>) -> Result<i64> {
    let sum = match ttl {
        Some(_) => call!(cache_incr_ttl(key; by, seconds(ttl))),
        None => call!(cache_incr_by(key; by)),
    };
    if sum == 0 {
        check_last_error("cache increment")?;
    }
    Ok(sum)
}
