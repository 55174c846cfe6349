//! Passes a large request body to its function while it arrives, for functions with `stream_request: true`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use actix_web::dev::Payload;
use actix_web::http::header::X_FORWARDED_FOR;
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use orama_actors::invoke::{Bodies, Share};
use orama_actors::runtime::{HttpExchange, RequestBody};
use orama_proto::ApiError;
use orama_proto::limits::MIB;
use tokio::sync::oneshot;
use tokio::task::unconstrained;
use tokio::time::{timeout, timeout_at};

use super::body::{self, Chunks, READ_TIMEOUT};
use super::connection::{ActiveRequest, UnfinishedBody};
use super::pipeline::Call;

/// A body up to this size is buffered, so that its invocation can be forwarded and retried.
pub(super) const BUFFERED_MAX_BYTES: usize = MIB;
/// How long a body of unknown length is buffered before its function starts.
const BUFFERING_TIME: Duration = Duration::from_millis(250);
/// How much of a body a busy node reads before its function starts.
const READ_AHEAD_MAX_BYTES: usize = 8 * MIB;
/// A held response begins after this time without a read of the body, because the client may be waiting for it.
const HOLD_SILENCE: Duration = Duration::from_secs(5);
/// The memory of a stream: the guest's buffer, and about as much in actix.
const STREAM_BYTES: usize = 2 * RequestBody::UNREAD_MAX_BYTES;

/// What an invocation holds for its request body.
pub(super) enum Held {
    /// The memory of a buffered body.
    Memory(Option<Share>),
    Upload(Upload),
}

/// A streamed body. Drop it when the response has ended: the rest of the body is then discarded.
pub(super) struct Upload {
    pub(super) body: Arc<RequestBody>,
    /// Behind a half-duplex proxy: closes when no more of the body arrives.
    arrival: Option<oneshot::Receiver<()>>,
}

impl Upload {
    /// Waits until the response may begin. Once it has, nginx may stop sending the body, and Caddy drops a part of it.
    pub(super) async fn hold_response(&mut self, http: &HttpExchange) {
        let Some(arrival) = self.arrival.take() else {
            return;
        };
        let began = Instant::now();
        let silence = async {
            while let Some(rest) =
                HOLD_SILENCE.checked_sub(self.body.last_read().max(began).elapsed())
            {
                tokio::time::sleep(rest).await;
            }
        };
        tokio::select! {
            _ = arrival => {}
            () = http.full() => {}
            () = silence => {}
        }
    }
}

/// Whether the request comes through a proxy that has not declared that it passes both directions at once.
fn is_half_duplex(call: &Call) -> bool {
    let headers = call.request.headers();
    headers.contains_key(X_FORWARDED_FOR) && !headers.contains_key("orama-full-duplex")
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.body.close();
    }
}

/// Starts to stream a body, unless it has no declared length and turns out to be small. Returns the input, which is
/// empty for a streamed body.
///
/// # Errors
/// 413 naming the limit, 400 when the body breaks off, 503 when other bodies take all the memory.
pub(super) async fn begin(
    call: &mut Call,
    limit: usize,
    bodies: &Bodies<'_>,
    may_queue: bool,
) -> Result<(Bytes, Held), ApiError> {
    let length = body::content_length(call.request.headers());
    let mut share = None;
    let mut beginning = Vec::new();
    let has_ended = async {
        match length {
            Some(length) if length > limit => return Err(too_large(limit)),
            Some(_) => {}
            None => {
                if buffer(&mut call.body, limit, bodies, &mut beginning, &mut share).await? {
                    return Ok(true);
                }
            }
        }
        bodies.extend(&mut share, STREAM_BYTES).await?;
        if may_queue && length.is_none_or(|length| length <= READ_AHEAD_MAX_BYTES) {
            read_ahead(
                &mut call.body,
                limit,
                length,
                bodies,
                &mut beginning,
                &mut share,
            )
            .await?;
        }
        Ok(false)
    };
    let result = match has_ended.await {
        Ok(true) => return Ok((beginning.into(), Held::Memory(share))),
        Ok(false) => Ok(()),
        Err(error) => Err(error),
    };
    let mut payload = std::mem::replace(&mut call.body, Payload::None);
    let unfinished = UnfinishedBody::of(&call.request);
    if let Err(error) = result {
        actix_web::rt::spawn(discard(payload, unfinished));
        return Err(error);
    }
    let received = beginning.len();
    let body = RequestBody::new(beginning, length.map(|length| length as u64));
    let (arriving, arrival) = oneshot::channel();
    let upload = Upload {
        body: Arc::clone(&body),
        arrival: is_half_duplex(call).then_some(arrival),
    };
    // Bytes that arrive after the head of the response still belong to this request's namespace.
    let active_request = ActiveRequest::begin(&call.request);
    actix_web::rt::spawn(async move {
        tokio::select! {
            biased;
            () = body.finished() => {}
            end = pump(&mut payload, &body, received, limit) => body.end(end.map_err(Into::into)),
        }
        drop(arriving);
        drop(active_request);
        let release_memory = async {
            body.finished().await;
            drop(share);
        };
        if body.is_complete() {
            unfinished.end();
            release_memory.await;
        } else {
            release_memory.await;
            discard(payload, unfinished).await;
        }
    });
    Ok((Bytes::new(), Held::Upload(upload)))
}

