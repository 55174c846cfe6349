//! `message_bytes`: a published message, taken out of the envelope that `events/queue/event.rs` has put around it.
//!
//! The envelope is all that a forwarded event carries, and a guest's own JSON parser loses spaces and digits.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::host_error::HostError;
use orama_proto::limits::MIB;
use orama_proto::topology::Release;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use wasmtime::Caller;

use super::bytes::{bytes, return_bytes};
use super::last_error::or_fail;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;

/// Bounds how long a call blocks the guest's thread. It exceeds the envelope of any message.
const ENVELOPE_MAX_BYTES: usize = 16 * MIB;

pub(crate) const FAMILY: &[Import] = &[
    // The message exactly as it was published, from the JSON of its [event](events.md#event-payload). Empty for a
    // cron tick.
    import!([no_effect, last_error: go rust js] bytes message_bytes(envelope: Slice) = message_bytes)
        .since(Release::V0_4),
];

#[derive(Deserialize)]
struct Envelope<'a> {
    #[serde(borrow, default, deserialize_with = "including_null")]
    data: Option<&'a RawValue>,
    data_text: Option<String>,
    data_base64: Option<String>,
}

fn including_null<'de, D: Deserializer<'de>>(json: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(json).map(Some)
}

/// The parsers' errors are left out, because they may quote the message.
pub(crate) fn from_envelope(json: &[u8]) -> Result<Vec<u8>, HostError> {
    let invalid = || HostError::invalid("the argument is not the JSON of an event");
    let envelope: Envelope<'_> = serde_json::from_slice(json).map_err(|_| invalid())?;
    if let Some(encoded) = envelope.data_base64 {
        return STANDARD.decode(encoded).map_err(|_| invalid());
    }
    if let Some(text) = envelope.data_text {
        return Ok(text.into_bytes());
    }
    let data = envelope.data.map_or("", RawValue::get);
    if data.starts_with('"') {
        let text: String = serde_json::from_str(data).map_err(|_| invalid())?;
        return Ok(text.into_bytes());
    }
    Ok(data.into())
}

async fn message_bytes(mut caller: Caller<'_, Guest>, envelope: Slice) -> HostResult {
    let message = bytes(&mut caller, envelope, ENVELOPE_MAX_BYTES)
        .and_then(|envelope| from_envelope(&envelope));
    match or_fail(&mut caller, "message_bytes", message) {
        Some(message) => return_bytes(&mut caller, &message).await,
        None => Ok(0),
    }
}
