//! Pauses alarms that cannot run, so that they do not take the concurrency slots of the others.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use orama_proto::backoff::Backoff;
use orama_proto::durable_objects::{ClassId, ObjectKey, Shard};

const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(8);

struct Pause {
    backoff: Backoff,
    until: Instant,
}

/// An alarm is postponed because of its class, its shard or the node. So a pause covers all objects of one class in one
/// shard, and memory does not grow with the number of objects.
#[derive(Default)]
pub(super) struct Pauses(HashMap<(ClassId, Shard), Pause>);

fn group(key: ObjectKey) -> (ClassId, Shard) {
    (key.class, key.id.shard())
}

impl Pauses {
    pub(super) fn is_paused(&self, key: ObjectKey, now: Instant) -> bool {
        self.0.get(&group(key)).is_some_and(|it| now < it.until)
    }

    pub(super) fn record_postponed(&mut self, key: ObjectKey, now: Instant) {
        let pause = self.0.entry(group(key)).or_insert_with(|| Pause {
            backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX),
            until: now,
        });
        // Alarms that were started together count as one attempt.
        if now >= pause.until {
            pause.until = now + pause.backoff.next_delay();
        }
    }

    pub(super) fn record_done(&mut self, key: ObjectKey) {
        self.0.remove(&group(key));
    }

    /// Forgets the pauses after which no alarm was postponed again.
    pub(super) fn forget_old(&mut self, now: Instant) {
        self.0.retain(|_, pause| now < pause.until + PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::durable_objects::ObjectId;

    use super::*;

    fn key(class: i64, shard: u8) -> ObjectKey {
        ObjectKey {
            class: ClassId(class),
            id: ObjectId([shard; 32]),
        }
    }

    #[test]
    fn a_pause_doubles_up_to_its_limit_and_spares_other_classes_and_shards() {
        let mut now = Instant::now();
        let mut backoff = Pauses::default();
        for millis in [500, 1000, 2000, 4000, 8000, 8000] {
            backoff.record_postponed(key(1, 1), now);
            backoff.record_postponed(key(1, 1), now);
            now += Duration::from_millis(millis - 1);
            assert!(backoff.is_paused(key(1, 1), now));
            assert!(!backoff.is_paused(key(1, 2), now) && !backoff.is_paused(key(2, 1), now));
            now += Duration::from_millis(1);
            assert!(!backoff.is_paused(key(1, 1), now));
        }
    }

    #[test]
    fn a_pause_is_forgotten_after_a_run_or_a_quiet_time() {
        let now = Instant::now();
        let mut backoff = Pauses::default();
        backoff.record_postponed(key(1, 1), now);
        backoff.record_postponed(key(2, 1), now);
        backoff.record_done(key(1, 1));
        assert!(!backoff.is_paused(key(1, 1), now));
        backoff.forget_old(now + PAUSE_MIN + PAUSE_MAX);
        assert!(backoff.0.is_empty());
    }
}
