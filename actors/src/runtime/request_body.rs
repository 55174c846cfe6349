//! A request body that is still arriving while its guest runs. The gateway writes it, and the guest reads it from stdin.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::Read;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use orama_proto::limits::{KIB, MIB};
use orama_proto::{ApiError, ErrorCode};
use parking_lot::Mutex;

/// A body can explain a lack of memory if it has at least this fraction of the limit, because parsing multiplies it.
const MEMORY_PER_BODY_BYTE: u64 = 8;

/// Why a function did not get its request body.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct BodyError {
    code: ErrorCode,
    message: String,
}

impl From<ApiError> for BodyError {
    fn from(error: ApiError) -> Self {
        Self {
            code: error.code,
            message: error.message,
        }
    }
}

impl From<BodyError> for ApiError {
    fn from(error: BodyError) -> Self {
        Self::new(error.code, error.message)
    }
}

/// Why a read returned nothing, although the body has not ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadError {
    NothingYet,
    Failed,
}

struct State {
    /// Chunks are copied, because a client's tiny chunks would each keep a whole network buffer alive.
    unread: VecDeque<u8>,
    /// `None` while more can arrive.
    end: Option<Result<(), BodyError>>,
    is_closed: bool,
    declared_length: Option<u64>,
    bytes_read: u64,
    last_read: Instant,
    /// Whether the guest has asked for more than has arrived.
    is_awaited: bool,
    /// The error that the guest has run into.
    guest_error: Option<BodyError>,
    exceeds_memory: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl State {
    fn finish(&mut self, end: Result<(), BodyError>) {
        if self.end.is_some() {
            return;
        }
        if end.is_err() {
            self.unread = VecDeque::new();
        }
        self.end = Some(end);
        self.wake_reader();
    }

    fn wake_reader(&mut self) {
        self.is_awaited = false;
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }

    fn wake_writer(&mut self) {
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }
}

/// A bounded buffer with one writer and one reader.
pub struct RequestBody(Mutex<State>);

impl RequestBody {
    /// The backpressure threshold: the writer waits while this many bytes are unread.
    pub const UNREAD_MAX_BYTES: usize = 256 * KIB;

