//! Encodes the frames that a function's WebSocket client receives: invocation results and bridged messages.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use orama_actors::invoke::InvokeOutput;
use orama_actors::sockets::Outgoing;
use orama_cluster::pubsub::{Delivery, MessageKind};
use orama_proto::{ApiError, ErrorCode, RequestId};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::gateway::sockets::{Frame, close_reason};

/// Converts an outgoing message to a frame.
pub(super) fn to_frame(outgoing: Outgoing, is_stamped: bool) -> Frame {
    match outgoing {
        Outgoing::Frame {
            frame,
            binary: true,
        } => Frame::Binary(frame),
        Outgoing::Frame { frame, .. } => Frame::Data(frame),
        Outgoing::Message(message) => Frame::Data(bridged(&message, is_stamped)),
        Outgoing::Dropped(count) => {
            let notice = json!({ "_orama": "pubsub.dropped", "count": count });
            Frame::Data(notice.to_string().into())
        }
        Outgoing::Close(code, reason) => Frame::Close(close_reason(code.into(), reason)),
    }
}

fn bridged(message: &Delivery, is_stamped: bool) -> Bytes {
    if !is_stamped || message.kind != MessageKind::Plain {
        return message.data.clone();
    }
    let frame = json!({
        "_orama": "pubsub.message",
        "topic": message.topic,
        "data_base64": STANDARD.encode(&message.data),
    });
    frame.to_string().into()
}

/// Builds the frame that carries an invocation's result.
pub(super) fn response_frame(
    request_id: &RequestId,
    completed: Result<InvokeOutput, ApiError>,
    elapsed: Duration,
) -> Bytes {
    let completed = match completed {
        Ok(completed) => completed,
        Err(error) => {
            let status = match error.code {
                ErrorCode::Timeout => "timeout",
                _ => "error",
            };
            let mut response = json!({
                "request_id": request_id,
                "status": status,
                "duration_ms": u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
                "error": error.message,
                "code": error.code,
                "retryable": error.retryable,
            });
            if let Some(seconds) = error.retry_after {
                response["retry_after"] = seconds.into();
            }
            return response.to_string().into();
        }
    };
    let output = completed.output;
    let duration_ms = completed.duration_ms;
    let mut frame =
        format!(r#"{{"request_id":"{request_id}","status":"success","duration_ms":{duration_ms}"#);
    match std::str::from_utf8(&output) {
        Ok("") => {}
        Ok(text) => {
            frame.push_str(r#","output":"#);
            // JSON output is embedded unchanged.
            match serde_json::from_str::<IgnoredAny>(text) {
                Ok(_) => frame.push_str(text),
                Err(_) => frame.push_str(&json!(text).to_string()),
            }
        }
        Err(_) => {
            let text = json!(String::from_utf8_lossy(&output));
            let encoded = STANDARD.encode(&output);
            frame.push_str(&format!(r#","output":{text},"output_base64":"{encoded}""#));
        }
    }
    frame.push('}');
    frame.into()
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn frame_for(output: &'static [u8]) -> Value {
        let completed = InvokeOutput {
            output: Bytes::from_static(output),
            has_logged_failure: false,
            http: None,
            duration_ms: 3,
            node: "n".into(),
        };
        let frame = response_frame(&RequestId::from("r"), Ok(completed), Duration::ZERO);
        serde_json::from_slice(&frame).unwrap()
    }

    #[test]
    fn response_frame_embeds_output_as_json_or_text() {
        let success = |extra_fields: Value| {
            let mut frame = json!({ "request_id": "r", "status": "success", "duration_ms": 3 });
            frame
                .as_object_mut()
                .unwrap()
                .extend(extra_fields.as_object().unwrap().clone());
            frame
        };
        assert_eq!(frame_for(b""), success(json!({})));
        assert_eq!(
            frame_for(b"{\"a\": 1}"),
            success(json!({ "output": { "a": 1 } }))
        );
        assert_eq!(
            frame_for(b"he\"llo"),
            success(json!({ "output": "he\"llo" }))
        );
        let binary = json!({ "output": "\u{fffd}", "output_base64": "/w==" });
        assert_eq!(frame_for(b"\xff"), success(binary));
    }

    #[test]
    fn error_frame_includes_code_and_retryable_flag() {
        let error = ApiError::new(ErrorCode::Timeout, "too slow");
        let frame = response_frame(&RequestId::from("r"), Err(error), Duration::from_millis(7));
        let frame: Value = serde_json::from_slice(&frame).unwrap();
        let expected = json!({
            "request_id": "r", "status": "timeout", "duration_ms": 7,
            "error": "too slow", "code": "TIMEOUT", "retryable": frame["retryable"],
        });
        assert_eq!(frame, expected);
    }
}
