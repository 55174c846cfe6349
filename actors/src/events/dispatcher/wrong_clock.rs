//! Resumes the work that was scheduled while a clock was ahead.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, SqlError};
use orama_proto::{Timestamp, platform_sql};
use serde::de::IgnoredAny;

use super::Dispatcher;
use crate::database::tables::{params, platform_op};
use crate::events::time::{CLOCK_ERROR_MIN, is_ahead};

/// How often due times are corrected while another node's clock is wrong, since that node keeps publishing events.
const CORRECTION_INTERVAL: Duration = Duration::from_secs(10);

/// Matches the retries that are due later than any pause allows: a day for a queue's message, and ten minutes otherwise.
macro_rules! late_retries {
    () => {
        concat!(
            "due > ?1 + 600000000 AND due < ",
            platform_sql!(BLOCKED_DUE),
            " AND (kind <> 'queue' OR due > ?1 + 86400000000)"
        )
    };
}

/// Queries for rows that were written after `?1`, each with the statement that makes them due at `?2`.
/// Delayed invocations are not changed, because their time may be absolute. Waking a workflow run early is safe: it
/// goes back to sleep. An event that waits for an earlier event with the same key stays blocked.
const CORRECTIONS: [(&str, &str); 3] = [
    (
        "SELECT id FROM _orama_events WHERE due > ?1 AND at > ?1 LIMIT 1",
        concat!(
            "UPDATE _orama_events SET at = ?2, due = CASE due WHEN ",
            platform_sql!(BLOCKED_DUE),
            " THEN due ELSE ?2 END \
             WHERE due > ?1 AND at > ?1"
        ),
    ),
    (
        concat!(
            "SELECT id FROM _orama_events WHERE ",
            late_retries!(),
            " LIMIT 1"
        ),
        concat!("UPDATE _orama_events SET due = ?2 WHERE ", late_retries!()),
    ),
    (
        "SELECT id FROM _orama_timers WHERE due > ?1 AND at > ?1 AND kind = 'workflow' LIMIT 1",
        "UPDATE _orama_timers SET at = ?2, due = ?2 WHERE due > ?1 AND at > ?1 AND kind = 'workflow'",
    ),
];

/// Notices when this node's clock is set back, and when another node's clock is wrong.
pub(super) struct ClockWatch {
    last_reading: Timestamp,
    corrected_at: Instant,
    needs_correction: bool,
}

impl ClockWatch {
    pub(super) fn new() -> Self {
        Self {
            last_reading: Timestamp::now(),
            corrected_at: Instant::now(),
            needs_correction: false,
        }
    }

    pub(super) fn round(&mut self, dispatcher: &Arc<Dispatcher>) {
        let now = Timestamp::now();
        let previous_reading = std::mem::replace(&mut self.last_reading, now);
        if is_ahead(previous_reading, now) {
            let seconds = previous_reading.secs() - now.secs();
            tracing::warn!(
                seconds,
                "the clock was set back; schedules and timers continue from the new time"
            );
            self.needs_correction = true;
            // Wake the servers, because they computed their sleep times from the wrong clock.
            for server in dispatcher.servers.lock().values() {
                server.wakeup.notify_one();
            }
        }
        self.needs_correction |= !dispatcher.cluster.wrong_clocks().is_empty();
        if self.needs_correction && self.corrected_at.elapsed() >= CORRECTION_INTERVAL {
            self.needs_correction = false;
            self.corrected_at = Instant::now();
            let databases = dispatcher.led_databases();
            tokio::spawn(correct_all(Arc::downgrade(dispatcher), databases));
        }
    }
}

pub(super) async fn correct_all(dispatcher: Weak<Dispatcher>, databases: Vec<DatabaseId>) {
    for database in databases {
        let Some(dispatcher) = dispatcher
            .upgrade()
            .filter(|dispatcher| !dispatcher.has_wrong_clock())
        else {
            return;
        };
        if let Err(error) = dispatcher.correct(&database).await {
            tracing::debug!(%database, error = error.message, "cannot look for events from a wrong clock");
        }
    }
}

impl Dispatcher {
    /// A node with a wrong clock starts no schedule or timer, and hands over its leaderships within a second.
    pub(super) fn has_wrong_clock(&self) -> bool {
        self.cluster
            .wrong_clocks()
            .contains(&self.cluster.node_id())
    }

    async fn correct(&self, database: &DatabaseId) -> Result<(), SqlError> {
        let namespace = &database.namespace;
        let now = Timestamp::now().0;
        let threshold = now + CLOCK_ERROR_MIN.as_micros() as u64;
        for (find, update) in CORRECTIONS {
            let future_rows = self
                .queue
                .rows::<IgnoredAny>(namespace, find, params![threshold]);
            if !future_rows.await?.is_empty() {
                let ops = vec![platform_op(update, params![threshold, now])];
                self.queue.commit_in(database, ops).await?;
                tracing::warn!(%namespace, "events or runs were scheduled by a clock that was ahead; they are due now");
            }
        }
        Ok(())
    }
}
