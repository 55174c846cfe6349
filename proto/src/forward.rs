//! An invocation that one node forwards to another, and the response.
//!
//! On the wire: the length of the head (4 bytes, little endian), the head as a versioned [`record`], then the
//! input or output unchanged, so that neither side has to copy it.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::http::{HttpHead, HttpSummary};
use crate::invocation::{Fence, Lineage, Principal, Trigger};
use crate::load::CpuLoad;
use crate::record::{self, RecordError};
use crate::traceparent::TraceParent;
use crate::{ApiError, ClientId, ContentId, ErrorCode, FunctionName, Namespace, RequestId};

/// The version of a [`ForwardedInvoke`] that no function has caused.
const FORWARD_VERSION: u8 = 1;
/// The version of a [`ForwardedInvoke`] that is followed by its lineage.
const FORWARD_VERSION_LINEAGE: u8 = 2;
/// Like [`FORWARD_VERSION_LINEAGE`], with a WebSocket client.
const FORWARD_VERSION_CLIENT: u8 = 3;
/// Like [`FORWARD_VERSION_LINEAGE`], with an optional WebSocket client, and the HTTP request that started it.
const FORWARD_VERSION_REQUEST: u8 = 4;
/// Like [`FORWARD_VERSION_LINEAGE`], with a fencing token.
const FORWARD_VERSION_FENCE: u8 = 5;
/// Like [`FORWARD_VERSION_FENCE`], with a WebSocket client.
const FORWARD_VERSION_FENCE_CLIENT: u8 = 6;
/// The version of an extra head that holds only a `traceparent`. The invocation follows it, in any other version.
const FORWARD_VERSION_TRACE: u8 = 128;
/// Like [`FORWARD_VERSION_TRACE`], with an optional `traceparent` and an [`HttpSummary`].
const FORWARD_VERSION_SUMMARY: u8 = 129;
/// The version of a [`ForwardResponse`], which is followed by the node's [`CpuLoad`].
const RESPONSE_VERSION: u8 = 2;
/// The maximum number of hops. The second node runs the invocation or declines it, which prevents forwarding loops.
pub const FORWARD_HOPS_MAX: u8 = 1;
/// Longest input that is forwarded: 16 MiB with the head.
pub const FORWARD_INPUT_MAX: usize = (16 << 20) - (64 << 10);

/// The size of the length prefix in bytes.
const LENGTH_PREFIX_BYTES: usize = 4;

fn root_lineage() -> Lineage {
    Lineage::ROOT
}

/// Everything that the other node needs to run the invocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardedInvoke {
    /// The id of the request, which is the same on every node.
    pub request_id: RequestId,
    pub namespace: Namespace,
    pub function: FunctionName,
    /// See [`crate::function::FunctionVersion::function_id`]. It distinguishes the function from one of the
    /// same name in an earlier namespace of the same name.
    pub function_id: String,
    /// The version that the forwarding node resolved. The receiver never runs a different version.
    pub version: u64,
    pub wasm_cid: ContentId,
    /// The caller that the guest sees. The first node has authorized it.
    pub principal: Principal,
    /// What started the invocation.
    pub trigger: Trigger,
    /// How often it was forwarded, including this time.
    pub hops: u8,
    /// The chain of messages and calls that led to the invocation.
    #[serde(skip, default = "root_lineage")]
    pub lineage: Lineage,
    /// The HTTP request that started it, if the function may read that (see [`crate::http::RequestHead`]).
    #[serde(skip)]
    pub http_request: Option<Arc<str>>,
    /// The method and path for the invocation's records.
    #[serde(skip)]
    pub http_summary: Option<HttpSummary>,
}

