//! The settings that apply to all hibernatable sockets of an object.

use std::time::Duration;

use orama_proto::limits::{DURABLE_AUTO_RESPONSE_MAX_BYTES, DURABLE_SOCKET_TIMEOUT_MAX_MS};
use serde::{Deserialize, Serialize};

use super::table::SocketError;
use crate::runtime::SocketMessage;

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Configuration {
    auto_response: Option<AutoResponse>,
    /// In milliseconds. 0 is no limit.
    event_timeout: Option<u32>,
}

#[derive(Serialize, Deserialize)]
struct AutoResponse {
    request: String,
    response: String,
}

impl Configuration {
    pub(super) fn parse(json: &[u8]) -> Result<Self, SocketError> {
        let parsed: Self = serde_json::from_slice(json).map_err(|_| SocketError::InvalidJson)?;
        let is_too_long = |text: &str| text.len() > DURABLE_AUTO_RESPONSE_MAX_BYTES;
        if let Some(pair) = &parsed.auto_response
            && (is_too_long(&pair.request) || is_too_long(&pair.response))
        {
            return Err(SocketError::AutoResponse);
        }
        if parsed.event_timeout > Some(DURABLE_SOCKET_TIMEOUT_MAX_MS) {
            return Err(SocketError::EventTimeout);
        }
        Ok(parsed)
    }

    /// The automatic response to a message, if it has one.
    pub(super) fn response_to(&self, message: &SocketMessage) -> Option<SocketMessage> {
        let pair = self.auto_response.as_ref()?;
        let is_request = matches!(message, SocketMessage::Text(text) if *text == pair.request);
        is_request.then(|| SocketMessage::Text(pair.response.clone().into()))
    }

    pub(super) fn event_timeout(&self) -> Option<Duration> {
        let millis = self.event_timeout.filter(|millis| *millis > 0)?;
        Some(Duration::from_millis(millis.into()))
    }
}
