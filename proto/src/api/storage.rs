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
    /// If `false`, the file is deleted after a day unless it is pinned by then. Default: `true`.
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
    /// If `false`, the file is deleted after a day unless it is pinned by then. Default: `true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pin: Option<bool>,
}

/// A stored file.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct Uploaded {
    /// The content id. It equals the file's IPFS CID with a chunk size of 1 MiB.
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
    /// A new name for the file. By default the name is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// The response to `POST /v1/storage/pin`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct Pinned {
    /// The file's content id.
    pub cid: String,
    /// The file's name.
    pub name: String,
}

/// A file, as returned by `GET /v1/storage/status/{cid}` and in lists.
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
    /// The minimum number of replicas needed to read the file: always 1.
    pub replication_min: usize,
    /// The target number of replicas.
    pub replication_max: usize,
    /// The current number of replicas.
    pub replication_factor: usize,
    /// The names of the nodes that have a replica.
    pub peers: Vec<String>,
    /// In a list with `?used=1`: when the file was last read. Absent if no read was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_used: Option<Timestamp>,
}

/// The response to `GET /v1/storage/files`.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct FileList {
    /// Up to 1,000 files, sorted by content id, or by name with `?prefix=`.
    pub files: Vec<FileStatus>,
    /// The number of files in the response.
    pub count: usize,
    /// With `?used=1`: the nodes that did not respond, by name. They may have seen later reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
    /// With `?prefix=`: the cursor of the next page; pass it as `after`. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// With `?prefix=`: the size of all files of the namespace, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_bytes: Option<u64>,
}

/// The response to `DELETE /v1/storage/unpin/{cid}`.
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
    /// The `Content-Type` to serve the file with, such as `image/png`. By default it is derived from the file's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// Seconds until the URL expires. If absent or 0, the URL is valid for as long as the file exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<u64>,
}

/// A public URL of a file, which needs no authentication.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct FileUrl {
    /// The path and query string. They are valid on every host of the cluster.
    pub path: String,
    /// The `Content-Type` that the file is served with.
    pub content_type: String,
    /// When the URL expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}
