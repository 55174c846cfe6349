//! Ids that sort by time (UUID v7).

use parking_lot::Mutex;
use uuid::{ContextV7, Uuid};

use crate::Timestamp;

/// Keeps the ids of one millisecond in order, and has the latest time of an id.
static CONTEXT: Mutex<Option<(ContextV7, Timestamp)>> = Mutex::new(None);

/// An id that sorts after the earlier ones of this process, unless a wrong clock has dated those far in the future.
/// `Uuid::now_v7` would stay at that date.
pub fn time_ordered_id() -> String {
    let now = Timestamp::now();
    let mut context = CONTEXT.lock();
    context.take_if(|(_, latest)| latest.is_far_ahead_of(now));
    let (context, latest) = context.get_or_insert_with(|| (ContextV7::new(), now));
    *latest = now.max(*latest);
    let nanos = (now.0 % 1_000_000) as u32 * 1_000;
    Uuid::new_v7(uuid::Timestamp::from_unix(&*context, now.secs(), nanos)).to_string()
}
