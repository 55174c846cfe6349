//! Content ids of files. They are the ids that IPFS gives files with chunks of 1 MiB (`ipfs add --cid-version=1
//! --chunker=size-1048576`).
//!
//! The id of a file with one chunk is that chunk's hash. The id of a longer file is the hash of a list of its
//! chunks, or of a list of lists if there are more than 174. So a reader that knows the hashes of the chunks
//! can verify them against the id, and then each chunk by itself.

use std::fmt;

use cid::Cid;
use multihash_codetable::Code;
use ring::digest::SHA256;
use serde::{Deserialize, Serialize};
use unsigned_varint::encode;

/// The size of every chunk but the last.
pub const CHUNK_BYTES: usize = 1 << 20;
/// The maximum number of entries in one list.
const LINKS_MAX: usize = 174;
/// The codes for raw bytes and for lists in CIDs.
const RAW: u64 = 0x55;
const LIST: u64 = 0x70;

/// The text is not a file's content id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a content id of a file: it must be a CIDv1 with sha2-256, in base32")]
pub struct FileIdError(pub String);

/// The content id of a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FileId {
    /// Whether it has more than one chunk.
    pub(crate) list: bool,
    pub(crate) digest: [u8; 32],
}

/// A part of the file while its id is computed.
struct Node {
    cid: Vec<u8>,
    /// Bytes of the file in this part.
    bytes: u64,
    /// Like `bytes`, plus the size of all encoded lists.
    total: u64,
}

impl FileId {
    /// The content id of a file whose chunks have these sha2-256 digests.
    pub fn from_chunks(digests: &[[u8; 32]], bytes: u64) -> Self {
        if let [] | [_] = digests {
            let digest = digests.first().copied();
            return Self {
                list: false,
                digest: digest.unwrap_or_else(|| sha256(&[])),
            };
        }
        let chunk = CHUNK_BYTES as u64;
        let leaves = digests.iter().zip(0u64..).map(|(digest, at)| {
            let bytes = bytes.saturating_sub(at * chunk).min(chunk);
            Node {
                cid: cid_bytes(RAW, digest),
                bytes,
                total: bytes,
            }
        });
        let mut level: Vec<Node> = leaves.collect();
        loop {
            let lists: Vec<([u8; 32], Node)> = level.chunks(LINKS_MAX).map(list).collect();
            if let [(digest, _)] = lists[..] {
                return Self { list: true, digest };
            }
            level = lists.into_iter().map(|(_, node)| node).collect();
        }
    }

    pub fn parse(text: &str) -> Result<Self, FileIdError> {
        let invalid = || FileIdError(text.chars().take(100).collect());
        let cid = Cid::try_from(text).map_err(|_| invalid())?;
        let list = match cid.codec() {
            RAW => false,
            LIST => true,
            _ => return Err(invalid()),
        };
        let hash = cid.hash();
        let digest = <[u8; 32]>::try_from(hash.digest()).map_err(|_| invalid())?;
        let id = Self { list, digest };
        // Accepts only the canonical spelling, because the id is also the file's name on disk.
        if hash.code() == u64::from(Code::Sha2_256) && id.to_string() == text {
            Ok(id)
        } else {
            Err(invalid())
        }
    }
}

/// The sha2-256 digest of a chunk. On CPUs without SHA instructions, `ring` is faster than the `sha2` crate.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut digest = [0; 32];
    digest.copy_from_slice(ring::digest::digest(&SHA256, bytes).as_ref());
    digest
}

fn cid_bytes(codec: u64, digest: &[u8; 32]) -> Vec<u8> {
    let mut cid = vec![1, codec as u8, u64::from(Code::Sha2_256) as u8, 32];
    cid.extend_from_slice(digest);
    cid
}

