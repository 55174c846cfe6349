//! Reads request bodies, with size and time limits. Large bodies reserve memory from a shared budget.

use std::cell::Cell;
use std::pin::pin;
use std::time::{Duration, Instant};

use actix_web::HttpRequest;
use actix_web::error::PayloadError;
use actix_web::http::header::{CONTENT_LENGTH, HeaderMap, HeaderValue, TRANSFER_ENCODING, UPGRADE};
use actix_web::http::{ConnectionType, Method};
use bytes::{Bytes, BytesMut};
use bytesize::ByteSize;
use futures::{Stream, StreamExt};
use orama_actors::invoke::{Bodies, Share};
use orama_proto::limits::KIB;
use orama_proto::{ApiError, ErrorCode};
use tokio::time::timeout;

use super::headers::CONTENT_ENCODING;

/// The base timeout for reading a body. Large bodies get more time.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The slowest speed at which a large body is accepted, in bytes per second.
const MIN_BYTES_PER_SEC: usize = 4 * KIB;
/// How much of a rejected body is read and discarded, so that the client gets the response instead of a connection
/// reset.
pub(super) const DRAIN_MAX_BYTES: usize = 64 * 1024 * KIB;
/// The total and the idle timeout of draining.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const DRAIN_IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The chunks of a request body, as they arrive.
pub(crate) trait Chunks: Stream<Item = Result<Bytes, PayloadError>> + Unpin {}

impl<S: Stream<Item = Result<Bytes, PayloadError>> + Unpin> Chunks for S {}

/// Whether the request's head is followed by an unbounded stream instead of a body, as with a WebSocket upgrade or
/// CONNECT. This must agree with actix-http's decoder, which frames the request.
pub(crate) fn is_endless(request: &HttpRequest) -> bool {
    let websocket = |value: &HeaderValue| {
        let text = value.as_bytes().trim_ascii();
        text.eq_ignore_ascii_case(b"websocket")
    };
    let headers = request.headers();
    request.method() == Method::CONNECT
        || request.head().connection_type() == ConnectionType::Upgrade
            && headers.get_all(UPGRADE).any(websocket)
            && expected(headers, 1) == 0
}

/// How long a client may take for this much of a body.
pub(super) fn time_limit(bytes: usize) -> Duration {
    READ_TIMEOUT + Duration::from_secs((bytes / MIN_BYTES_PER_SEC) as u64)
}

/// Whether a body arrives too slowly.
pub(crate) fn is_too_slow(started: Instant, bytes: u64) -> bool {
    started.elapsed() > time_limit(bytes as usize)
}

/// The value of `Content-Length`.
pub(crate) fn content_length(headers: &HeaderMap) -> Option<usize> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// An upper bound for the body's size according to the headers, capped at `limit`.
pub(crate) fn expected(headers: &HeaderMap, limit: usize) -> usize {
    match content_length(headers) {
        Some(bytes) => bytes.min(limit),
        None if headers.contains_key(TRANSFER_ENCODING) => limit,
        // Neither length nor chunks: there is no body.
        None => 0,
    }
}

/// Reads a body of at most `limit` bytes. A body that arrives in one chunk is not copied.
///
/// # Errors
/// 413 naming the limit, 400 when the body does not arrive.
pub(crate) async fn read(
    headers: &HeaderMap,
    body: &mut impl Chunks,
    limit: usize,
    body_name: &str,
) -> Result<Bytes, ApiError> {
    let reader = Reader::new(headers, limit, None);
    Ok(reader.read(body, body_name).await?.0)
}

/// Reads a body that may be large, and reserves memory for it from `bodies`. Keep the returned reservation until the
/// body is dropped.
///
/// # Errors
/// As [`read`], and 503 when other bodies take all the memory.
pub(crate) async fn read_counted(
    headers: &HeaderMap,
    body: &mut impl Chunks,
    limit: usize,
    body_name: &str,
    bodies: Bodies<'_>,
) -> Result<(Bytes, Option<Share>), ApiError> {
    let reader = Reader::new(headers, limit, Some(bodies));
    reader.read(body, body_name).await
}

/// The chunks of a body that is not kept in memory, within the limits of [`read`].
pub(crate) fn stream<'a, B: Chunks>(
    headers: &HeaderMap,
    body: &'a mut B,
    limit: usize,
    body_name: &'static str,
) -> Result<impl Stream<Item = Result<Bytes, ApiError>> + use<'a, B>, ApiError> {
    if content_length(headers).is_some_and(|length| length > limit) {
        return Err(too_large(body_name, limit));
    }
    let started = Instant::now();
    Ok(futures::stream::try_unfold(
        (body, 0),
        move |(body, received): (&mut B, usize)| async move {
            let patience = time_limit(received)
                .saturating_sub(started.elapsed())
                .min(READ_TIMEOUT);
            let next = timeout(patience, body.next())
                .await
                .map_err(|_| too_slow(started.elapsed()))?;
            let Some(chunk) = next.transpose().map_err(|error| broken(&error))? else {
                return Ok(None);
            };
            let received = received + chunk.len();
            if received > limit {
                return Err(too_large(body_name, limit));
            }
            Ok(Some((chunk, (body, received))))
        },
    ))
}