impl ForwardedInvoke {
    /// Encodes the body of the request.
    pub fn encode(&self, input: &[u8]) -> Result<Vec<u8>, RecordError> {
        let head = || self.encode_invocation(&[]);
        let heads = match (self.request_id.parent(), &self.http_summary) {
            (None, None) => return self.encode_invocation(input),
            (Some(parent), None) => encode(FORWARD_VERSION_TRACE, &parent, &head()?)?,
            both => encode(FORWARD_VERSION_SUMMARY, &both, &head()?)?,
        };
        Ok([&heads, input].concat())
    }

    fn encode_invocation(&self, input: &[u8]) -> Result<Vec<u8>, RecordError> {
        let lineage = self.lineage;
        if let Some(fence) = lineage.fence {
            return match lineage.client {
                Some(client) => encode(
                    FORWARD_VERSION_FENCE_CLIENT,
                    &(self, lineage, fence, client),
                    input,
                ),
                None => encode(FORWARD_VERSION_FENCE, &(self, lineage, fence), input),
            };
        }
        if let Some(request) = &self.http_request {
            let head = (self, lineage, lineage.client, &**request);
            return encode(FORWARD_VERSION_REQUEST, &head, input);
        }
        match lineage.client {
            Some(client) => encode(FORWARD_VERSION_CLIENT, &(self, lineage, client), input),
            None if lineage == Lineage::ROOT => encode(FORWARD_VERSION, self, input),
            None => encode(FORWARD_VERSION_LINEAGE, &(self, lineage), input),
        }
    }

    /// Decodes the body of a request. Returns also where the input begins.
    pub fn decode(body: &[u8]) -> Result<(Self, usize), RecordError> {
        let ((parent, summary), skipped) = match body.get(LENGTH_PREFIX_BYTES) {
            Some(&FORWARD_VERSION_TRACE) => {
                let (parent, at) = decode::<TraceParent>(FORWARD_VERSION_TRACE, body)?;
                ((Some(parent), None), at)
            }
            Some(&FORWARD_VERSION_SUMMARY) => decode(FORWARD_VERSION_SUMMARY, body)?,
            _ => return Self::decode_invocation(body),
        };
        let (mut head, at) = Self::decode_invocation(body.get(skipped..).unwrap_or_default())?;
        head.request_id = head.request_id.with_parent(parent);
        head.http_summary = summary;
        Ok((head, skipped + at))
    }

    fn decode_invocation(body: &[u8]) -> Result<(Self, usize), RecordError> {
        type WithLineage = (ForwardedInvoke, Lineage);
        type WithClient = (ForwardedInvoke, Lineage, ClientId);
        type WithRequest = (ForwardedInvoke, Lineage, Option<ClientId>, String);
        type WithFence = (ForwardedInvoke, Lineage, Fence);
        type WithBoth = (ForwardedInvoke, Lineage, Fence, ClientId);
        let mut http_request = None;
        let (head, lineage, at) = match body.get(LENGTH_PREFIX_BYTES) {
            Some(&FORWARD_VERSION_LINEAGE) => {
                let ((head, lineage), at) = decode::<WithLineage>(FORWARD_VERSION_LINEAGE, body)?;
                (head, lineage, at)
            }
            Some(&FORWARD_VERSION_CLIENT) => {
                let (sent, at) = decode::<WithClient>(FORWARD_VERSION_CLIENT, body)?;
                let (head, lineage, client) = sent;
                let client = Some(client);
                (head, Lineage { client, ..lineage }, at)
            }
            Some(&FORWARD_VERSION_REQUEST) => {
                let (sent, at) = decode::<WithRequest>(FORWARD_VERSION_REQUEST, body)?;
                let (head, lineage, client, request) = sent;
                http_request = Some(request.into());
                (head, Lineage { client, ..lineage }, at)
            }
            Some(&FORWARD_VERSION_FENCE) => {
                let ((head, lineage, fence), at) =
                    decode::<WithFence>(FORWARD_VERSION_FENCE, body)?;
                let fence = Some(fence);
                (head, Lineage { fence, ..lineage }, at)
            }
            Some(&FORWARD_VERSION_FENCE_CLIENT) => {
                let (sent, at) = decode::<WithBoth>(FORWARD_VERSION_FENCE_CLIENT, body)?;
                let (head, mut lineage, fence, client) = sent;
                lineage.fence = Some(fence);
                lineage.client = Some(client);
                (head, lineage, at)
            }
            _ => return decode(FORWARD_VERSION, body),
        };
        let head = Self {
            lineage,
            http_request,
            ..head
        };
        Ok((head, at))
    }
}

