//! Follows a request during a canary to its end, and counts it once, however it ends.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_actors::Platform;
use orama_actors::reports::stats::{CanaryId, RequestOutcome, Waiting};
use orama_actors::runtime::{RequestBody, StreamEnd};
use orama_proto::ApiError;
use orama_proto::http::HttpHead;

/// A shorter silence is never a stall.
const STALL_MIN: Duration = Duration::from_millis(100);
/// A client that leaves a finite body after waiting this long in total has given up, even if chunks still arrive.
const TRICKLE_MIN: Duration = Duration::from_secs(1);

/// A client of either version during a canary.
#[derive(Clone)]
pub(super) struct CountedClient {
    pub(super) platform: Platform,
    pub(super) canary: CanaryId,
    pub(super) is_on_canary: bool,
    pub(super) hash: u64,
}

impl CountedClient {
    /// Counts the failure of a socket's listener as a failed request.
    pub(super) fn count_failure(&self) {
        let mut tracker = Tracker::new(self.clone());
        tracker.invoked();
        tracker.responded(Ok(500));
    }
}

/// A request that is counted when this is dropped.
pub(super) struct Tracker {
    pub(super) client: CountedClient,
    started: Instant,
    /// The time until the response began.
    latency: Option<Duration>,
    /// What is counted if the request ends now. `None` while it says nothing about the version.
    outcome: Option<RequestOutcome>,
    /// Set from the invocation until the response.
    waiting: Option<Waiting>,
    pub(super) waits: Waits,
    /// The request body, if it is streamed.
    pub(super) body: Option<Arc<RequestBody>>,
}

impl Tracker {
    /// Boxed, so that requests without a canary carry only a pointer.
    pub(super) fn new(client: CountedClient) -> Box<Self> {
        Box::new(Self {
            client,
            started: Instant::now(),
            latency: None,
            outcome: None,
            waiting: None,
            waits: Waits::default(),
            body: None,
        })
    }

    /// The function is invoked. A request that is dropped from now on has lost its client, which the function's log
    /// records as an error too.
    pub(super) fn invoked(&mut self) {
        let client = &self.client;
        let statistics = client.platform.statistics();
        let id = client.canary.clone();
        self.waiting = Some(statistics.await_canary_response(id, client.is_on_canary, client.hash));
        self.outcome = Some(RequestOutcome {
            has_failed: true,
            is_abandoned: true,
        });
    }

    /// Takes the status of the response, or the platform's error.
    pub(super) fn responded(&mut self, result: Result<u16, &ApiError>) {
        let status = match result {
            // No function ran for a static asset. Counting it would hide a broken function.
            Ok(status) => self.outcome.map(|_| status),
            // This 413 may be a new version's leak. If the body is the cause, the stable version fails too.
            Err(_) if self.body.as_ref().is_some_and(|body| body.exceeds_memory()) => Some(500),
            // A request that the platform rejected says nothing about the version.
            Err(error) => Some(error.code.status()).filter(|status| *status >= 500),
        };
        self.waiting = None;
        self.latency = Some(self.started.elapsed());
        self.outcome = status.map(|status| RequestOutcome {
            has_failed: status >= 500,
            is_abandoned: false,
        });
    }

    pub(super) fn stream_began(&mut self, head: &HttpHead) {
        self.responded(Ok(head.status));
        self.waits.is_endless = head.headers.iter().any(|(name, value)| {
            name.eq_ignore_ascii_case("content-type") && value.starts_with("text/event-stream")
        });
    }

    pub(super) fn stream_ended(&mut self, end: StreamEnd) {
        if let Some(outcome) = &mut self.outcome {
            outcome.has_failed |= end == StreamEnd::Broken;
            outcome.is_abandoned =
                end == StreamEnd::ClientLeft && self.waits.is_stalled(Instant::now());
        }
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        let Some(outcome) = self.outcome else {
            return;
        };
        // An upload that fails or breaks off says nothing about the version.
        if let Some(body) = &self.body
            && !body.exceeds_memory()
            && (body.guest_error().is_some() || outcome.is_abandoned && !body.is_complete())
        {
            return;
        }
        let client = &self.client;
        client.platform.statistics().count_canary_request(
            client.canary.clone(),
            client.is_on_canary,
            client.hash,
            outcome,
            self.latency.unwrap_or_else(|| self.started.elapsed()),
        );
    }
}

/// Runs a call of a WebSocket's function, and counts it as a request.
pub(super) async fn count_call<T>(
    client: Option<&CountedClient>,
    call: impl Future<Output = Result<T, ApiError>>,
    has_failed: impl FnOnce(&T) -> bool,
) -> Result<T, ApiError> {
    let tracker = client.cloned().map(Tracker::new);
    let result = call.await;
    if let Some(mut tracker) = tracker {
        tracker.invoked();
        tracker.responded(
            result
                .as_ref()
                .map(|it| if has_failed(it) { 500 } else { 200 }),
        );
    }
    result
}

/// How long a client has waited for the chunks of a stream. The time that a slow client takes to read is not included.
#[derive(Default)]
pub(super) struct Waits {
    /// Whether these are server-sent events, which every client leaves at some time.
    is_endless: bool,
    since: Option<Instant>,
    longest: Duration,
    total: Duration,
}

impl Waits {
    pub(super) fn begin(&mut self, now: Instant) {
        self.since = Some(now);
    }

    pub(super) fn end(&mut self, now: Instant) {
        let wait = self.current(now);
        self.since = None;
        self.longest = self.longest.max(wait);
        self.total += wait;
    }

    fn current(&self, now: Instant) -> Duration {
        self.since.map_or(Duration::ZERO, |since| now - since)
    }

    /// Whether a client that leaves now has given up, as opposed to leaving a healthy stream.
    fn is_stalled(&self, now: Instant) -> bool {
        let silence = self.current(now);
        let is_trickling = !self.is_endless && self.total + silence > TRICKLE_MIN;
        is_trickling || silence > STALL_MIN.max(2 * self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_silent_or_trickling_stream_is_stalled() {
        for (is_endless, gaps_ms, silence_ms, is_stalled) in [
            (true, &[][..], 500, true),
            (true, &[0], 5, false),
            (true, &[0, 1_000, 1_000], 900, false),
            (true, &[0, 1_000, 1_000], 2_100, true),
            (false, &[0], 500, true),
            (false, &[0, 50, 50], 40, false),
            (false, &[0, 600, 600], 10, true),
        ] {
            let mut waits = Waits {
                is_endless,
                ..Waits::default()
            };
            let mut now = Instant::now();
            for gap in gaps_ms {
                waits.begin(now);
                now += Duration::from_millis(*gap);
                waits.end(now);
            }
            waits.begin(now);
            now += Duration::from_millis(silence_ms);
            assert_eq!(
                waits.is_stalled(now),
                is_stalled,
                "{gaps_ms:?} {silence_ms}"
            );
        }
    }
}
