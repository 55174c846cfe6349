//! The messages of a socket, and their form in host functions and between nodes.

use bytes::Bytes;

use crate::runtime::frames::{BINARY, CLOSE, TEXT};

/// A Close frame has at most 125 bytes, of which the code takes two.
const REASON_MAX_BYTES: usize = 123;

/// A whole message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SocketMessage {
    /// Valid UTF-8.
    Text(Bytes),
    Binary(Bytes),
    Close(CloseFrame),
}

/// The end of one direction of a socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloseFrame {
    pub code: u16,
    pub reason: String,
}

impl CloseFrame {
    /// The frame had no code.
    pub const NO_STATUS: u16 = 1005;
    /// The peer vanished without a Close.
    pub const ABNORMAL: u16 = 1006;
    pub const POLICY: u16 = 1008;
    pub const INTERNAL: u16 = 1011;
    pub const RESTART: u16 = 1012;
    pub const TRY_LATER: u16 = 1013;

    /// Cuts the reason to the length that a frame can have.
    pub fn new(code: u16, reason: impl Into<String>) -> Self {
        let mut reason = reason.into();
        reason.truncate(reason.floor_char_boundary(REASON_MAX_BYTES));
        Self { code, reason }
    }

    /// The payload of a WebSocket Close frame: empty, or a big-endian code and the reason.
    pub fn payload(&self) -> Vec<u8> {
        if self.code == Self::NO_STATUS {
            return Vec::new();
        }
        [&self.code.to_be_bytes(), self.reason.as_bytes()].concat()
    }

    /// The reverse of [`Self::payload`].
    pub fn from_payload(payload: &[u8]) -> Option<Self> {
        if payload.is_empty() {
            return Some(Self::new(Self::NO_STATUS, ""));
        }
        let (code, reason) = payload.split_first_chunk()?;
        let reason = std::str::from_utf8(reason).ok()?;
        Some(Self::new(u16::from_be_bytes(*code), reason))
    }
}

impl SocketMessage {
    /// 2 for text, 3 for binary and 4 for Close.
    pub fn kind(&self) -> u8 {
        match self {
            Self::Text(_) => TEXT,
            Self::Binary(_) => BINARY,
            Self::Close(_) => CLOSE,
        }
    }

    /// The size of its data, which is 0 for a Close.
    pub fn size(&self) -> usize {
        match self {
            Self::Text(data) | Self::Binary(data) => data.len(),
            Self::Close(_) => 0,
        }
    }

    /// Its data, or the payload of its Close frame.
    pub fn into_payload(self) -> Bytes {
        match self {
            Self::Text(data) | Self::Binary(data) => data,
            Self::Close(frame) => frame.payload().into(),
        }
    }

    /// The reverse of [`Self::kind`] and [`Self::into_payload`].
    pub fn from_parts(kind: u8, payload: Bytes) -> Option<Self> {
        match kind {
            TEXT if std::str::from_utf8(&payload).is_ok() => Some(Self::Text(payload)),
            BINARY => Some(Self::Binary(payload)),
            CLOSE => CloseFrame::from_payload(&payload).map(Self::Close),
            _ => None,
        }
    }
}
