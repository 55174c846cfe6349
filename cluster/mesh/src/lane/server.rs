//! Inbound RPCs on one lane of one link.

use std::collections::HashMap;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::{AbortHandle, Abortable};
use futures::stream::FuturesUnordered;
use futures::{AsyncRead, AsyncWrite, FutureExt, StreamExt};
use orama_proto::NodeId;
use orama_proto::frame::{Head, Outcome};
use parking_lot::Mutex;
use tokio::time::timeout_at;

use super::Outbox;
use crate::frame::{FrameError, FrameReader};
use crate::metrics::Metrics;
use crate::{Declined, Incoming, Lane, Service};

/// Extra outbox capacity for `Busy` responses.
const REJECTION_HEADROOM: usize = 64;
/// The upper limit for a caller's timeout. Each attempt of a forwarded long request may last a day.
const DEADLINE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// The most calls that share a task. A longer burst can use several threads.
const BURST_CALLS_MAX: usize = 32;
/// A longer request gets its own task, because decoding it would delay the others.
const BURST_BODY_MAX_BYTES: usize = 16 << 10;

type HandlerFuture = crate::BoxFuture<'static, Result<Bytes, Declined>>;

pub struct Server {
    lane: Lane,
    outbox: Outbox,
    running: Mutex<Running>,
    metrics: Metrics,
}

#[derive(Default)]
struct Running {
    calls: HashMap<u64, Call>,
    bytes: usize,
    /// Distinguishes a call from a later call with the same id.
    next_generation: u64,
    closed: bool,
}

struct Call {
    generation: u64,
    bytes: usize,
    handler: AbortHandle,
}

/// The concurrency slot of a call, released with it.
struct CallSlot {
    server: Arc<Server>,
    id: u64,
    generation: u64,
}

impl Server {
    pub fn new(lane: Lane, metrics: &Metrics) -> Self {
        Self {
            lane,
            outbox: Outbox::new(
                lane.in_flight_max() + REJECTION_HEADROOM,
                lane.bytes_max(),
                metrics.lane(lane).clone(),
            ),
            running: Mutex::default(),
            metrics: metrics.clone(),
        }
    }

    pub async fn write(&self, stream: impl AsyncWrite + Unpin) -> io::Result<()> {
        self.outbox.write_to(stream, |_| true).await
    }

    /// Whether a call is being handled.
    pub fn is_busy(&self) -> bool {
        !self.running.lock().calls.is_empty()
    }

    /// Aborts all running calls, because the link has closed.
    pub fn close(&self) {
        let calls = {
            let mut running = self.running.lock();
            running.closed = true;
            running.bytes = 0;
            std::mem::take(&mut running.calls)
        };
        self.decrease_handling_gauge(calls.len());
        for call in calls.into_values() {
            call.handler.abort();
        }
        self.outbox.close();
    }

    fn decrease_handling_gauge(&self, calls: usize) {
        let handling = &self.metrics.lane(self.lane).handling;
        handling.sub(i64::try_from(calls).unwrap_or(i64::MAX));
    }

    /// Reads requests and cancels. `dispatch` returns the handler's future, or `None` if no handler accepts the
    /// request.
    pub async fn read(
        self: &Arc<Self>,
        from: NodeId,
        stream: impl AsyncRead + Unpin,
        dispatch: impl Fn(Service, Incoming) -> Option<HandlerFuture> + Sync,
        on_read: impl Fn(),
    ) -> Result<(), FrameError> {
        let metrics = self.metrics.lane(self.lane);
        let mut reader = FrameReader::new(stream, self.lane.frame_max());
        let mut burst = Vec::new();
        loop {
            while let Some(frame) = reader.ready()? {
                metrics.frames_in.inc();
                match frame.head {
                    Head::Request {
                        id,
                        service,
                        timeout_ms,
                    } => {
                        let timeout = Duration::from_millis(timeout_ms).min(DEADLINE_MAX);
                        let incoming = Incoming {
                            from,
                            deadline: Instant::now() + timeout,
                            body: frame.body,
                        };
                        let joins_burst =
                            self.lane == Lane::Calls && incoming.body.len() <= BURST_BODY_MAX_BYTES;
                        match self.begin(id, service, incoming, &dispatch)? {
                            Some(call) if joins_burst => burst.push(call),
                            Some(call) => drop(tokio::spawn(call)),
                            None => {
                                spawn_together(&mut burst);
                                // Backpressure: stop reading from a peer that does not read its responses.
                                let outcome = Outcome::Busy;
                                let head = Head::Response { id, outcome };
                                if self.outbox.push(head, Bytes::new()).await.is_err() {
                                    return Err(FrameError::End);
                                }
                            }
                        }
                        if burst.len() == BURST_CALLS_MAX {
                            spawn_together(&mut burst);
                        }
                    }
                    Head::Cancel { id } => self.cancel(id),
                    Head::Response { .. } => {
                        return Err(FrameError::Unexpected("a response on the request stream"));
                    }
                }
            }
            spawn_together(&mut burst);
            let read = reader.fill().await?;
            metrics.bytes_in.inc_by(read as u64);
            on_read();
        }
    }

