//! The format of a stored file: its bytes, followed by a trailer with the hash of each chunk.
//!
//! ```text
//! bytes ‖ digests ‖ length of the bytes ‖ xxh3 of the trailer so far ‖ "ORAMAF1\n"
//! bytes ‖ digests ‖ checksums ‖ length of the bytes ‖ xxh3 of the trailer so far ‖ "ORAMAF2\n"
//! ```
//!
//! Each chunk of 1 MiB has a SHA-256 digest, from which the file's id derives. Each block of 64 KiB has an xxh3
//! checksum, which only detects damage on this disk.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use orama_proto::file::{CHUNK_BYTES, FileId, sha256};
use orama_proto::limits::FILE_MAX_BYTES;
use rustix::buffer::spare_capacity;
use xxhash_rust::xxh3::xxh3_64;

const MAGIC: &[u8; 8] = b"ORAMAF1\n";
const MAGIC_WITH_CHECKSUMS: &[u8; 8] = b"ORAMAF2\n";
const FOOTER_BYTES: u64 = 24;
pub(super) const BLOCK_BYTES: usize = 64 << 10;

pub(super) type Checksum = [u8; 8];

/// The checksums of bytes that begin at the start of a block.
pub(super) fn checksums(bytes: &[u8]) -> impl Iterator<Item = Checksum> {
    bytes
        .chunks(BLOCK_BYTES)
        .map(|block| xxh3_64(block).to_le_bytes())
}

/// The length of a file and the digests of its chunks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Index {
    pub(super) bytes: u64,
    pub(super) digests: Vec<[u8; 32]>,
}

impl Index {
    /// Verifies an index from a peer or from disk. Returns `None` if it does not match the file's id.
    pub(super) fn verified(id: FileId, bytes: u64, digests: &[u8]) -> Option<Self> {
        let (digests, rest) = digests.as_chunks::<32>();
        let chunks = bytes.div_ceil(CHUNK_BYTES as u64);
        let is_complete = rest.is_empty() && digests.len() as u64 == chunks;
        (is_complete && FileId::from_chunks(digests, bytes) == id).then(|| Self {
            bytes,
            digests: digests.to_vec(),
        })
    }

    pub(super) fn id(&self) -> FileId {
        FileId::from_chunks(&self.digests, self.bytes)
    }

    /// The length of a chunk, or 0 past the end of the file.
    pub(super) fn chunk_bytes(&self, chunk: u64) -> usize {
        let start = chunk.saturating_mul(CHUNK_BYTES as u64);
        self.bytes.saturating_sub(start).min(CHUNK_BYTES as u64) as usize
    }

    /// Whether the bytes have the chunk's length and digest.
    pub(super) fn matches(&self, chunk: u64, bytes: &[u8]) -> bool {
        let digest = usize::try_from(chunk)
            .ok()
            .and_then(|at| self.digests.get(at));
        bytes.len() == self.chunk_bytes(chunk) && digest == Some(&sha256(bytes))
    }

    /// Writes the file's trailer. Without checksums, it has the older format.
    pub(super) fn write(&self, checksums: &[Checksum], mut to: impl Write) -> io::Result<()> {
        let mut trailer = self.digests.as_flattened().to_vec();
        trailer.extend_from_slice(checksums.as_flattened());
        trailer.extend_from_slice(&self.bytes.to_le_bytes());
        let sum = xxh3_64(&trailer);
        trailer.extend_from_slice(&sum.to_le_bytes());
        let magic = if checksums.is_empty() {
            MAGIC
        } else {
            MAGIC_WITH_CHECKSUMS
        };
        trailer.extend_from_slice(magic);
        to.write_all(&trailer)
    }
}

/// An open file. It stays readable after it is deleted.
#[derive(Debug)]
pub(super) struct StoredFile {
    file: File,
    pub(super) index: Index,
    /// Empty in the older format.
    pub(super) checksums: Vec<Checksum>,
}

fn damaged(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason)
}

impl StoredFile {
    pub(super) fn open(path: &Path, id: FileId) -> io::Result<Self> {
        let file = File::open(path)?;
        let length = file.metadata()?.len();
        let mut footer = [0; FOOTER_BYTES as usize];
        let at = length
            .checked_sub(FOOTER_BYTES)
            .ok_or_else(|| damaged("it is too short"))?;
        file.read_exact_at(&mut footer, at)?;
        let number = |at: usize| {
            let mut bytes = [0; 8];
            bytes.copy_from_slice(&footer[at..at + 8]);
            u64::from_le_bytes(bytes)
        };
        let bytes = number(0);
        let sum = number(8);
        let magic = &footer[16..];
        let has_checksums = magic == MAGIC_WITH_CHECKSUMS;
        if !(has_checksums || magic == MAGIC) || bytes > FILE_MAX_BYTES.max(at) {
            return Err(damaged("its trailer is invalid"));
        }
        let content_bytes = usize::try_from(bytes).map_err(io::Error::other)?;
        let digest_bytes = 32 * content_bytes.div_ceil(CHUNK_BYTES);
        let blocks = if has_checksums {
            content_bytes.div_ceil(BLOCK_BYTES)
        } else {
            0
        };
        let hash_bytes = digest_bytes + size_of::<Checksum>() * blocks;
        if bytes + hash_bytes as u64 != at {
            return Err(damaged("its length does not match its trailer"));
        }
        let mut trailer = vec![0; hash_bytes + 8];
        file.read_exact_at(&mut trailer, bytes)?;
        if xxh3_64(&trailer) != sum {
            return Err(damaged("its chunk index is damaged"));
        }
        let (digests, checksums) = trailer[..hash_bytes].split_at(digest_bytes);
        let index =
            Index::verified(id, bytes, digests).ok_or_else(|| damaged("it is a different file"))?;
        let checksums = checksums.as_chunks().0.to_vec();
        Ok(Self {
            file,
            index,
            checksums,
        })
    }

    /// Reads a chunk. The caller must verify it.
    pub(super) fn chunk(&self, chunk: u64) -> io::Result<Bytes> {
        self.read(
            chunk.saturating_mul(CHUNK_BYTES as u64),
            self.index.chunk_bytes(chunk),
        )
    }

    /// Reads a part of a chunk, if the blocks that it touches can be read and match their checksums.
    pub(super) fn checked_part(&self, chunk: u64, part: Range<usize>) -> Option<Bytes> {
        let chunk_bytes = self.index.chunk_bytes(chunk);
        if part.is_empty() || part.end > chunk_bytes {
            return None;
        }
        let start = part.start - part.start % BLOCK_BYTES;
        let end = part.end.next_multiple_of(BLOCK_BYTES).min(chunk_bytes);
        let offset = usize::try_from(chunk).ok()? * CHUNK_BYTES + start;
        let blocks = offset / BLOCK_BYTES..(offset + end - start).div_ceil(BLOCK_BYTES);
        let expected = self.checksums.get(blocks)?;
        let bytes = self.read(offset as u64, end - start).ok()?;
        let is_intact = checksums(&bytes).eq(expected.iter().copied());
        is_intact.then(|| bytes.slice(part.start - start..part.end - start))
    }

    /// Unlike `read_exact_at`, this does not fill its buffer with zeros first.
    fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let at = offset + bytes.len() as u64;
            let read = || rustix::io::pread(&self.file, spare_capacity(&mut bytes), at);
            if rustix::io::retry_on_intr(read)? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        bytes.truncate(length);
        Ok(bytes.into())
    }
}
