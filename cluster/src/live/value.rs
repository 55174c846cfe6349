//! Values of entries.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The value of an entry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LiveValue {
    /// An integer, as used by counters.
    Number(i64),
    /// Text or any other bytes.
    Bytes(SharedBytes),
    /// Any other JSON value, as its text.
    Json(SharedBytes),
}

/// Bytes that copies of a value share.
#[derive(Clone, PartialEq, Eq)]
pub struct SharedBytes(pub Bytes);

impl Serialize for SharedBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for SharedBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = serde_bytes::ByteBuf::deserialize(deserializer)?;
        Ok(Self(bytes.into_vec().into()))
    }
}

impl LiveValue {
    /// Text or any other bytes.
    pub fn bytes(bytes: impl Into<Bytes>) -> Self {
        Self::Bytes(SharedBytes(bytes.into()))
    }

    /// The size of the value's heap data.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Number(_) => 0,
            Self::Bytes(bytes) | Self::Json(bytes) => bytes.0.len(),
        }
    }

    /// The value as a number; a text is parsed.
    pub(super) fn number(&self) -> Option<i64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Bytes(text) => std::str::from_utf8(&text.0).ok()?.parse().ok(),
            Self::Json(_) => None,
        }
    }
}

// Tenants' data must not appear in logs.
impl fmt::Debug for LiveValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(_) => f.write_str("LiveValue(a number)"),
            other => write!(f, "LiveValue({} bytes)", other.len()),
        }
    }
}
