//! A whole Durable Object as a tar archive, which standard tools can edit.
//!
//! All three files are required, so that an archive that was cut off is never taken for a smaller object.

mod read;
#[cfg(test)]
mod tests;
mod write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::limits::{DURABLE_KEY_MAX_BYTES, DURABLE_VALUE_MAX_BYTES};
pub use read::{Item, read};
pub use write::ArchiveWriter;

const MANIFEST_FILE: &str = "object.json";
/// It is empty if the object has no SQL database.
const DATABASE_FILE: &str = "database.sqlite";
const KEYS_FILE: &str = "keys.jsonl";
pub const FORMAT: u32 = 1;
pub const PAGE_BYTES: usize = 1024;
/// The first byte of a stored value that is JSON.
const PLAIN_VALUE: u8 = 0;

#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error(
        "the file is not a complete, uncompressed tar archive, as `orama durable-object export --whole` writes"
    )]
    Unreadable(#[from] std::io::Error),
    #[error("the archive has no {0}")]
    Missing(&'static str),
    #[error("the archive has an unknown or repeated file: {0:?}")]
    Unexpected(String),
    #[error("{MANIFEST_FILE} is not valid: {0}")]
    Manifest(String),
    #[error("{DATABASE_FILE} is not a whole SQLite database in UTF-8")]
    NotADatabase,
    #[error(
        "{DATABASE_FILE} has other settings than an object: run `PRAGMA journal_mode = DELETE; PRAGMA page_size = 1024; \
         PRAGMA auto_vacuum = NONE; VACUUM` on it"
    )]
    DatabaseSettings,
    #[error("line {0} of {KEYS_FILE} {1}")]
    Key(u64, KeyError),
}

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("must be JSON with `key` or `key_base64`, and `value` or `value_base64`")]
    Malformed,
    #[error(
        "has a key over {DURABLE_KEY_MAX_BYTES} bytes, or a value over {DURABLE_VALUE_MAX_BYTES} bytes"
    )]
    TooLarge,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    pub format: u32,
    pub name: Option<String>,
    /// In milliseconds since 1970.
    pub alarm: Option<i64>,
}

/// The number of pages that an SQLite header states, if they have the size that objects use.
pub fn stated_page_count(header: &[u8]) -> Option<u32> {
    let page_bytes = u16::from_be_bytes(header.get(16..18)?.try_into().ok()?);
    let count = u32::from_be_bytes(header.get(28..32)?.try_into().ok()?);
    (usize::from(page_bytes) == PAGE_BYTES && count > 0).then_some(count)
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyLine<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(
        borrow,
        default,
        deserialize_with = "even_if_null",
        skip_serializing_if = "Option::is_none"
    )]
    value: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

fn even_if_null<'de, D: Deserializer<'de>>(value: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(value).map(Some)
}

impl<'a> KeyLine<'a> {
    fn new(key: &[u8], stored: &'a [u8]) -> Self {
        let text = std::str::from_utf8(key).ok();
        let json = stored
            .strip_prefix(&[PLAIN_VALUE])
            .filter(|it| !it.contains(&b'\n'));
        let value = json.and_then(|json| {
            let value: &RawValue = serde_json::from_slice(json).ok()?;
            (value.get().len() == json.len()).then_some(value)
        });
        Self {
            key: text.map(str::to_owned),
            key_base64: text.is_none().then(|| STANDARD.encode(key)),
            value,
            value_base64: value.is_none().then(|| STANDARD.encode(stored)),
        }
    }

    fn parse(line: &'a [u8]) -> Result<Item, KeyError> {
        let line: Self = serde_json::from_slice(line).map_err(|_| KeyError::Malformed)?;
        let either = |plain, base64: Option<String>| match (plain, base64) {
            (Some(bytes), None) => Ok(bytes),
            (None, Some(text)) => STANDARD.decode(text).map_err(|_| KeyError::Malformed),
            _ => Err(KeyError::Malformed),
        };
        let key = either(line.key.map(String::into_bytes), line.key_base64)?;
        let plain = line
            .value
            .map(|json| [&[PLAIN_VALUE], json.get().as_bytes()].concat());
        let value = either(plain, line.value_base64)?;
        if value.is_empty() {
            return Err(KeyError::Malformed);
        }
        if key.len() > DURABLE_KEY_MAX_BYTES || value.len() > DURABLE_VALUE_MAX_BYTES {
            return Err(KeyError::TooLarge);
        }
        Ok(Item::Key { key, value })
    }
}