/// Reads one body.
struct Reader<'a> {
    limit: usize,
    content_length: Option<usize>,
    memory: Option<Bodies<'a>>,
    share: Option<Share>,
}

/// Why a body could not be read.
#[derive(derive_more::From)]
enum ReadError {
    TooLarge,
    #[from]
    Broken(PayloadError),
    NoMemory(ApiError),
}

impl<'a> Reader<'a> {
    fn new(headers: &HeaderMap, limit: usize, memory: Option<Bodies<'a>>) -> Self {
        let content_length = content_length(headers);
        Self {
            limit,
            content_length,
            memory,
            share: None,
        }
    }

    async fn read(
        mut self,
        body: &mut impl Chunks,
        body_name: &str,
    ) -> Result<(Bytes, Option<Share>), ApiError> {
        let limit = self.limit;
        let received = Cell::new(0);
        let collected = while_progressing(pin!(self.collect(body, &received)), &received).await;
        let rejection = match collected {
            Ok(Ok(bytes)) => return Ok((bytes, self.share)),
            Ok(Err(ReadError::Broken(error))) => return Err(broken(&error)),
            Ok(Err(ReadError::TooLarge)) => too_large(body_name, limit),
            Ok(Err(ReadError::NoMemory(error))) => error,
            Err(waited) => return Err(too_slow(waited)),
        };
        // Releases the reservation first, because draining needs no memory.
        self.share = None;
        drain(body).await;
        Err(rejection)
    }

    async fn collect(
        &mut self,
        body: &mut impl Chunks,
        received: &Cell<usize>,
    ) -> Result<Bytes, ReadError> {
        if let Some(content_length) = self.content_length {
            if content_length > self.limit {
                return Err(ReadError::TooLarge);
            }
            self.reserve_memory(content_length).await?;
        }
        let Some(first) = body.next().await.transpose()? else {
            return Ok(Bytes::new());
        };
        if first.len() > self.limit {
            return Err(ReadError::TooLarge);
        }
        received.set(first.len());
        let Some(second) = body.next().await.transpose()? else {
            return Ok(first);
        };
        let mut buffer = BytesMut::new();
        self.append(&mut buffer, &first).await?;
        self.append(&mut buffer, &second).await?;
        received.set(buffer.len());
        while let Some(chunk) = body.next().await.transpose()? {
            self.append(&mut buffer, &chunk).await?;
            received.set(buffer.len());
        }
        Ok(buffer.freeze())
    }

    async fn append(&mut self, buffer: &mut BytesMut, chunk: &[u8]) -> Result<(), ReadError> {
        let length = buffer.len() + chunk.len();
        if length > self.limit {
            return Err(ReadError::TooLarge);
        }
        if length > buffer.capacity() {
            // The capacity doubles, so that a body of unknown length is not copied for each chunk.
            let new_capacity = self
                .content_length
                .unwrap_or(2 * length)
                .clamp(length, self.limit);
            self.reserve_memory(new_capacity).await?;
            buffer.reserve(new_capacity - buffer.len());
        }
        buffer.extend_from_slice(chunk);
        Ok(())
    }

    /// Grows the reservation to `bytes`, if this reader has a memory budget.
    async fn reserve_memory(&mut self, bytes: usize) -> Result<(), ReadError> {
        let Some(memory) = &self.memory else {
            return Ok(());
        };
        let extended = memory.extend(&mut self.share, bytes).await;
        extended.map_err(ReadError::NoMemory)
    }
}

/// Awaits the reading of a body, unless it stalls or is too slow. Returns how long it has waited then. Only bytes that have
/// arrived earn time, so a declared length alone holds no memory for long.
async fn while_progressing<F: Future + Unpin>(
    mut reading: F,
    received: &Cell<usize>,
) -> Result<F::Output, Duration> {
    let mut waited = Duration::ZERO;
    loop {
        let before = received.get();
        if let Ok(output) = timeout(READ_TIMEOUT, &mut reading).await {
            return Ok(output);
        }
        waited += READ_TIMEOUT;
        if received.get() == before || waited >= time_limit(received.get()) {
            return Err(waited);
        }
    }
}

/// Reads and discards the rest of a rejected body, up to a limit.
pub(crate) async fn drain(body: &mut impl Chunks) {
    let discard = async {
        let mut drained_bytes = 0;
        while let Ok(Some(Ok(chunk))) = timeout(DRAIN_IDLE_TIMEOUT, body.next()).await {
            drained_bytes += chunk.len();
            if drained_bytes > DRAIN_MAX_BYTES {
                break;
            }
        }
    };
    // The response is sent even if draining timed out.
    let _ = timeout(DRAIN_TIMEOUT, discard).await;
}

/// The error of a body over its limit.
pub(crate) fn too_large(body_name: &str, limit: usize) -> ApiError {
    ApiError::new(
        ErrorCode::PayloadTooLarge,
        format!("{body_name} is too large: the limit is {}", size(limit)),
    )
}

