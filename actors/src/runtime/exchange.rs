//! The HTTP request that started a guest, and the response on its way to the client while the guest runs.

mod upgrade;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::Bytes;
use orama_proto::ApiError;
use orama_proto::http::HttpHead;
use orama_proto::limits::KIB;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::request_body::RequestBody;
use crate::tenant_limit::Permit;
pub(crate) use upgrade::AcceptedSocket;
use upgrade::Upgrade;

/// The backpressure threshold: the guest blocks while this many bytes are unread.
const UNREAD_MAX_BYTES: usize = 64 * KIB;

/// A message from a running guest: a whole response, or its head, a chunk of its body, or its end.
///
/// Nodes send these to each other, so only new variants may be added.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResponsePart {
    /// The response of a guest that continues with background work.
    Whole {
        /// Status and headers, if the guest chose them.
        head: Option<HttpHead>,
        #[serde(with = "as_bytes")]
        body: Bytes,
        duration_ms: u64,
    },
    Head(HttpHead),
    Body(#[serde(with = "as_bytes")] Bytes),
    End {
        is_complete: bool,
    },
}

/// How a streaming response ended. The first event decides, so the log record and the gateway always agree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamEnd {
    Complete,
    /// The function failed or aborted it, or its node was lost.
    Broken,
    ClientLeft,
}

mod as_bytes {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(
        bytes: &Bytes,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Bytes, D::Error> {
        Ok(serde_bytes::ByteBuf::deserialize(deserializer)?
            .into_vec()
            .into())
    }
}

#[derive(Default)]
struct State {
    /// The head or the whole response, until it is taken.
    first: Option<ResponsePart>,
    unread: Vec<u8>,
    /// `None` while the response is open, then whether it completed or was aborted.
    end: Option<bool>,
    /// Set once the response has begun.
    status: Option<u16>,
    /// Whether the response began with a head, and not as a whole.
    is_stream: bool,
    client_has_left: bool,
    /// Whether the client left before the response began.
    has_given_up: bool,
    /// Whether the client is a function that has finished without awaiting the response.
    is_unawaited: bool,
    /// When the response ended or the client left, whichever came first.
    closed_at: Option<Instant>,
    survival: Survival,
    peer: Option<Arc<str>>,
    upgrade: Option<Box<Upgrade>>,
    /// Held in place of a concurrency slot, until the guest ends.
    connection: Option<Permit>,
}

/// How long a guest continues after its client has disconnected.
#[derive(Clone, Copy, Default)]
pub(crate) enum Survival {
    /// No guest runs, so nothing can be left half done.
    #[default]
    None,
    /// Until it streams a response. A broken upload ends it too.
    UntilStream,
    /// A guest with `compatibility: workers` handles a disconnect itself.
    Always,
}

/// The request and response state that all attempts of an invocation share. It allocates no buffer until a guest sends
/// a part.
#[derive(Default)]
pub struct HttpExchange {
    /// [`orama_proto::http::RequestHead`] as JSON, if the function reads it.
    pub(crate) request: Option<Arc<str>>,
    /// Set if the request body is still arriving when the guest starts.
    body: Option<Arc<RequestBody>>,
    streams: bool,
    /// Whether the client takes a whole response while the guest runs, although it takes no stream.
    takes_whole: bool,
    is_upgrade: bool,
    is_connection: AtomicBool,
    state: Mutex<State>,
    readable: Notify,
    writable: Notify,
    client_left: Notify,
}

impl HttpExchange {
    /// For a client that gets the whole response when the guest has ended.
    pub fn new(request: Arc<str>) -> Arc<Self> {
        Self::awaiting_end(Some(request))
    }

    /// Like [`Self::new`], for a function that may not read its request.
    pub(crate) fn awaiting_end(request: Option<Arc<str>>) -> Arc<Self> {
        Arc::new(Self {
            request,
            ..Self::default()
        })
    }

    /// For a client that takes the response in parts, if the guest sends any.
    pub fn streaming(request: Option<Arc<str>>) -> Arc<Self> {
        Self::with(request, None, true)
    }

