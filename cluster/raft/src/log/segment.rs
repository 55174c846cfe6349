//! A segment's first sector, and how large segments are.
//!
//! ```text
//! 0  magic  8 bytes     8  version u32   12 number u32
//! 16 size   u64         24 log     u64   the log's id, the same in all segments
//! 32 zeros              504 sum    u64   xxh3-64 of everything before it
//! ```

use xxhash_rust::xxh3::xxh3_64;

use super::frame::SECTOR;
use super::record::{u32_at, u64_at};

const MAGIC: &[u8; 8] = b"ORAMALOG";
const VERSION: u32 = 1;
const CHECKSUM_OFFSET: usize = SECTOR - 8;

/// The sizes of segments, and how much dead data the log may contain.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    /// The size of the first segment. Sizes then double, up to `largest`.
    pub(super) first: u64,
    pub(super) largest: u64,
    /// Compaction starts when the log exceeds twice its live bytes plus this slack.
    pub(super) slack: u64,
    /// The bytes that compaction copies per batch. A larger batch may copy as much as its own size.
    pub(super) step: usize,
    /// Whether a background thread preallocates the next segment.
    pub(super) preallocate: bool,
}

impl Default for Sizes {
    fn default() -> Self {
        Self {
            first: 4 << 20,
            largest: 16 << 20,
            slack: 32 << 20,
            step: 256 << 10,
            preallocate: true,
        }
    }
}

impl Sizes {
    /// The size of a segment that must hold `needed_bytes` of frames.
    pub(super) fn segment_size(&self, number: u32, needed_bytes: u64) -> u64 {
        let doublings = number.saturating_sub(1).min(32);
        let usual = self.first.saturating_mul(1 << doublings).min(self.largest);
        usual.max(needed_bytes + RESERVE + SECTOR as u64)
    }
}

/// Space reserved at the end of a segment for the close, open and seal markers.
pub(super) const RESERVE: u64 = 3 * SECTOR as u64;

/// The contents of a segment's first sector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) number: u32,
    pub(super) size: u64,
    pub(super) log: u64,
}

impl Head {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![0; SECTOR];
        out[0..8].copy_from_slice(MAGIC);
        out[8..12].copy_from_slice(&VERSION.to_le_bytes());
        out[12..16].copy_from_slice(&self.number.to_le_bytes());
        out[16..24].copy_from_slice(&self.size.to_le_bytes());
        out[24..32].copy_from_slice(&self.log.to_le_bytes());
        let sum = xxh3_64(&out[..CHECKSUM_OFFSET]);
        out[CHECKSUM_OFFSET..].copy_from_slice(&sum.to_le_bytes());
        out
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<Self, &'static str> {
        let sum = u64_at(bytes, CHECKSUM_OFFSET).ok_or("it is shorter than a segment header")?;
        let covered = &bytes[..CHECKSUM_OFFSET];
        if !covered.starts_with(MAGIC) || xxh3_64(covered) != sum {
            return Err("the segment header is corrupt");
        }
        if u32_at(bytes, 8) != Some(VERSION) {
            return Err("unknown segment version");
        }
        let fields = || {
            Some(Self {
                number: u32_at(bytes, 12)?,
                size: u64_at(bytes, 16)?,
                log: u64_at(bytes, 24)?,
            })
        };
        fields().ok_or("the segment header is truncated")
    }
}