/// Encodes a list of parts as protobuf, in the formats dag-pb and UnixFS.
fn list(parts: &[Node]) -> ([u8; 32], Node) {
    let bytes: u64 = parts.iter().map(|part| part.bytes).sum();
    let mut list = Vec::new();
    for part in parts {
        // PBLink: the content id, an empty name, and the cumulative size.
        let mut link = field(1, &part.cid);
        link.extend(field(2, &[]));
        link.push(3 << 3);
        varint(part.total, &mut link);
        list.extend(field(2, &link));
    }
    // UnixFS data: the type (file), the file size, and the size of each part.
    let mut unixfs = vec![1 << 3, 2, 3 << 3];
    varint(bytes, &mut unixfs);
    for part in parts {
        unixfs.push(4 << 3);
        varint(part.bytes, &mut unixfs);
    }
    list.extend(field(1, &unixfs));
    let digest = sha256(&list);
    let node = Node {
        cid: cid_bytes(LIST, &digest),
        bytes,
        total: list.len() as u64 + parts.iter().map(|part| part.total).sum::<u64>(),
    };
    (digest, node)
}

fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![number << 3 | 2];
    varint(bytes.len() as u64, &mut field);
    field.extend_from_slice(bytes);
    field
}

fn varint(number: u64, to: &mut Vec<u8>) {
    to.extend_from_slice(encode::u64(number, &mut encode::u64_buffer()));
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let codec = if self.list { LIST } else { RAW };
        match cid::multihash::Multihash::<64>::wrap(Code::Sha2_256.into(), &self.digest) {
            Ok(hash) => fmt::Display::fmt(&Cid::new_v1(codec, hash), f),
            // A 32-byte digest always fits a 64-byte multihash.
            Err(_) => Err(fmt::Error),
        }
    }
}

impl fmt::Debug for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ids that `ipfs-unixfs-importer` 17 computes for files whose n-th MiB consists of bytes n.
    const IPFS_IDS: &[(usize, &str)] = &[
        (
            0,
            "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku",
        ),
        (
            1,
            "bafkreidogqfzz75tpkmjzjke425xqcrmpcib2p5tg44hnbirumdbpl5adu",
        ),
        (
            1_048_576,
            "bafkreibq4fevl27rgurgnxbp7adh42aqiyd6ouflxhj3gzmcxcxzbh6lla",
        ),
        (
            1_048_577,
            "bafybeiaomlonartwxzal4y3jecn5axopw3ip6ie37q33qlyuccqpfok7p4",
        ),
        (
            3_145_733,
            "bafybeidnjqme4q23t6yx6y7ihruzjfks5dubcjmomyw54k2f55izg2liaq",
        ),
        (
            174 << 20,
            "bafybeifbqycfhztc5dft2jqagfkcgh5lduixs2sctmhej7iqnuqyysafbe",
        ),
        (
            175 << 20,
            "bafybeidojlz3qfg6xokimcbhe3w7ffsyc6kobejedxifexpxldlfgnfggu",
        ),
        (
            (400 << 20) + 7,
            "bafybeiha2iay52gbgkkanrs3m4trej2ipadqkl6opwtpsgdfcm2a3kvvri",
        ),
    ];

    #[test]
    fn file_ids_match_ipfs() {
        let full = |byte| sha256(&vec![byte; CHUNK_BYTES]);
        let full: Vec<[u8; 32]> = (0..251).map(full).collect();
        for (bytes, name) in IPFS_IDS {
            let mut digests: Vec<_> = (0..bytes / CHUNK_BYTES).map(|at| full[at % 251]).collect();
            let rest = bytes % CHUNK_BYTES;
            if rest > 0 {
                digests.push(sha256(&vec![(digests.len() % 251) as u8; rest]));
            }
            let id = FileId::from_chunks(&digests, *bytes as u64);
            assert_eq!(id.to_string(), *name, "{bytes}");
            assert_eq!(FileId::parse(name), Ok(id));
        }
    }

    #[test]
    fn invalid_file_ids_are_rejected() {
        for bad in [
            "",
            "QmYwAPJzv5CZsnA625s3Xf2nemtYgPpHdWEz79ojWnPbdG",
            "../../etc/passwd",
            "BAFKREIHDWDCEFGH4DQKJV67UZCMW7OJEE6XEDZDETOJUZJEVTENXQUVYKU",
        ] {
            assert!(FileId::parse(bad).is_err(), "{bad}");
        }
    }
}
