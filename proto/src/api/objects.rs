//! Bodies of `/v1/objects/*`: the entries of KV namespaces and R2 buckets.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The name of every file that holds an object's content. No upload can have it, because it is a control character.
pub const PART_FILE_NAME: &str = "\u{1}";
/// The setting that marks a namespace which has stored such a file.
pub const PARTS_FLAG: &str = "object_parts";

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
}

/// The response to `DELETE /v1/objects/value`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct ObjectDeleted {
    /// Always `ok`.
    pub status: String,
}
