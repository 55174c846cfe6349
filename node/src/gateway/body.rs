//! Reads request bodies, with limits for their size and their duration. Large bodies need a share of the memory
//! for all of them.

use std::time::{Duration, Instant};

use actix_web::HttpRequest;
use actix_web::error::PayloadError;
use actix_web::http::header::{CONTENT_LENGTH, HeaderMap, HeaderValue, TRANSFER_ENCODING, UPGRADE};
use actix_web::http::{ConnectionType, Method};
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use orama_actors::invoke::{Bodies, Share};
use orama_proto::limits::{KIB, MIB};
use orama_proto::{ApiError, ErrorCode};
use serde::Deserialize;
use tokio::time::timeout;

use super::headers::CONTENT_ENCODING;

/// The basic timeout of a body. Large ones get more time.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The slowest speed at which a large body is accepted, in bytes per second.
const SLOWEST_BYTES: usize = 64 * KIB;
/// How much of a refused body is read and dropped, so that the client reads the response instead of a reset
/// connection.
const DRAIN_MAX_BYTES: usize = 64 * 1024 * KIB;
/// How long that may take in all, and without any new bytes.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
const DRAIN_SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the data after a request's head is no body and has no end. This is the case when a WebSocket is to
/// be opened, and for CONNECT. It must agree with actix-http's decoder, which frames the request.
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

/// Whether a body arrives too slowly.
pub(crate) fn is_too_slow(begun: Instant, bytes: u64) -> bool {
    let within = READ_TIMEOUT + Duration::from_secs(bytes / SLOWEST_BYTES as u64);
    begun.elapsed() > within
}

/// The value of `Content-Length`.
pub(crate) fn announced(headers: &HeaderMap) -> Option<usize> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// The largest size that a body may have.
pub(crate) fn expected(headers: &HeaderMap, limit: usize) -> usize {
    match announced(headers) {
        Some(bytes) => bytes.min(limit),
        None if headers.contains_key(TRANSFER_ENCODING) => limit,
        // Neither length nor chunks: there is no body.
        None => 0,
    }
}

/// Reads a body of at most `limit` bytes. A body in one piece is not copied.
///
/// # Errors
/// 413 naming the limit, 400 when the body does not arrive.
pub(crate) async fn read<S>(
    headers: &HeaderMap,
    body: &mut S,
    limit: usize,
    what: &str,
) -> Result<Bytes, ApiError>
where
    S: Stream<Item = Result<Bytes, PayloadError>> + Unpin,
{
    let reader = Reader::new(headers, limit, None);
    Ok(reader.read(body, what).await?.0)
}

/// Reads a body that may be large. Hold the returned share of `memory` as long as the body.
///
/// # Errors
/// As [`read`], and 503 when other bodies take all the memory.
pub(crate) async fn read_counted<S>(
    headers: &HeaderMap,
    body: &mut S,
    limit: usize,
    what: &str,
    bodies: Bodies<'_>,
) -> Result<(Bytes, Option<Share>), ApiError>
where
    S: Stream<Item = Result<Bytes, PayloadError>> + Unpin,
{
    let reader = Reader::new(headers, limit, Some(bodies));
    reader.read(body, what).await
}

/// Reads one body.
struct Reader<'a> {
    limit: usize,
    announced: Option<usize>,
    within: Duration,
    memory: Option<Bodies<'a>>,
    share: Option<Share>,
}

/// Why a body could not be read.
enum Unread {
    TooLarge,
    Broken(PayloadError),
    NoMemory(ApiError),
}

impl From<PayloadError> for Unread {
    fn from(error: PayloadError) -> Self {
        Self::Broken(error)
    }
}

impl<'a> Reader<'a> {
    fn new(headers: &HeaderMap, limit: usize, memory: Option<Bodies<'a>>) -> Self {
        let announced = announced(headers);
        let seconds = announced.unwrap_or(limit).min(limit) / SLOWEST_BYTES;
        Self {
            limit,
            announced,
            within: READ_TIMEOUT + Duration::from_secs(seconds as u64),
            memory,
            share: None,
        }
    }