/// The error of a body whose client stalls or is too slow.
pub(super) fn too_slow(waited: Duration) -> ApiError {
    ApiError::validation(format!(
        "the request body did not arrive within {} seconds",
        waited.as_secs()
    ))
}

/// Formats a limit as the manual does, followed by its exact value.
pub(super) fn size(bytes: usize) -> String {
    format!("{} ({bytes} bytes)", ByteSize(bytes as u64)).replace(".0 ", " ")
}

/// The error for a body that did not arrive completely.
pub(crate) fn broken(error: &PayloadError) -> ApiError {
    ApiError::validation(match error {
        PayloadError::Incomplete(_) => "the request body ends early".to_owned(),
        other => format!("the request body cannot be read: {other}"),
    })
}

/// Rejects a compressed body, for endpoints that must parse it.
pub(crate) fn reject_encoding(headers: &HeaderMap) -> Result<(), ApiError> {
    match headers.get(CONTENT_ENCODING).map(|v| v.as_bytes()) {
        None | Some(b"identity") => Ok(()),
        Some(_) => Err(ApiError::validation(
            "Content-Encoding is not supported here: send the body as it is",
        )),
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use prometheus::Registry;

    use super::*;
    use orama_actors::budget::MemoryBudget;
    use orama_actors::invoke::BodyMemory;
    use orama_proto::Namespace;

    fn chunks(parts: &[usize]) -> impl Stream<Item = Result<Bytes, PayloadError>> + Unpin {
        let parts: Vec<_> = parts.iter().map(|n| Ok(Bytes::from(vec![7; *n]))).collect();
        stream::iter(parts)
    }

    #[actix_web::test]
    async fn body_size_limit_is_exact() {
        let headers = HeaderMap::new();
        for parts in [&[10][..], &[4, 6], &[1, 1, 8], &[]] {
            let total: usize = parts.iter().sum();
            let bytes = read(&headers, &mut chunks(parts), 10, "x").await.unwrap();
            assert_eq!(bytes.len(), total);
        }
        for parts in [&[11][..], &[4, 7], &[5, 5, 1]] {
            let error = read(&headers, &mut chunks(parts), 10, "the body")
                .await
                .unwrap_err();
            assert_eq!(error.code, ErrorCode::PayloadTooLarge);
            assert!(error.message.contains("10 bytes"));
        }
    }

    #[actix_web::test]
    async fn single_chunk_body_is_not_copied() {
        let chunk = Bytes::from_static(b"whole");
        let address = chunk.as_ptr();
        let mut body = stream::iter(vec![Ok(chunk)]);
        let bytes = read(&HeaderMap::new(), &mut body, 10, "x").await.unwrap();
        assert_eq!(bytes.as_ptr(), address);
    }

    #[actix_web::test]
    async fn truncated_body_is_rejected() {
        let mut body = stream::iter(vec![
            Ok(Bytes::from_static(b"half")),
            Err(PayloadError::Incomplete(None)),
        ]);
        let error = read(&HeaderMap::new(), &mut body, 10, "x")
            .await
            .unwrap_err();
        assert_eq!(error.message, "the request body ends early");
    }

    #[actix_web::test]
    async fn large_bodies_take_a_share_of_the_memory() {
        let namespace = Namespace::parse("tests").unwrap();
        let registry = Registry::new();
        let budget = MemoryBudget::register(KIB * KIB, &registry).unwrap();
        let memory = BodyMemory::register("tests", 64 * KIB, &budget, &registry).unwrap();
        let read = async |content_length: Option<usize>, parts: &[usize], limit| {
            let mut headers = HeaderMap::new();
            if let Some(length) = content_length {
                headers.insert(CONTENT_LENGTH, length.into());
            }
            let mut body = chunks(parts);
            read_counted(
                &headers,
                &mut body,
                limit,
                "the body",
                memory.for_namespace(&namespace),
            )
            .await
        };
        // With or without a content length, the reservation covers the body and stays within the limit.
        for content_length in [Some(30 * KIB), None] {
            let (bytes, share) = read(content_length, &[10 * KIB; 3], 40 * KIB)
                .await
                .unwrap();
            assert_eq!(bytes.len(), 30 * KIB);
            let reserved_bytes = share.unwrap().bytes();
            assert!(
                (30 * KIB..=40 * KIB).contains(&reserved_bytes),
                "{reserved_bytes}"
            );
        }
        let (_, share) = read(None, &[KIB; 3], 40 * KIB).await.unwrap();
        assert!(share.is_none(), "small bodies are not counted");
        // Spare capacity in the buffer does not allow exceeding the limit.
        for parts in [&[10 * KIB; 5][..], &[39 * KIB, KIB, 1]] {
            let rejection = read(None, parts, 40 * KIB).await.map(|_| ());
            assert_eq!(rejection.unwrap_err().code, ErrorCode::PayloadTooLarge);
        }
    }
}
