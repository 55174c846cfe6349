//! Bodies of `/v1/storage/*`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The body of `POST /v1/storage/upload` as a form.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct UploadForm {
    /// The file, up to 1 GiB. It is stored under its file name.
    #[serde(default)]
    pub file: String,
    /// With `false`, the file is deleted after a day unless it is pinned; `true` when absent.
    #[serde(default)]
    pub pin: Option<String>,
}

/// The body of `POST /v1/storage/upload` as JSON, for small files.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UploadRequest {
    /// The file's name.
    #[serde(default)]
    pub name: String,
    /// The file in base64.
    pub data: String,
    /// As in the form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pin: Option<bool>,
}

/// A stored file.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct Uploaded {
    /// The content id: the one that IPFS gives the file with pieces of 1 MiB.
    pub cid: String,
    /// The file's name.
    pub name: String,
    /// The size in bytes.
    pub size: u64,
}

/// The body of `POST /v1/storage/pin`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PinRequest {
    /// The file's content id.
    pub cid: String,
    /// The new name; the old one stays when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// The answer of `POST /v1/storage/pin`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct Pinned {
    /// The file's content id.
    pub cid: String,
    /// The file's name.
    pub name: String,
}

/// A file, as `GET /v1/storage/status/{cid}` and lists return it.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct FileStatus {
    /// The file's content id.
    pub cid: String,
    /// The file's name.
    pub name: String,
    /// The size in bytes.
    pub size: u64,
    /// `pinned`, or `unpinned` for a file that will be deleted.
    pub status: String,
    /// When the file was stored.
    pub created_at: Timestamp,
    /// When an unpinned file is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// The fewest copies with which the file can be read: always 1.
    pub replication_min: usize,
    /// The number of copies that there should be.
    pub replication_max: usize,
    /// The number of copies.
    pub replication_factor: usize,
    /// The names of the nodes that have a copy.
    pub peers: Vec<String>,
    /// In a list with `?used=1`, when the file was last read. Absent when it was not read since release 0.2.8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_used: Option<Timestamp>,
}

/// The answer of `GET /v1/storage/files`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct FileList {
    /// Up to 1,000 files, sorted by content id.
    pub files: Vec<FileStatus>,
    /// The number of files in the answer.
    pub count: usize,
    /// With `?used=1`, the names of nodes that did not answer and may have seen later uses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// The answer of `DELETE /v1/storage/unpin/{cid}`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct Unpinned {
    /// Always `ok`.
    pub status: String,
    /// The file's content id.
    pub cid: String,
}

/// The body of `POST /v1/storage/url`.
#[derive(Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FileUrlRequest {
    /// The file's content id.
    pub cid: String,
    /// The media type that readers are told, such as `image/png`. When absent, it follows from the file's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// Seconds until the address ends. When absent or 0, it lasts as long as the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<u64>,
}

/// An address at which everybody can read a file.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct FileUrl {
    /// Path and query. They are the same on every host of the cluster.
    pub path: String,
    /// The media type that readers are told.
    pub content_type: String,
    /// When the address ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}
