//! Outbound RPCs on one lane of one link.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{AsyncRead, AsyncWrite};
use orama_proto::frame::{Head, Outcome};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout_at;

use super::{Outbox, PushError};
use crate::frame::{FrameError, FrameReader};
use crate::metrics::LaneMetrics;
use crate::{Lane, Service};

/// Extra outbox capacity for cancel frames.
const CANCEL_HEADROOM: usize = 64;

/// Why a call on one link failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The link ended before the request was written.
    NotSent,
    /// The peer did not accept the request, or it could not be written in time.
    Busy,
    Declined(String),
    /// The link ended after the request was written.
    Lost,
    Deadline,
}

pub struct Client {
    lane: Lane,
    outbox: Outbox,
    calls: Mutex<Calls>,
    /// Counts responses, which show that the peer is alive.
    responses: AtomicU64,
    metrics: LaneMetrics,
}

#[derive(Default)]
struct Calls {
    next_id: u64,
    pending: HashMap<u64, Pending>,
    closed: bool,
}

struct Pending {
    service: Service,
    written: bool,
    response: oneshot::Sender<Result<Bytes, Failure>>,
}

/// Cancels a call when its future is dropped or its deadline passes.
struct CancelGuard<'a> {
    client: &'a Client,
    id: u64,
}

impl Client {
    pub fn new(lane: Lane, metrics: LaneMetrics) -> Self {
        Self {
            lane,
            outbox: Outbox::new(
                lane.in_flight_max() + CANCEL_HEADROOM,
                lane.bytes_max(),
                metrics.clone(),
            ),
            calls: Mutex::default(),
            responses: AtomicU64::new(0),
            metrics,
        }
    }

    pub async fn call(
        &self,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, Failure> {
        let now = Instant::now();
        if deadline <= now {
            return Err(Failure::Deadline);
        }
        let (id, response) = self.begin(service)?;
        let guard = CancelGuard { client: self, id };
        let head = Head::Request {
            id,
            service: service as u8,
            timeout_ms: millis(deadline - now),
        };
        if let Err((error, body)) = self.outbox.try_push(head, body) {
            let pushed = match error {
                PushError::Closed => Err(PushError::Closed),
                PushError::Full => timeout_at(deadline.into(), self.outbox.push(head, body))
                    .await
                    .unwrap_or(Err(PushError::Full)),
            };
            match pushed {
                Ok(()) => {}
                Err(PushError::Full) => return Err(Failure::Busy),
                Err(PushError::Closed) => return Err(Failure::NotSent),
            }
        }
        let result = timeout_at(deadline.into(), response).await;
        match result {
            Ok(Ok(result)) => {
                // The call is no longer pending, so the guard has nothing to cancel.
                result
            }
            // Not expected: a result is always sent before the sender is dropped.
            Ok(Err(_)) => Err(Failure::Lost),
            Err(_) => Err(match guard.cancel() {
                Some(false) => Failure::Busy,
                _ => Failure::Deadline,
            }),
        }
    }

    fn begin(
        &self,
        service: Service,
    ) -> Result<(u64, oneshot::Receiver<Result<Bytes, Failure>>), Failure> {
        let mut calls = self.calls.lock();
        if calls.closed {
            return Err(Failure::NotSent);
        }
        if calls.pending.len() >= self.lane.in_flight_max() {
            return Err(Failure::Busy);
        }
        let (sender, response) = oneshot::channel();
        let id = calls.next_id;
        calls.next_id += 1;
        let pending = Pending {
            service,
            written: false,
            response: sender,
        };
        calls.pending.insert(id, pending);
        Ok((id, response))
    }

    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Whether a call is in flight, not counting control messages and probes.
    pub fn is_busy(&self) -> bool {
        let calls = self.calls.lock();
        let mut pending = calls.pending.values();
        pending.any(|call| !matches!(call.service, Service::Hello | Service::Links))
    }

    /// The number of responses so far.
    pub fn responses(&self) -> u64 {
        self.responses.load(Ordering::Relaxed)
    }

    /// Fails all pending calls, because the link has closed.
    pub fn close(&self) {
        let pending = {
            let mut calls = self.calls.lock();
            calls.closed = true;
            std::mem::take(&mut calls.pending)
        };
        self.outbox.close();
        for call in pending.into_values() {
            let _ = call.response.send(Err(if call.written {
                Failure::Lost
            } else {
                Failure::NotSent
            }));
        }
    }

    /// Writes requests and cancels.
    pub async fn write(&self, stream: impl AsyncWrite + Unpin) -> io::Result<()> {
        let should_send = |head: &Head| match head {
            Head::Request { id, .. } => match self.calls.lock().pending.get_mut(id) {
                Some(pending) => {
                    pending.written = true;
                    true
                }
                // The call was cancelled while it was queued.
                None => false,
            },
            _ => true,
        };
        self.outbox.write_to(stream, should_send).await
    }

    /// Reads responses, and calls `on_read` after every read.
    pub async fn read(
        &self,
        stream: impl AsyncRead + Unpin,
        on_read: impl Fn(),
    ) -> Result<(), FrameError> {
        let mut reader = FrameReader::new(stream, self.lane.frame_max());
        loop {
            while let Some(frame) = reader.ready()? {
                self.metrics.frames_in.inc();
                let Head::Response { id, outcome } = frame.head else {
                    return Err(FrameError::Unexpected("a request on the response stream"));
                };
                self.responses.fetch_add(1, Ordering::Relaxed);
                let result = match outcome {
                    Outcome::Done => Ok(frame.body),
                    Outcome::Busy => Err(Failure::Busy),
                    Outcome::Declined => Err(Failure::Declined(
                        String::from_utf8_lossy(&frame.body).into_owned(),
                    )),
                };
                // A cancelled call is no longer pending.
                let pending = self.calls.lock().pending.remove(&id);
                if let Some(pending) = pending {
                    let _ = pending.response.send(result);
                }
            }
            let read = reader.fill().await?;
            self.metrics.bytes_in.inc_by(read as u64);
            on_read();
        }
    }
}

impl CancelGuard<'_> {
    /// Cancels the call. Returns whether its request was written, or `None` if the call had already finished.
    fn cancel(&self) -> Option<bool> {
        let pending = self.client.calls.lock().pending.remove(&self.id)?;
        if pending.written {
            // Cancellation is best-effort: if the outbox is full, the peer still stops at the request's deadline.
            let cancel = Head::Cancel { id: self.id };
            let _ = self.client.outbox.try_push(cancel, Bytes::new());
        }
        Some(pending.written)
    }
}

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// Rounds up to milliseconds, so that the peer never times out before the caller.
fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_micros().div_ceil(1000)).unwrap_or(u64::MAX)
}