    /// Starts with the bytes that have already arrived, which may exceed the threshold.
    pub fn new(beginning: Vec<u8>, declared_length: Option<u64>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State {
            unread: beginning.into(),
            end: None,
            is_closed: false,
            declared_length,
            bytes_read: 0,
            last_read: Instant::now(),
            is_awaited: false,
            guest_error: None,
            exceeds_memory: false,
            reader: None,
            writer: None,
        })))
    }

    /// Appends bytes as the guest makes room for them. They are dropped if the body has failed or is closed.
    pub async fn write(&self, mut bytes: &[u8]) {
        let append = |cx: &mut Context<'_>| {
            let mut state = self.0.lock();
            if state.end.is_some() {
                return Poll::Ready(());
            }
            let room = Self::UNREAD_MAX_BYTES.saturating_sub(state.unread.len());
            let (fitting, rest) = bytes.split_at(room.min(bytes.len()));
            if !fitting.is_empty() {
                // The buffer gets its final size at once. A longer beginning gives its memory back.
                state.unread.shrink_to(Self::UNREAD_MAX_BYTES);
                state.unread.reserve_exact(room);
                state.unread.extend(fitting);
                state.wake_reader();
            }
            bytes = rest;
            if bytes.is_empty() {
                return Poll::Ready(());
            }
            state.writer = Some(cx.waker().clone());
            Poll::Pending
        };
        poll_fn(append).await;
    }

    /// Ends the body. A failure discards the unread bytes. Later calls have no effect.
    pub fn end(&self, end: Result<(), BodyError>) {
        self.0.lock().finish(end);
    }

    /// Called when the response has ended or the client has left. The body fails, unless all of it has arrived.
    pub fn close(&self) {
        let error = ApiError::validation("the request ended before its body had arrived");
        let mut state = self.0.lock();
        state.finish(Err(error.into()));
        state.is_closed = true;
        state.wake_writer();
    }

    /// Resolves when the writer is no longer needed: the body is closed, or has ended and has no unread bytes.
    pub async fn finished(&self) {
        let check = |cx: &mut Context<'_>| {
            let mut state = self.0.lock();
            if state.is_closed || state.end.is_some() && state.unread.is_empty() {
                return Poll::Ready(());
            }
            state.writer = Some(cx.waker().clone());
            Poll::Pending
        };
        poll_fn(check).await;
    }

    /// Whether all of the body has arrived.
    pub fn is_complete(&self) -> bool {
        matches!(self.0.lock().end, Some(Ok(())))
    }

    /// The failure that the guest has run into. A failure of a body that it does not read is not its concern.
    pub fn guest_error(&self) -> Option<BodyError> {
        self.0.lock().guest_error.clone()
    }

    /// Whether [`Self::guest_error`] is a lack of memory, which the function may have caused.
    pub fn exceeds_memory(&self) -> bool {
        self.0.lock().exceeds_memory
    }

    /// Takes bytes that have arrived. Returns 0 only at the end of a complete body, or for an empty buffer.
    pub(crate) fn read(&self, buffer: &mut [u8]) -> Result<usize, ReadError> {
        let state = &mut *self.0.lock();
        let length = buffer.len().min(state.unread.len());
        match &state.end {
            Some(Err(error)) => {
                state.guest_error.get_or_insert_with(|| error.clone());
                return Err(ReadError::Failed);
            }
            None if state.unread.is_empty() && !buffer.is_empty() => {
                state.is_awaited = true;
                return Err(ReadError::NothingYet);
            }
            _ if length == 0 => return Ok(0),
            _ => {}
        }
        let copied = state.unread.read_exact(&mut buffer[..length]);
        copied.map_err(|_| ReadError::Failed)?;
        if state.end.is_some() && state.unread.is_empty() {
            state.unread = VecDeque::new();
        }
        state.bytes_read += length as u64;
        state.last_read = Instant::now();
        state.wake_writer();
        Ok(length)
    }

    /// The number of unread bytes, or 0 at the end and after a failure. `None` if a read would have to wait.
    pub(crate) fn readable(&self) -> Option<usize> {
        let state = self.0.lock();
        (state.end.is_some() || !state.unread.is_empty()).then(|| state.unread.len())
    }

    pub(crate) fn poll_readable(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.0.lock();
        if state.end.is_some() || !state.unread.is_empty() {
            return Poll::Ready(());
        }
        state.is_awaited = true;
        state.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(crate) fn bytes_read(&self) -> u64 {
        self.0.lock().bytes_read
    }

    /// When the guest last got bytes, or else when the stream began.
    pub fn last_read(&self) -> Instant {
        self.0.lock().last_read
    }

    /// Blames the body for the guest's having reached its memory limit, if it is large enough to be the cause.
    pub(crate) fn exceeded_memory(&self, limit_mb: u32) {
        let mut state = self.0.lock();
        let length = state.declared_length.unwrap_or(state.bytes_read);
        let limit = u64::from(limit_mb) * MIB as u64;
        if state.guest_error.is_some() || length < limit / MEMORY_PER_BODY_BYTE {
            return;
        }
        state.exceeds_memory = true;
        state.guest_error = Some(BodyError {
            code: ErrorCode::PayloadTooLarge,
            message: format!(
                "the request body does not fit into the function's `memory` ({limit_mb} MB): the function must pass \
                 it on as a stream instead of buffering it, or needs more memory"
            ),
        });
    }

    /// Blames the body for a failure of the service that it was passed to, if that has found it too large.
    pub(crate) fn failed_in_callee(&self, error: BodyError) {
        let mut state = self.0.lock();
        if error.code == ErrorCode::PayloadTooLarge && state.guest_error.is_none() {
            state.exceeds_memory = true;
            state.guest_error = Some(error);
        }
    }

    /// Blames the client for the guest's timeout, if the guest was waiting for it.
    pub(super) fn timed_out(&self) {
        let mut state = self.0.lock();
        if state.is_awaited {
            let text = "the request body did not arrive within the function's time limit";
            let error = ApiError::validation(text);
            state.guest_error.get_or_insert(error.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const MAX: usize = RequestBody::UNREAD_MAX_BYTES;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn reader_gets_every_byte_in_order_or_an_error(
            beginning in 0..2 * MAX,
            writes in vec(0..MAX * 3 / 2, 0..5),
            read_size in KIB..2 * MAX,
            is_complete in any::<bool>(),
        ) {
            let total = beginning + writes.iter().sum::<usize>();
            let sent: Vec<u8> = (0..total).map(|at| (at % 251) as u8).collect();
            let body = RequestBody::new(sent[..beginning].to_vec(), None);
            let mut writer = Box::pin(async {
                let mut at = beginning;
                for length in &writes {
                    body.write(&sent[at..at + length]).await;
                    at += length;
                }
                if is_complete {
                    body.end(Ok(()));
                } else {
                    body.close();
                }
            }.fuse());
            let mut received = Vec::new();
            let mut buffer = vec![0; read_size];
            let has_ended = loop {
                let _ = writer.as_mut().now_or_never();
                prop_assert!(body.0.lock().unread.capacity() <= MAX.max(beginning));
                match body.read(&mut buffer) {
                    Ok(0) => break true,
                    Ok(length) => received.extend_from_slice(&buffer[..length]),
                    Err(ReadError::NothingYet) => {}
                    Err(ReadError::Failed) => break false,
                }
            };
            prop_assert_eq!(has_ended, is_complete);
            prop_assert_eq!(body.guest_error().is_none(), is_complete);
            prop_assert!(sent.starts_with(&received));
            prop_assert!(!is_complete || received.len() == total);
            prop_assert_eq!(body.bytes_read(), received.len() as u64);
            prop_assert!(body.finished().now_or_never().is_some());
        }
    }

    #[test]
    fn timeout_is_the_fault_of_the_client_only_while_the_guest_waits_for_it() {
        let body = RequestBody::new(b"ab".to_vec(), None);
        assert_eq!(body.read(&mut [0; 4]), Ok(2));
        body.timed_out();
        assert_eq!(body.guest_error(), None);
        assert_eq!(body.read(&mut [0; 4]), Err(ReadError::NothingYet));
        body.timed_out();
        let error = body.guest_error().unwrap();
        assert_eq!(error.code, ErrorCode::ValidationFailed);
    }

    #[test]
    fn only_a_large_body_explains_a_lack_of_memory() {
        for (mib, is_blamed) in [(2, false), (4, true), (100, true)] {
            let declared = RequestBody::new(Vec::new(), Some((mib * MIB) as u64));
            let chunked = RequestBody::new(vec![0; mib.min(4) * MIB], None);
            chunked.read(&mut vec![0; 4 * MIB]).unwrap();
            for body in [declared, chunked] {
                body.exceeded_memory(32);
                assert_eq!(body.exceeds_memory(), is_blamed);
                assert_eq!(body.guest_error().is_some(), is_blamed);
            }
        }
    }
}
