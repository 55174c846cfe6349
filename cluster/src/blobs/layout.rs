//! How a blob is laid out on disk: whole, or split into a shared part and its own bytes.
//!
//! A split blob's file begins with the blob's content id. This is unambiguous, because no blob can contain its own
//! hash.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use orama_proto::ContentId;

/// The length of a content id as text.
const ID_BYTES: usize = 59;
/// The blob's id, the shared part's id, and the position and length of the gap as little-endian `u32`.
const HEADER_BYTES: usize = 2 * ID_BYTES + 8;
/// The length-prefixed name of the custom section that holds a script's files.
const SCRIPT_SECTION: &[u8] = b"\x0corama.script";
/// The first file of that section that is not part of the runtime; see `sdk/js/src/module.rs`.
const FIRST_OWN_FILE: &[u8] = b"orama:source-map.js\0";

/// The contents of the two files of a split blob.
pub(super) struct Split {
    pub(super) shared_id: ContentId,
    pub(super) shared: Vec<u8>,
    pub(super) own: Vec<u8>,
}

impl Split {
    /// Splits a script module into a shared part (the engine and the runtime's files) and the script's own bytes.
    /// Returns `None` for any other blob.
    pub(super) fn new(cid: ContentId, blob: &[u8]) -> Option<Self> {
        // The section's size differs between scripts, so the shared part has a gap there.
        let gap = script_section_size(blob)?;
        let mut files = blob[gap.end..].windows(FIRST_OWN_FILE.len());
        let end = gap.end + files.position(|name| name == FIRST_OWN_FILE)?;
        let shared = [&blob[..gap.start], &blob[gap.end..end]].concat();
        let shared_id = ContentId::of(&shared);
        let mut own = format!("{cid}{shared_id}").into_bytes();
        for number in [gap.start, gap.len()] {
            own.extend(u32::try_from(number).ok()?.to_le_bytes());
        }
        own.extend(&blob[gap]);
        own.extend(&blob[end..]);
        Some(Self {
            shared_id,
            shared,
            own,
        })
    }
}

/// The byte range of the script section's size field in a WebAssembly module.
fn script_section_size(blob: &[u8]) -> Option<Range<usize>> {
    let mut rest = blob.strip_prefix(b"\0asm\x01\0\0\0")?;
    loop {
        let (id, after_id) = rest.split_first()?;
        // LEB128.
        let last = after_id.iter().take(5).position(|byte| *byte < 0x80)?;
        let (size, content) = after_id.split_at(last + 1);
        if *id == 0 && content.starts_with(SCRIPT_SECTION) {
            return Some(blob.len() - after_id.len()..blob.len() - content.len());
        }
        let digits = size.iter().rev().map(|byte| usize::from(byte & 0x7f));
        rest = content.get(digits.fold(0, |size, digit| size << 7 | digit)..)?;
    }
}

/// The beginning of a split blob's file.
pub(super) struct Header {
    pub(super) shared_id: ContentId,
    gap_at: u64,
    gap_len: u64,
}

impl Header {
    /// `None` for a whole blob.
    pub(super) fn read(cid: ContentId, file: &File) -> io::Result<Option<Self>> {
        let mut bytes = [0; HEADER_BYTES];
        match file.read_exact_at(&mut bytes, 0) {
            Ok(()) => Ok(Self::parse(cid, &bytes)),
            Err(e) if e.kind() == ErrorKind::UnexpectedEof => Ok(None),
            Err(e) => Err(e),
        }
    }

    fn parse(cid: ContentId, bytes: &[u8]) -> Option<Self> {
        let rest = bytes.strip_prefix(cid.to_string().as_bytes())?;
        let (shared_id, gap) = rest.split_at_checked(ID_BYTES)?;
        Some(Self {
            shared_id: ContentId::parse(str::from_utf8(shared_id).ok()?).ok()?,
            gap_at: u32::from_le_bytes(*gap.first_chunk()?).into(),
            gap_len: u32::from_le_bytes(*gap.last_chunk()?).into(),
        })
    }
}

/// The open files of a blob. Damaged files yield wrong bytes, which the caller's hash detects.
pub(super) struct OpenBlob {
    files: Vec<File>,
    /// The byte ranges that make up the blob, in order. Each has an index into `files`.
    segments: Vec<(usize, Range<u64>)>,
}

impl OpenBlob {
    /// Fails with `NotFound` also when the shared part is missing.
    pub(super) fn open(cid: ContentId, path: &Path, shared_dir: &Path) -> io::Result<Self> {
        let own = File::open(path)?;
        let own_len = own.metadata()?.len();
        let Some(header) = Header::read(cid, &own)? else {
            return Ok(Self {
                files: vec![own],
                segments: vec![(0, 0..own_len)],
            });
        };
        let shared = File::open(shared_dir.join(header.shared_id.to_string()))?;
        let shared_len = shared.metadata()?.len();
        let gap_at = header.gap_at.min(shared_len);
        let gap_end = (HEADER_BYTES as u64 + header.gap_len).min(own_len);
        Ok(Self {
            files: vec![own, shared],
            segments: vec![
                (1, 0..gap_at),
                (0, HEADER_BYTES as u64..gap_end),
                (1, gap_at..shared_len),
                (0, gap_end..own_len),
            ],
        })
    }

    /// The size of the blob.
    pub(super) fn size(&self) -> u64 {
        let lengths = self.segments.iter().map(|(_, range)| length(range));
        lengths.sum()
    }

    /// Up to `len` bytes of the blob.
    pub(super) fn read(&self, mut offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let at_most = |bytes: u64, limit: usize| usize::try_from(bytes).unwrap_or(limit).min(limit);
        let mut bytes = vec![0; at_most(self.size().saturating_sub(offset), len)];
        let mut unfilled = bytes.as_mut_slice();
        for (file, range) in &self.segments {
            let skipped = offset.min(length(range));
            offset -= skipped;
            let taken = at_most(length(range) - skipped, unfilled.len());
            let (segment, rest) = unfilled.split_at_mut(taken);
            self.files[*file].read_exact_at(segment, range.start + skipped)?;
            unfilled = rest;
        }
        Ok(bytes)
    }
}

fn length(range: &Range<u64>) -> u64 {
    range.end.saturating_sub(range.start)
}
