//! Turns the callee's response into the frames of its caller's operation, which are those of a call to a Durable Object.

use bytes::Bytes;
use orama_proto::http::HttpHead;
use orama_proto::limits::KIB;
use serde::de::IgnoredAny;
use serde_json::json;

use super::error::ServiceError;
use super::message::Headers;
use crate::invoke::nested::reply::{self, Sender};
use crate::runtime::operations::Frames;
use crate::runtime::{HttpExchange, ResponsePart};

/// A larger body is sent in chunks of this size, so that it need not fit into the caller's memory.
const INLINE_MAX_BYTES: usize = 64 * KIB;
/// Marks a response whose body is a message from `service_reply`. No function can set a header with this name.
const MESSAGE_HEADER: &str = ":message";

/// The response that carries a reply message through an exchange.
pub(super) fn message_part(status: u16, message: Bytes) -> ResponsePart {
    let headers = vec![(MESSAGE_HEADER.to_owned(), String::new())];
    ResponsePart::Whole {
        head: Some(HttpHead { status, headers }),
        body: message,
        duration_ms: 0,
    }
}

pub(super) fn is_message(head: &HttpHead) -> bool {
    matches!(&head.headers[..], [(name, _)] if name == MESSAGE_HEADER)
}

/// The head for a function that has only written output.
pub(super) fn default_head(output: &[u8]) -> HttpHead {
    let is_json = serde_json::from_slice::<IgnoredAny>(output).is_ok();
    let content_type = is_json.then(|| ("content-type".to_owned(), "application/json".to_owned()));
    HttpHead {
        status: 200,
        headers: Vec::from_iter(content_type),
    }
}

/// How the body of a response follows its head.
#[derive(Clone, Copy)]
pub(super) enum Body<'a> {
    None,
    Inline(&'a [u8]),
    /// In chunks, with this length if it is known.
    Stream(Option<u64>),
}

fn response_message(head: HttpHead, body: Body<'_>) -> Vec<u8> {
    let mut headers = Headers::new();
    for (name, value) in head.headers {
        let values = headers.entry(name.to_ascii_lowercase()).or_default();
        values.push(value);
    }
    let mut json = json!({"type": "response", "status": head.status, "headers": headers});
    let mut payload: &[u8] = &[];
    match body {
        Body::None => {}
        Body::Inline(bytes) => {
            json["body"] = json!("inline");
            payload = bytes;
        }
        Body::Stream(length) => {
            json["body"] = json!("stream");
            if let Some(length) = length {
                json["length"] = json!(length);
            }
        }
    }
    [json.to_string().as_bytes(), b"\n", payload].concat()
}

pub(super) async fn send_message(frames: &Frames, message: &[u8]) -> Result<(), ServiceError> {
    Ok(reply::send_message(frames, Sender::SERVICE, message).await?)
}

pub(super) async fn send_head(
    frames: &Frames,
    head: HttpHead,
    body: Body<'_>,
) -> Result<(), ServiceError> {
    send_message(frames, &response_message(head, body)).await
}

pub(super) async fn send_whole(
    frames: &Frames,
    head: HttpHead,
    mut body: Bytes,
) -> Result<(), ServiceError> {
    if body.len() <= INLINE_MAX_BYTES {
        return send_head(frames, head, Body::Inline(&body)).await;
    }
    send_head(frames, head, Body::Stream(Some(body.len() as u64))).await?;
    while !body.is_empty() {
        let chunk = body.split_to(body.len().min(INLINE_MAX_BYTES));
        reply::send_chunk(frames, chunk).await?;
    }
    Ok(())
}

/// Sends a streaming response. It fails unless the body is complete, and has `length` bytes if that is given.
pub(super) async fn send_stream(
    frames: &Frames,
    head: HttpHead,
    length: Option<u64>,
    http: &HttpExchange,
) -> Result<(), ServiceError> {
    send_head(frames, head, Body::Stream(length)).await?;
    let mut sent = 0;
    loop {
        match http.next().await {
            ResponsePart::Body(chunk) => {
                sent += chunk.len() as u64;
                if length.is_some_and(|length| sent > length) {
                    return Err(ServiceError::BrokenResponse);
                }
                reply::send_chunk(frames, chunk).await?;
            }
            ResponsePart::End { is_complete: true } if length.is_none_or(|it| sent == it) => {
                return Ok(());
            }
            _ => return Err(ServiceError::BrokenResponse),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::outbound::check_headers;

    #[test]
    fn response_message_groups_headers_and_has_its_inline_body() {
        let headers = [("Set-Cookie", "a=1"), ("set-cookie", "b=2")];
        let head = HttpHead {
            status: 418,
            headers: Vec::from(headers.map(|(name, value)| (name.to_owned(), value.to_owned()))),
        };
        let message = String::from_utf8(response_message(head, Body::Inline(b"a\nb"))).unwrap();
        let (json, payload) = message.split_once('\n').unwrap();
        let headers = json!({"set-cookie": ["a=1", "b=2"]});
        let expected =
            json!({"type": "response", "status": 418, "headers": headers, "body": "inline"});
        assert_eq!(serde_json::from_str::<Value>(json).unwrap(), expected);
        assert_eq!(payload, "a\nb");
    }

    #[test]
    fn no_response_of_a_function_can_pose_as_a_message() {
        let ResponsePart::Whole {
            head: Some(head), ..
        } = message_part(200, Bytes::new())
        else {
            panic!("a message is a whole response");
        };
        assert!(is_message(&head));
        assert!(check_headers(&head.headers).is_err());
        assert!(!is_message(&default_head(b"{}")));
    }
}