/// Why a node did not start a forwarded invocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotStarted {
    /// The node has no free concurrency slot.
    Busy,
    /// The namespace is at its concurrency limit on that node.
    NamespaceBusy,
    /// The node does not know the version yet, or has not loaded its module. It begins to load it.
    NotReady,
    /// The node is draining or leaving.
    Draining,
}

/// The response to a [`ForwardedInvoke`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ForwardResponse {
    /// The function succeeded. Its output follows the head.
    Done {
        /// The duration of the last attempt.
        duration_ms: u64,
    },
    /// The invocation failed with this error for the client.
    Failed(WireError),
    /// Nothing was started.
    NotStarted(NotStarted),
    /// The function succeeded and chose its HTTP response, whose body follows the head.
    DoneHttp {
        /// The duration of the last attempt.
        duration_ms: u64,
        /// Status and headers.
        head: HttpHead,
    },
}

impl ForwardResponse {
    /// Encodes the body of the response. Only a successful function has output.
    pub fn encode(&self, load: CpuLoad, output: &[u8]) -> Result<Vec<u8>, RecordError> {
        encode(RESPONSE_VERSION, &(self, load), output)
    }

    /// Decodes the body of a response. Returns also the node's load, and where the output begins.
    pub fn decode(body: &[u8]) -> Result<(Self, CpuLoad, usize), RecordError> {
        let ((response, load), at) = decode(RESPONSE_VERSION, body)?;
        Ok((response, load, at))
    }
}

/// An [`ApiError`] between nodes. The request id is that of the invocation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WireError {
    pub code: ErrorCode,
    pub message: String,
    pub retryable: bool,
    /// Seconds to wait before retrying.
    pub retry_after: Option<f64>,
}

impl From<ApiError> for WireError {
    fn from(error: ApiError) -> Self {
        Self {
            code: error.code,
            message: error.message,
            retryable: error.retryable,
            retry_after: error.retry_after,
        }
    }
}

impl From<WireError> for ApiError {
    fn from(error: WireError) -> Self {
        Self {
            retryable: error.retryable,
            retry_after: error.retry_after,
            ..Self::new(error.code, error.message)
        }
    }
}

fn encode<T: Serialize>(version: u8, head: &T, rest: &[u8]) -> Result<Vec<u8>, RecordError> {
    let head = record::encode(version, head)?;
    let length = u32::try_from(head.len()).map_err(|e| RecordError::Encode(e.to_string()))?;
    let mut body = Vec::with_capacity(LENGTH_PREFIX_BYTES + head.len() + rest.len());
    body.extend_from_slice(&length.to_le_bytes());
    body.extend_from_slice(&head);
    body.extend_from_slice(rest);
    Ok(body)
}

