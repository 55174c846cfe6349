//! Reads an object's keys. `sdk/js/runtime/bindings/durable-objects/values.js` defines the format of their values, but
//! a guest can store any bytes.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use orama_proto::ApiError;
use orama_proto::api::durable_objects::{DurableKey, DurableKeyPage, DurableValueFormat};
use orama_proto::durable_objects::ObjectKey;
use serde::de::IgnoredAny;

use super::{ObjectAdmin, graph};
use crate::database::api_error;
use crate::durable_objects::store::KeyRange;

const PLAIN: u8 = 0;
const GRAPH: u8 = 1;

impl ObjectAdmin<'_> {
    /// One page of the keys that start with `prefix`. `after` is the previous page's cursor.
    pub async fn keys(
        &self,
        key: ObjectKey,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<DurableKeyPage, ApiError> {
        let cursor = URL_SAFE_NO_PAD
            .decode(after.unwrap_or_default())
            .map_err(|_| ApiError::validation("after is not a cursor of keys"))?;
        // UTF-8 never contains this byte.
        let end = [prefix.as_bytes(), &[0xff]].concat();
        let range = KeyRange {
            start: prefix.as_bytes().max(cursor.as_slice()),
            end: (!prefix.is_empty()).then_some(end.as_slice()),
        };
        let row = self.row(key).await?;
        let store = &self.objects.store;
        let listing = store
            .list(&self.database, row.storage, range, false, limit, row.index)
            .await
            .map_err(|error| api_error(&error))?;
        let last = listing.entries.last().filter(|_| listing.more);
        // The cursor is the smallest key that can follow.
        let next = last.map(|(key, _)| URL_SAFE_NO_PAD.encode([&key[..], &[0]].concat()));
        let entries = listing.entries.iter();
        let keys = entries.map(|(key, value)| entry(key, value)).collect();
        Ok(DurableKeyPage { keys, next })
    }
}

fn entry(key: &[u8], stored: &[u8]) -> DurableKey {
    let unknown = || (DurableValueFormat::Unknown, graph::hex_excerpt(stored));
    let (format, value) = decode(stored).unwrap_or_else(unknown);
    DurableKey {
        key: String::from_utf8_lossy(key).into_owned(),
        bytes: stored.len() as u64,
        format,
        value,
        stored_base64: (format != DurableValueFormat::Json).then(|| STANDARD.encode(stored)),
    }
}

fn decode(stored: &[u8]) -> Option<(DurableValueFormat, String)> {
    let (form, rest) = stored.split_first()?;
    match *form {
        PLAIN => Some((DurableValueFormat::Json, json_text(rest)?.to_owned())),
        GRAPH => {
            let (length, rest) = rest.split_first_chunk::<4>()?;
            let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
            let (json, binary) = rest.split_at_checked(length)?;
            let json = json_text(json)?;
            Some(match graph::describe(json, binary) {
                Some(description) => (DurableValueFormat::Description, description),
                None => (DurableValueFormat::Graph, json.to_owned()),
            })
        }
        _ => None,
    }
}

fn json_text(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    Some(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_form_is_shown_and_malformed_values_are_unknown() {
        use DurableValueFormat::{Description, Graph, Json, Unknown};
        let cases: [(&[u8], DurableValueFormat, &str); 8] = [
            (b"\0{\"b\":1,\"a\":2}", Json, r#"{"b":1,"a":2}"#),
            (b"\0\"\\ud800\"", Json, r#""\ud800""#),
            (b"\x01\x0f\0\0\0[[\"undefined\"]]", Description, "undefined"),
            (b"\x01\x05\0\0\0[[9]]", Graph, "[[9]]"),
            (b"", Unknown, "<>"),
            (b"\0{", Unknown, "<007b>"),
            (b"\x01\xff\xff\xff\xff", Unknown, "<01ffffffff>"),
            (b"\x021", Unknown, "<0231>"),
        ];
        for (stored, format, value) in cases {
            let entry = entry(b"k", stored);
            assert_eq!((entry.format, entry.value.as_str()), (format, value));
            assert_eq!(entry.stored_base64.is_none(), format == Json);
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_shown(key: Vec<u8>, form in 0u8..3, rest: Vec<u8>) {
            let stored = [vec![form], rest].concat();
            prop_assert!(!entry(&key, &stored).value.is_empty());
        }
    }
}