    /// Admits a call, and returns what handles it. `None` if it is rejected as busy.
    fn begin(
        self: &Arc<Self>,
        id: u64,
        service: u8,
        incoming: Incoming,
        dispatch: &(dyn Fn(Service, Incoming) -> Option<HandlerFuture> + Sync),
    ) -> Result<Option<impl Future<Output = ()> + Send + use<>>, FrameError> {
        let bytes = incoming.body.len();
        let deadline = incoming.deadline;
        {
            let running = self.running.lock();
            if running.calls.contains_key(&id) {
                return Err(FrameError::Unexpected("a request with a duplicate id"));
            }
            // An idle lane accepts a body of any valid size.
            let is_full = running.calls.len() >= slot_count(self.lane)
                || (running.bytes > 0 && running.bytes + bytes > self.lane.bytes_max());
            if is_full || running.closed {
                return Ok(None);
            }
        }
        let Some(service) = Service::from_wire(service) else {
            return Ok(None);
        };
        let Some(work) = dispatch(service, incoming) else {
            return Ok(None);
        };
        self.metrics.served(service);
        let (handler, registration) = AbortHandle::new_pair();
        let generation = {
            let mut running = self.running.lock();
            if running.closed {
                return Ok(None);
            }
            let generation = running.next_generation;
            running.next_generation += 1;
            running.calls.insert(
                id,
                Call {
                    generation,
                    bytes,
                    handler,
                },
            );
            running.bytes += bytes;
            generation
        };
        self.metrics.lane(self.lane).handling.inc();
        let slot = CallSlot {
            server: Arc::clone(self),
            id,
            generation,
        };
        // A panic must not end the other calls of its task.
        let call = AssertUnwindSafe(slot.handle(deadline, work)).catch_unwind();
        let call = Abortable::new(call, registration);
        Ok(Some(call.map(drop)))
    }

    fn cancel(&self, id: u64) {
        let mut running = self.running.lock();
        if let Some(call) = running.calls.remove(&id) {
            running.bytes -= call.bytes;
            drop(running);
            self.decrease_handling_gauge(1);
            call.handler.abort();
        }
    }
}

/// Runs calls that have arrived together in one task, so that they share a read index, and their responses a write. With
/// a task for each, the runtime would run the writer after every one. A call that waits does not hold up the others.
fn spawn_together(calls: &mut Vec<impl Future<Output = ()> + Send + 'static>) {
    if calls.len() > 1 {
        tokio::spawn(FuturesUnordered::from_iter(calls.drain(..)).collect::<()>());
    } else if let Some(call) = calls.pop() {
        tokio::spawn(call);
    }
}

/// The limit of calls in flight. It exceeds the caller's limit, because the caller can see a response just before its
/// slot is released.
fn slot_count(lane: Lane) -> usize {
    lane.in_flight_max() + lane.in_flight_max() / 4
}

impl CallSlot {
    async fn handle(self, deadline: Instant, work: HandlerFuture) {
        // After the deadline, the caller needs no response.
        let Ok(result) = timeout_at(deadline.into(), work).await else {
            return;
        };
        let limit = self.server.lane.frame_max();
        let (outcome, body) = match result {
            Ok(body) if body.len() > limit => {
                // Send no response. `Declined` would tell the caller that the handler changed nothing.
                tracing::warn!(
                    lane = self.server.lane.as_str(),
                    bytes = body.len(),
                    limit,
                    "a response exceeds the lane's size limit and was dropped"
                );
                return;
            }
            Ok(body) => (Outcome::Done, body),
            Err(Declined(mut why)) => {
                why.truncate(why.floor_char_boundary(limit));
                (Outcome::Declined, Bytes::from(why))
            }
        };
        let head = Head::Response {
            id: self.id,
            outcome,
        };
        // The slot is held until the response is queued, which bounds the number of waiting responses.
        let _ = self.server.outbox.push(head, body).await;
    }
}

impl Drop for CallSlot {
    fn drop(&mut self) {
        let mut running = self.server.running.lock();
        if running
            .calls
            .get(&self.id)
            .is_some_and(|call| call.generation == self.generation)
            && let Some(call) = running.calls.remove(&self.id)
        {
            running.bytes -= call.bytes;
            drop(running);
            self.server.decrease_handling_gauge(1);
        }
    }
}