/// Reads the beginning of a body of unknown length. Returns whether that was all of it.
async fn buffer(
    chunks: &mut impl Chunks,
    limit: usize,
    bodies: &Bodies<'_>,
    buffer: &mut Vec<u8>,
    share: &mut Option<Share>,
) -> Result<bool, ApiError> {
    let deadline = tokio::time::Instant::now() + BUFFERING_TIME;
    while buffer.len() <= BUFFERED_MAX_BYTES {
        let chunk = match timeout_at(deadline, chunks.next()).await {
            Ok(Some(chunk)) => chunk.map_err(|error| body::broken(&error))?,
            Ok(None) => return Ok(true),
            Err(_) => break,
        };
        let length = buffer.len() + chunk.len();
        if length > limit {
            return Err(too_large(limit));
        }
        if length > buffer.capacity() {
            let capacity = (2 * length).min(BUFFERED_MAX_BYTES).max(length);
            bodies.extend(share, capacity).await?;
            buffer.reserve_exact(capacity - buffer.len());
        }
        buffer.extend_from_slice(&chunk);
    }
    Ok(false)
}

/// Reads on before the invocation queues, while the client is fast and memory is free. A disconnect is only noticed after
/// the bytes before it, and a guest that waits for its body gives its turn to the next. So otherwise an overloaded node
/// would run all uploads at once, for clients that have left.
async fn read_ahead(
    chunks: &mut impl Chunks,
    limit: usize,
    length: Option<usize>,
    bodies: &Bodies<'_>,
    buffer: &mut Vec<u8>,
    share: &mut Option<Share>,
) -> Result<(), ApiError> {
    let deadline = tokio::time::Instant::now() + BUFFERING_TIME;
    while buffer.len() < READ_AHEAD_MAX_BYTES {
        // The stream's own memory covers the next chunk.
        let capacity = buffer
            .len()
            .next_multiple_of(MIB)
            .min(length.unwrap_or(limit));
        let reserved = unconstrained(bodies.extend(share, capacity + STREAM_BYTES)).now_or_never();
        if !matches!(reserved, Some(Ok(()))) {
            break;
        }
        let Ok(Some(chunk)) = timeout_at(deadline, chunks.next()).await else {
            break;
        };
        let chunk = chunk.map_err(|error| body::broken(&error))?;
        if buffer.len() + chunk.len() > limit {
            return Err(too_large(limit));
        }
        buffer.reserve_exact(capacity.saturating_sub(buffer.len()).max(chunk.len()));
        buffer.extend_from_slice(&chunk);
    }
    Ok(())
}

/// Copies the rest of a body, of which `received` bytes have arrived, as fast as the guest reads it.
async fn pump(
    chunks: &mut impl Chunks,
    body: &RequestBody,
    mut received: usize,
    limit: usize,
) -> Result<(), ApiError> {
    let mut waited = Duration::ZERO;
    loop {
        let started = Instant::now();
        let chunk = match timeout(patience(received, waited), chunks.next()).await {
            Ok(Some(chunk)) => chunk.map_err(|error| body::broken(&error))?,
            Ok(None) => return Ok(()),
            Err(_) => return Err(body::too_slow(waited + started.elapsed())),
        };
        waited += started.elapsed();
        received += chunk.len();
        if received > limit {
            return Err(too_large(limit));
        }
        body.write(&chunk).await;
    }
}

/// How long the next chunk may take. Only the time spent waiting for the client counts against its minimum speed, so a
/// slow function does not fail the upload.
fn patience(received: usize, waited: Duration) -> Duration {
    body::time_limit(received)
        .saturating_sub(waited)
        .min(READ_TIMEOUT)
}

/// Reads the rest of a body while the response is sent, because some clients read nothing until they have sent it all.
async fn discard(mut payload: Payload, unfinished: UnfinishedBody) {
    body::drain(&mut payload).await;
    if matches!(payload.next().now_or_never(), Some(None)) {
        unfinished.end();
    } else {
        unfinished.abandon(payload);
    }
}

fn too_large(limit: usize) -> ApiError {
    let mut error = body::too_large("the request body", limit);
    error.message += "; the node's --body-max-bytes sets it";
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_may_neither_stall_nor_trickle() {
        for (received, waited_secs, patience_secs) in [
            (0, 0, 60),
            (0, 45, 15),
            (100 * MIB, 0, 60),
            (MIB, 310, 6),
            (MIB, 320, 0),
        ] {
            let patience = patience(received, Duration::from_secs(waited_secs));
            assert_eq!(patience, Duration::from_secs(patience_secs));
        }
    }
}