fn decode<T: DeserializeOwned>(version: u8, body: &[u8]) -> Result<(T, usize), RecordError> {
    let (length, rest) = body
        .split_first_chunk::<LENGTH_PREFIX_BYTES>()
        .ok_or(RecordError::Empty)?;
    let length = u32::from_le_bytes(*length) as usize;
    let head = rest.get(..length).ok_or_else(|| {
        RecordError::Decode(format!(
            "a head of {length} bytes is announced, {} follow",
            rest.len()
        ))
    })?;
    Ok((record::decode(version, head)?, LENGTH_PREFIX_BYTES + length))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOAD: CpuLoad = CpuLoad {
        work_us: 1,
        millicores: 2,
        utilization_percent: 3,
    };

    fn invoke() -> ForwardedInvoke {
        ForwardedInvoke {
            request_id: RequestId::from("r-1"),
            namespace: Namespace::parse("default").unwrap(),
            function: FunctionName::parse("hello").unwrap(),
            function_id: "f-1".into(),
            version: 7,
            wasm_cid: ContentId::of(b"wasm"),
            principal: Principal::Jwt {
                namespace: Namespace::parse("default").unwrap(),
                subject: "0xabc".into(),
                claims: [("role".to_owned(), "admin".to_owned())].into(),
            },
            trigger: Trigger::Http,
            hops: 1,
            lineage: Lineage::ROOT,
            http_request: None,
            http_summary: None,
        }
    }

    #[test]
    fn http_request_is_forwarded() {
        let sent = ForwardedInvoke {
            http_request: Some(r#"{"method":"GET"}"#.into()),
            http_summary: Some(HttpSummary::new("GET", "/cart")),
            ..invoke()
        };
        let body = sent.encode(b"input").unwrap();
        let (head, at) = ForwardedInvoke::decode(&body).unwrap();
        assert_eq!((head, &body[at..]), (sent, &b"input"[..]));
    }

    #[test]
    fn fencing_token_is_forwarded() {
        let mut sent = invoke();
        sent.lineage.fence = Some(Fence {
            row: 1,
            due: 2,
            epoch: 3,
        });
        let body = sent.encode(b"input").unwrap();
        let (head, at) = ForwardedInvoke::decode(&body).unwrap();
        assert_eq!((head, &body[at..]), (sent, &b"input"[..]));
    }

    #[test]
    fn traceparent_is_forwarded() {
        let parent = TraceParent::parse("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01");
        let mut sent = invoke();
        sent.request_id = RequestId::in_trace(parent.unwrap());
        let body = sent.encode(b"input").unwrap();
        let (head, at) = ForwardedInvoke::decode(&body).unwrap();
        assert_eq!(head.request_id.parent(), parent);
        assert_eq!((head, &body[at..]), (sent, &b"input"[..]));
    }

    #[test]
    fn head_and_payload_round_trip() {
        let body = invoke().encode(b"input").unwrap();
        let (head, at) = ForwardedInvoke::decode(&body).unwrap();
        assert_eq!((head, &body[at..]), (invoke(), &b"input"[..]));
        let done = ForwardResponse::Done { duration_ms: 3 };
        let body = done.encode(LOAD, b"").unwrap();
        let (head, _, at) = ForwardResponse::decode(&body).unwrap();
        assert_eq!((head, at), (done, body.len()));
    }

    #[test]
    fn api_error_round_trips() {
        let mut error = ApiError::new(ErrorCode::RateLimited, "wait").after(1.5);
        error.retryable = false;
        let reply = ForwardResponse::Failed(error.clone().into());
        let body = reply.encode(LOAD, b"").unwrap();
        let (ForwardResponse::Failed(wire), ..) = ForwardResponse::decode(&body).unwrap() else {
            panic!("unexpected response type");
        };
        assert_eq!(ApiError::from(wire), error);
    }

    #[test]
    fn unknown_versions_and_truncated_bodies_are_rejected() {
        let mut body = invoke().encode(b"x").unwrap();
        assert!(ForwardedInvoke::decode(&body[..40]).is_err());
        assert!(ForwardedInvoke::decode(&[]).is_err());
        assert!(ForwardedInvoke::decode(&[255; 64]).is_err());
        body[LENGTH_PREFIX_BYTES] = 9;
        assert!(matches!(
            ForwardedInvoke::decode(&body),
            Err(RecordError::Version { found: 9, known: 1 })
        ));
    }

    proptest::proptest! {
        #[test]
        fn decoding_arbitrary_bytes_does_not_panic(bytes: Vec<u8>) {
            let _ = ForwardedInvoke::decode(&bytes);
            let _ = ForwardResponse::decode(&bytes);
        }
    }
}
