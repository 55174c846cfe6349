use std::time::Duration;

use crate::host::{call, done, taken};
use crate::Result;

/// What [`cache_set`] has put under a key; `None` when nothing is there, or an empty value.
pub fn cache_get(key: &str) -> Option<Vec<u8>> {
    let found = taken(call!(cache_get(key)));
    (!found.is_empty()).then_some(found)
}

/// Puts a value under a key for the whole namespace. It lives for whole seconds, and with `None` until
/// it is deleted or others need its room.
///
/// ```no_run
/// # use std::time::Duration;
/// orama_fn::cache_set("greeting", "hello", Some(Duration::from_secs(60)))?;
/// # orama_fn::Result::Ok(())
/// ```
pub fn cache_set(key: &str, value: impl AsRef<[u8]>, lives: Option<Duration>) -> Result<()> {
    let value = value.as_ref();
    done("cache set", call!(cache_put(key, value; seconds(lives))))
}

/// [`cache_set`] for a key that nothing is under: answers whether it has put the value there. Of several
/// calls at the same time one succeeds, so the key can say who does some work.
pub fn cache_set_if_absent(
    key: &str,
    value: impl AsRef<[u8]>,
    lives: Option<Duration>,
) -> Result<bool> {
    let value = value.as_ref();
    match call!(cache_put_if_absent(key, value; seconds(lives))) {
        2 => Ok(false),
        answer => done("cache set if absent", answer).map(|()| true),
    }
}

/// Whole seconds, so that nothing ends too early.
pub(crate) fn seconds(lives: Option<Duration>) -> i64 {
    lives.map_or(0, |lives| lives.as_secs_f64().ceil().max(1.0) as i64)
}

/// Removes a key. One that is not there is no error.
pub fn cache_delete(key: &str) -> Result<()> {
    done("cache delete", call!(cache_delete(key)))
}

/// Adds to the number under a key and answers the sum, which nobody else gets. A missing number counts
/// as 0. The answer is also 0 when the value is no number; the log tells.
pub fn cache_add(key: &str, by: i64) -> i64 {
    call!(cache_incr_by(key; by))
}

/// [`cache_add`] for a number that ends: if this call makes it, it lives for whole seconds. So it counts
/// what happens within a window of time, as for a rate limit.
///
/// ```no_run
/// # use std::time::Duration;
/// if orama_fn::cache_add_for("calls:ada", 1, Duration::from_secs(60)) > 100 {
///     orama_fn::set_response(429, &[], "later, please")?;
/// }
/// # orama_fn::Result::Ok(())
/// ```
pub fn cache_add_for(key: &str, by: i64, lives: Duration) -> i64 {
    call!(cache_incr_ttl(key; by, seconds(Some(lives))))
}
