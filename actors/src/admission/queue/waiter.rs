//! Follows one invocation through the queues, and notices when its client gives up.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use prometheus::IntCounter;

use super::patience::Patience;

orama_proto::metrics! {
    pub(crate) struct QueueMetrics {
        /// HTTP invocations whose client disconnected after spending at least half of its time in a queue.
        pub(super) abandoned: IntCounter("orama_invocations_abandoned_total"),
        /// Times that a queue served the newest invocation of a function first, because its clients were giving up.
        pub(super) reordered: IntCounter("orama_invocations_reordered_total"),
    }
}

#[derive(Clone, Copy)]
struct Client<'a> {
    patience: &'a Arc<Patience>,
    metrics: &'a QueueMetrics,
}

/// From the beginning of an invocation's first wait to the end of its last.
#[derive(Clone, Copy)]
struct Waited {
    since: Instant,
    until: Instant,
}

/// An invocation that may have to wait. Dropping it without [`Self::finish`] means that its client has disconnected.
pub(crate) struct Waiter<'a> {
    client: Option<Client<'a>>,
    /// `None` until the first wait, so that other invocations read no clock.
    waited: Mutex<Option<Waited>>,
}

impl<'a> Waiter<'a> {
    pub(crate) fn with_client(patience: &'a Arc<Patience>, metrics: &'a QueueMetrics) -> Self {
        Self {
            client: Some(Client { patience, metrics }),
            waited: Mutex::new(None),
        }
    }

    /// A waiter that never gives up, such as an event. It keeps its place in every queue.
    pub(crate) const fn without_client() -> Self {
        Self {
            client: None,
            waited: Mutex::new(None),
        }
    }

    /// Ends an invocation that has a result or was rejected.
    pub(crate) fn finish(mut self) {
        self.client = None;
    }

    /// Ends an invocation whose guest continued after its client had disconnected.
    pub(crate) fn finish_without_client(mut self, left_at: Instant) {
        self.client_left(left_at);
    }

    fn client_left(&mut self, at: Instant) {
        let Some((client, waited)) = self.client.take().zip(*self.waited.get_mut()) else {
            return;
        };
        let age = at.saturating_duration_since(waited.since);
        // A client that leaves while its guest runs counts too. Under overload, first in, first out can start every
        // guest just before its client leaves, so that none leaves from the queue.
        if (waited.until - waited.since) * 2 >= age {
            client.metrics.abandoned.inc();
            client.patience.gave_up(age, Instant::now());
        }
    }

    /// Whether its client is likely to leave before the response.
    pub(crate) fn is_at_risk(&self) -> bool {
        let waited = *self.waited.lock();
        self.client.zip(waited).is_some_and(|(client, waited)| {
            let now = Instant::now();
            client.patience.is_at_risk(now - waited.since, now)
        })
    }

    pub(super) fn patience(&self) -> Option<&Arc<Patience>> {
        self.client.map(|client| client.patience)
    }

    /// Notes that it is in a queue now. Returns when its first wait began.
    pub(super) fn note_waiting(&self, now: Instant) -> Instant {
        let mut waited = self.waited.lock();
        let since = waited.map_or(now, |waited| waited.since);
        *waited = Some(Waited { since, until: now });
        since
    }

    pub(super) fn count_overtaking(&self) {
        if let Some(client) = self.client {
            client.metrics.reordered.inc();
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if self.client.is_some() {
            self.client_left(Instant::now());
        }
    }
}
