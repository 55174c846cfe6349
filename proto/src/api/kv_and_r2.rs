//! Bodies of `/v1/objects/*`: the entries of KV namespaces and R2 buckets.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The name of every file that holds an object's content. No upload can have it, because it is a control character.
pub const PART_FILE_NAME: &str = "\u{1}";
/// The setting that marks a namespace which has stored such a file.
pub const PARTS_FLAG: &str = "object_parts";

/// What a store holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreKind {
    /// The entries of a KV namespace.
    Kv,
    /// The objects of an R2 bucket.
    R2,
    /// The unfinished multipart uploads of an R2 bucket.
    Uploads,
}

impl StoreKind {
    /// How the text of such a store begins.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Kv => "kv:",
            Self::R2 => "r2:",
            Self::Uploads => "uploads:",
        }
    }
}

/// A set of keys. Requests and stored rows have it as text, such as `kv:ID` or `r2:BUCKET`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Store {
    pub kind: StoreKind,
    /// The id of the KV namespace, or the name of the bucket.
    pub name: String,
}

/// The text of a store has none of the known prefixes.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a store is named kv:ID or r2:BUCKET")]
pub struct InvalidStore;

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.kind.prefix(), self.name)
    }
}

impl FromStr for Store {
    type Err = InvalidStore;

    fn from_str(text: &str) -> Result<Self, InvalidStore> {
        for kind in [StoreKind::Kv, StoreKind::R2, StoreKind::Uploads] {
            if let Some(name) = text.strip_prefix(kind.prefix()) {
                let name = name.to_owned();
                return Ok(Self { kind, name });
            }
        }
        Err(InvalidStore)
    }
}

impl TryFrom<String> for Store {
    type Error = InvalidStore;

    fn try_from(text: String) -> Result<Self, InvalidStore> {
        text.parse()
    }
}

/// An object without its content.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct ObjectInfo {
    /// The object's key.
    pub key: String,
    /// An id that changes with every write.
    pub version: String,
    /// The size in bytes.
    pub size: u64,
    /// The MD5 of the content in hex, except after a multipart upload.
    pub etag: String,
    /// When the object was written, in Unix milliseconds.
    pub uploaded: u64,
    /// When the object expires, in Unix milliseconds.
    pub expires: Option<u64>,
    /// The metadata, as the binding encodes it.
    pub metadata: String,
}

/// The response to `GET /v1/objects/keys`.
#[derive(Debug, Default, Deserialize, Serialize, JsonSchema)]
pub struct ObjectPage {
    /// The objects, sorted by the UTF-8 bytes of their keys.
    pub objects: Vec<ObjectInfo>,
    /// With `delimiter`: the common prefixes of the keys that contain it.
    pub prefixes: Vec<String>,
    /// The cursor of the next page, or `null` on the last page.
    pub cursor: Option<String>,
}

/// The response to `GET /v1/objects/stores`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct StoreList {
    /// Up to 1,000 stores that have keys, as `kv:ID` or `r2:BUCKET`.
    pub stores: Vec<String>,
    /// With `usage=1`: the size of each store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Vec<StoreUsage>>,
}

/// The size of a store, without its expired keys.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct StoreUsage {
    /// The store, as `kv:ID` or `r2:BUCKET`.
    pub store: String,
    /// The number of keys.
    pub keys: u64,
    /// The total size of the values in bytes.
    pub bytes: u64,
    /// Whether counting stopped early, so that `keys` and `bytes` are lower bounds. The stores share a limit of
    /// 100,000 keys equally.
    pub partial: bool,
    /// The key that sorts first.
    pub first_key: Option<String>,
}

/// The body of `POST /v1/objects/values`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewObjects {
    /// Up to 500 objects, with 256 KiB of keys, metadata and values. The last one of a key counts.
    pub objects: Vec<NewObject>,
}

/// A small KV value or R2 object.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewObject {
    /// The object's key.
    pub key: String,
    /// The content of up to 64 KiB, in base64.
    pub value_base64: String,
    /// The metadata, as the binding encodes it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub metadata: String,
    /// When the object expires, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<u64>,
}

/// The response to `POST /v1/objects/values`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct ObjectsStored {
    /// The number of objects.
    pub stored: usize,
}

/// The response to `DELETE /v1/objects/value`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct ObjectDeleted {
    /// Always `ok`.
    pub status: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_keeps_the_text_that_rows_and_bindings_have() {
        for (text, kind, name) in [
            ("kv:cache", StoreKind::Kv, "cache"),
            ("kv:", StoreKind::Kv, ""),
            ("r2:kv:é", StoreKind::R2, "kv:é"),
            ("uploads:media", StoreKind::Uploads, "media"),
        ] {
            let store: Store = serde_json::from_value(text.into()).unwrap();
            assert_eq!((store.kind, store.name.as_str()), (kind, name));
            assert_eq!(store.to_string(), text);
        }
        for text in ["", "cache", "kv", "KV:cache", "d1:main"] {
            assert_eq!(text.parse::<Store>(), Err(InvalidStore), "{text}");
        }
    }
}
