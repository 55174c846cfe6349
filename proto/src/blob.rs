//! Messages between nodes about blobs. Each is a record of [`BLOB_VERSION`] (see [`crate::record`]).

use serde::{Deserialize, Serialize};

use crate::ContentId;

/// The version of [`BlobRequest`] and [`BlobResponse`] on the wire.
pub const BLOB_VERSION: u8 = 1;
/// The maximum size of a chunk. A chunk fits into one frame of the bulk lane.
pub const BLOB_CHUNK_BYTES: usize = 1 << 20;

/// A request to another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobRequest {
    /// Asks whether the node has a blob.
    Has { cid: ContentId },
    /// Requests a chunk. A read at offset 0 succeeds only if the node has the complete blob.
    Read {
        cid: ContentId,
        /// The position of the first byte.
        offset: u64,
    },
    /// Asks the node to fetch a blob from any node, verify it and store it durably before it responds.
    Hold {
        cid: ContentId,
        /// The size of the blob.
        bytes: u64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobResponse {
    /// The response to any request if the node does not have the blob.
    Absent,
    /// The response to `Has`, with the size of the file.
    Present { bytes: u64 },
    /// The response to `Read`.
    Chunk(BlobChunk),
    /// The response to `Hold`: the blob is verified and stored durably.
    Held,
}

/// A chunk of a blob.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobChunk {
    /// The size of the whole blob. It is not trusted: the receiver allocates memory only for bytes that
    /// arrived.
    pub total: u64,
    /// The xxh3-64 of `bytes`, which detects a damaged chunk before the whole blob has arrived.
    pub digest: u64,
    /// The bytes from the requested offset on: [`BLOB_CHUNK_BYTES`] of them, or fewer at the end.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record;

    #[test]
    fn messages_round_trip() {
        let cid = ContentId::of(b"x");
        for request in [
            BlobRequest::Has { cid },
            BlobRequest::Read { cid, offset: 7 },
            BlobRequest::Hold { cid, bytes: 9 },
        ] {
            let bytes = record::encode(BLOB_VERSION, &request).unwrap();
            assert_eq!(
                record::decode::<BlobRequest>(BLOB_VERSION, &bytes).unwrap(),
                request
            );
        }
        let reply = BlobResponse::Chunk(BlobChunk {
            total: u64::MAX,
            digest: 1,
            bytes: vec![7; BLOB_CHUNK_BYTES],
        });
        let bytes = record::encode(BLOB_VERSION, &reply).unwrap();
        assert!(bytes.len() < BLOB_CHUNK_BYTES + 64);
        assert_eq!(
            record::decode::<BlobResponse>(BLOB_VERSION, &bytes).unwrap(),
            reply
        );
    }
}
