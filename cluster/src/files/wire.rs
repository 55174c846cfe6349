//! Messages between nodes about files.

use bytes::Bytes;
use orama_mesh::{Rpc, Service};
use orama_proto::file::FileId;
use orama_proto::sql::DatabaseId;
use orama_proto::{NodeId, record};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

const VERSION: u8 = 1;
pub(super) const RPC: Rpc<Request, Response> = Rpc::new(Service::Files, VERSION);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Request {
    /// The database whose namespace owns the file.
    pub(super) database: DatabaseId,
    pub(super) id: FileId,
    pub(super) kind: RequestKind,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum RequestKind {
    /// Requests the length of the file and the digests of its chunks.
    Index,
    /// Requests a chunk, counted from 0.
    Chunk(u64),
    /// Asks the receiver to fetch a copy from the given node.
    Copy(NodeId),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Response {
    /// The length of the file and the digests of its chunks.
    Index {
        bytes: u64,
        digests: ByteBuf,
    },
    Chunk(ByteBuf),
    /// The receiver has the copy.
    Done,
    /// The receiver does not have the file.
    Missing,
    /// The receiver has no space for the file.
    Full,
}

pub(super) fn encode(value: &impl Serialize) -> Result<Bytes, String> {
    let encoded = record::encode(VERSION, value);
    encoded.map(Bytes::from).map_err(|error| error.to_string())
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    record::decode(VERSION, bytes).map_err(|error| error.to_string())
}