    /// For a request whose body may be streamed. With `streams`, the client takes the response in parts, and
    /// otherwise only as a whole.
    pub fn with(
        request: Option<Arc<str>>,
        body: Option<Arc<RequestBody>>,
        streams: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            request,
            body,
            streams,
            takes_whole: true,
            ..Self::default()
        })
    }

    /// Waits until `check` returns a value. It is called again on each notification of `changes`.
    async fn wait_until<T>(&self, changes: &Notify, check: impl Fn(&mut State) -> Option<T>) -> T {
        loop {
            let changed = changes.notified();
            let found = check(&mut self.state.lock());
            match found {
                Some(found) => return found,
                None => changed.await,
            }
        }
    }

    pub(crate) fn streams(&self) -> bool {
        self.streams
    }

    /// Whether the client takes a response before the guest has ended.
    pub(crate) fn takes_early_response(&self) -> bool {
        self.streams || self.takes_whole
    }

    /// Whether the guest counts as a waiting instance, and needs no concurrency slot. Only its own task changes this.
    pub(crate) fn is_connection(&self) -> bool {
        self.is_connection.load(Ordering::Relaxed)
    }

    pub(super) fn begin_connection(&self, permit: Permit) {
        self.state.lock().connection = Some(permit);
        self.is_connection.store(true, Ordering::Relaxed);
    }

    pub(super) fn end_connection(&self) {
        if self.is_connection() {
            self.state.lock().connection = None;
        }
    }

    /// The request body, if it is streamed.
    pub(crate) fn body(&self) -> Option<&Arc<RequestBody>> {
        self.body.as_ref()
    }

    /// When the guest last received bytes of a streamed body, or else when the stream began. `None` if the body is not
    /// streamed.
    pub(crate) fn body_progress(&self) -> Option<Instant> {
        Some(self.body()?.last_read())
    }

    /// The error that the client gets in place of a response with this status. Frameworks respond with 500 to a body
    /// that failed or did not fit, which hides the cause and blames the function.
    pub fn error_in_place_of(&self, status: u16) -> Option<ApiError> {
        let body = self.body().filter(|_| status >= 500)?;
        body.guest_error().map(ApiError::from)
    }

    /// Whether a part was sent. Then no other response can be given.
    pub fn has_begun(&self) -> bool {
        self.sent_status().is_some()
    }

    pub(crate) fn sent_status(&self) -> Option<u16> {
        self.state.lock().status
    }

    /// Resolves when the first part is sent.
    pub async fn begun(&self) {
        let check = |state: &mut State| state.status.map(drop);
        self.wait_until(&self.readable, check).await;
    }

    /// Resolves when the guest cannot continue unless the client reads, or has ended its response.
    pub async fn full(&self) {
        let check = |state: &mut State| {
            (state.end.is_some() || state.unread.len() >= UNREAD_MAX_BYTES).then_some(())
        };
        self.wait_until(&self.readable, check).await;
    }

    /// Whether the guest has sent all of its response.
    pub(crate) fn is_complete(&self) -> bool {
        self.state.lock().end == Some(true)
    }

    /// Whether the head was sent before the body.
    pub(crate) fn is_stream(&self) -> bool {
        self.state.lock().is_stream
    }

    /// `None` unless a streaming response has begun and ended.
    pub fn stream_end(&self) -> Option<StreamEnd> {
        let state = self.state.lock();
        match state.end {
            _ if !state.is_stream => None,
            _ if state.client_has_left => Some(StreamEnd::ClientLeft),
            Some(true) => Some(StreamEnd::Complete),
            Some(false) => Some(StreamEnd::Broken),
            None => None,
        }
    }

    /// Adds a part without waiting for the client. Parts after the end are ignored.
    pub(crate) fn push(&self, part: ResponsePart) {
        let mut state = self.state.lock();
        match part {
            _ if state.end.is_some() => return,
            ResponsePart::Body(chunk) if state.unread.is_empty() => state.unread = chunk.into(),
            ResponsePart::Body(chunk) => state.unread.extend_from_slice(&chunk),
            ResponsePart::End { is_complete } => state.end = Some(is_complete),
            first => {
                state.end = matches!(first, ResponsePart::Whole { .. }).then_some(true);
                let status = match &first {
                    ResponsePart::Head(head) => head.status,
                    ResponsePart::Whole { head: Some(it), .. } => it.status,
                    _ => 200,
                };
                let error = self.error_in_place_of(status);
                state.status = Some(error.map_or(status, |error| error.code.status()));
                state.is_stream = matches!(first, ResponsePart::Head(_));
                state.first = Some(first);
            }
        }
        if state.end.is_some() {
            state.closed_at.get_or_insert_with(Instant::now);
        }
        drop(state);
        self.readable.notify_waiters();
    }

    /// Ends the response. Later calls have no effect.
    pub fn end(&self, is_complete: bool) {
        self.push(ResponsePart::End { is_complete });
    }

    /// Whether the client is there and has room for more of the body.
    pub(crate) fn is_writable(&self) -> bool {
        let state = self.state.lock();
        !state.client_has_left && state.unread.len() < UNREAD_MAX_BYTES
    }

    /// Waits until the client has room for more of the body. Returns false if it has left.
    pub(crate) async fn writable(&self) -> bool {
        let check = |state: &mut State| {
            if state.client_has_left {
                Some(false)
            } else {
                (state.unread.len() < UNREAD_MAX_BYTES).then_some(true)
            }
        };
        self.wait_until(&self.writable, check).await
    }

    /// The next part for the client. A chunk has all of the body that the guest has sent since the last one.
    pub async fn next(&self) -> ResponsePart {
        let take = |state: &mut State| match state.first.take() {
            None if state.unread.is_empty() => {
                let is_complete = state.end?;
                Some(ResponsePart::End { is_complete })
            }
            None => Some(ResponsePart::Body(std::mem::take(&mut state.unread).into())),
            first => first,
        };
        let part = self.wait_until(&self.readable, take).await;
        self.writable.notify_waiters();
        part
    }

    /// Marks the client as no longer reading. This counts as a disconnect only before the end of the response.
    pub fn leave(&self) {
        let mut state = self.state.lock();
        state.client_has_left |= state.end.is_none();
        state.has_given_up |= state.end.is_none() && state.status.is_none();
        state.closed_at.get_or_insert_with(Instant::now);
        state.unread = Vec::new();
        let unclaimed = state.take_unclaimed_socket();
        drop(state);
        drop(unclaimed);
        self.writable.notify_waiters();
        self.client_left.notify_waiters();
    }

    /// Notes that the calling function has finished without awaiting the response, so it has not given up.
    pub(crate) fn set_unawaited(&self) {
        self.state.lock().is_unawaited = true;
    }

    pub(super) fn is_unawaited(&self) -> bool {
        self.state.lock().is_unawaited
    }

    /// Since when no client waits for the guest: its response has ended, or the client has left.
    pub(super) fn closed_at(&self) -> Option<Instant> {
        self.state.lock().closed_at
    }

    /// When the client disconnected, unless it had received the beginning of a response.
    pub(crate) fn gave_up_at(&self) -> Option<Instant> {
        let state = self.state.lock();
        state.closed_at.filter(|_| state.has_given_up)
    }

    /// Whether the client disconnected before the end of the response.
    pub(crate) fn client_has_left(&self) -> bool {
        self.state.lock().client_has_left
    }

    /// Resolves when the client disconnects before the end of the response.
    pub(crate) async fn disconnected(&self) {
        let check = |state: &mut State| state.client_has_left.then_some(());
        self.wait_until(&self.client_left, check).await;
    }

    pub(crate) fn set_survival(&self, survival: Survival) {
        self.state.lock().survival = survival;
    }

    /// Whether a guest runs that continues after a disconnect.
    pub fn survives(&self) -> bool {
        self.survives_in(&self.state.lock())
    }

    fn survives_in(&self, state: &State) -> bool {
        match state.survival {
            Survival::None => false,
            Survival::UntilStream => {
                !state.is_stream && self.body().is_none_or(|body| body.is_complete())
            }
            Survival::Always => true,
        }
    }

    /// Resolves when the invocation should be cancelled: the client has disconnected, and no guest survives that.
    pub async fn abandoned(&self) {
        let check =
            |state: &mut State| (state.client_has_left && !self.survives_in(state)).then_some(());
        self.wait_until(&self.client_left, check).await;
    }

    /// Cancels a guest that begins a stream after its client has disconnected.
    pub(crate) fn abandon(&self) {
        self.set_survival(Survival::None);
        self.client_left.notify_waiters();
    }

    pub(crate) fn set_peer(&self, name: &Arc<str>) {
        self.state.lock().peer = Some(Arc::clone(name));
    }

    /// The name of the node that sends the parts, if the invocation was forwarded.
    pub fn peer(&self) -> Option<Arc<str>> {
        self.state.lock().peer.clone()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn slow_client_causes_backpressure_and_loses_no_bytes() {
        let http = HttpExchange::streaming(None);
        let head = HttpHead {
            status: 503,
            headers: Vec::new(),
        };
        http.push(ResponsePart::Head(head.clone()));
        for _ in 0..2 {
            assert!(http.is_writable());
            http.push(ResponsePart::Body(vec![7; UNREAD_MAX_BYTES / 2].into()));
        }
        let mut writable = Box::pin(http.writable());
        assert_eq!(writable.as_mut().now_or_never(), None);
        http.end(false);
        http.end(true);
        let next = || http.next().now_or_never().unwrap();
        assert_eq!(next(), ResponsePart::Head(head));
        assert_eq!(next(), ResponsePart::Body(vec![7; UNREAD_MAX_BYTES].into()));
        assert_eq!(next(), ResponsePart::End { is_complete: false });
        assert_eq!(writable.now_or_never(), Some(true));
        assert_eq!(http.sent_status(), Some(503));
    }

    #[test]
    fn only_leaving_before_the_end_is_a_disconnect() {
        for (has_ended, survives) in [(false, false), (false, true), (true, false)] {
            let http = HttpExchange::streaming(None);
            if survives {
                http.set_survival(Survival::UntilStream);
            }
            if has_ended {
                http.end(true);
            }
            http.leave();
            assert_eq!(http.disconnected().now_or_never().is_some(), !has_ended);
            let is_abandoned = http.abandoned().now_or_never().is_some();
            assert_eq!(is_abandoned, !has_ended && !survives);
        }
    }
}