    async fn read<S>(mut self, body: &mut S, what: &str) -> Result<(Bytes, Option<Share>), ApiError>
    where
        S: Stream<Item = Result<Bytes, PayloadError>> + Unpin,
    {
        let (limit, within) = (self.limit, self.within);
        let refused = match timeout(within, self.collect(body)).await {
            Ok(Ok(bytes)) => return Ok((bytes, self.share)),
            Ok(Err(Unread::Broken(error))) => return Err(broken(&error)),
            Ok(Err(Unread::TooLarge)) => too_large(what, limit),
            Ok(Err(Unread::NoMemory(error))) => error,
            Err(_) => {
                return Err(ApiError::validation(format!(
                    "the request body did not arrive within {} seconds",
                    within.as_secs()
                )));
            }
        };
        // The dropped rest needs no memory.
        self.share = None;
        drain(body).await;
        Err(refused)
    }

    async fn collect<S>(&mut self, body: &mut S) -> Result<Bytes, Unread>
    where
        S: Stream<Item = Result<Bytes, PayloadError>> + Unpin,
    {
        if let Some(announced) = self.announced {
            if announced > self.limit {
                return Err(Unread::TooLarge);
            }
            self.room_for(announced).await?;
        }
        let Some(first) = body.next().await.transpose()? else {
            return Ok(Bytes::new());
        };
        if first.len() > self.limit {
            return Err(Unread::TooLarge);
        }
        let Some(second) = body.next().await.transpose()? else {
            return Ok(first);
        };
        let mut all = BytesMut::new();
        self.append(&mut all, &first).await?;
        self.append(&mut all, &second).await?;
        while let Some(chunk) = body.next().await.transpose()? {
            self.append(&mut all, &chunk).await?;
        }
        Ok(all.freeze())
    }

    async fn append(&mut self, all: &mut BytesMut, chunk: &[u8]) -> Result<(), Unread> {
        let length = all.len() + chunk.len();
        if length > self.limit {
            return Err(Unread::TooLarge);
        }
        if length > all.capacity() {
            // Doubled, so that a body of unknown length is not copied for each piece.
            let room = self.announced.unwrap_or(2 * length);
            let room = room.clamp(length, self.limit);
            self.room_for(room).await?;
            all.reserve(room - all.len());
        }
        all.extend_from_slice(chunk);
        Ok(())
    }

    /// Takes a share of the memory for this many bytes, if bodies are counted.
    async fn room_for(&mut self, bytes: usize) -> Result<(), Unread> {
        match &self.memory {
            Some(memory) => {
                let extended = memory.extend(&mut self.share, bytes).await;
                extended.map_err(Unread::NoMemory)
            }
            None => Ok(()),
        }
    }
}

/// Reads and drops the rest of a refused body, up to a limit.
pub(crate) async fn drain<S>(body: &mut S)
where
    S: Stream<Item = Result<Bytes, PayloadError>> + Unpin,
{
    let rest = async {
        let mut seen = 0;
        while let Ok(Some(Ok(chunk))) = timeout(DRAIN_SILENCE_TIMEOUT, body.next()).await {
            seen += chunk.len();
            if seen > DRAIN_MAX_BYTES {
                break;
            }
        }
    };
    // Whether it came to an end or not, the response is sent now.
    let _ = timeout(DRAIN_TIMEOUT, rest).await;
}

/// The error of a body over its limit.
pub(crate) fn too_large(what: &str, limit: usize) -> ApiError {
    ApiError::new(
        ErrorCode::PayloadTooLarge,
        format!("{what} is too large: the limit is {}", size(limit)),
    )
}

/// Formats a size in the largest unit that divides it.
fn size(bytes: usize) -> String {
    match bytes {
        _ if bytes >= MIB && bytes.is_multiple_of(MIB) => {
            format!("{} MiB ({bytes} bytes)", bytes / MIB)
        }
        _ if bytes >= KIB && bytes.is_multiple_of(KIB) => {
            format!("{} KiB ({bytes} bytes)", bytes / KIB)
        }
        _ => format!("{bytes} bytes"),
    }
}

/// The error for a body that did not arrive completely.
pub(crate) fn broken(error: &PayloadError) -> ApiError {
    ApiError::validation(match error {
        PayloadError::Incomplete(_) => "the request body ends early".to_owned(),
        other => format!("the request body cannot be read: {other}"),
    })
}

