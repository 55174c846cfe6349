//! The snapshot file format: a header, a body and a checksum over both.
//!
//! `magic ‖ u32 length ‖ header ‖ body ‖ xxh3-128 of all preceding bytes`. The body holds key-value pairs (a whole
//! state, or a disk machine's manifest) or, between nodes, a disk machine's full snapshot.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;

use orama_proto::record;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use super::types::{MembershipRecord, Position};

const MAGIC: &[u8; 8] = b"ORAMASNP";
const HEADER_VERSION: u8 = 1;
/// Headers are small, so a larger length indicates corruption.
const HEADER_MAX: usize = 64 << 10;
const CHECKSUM_BYTES: usize = 16;
/// The header of a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub group: u32,
    pub at: Option<Position>,
    pub membership: MembershipRecord,
    pub hash: [u8; 16],
    pub pairs: u64,
    /// Bytes of the body: of all pairs with their lengths, or of a disk machine's whole snapshot.
    pub body: u64,
}

pub(super) fn damaged(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.to_owned())
}

/// Whether the error indicates corrupt contents. An unreadable sector counts too, because the other snapshot may still
/// be usable.
pub(super) fn is_corruption(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof
    ) || error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

/// Whether a file listed in a manifest is missing or corrupt. `EIO` does not count, because the error does not identify
/// the file.
pub(super) fn is_missing_or_corrupt(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound
    )
}

pub(super) fn take(rest: &mut &[u8]) -> io::Result<Vec<u8>> {
    let truncated = || damaged("a key-value pair is truncated");
    let (length, after) = rest.split_first_chunk::<4>().ok_or_else(truncated)?;
    let length = u32::from_be_bytes(*length) as usize;
    let (bytes, after) = after.split_at_checked(length).ok_or_else(truncated)?;
    *rest = after;
    Ok(bytes.to_vec())
}

pub(super) fn parse(bytes: &[u8]) -> io::Result<(Header, &[u8])> {
    let truncated = || damaged("it is too short");
    let (content, checksum) = bytes
        .split_at_checked(bytes.len().saturating_sub(CHECKSUM_BYTES))
        .ok_or_else(truncated)?;
    let mut hash = Xxh3::new();
    hash.update(content);
    if hash.digest128().to_be_bytes() != checksum {
        return Err(damaged("its checksum does not match"));
    }
    let rest = content
        .strip_prefix(MAGIC)
        .ok_or_else(|| damaged("it is not a snapshot file"))?;
    let (length, rest) = rest.split_first_chunk::<4>().ok_or_else(truncated)?;
    let length = u32::from_be_bytes(*length) as usize;
    let (header, body) = rest.split_at_checked(length).ok_or_else(truncated)?;
    Ok((decode_header(header, body.len() as u64)?, body))
}

/// Verifies a file without holding it in memory.
pub(super) fn verify(path: &Path) -> io::Result<Header> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let content = size
        .checked_sub(CHECKSUM_BYTES as u64)
        .ok_or_else(|| damaged("it is too short"))?;
    let mut input = BufReader::with_capacity(64 << 10, file);
    let mut head = [0; 12];
    input.read_exact(&mut head)?;
    let (magic, length) = head.split_at(8);
    let length = length
        .try_into()
        .map(u32::from_be_bytes)
        .map_err(|_| damaged("it is too short"))? as usize;
    if magic != MAGIC || length > HEADER_MAX {
        return Err(damaged("it is not a snapshot file"));
    }
    let mut record_bytes = vec![0; length];
    input.read_exact(&mut record_bytes)?;
    let mut hash = Xxh3::new();
    hash.update(&head);
    hash.update(&record_bytes);
    let header_len = head.len() as u64 + length as u64;
    let body = content
        .checked_sub(header_len)
        .ok_or_else(|| damaged("it is too short"))?;
    let mut remaining = body;
    let mut buffer = vec![0; 64 << 10];
    while remaining > 0 {
        let chunk_len = remaining.min(buffer.len() as u64) as usize;
        let chunk = &mut buffer[..chunk_len];
        input.read_exact(chunk)?;
        hash.update(chunk);
        remaining -= chunk_len as u64;
    }
    let mut checksum = [0; CHECKSUM_BYTES];
    input.read_exact(&mut checksum)?;
    if hash.digest128().to_be_bytes() != checksum {
        return Err(damaged("its checksum does not match"));
    }
    decode_header(&record_bytes, body)
}

fn decode_header(bytes: &[u8], body: u64) -> io::Result<Header> {
    let header: Header =
        record::decode(HEADER_VERSION, bytes).map_err(|e| damaged(&e.to_string()))?;
    if header.body != body {
        return Err(damaged("its length does not match its header"));
    }
    Ok(header)
}

/// A writer that hashes and counts the bytes that pass through it.
struct HashingWriter<W> {
    out: W,
    hash: Xxh3,
    bytes: u64,
}

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        self.hash.update(bytes);
        self.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn put(out: &mut dyn Write, bytes: &[u8]) -> io::Result<()> {
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    out.write_all(&length.to_be_bytes())?;
    out.write_all(bytes)
}

pub(super) fn write_file<'a>(
    path: &Path,
    header: &Header,
    pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>,
) -> io::Result<()> {
    write_with_body(path, header, |out| {
        for (key, value) in pairs {
            put(out, key)?;
            put(out, value)?;
        }
        Ok(())
    })
}

/// Writes and syncs a snapshot file. `body` must write exactly `header.body` bytes. Blocks.
pub(super) fn write_with_body(
    path: &Path,
    header: &Header,
    body: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let record = record::encode(HEADER_VERSION, header).map_err(io::Error::other)?;
    let mut file = HashingWriter {
        out: BufWriter::with_capacity(256 << 10, File::create(path)?),
        hash: Xxh3::new(),
        bytes: 0,
    };
    file.write_all(MAGIC)?;
    put(&mut file, &record)?;
    let head = file.bytes;
    body(&mut file)?;
    let written = file.bytes - head;
    if written != header.body {
        let message = format!(
            "expected a body of {} bytes, but {written} were written",
            header.body
        );
        return Err(io::Error::other(message));
    }
    let checksum = file.hash.digest128().to_be_bytes();
    file.out.write_all(&checksum)?;
    file.out.into_inner()?.sync_all()
}