/// Refuses a compressed body where its contents must be read.
pub(crate) fn refuse_encoding(headers: &HeaderMap) -> Result<(), ApiError> {
    match headers.get(CONTENT_ENCODING).map(|v| v.as_bytes()) {
        None | Some(b"identity") => Ok(()),
        Some(_) => Err(ApiError::validation(
            "Content-Encoding is not supported here: send the body as it is",
        )),
    }
}

/// Parses JSON strictly. Errors name the field.
pub(crate) fn parse_json<'de, T: Deserialize<'de>>(
    what: &str,
    body: &'de [u8],
) -> Result<T, ApiError> {
    let wrong = |problem: String| ApiError::validation(format!("Invalid {what} JSON: {problem}"));
    if body.iter().all(u8::is_ascii_whitespace) {
        return Err(wrong("the body is empty".into()));
    }
    // A list would be taken for the fields in the order of our source.
    if body.iter().find(|b| !b.is_ascii_whitespace()) == Some(&b'[') {
        return Err(wrong("an object is expected, not a list".into()));
    }
    let mut reader = serde_json::Deserializer::from_slice(body);
    let value = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        let path = error.path().to_string();
        let problem: String = error.into_inner().to_string().chars().take(300).collect();
        if path == "." {
            wrong(problem)
        } else {
            wrong(format!("{path}: {problem}"))
        }
    })?;
    reader.end().map_err(|error| wrong(error.to_string()))?;
    Ok(value)
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use orama_proto::api::{CreateTokenRequest, DeployMetadata};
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
    async fn limits_are_exact() {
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
    async fn one_piece_is_not_copied() {
        let piece = Bytes::from_static(b"whole");
        let address = piece.as_ptr();
        let mut body = stream::iter(vec![Ok(piece)]);
        let bytes = read(&HeaderMap::new(), &mut body, 10, "x").await.unwrap();
        assert_eq!(bytes.as_ptr(), address);
    }

    #[actix_web::test]
    async fn a_cut_body_is_refused() {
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
        let read = async |announced: Option<usize>, parts: &[usize], limit| {
            let mut headers = HeaderMap::new();
            if let Some(length) = announced {
                headers.insert(CONTENT_LENGTH, length.into());
            }
            let mut body = chunks(parts);
            read_counted(
                &headers,
                &mut body,
                limit,
                "the body",
                memory.of(&namespace),
            )
            .await
        };
        // Announced or not, it has what it needs and no more than its limit.
        for announced in [Some(30 * KIB), None] {
            let (bytes, share) = read(announced, &[10 * KIB; 3], 40 * KIB).await.unwrap();
            assert_eq!(bytes.len(), 30 * KIB);
            let held = share.unwrap().bytes();
            assert!((30 * KIB..=40 * KIB).contains(&held), "{held}");
        }
        let (_, share) = read(None, &[KIB; 3], 40 * KIB).await.unwrap();
        assert!(share.is_none(), "small ones are not counted");
        // The pieces leave room in the buffer, which is no room for more than the limit.
        for parts in [&[10 * KIB; 5][..], &[39 * KIB, KIB, 1]] {
            let refused = read(None, parts, 40 * KIB).await.map(|_| ());
            assert_eq!(refused.unwrap_err().code, ErrorCode::PayloadTooLarge);
        }
    }

    #[test]
    fn json_errors_name_the_field() {
        let problem = |body: &str| {
            parse_json::<DeployMetadata>("metadata", body.as_bytes())
                .map(|_| ())
                .unwrap_err()
                .message
        };
        assert!(problem(r#"{"memory_limit_mb":"64MB"}"#).contains("memory_limit_mb: invalid type"));
        assert!(problem(r#"{"env_vars":{"A":1}}"#).contains("env_vars.A"));
        assert!(problem(r#"{"nme":"x"}"#).contains("nme"));
        assert!(problem("{} x").contains("trailing"));
        assert!(problem(" ").contains("empty"));
        let token = parse_json::<CreateTokenRequest>("token", b"{}").unwrap_err();
        assert!(token.message.contains("subject"));
    }
}
