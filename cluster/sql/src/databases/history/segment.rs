//! The format of history files: a sequence of `length (4) ‖ xxh3 of the body (8) ‖ body`, little endian.

use std::borrow::Cow;
use std::io;

use orama_proto::sql::{SqlRules, SqlTransaction, Stamp};
use orama_proto::{Timestamp, record};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::Item;

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 12;

/// An applied entry.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Record<'a> {
    /// The database's previous entry.
    pub(super) previous: u64,
    pub(super) index: u64,
    /// The leader's clock, moved forward if necessary so that it increases with every entry between two corrections.
    pub(super) at: Timestamp,
    pub(super) stamp: (Timestamp, [u8; 16], SqlRules),
    /// The hash after it. Unknown if it was recorded by the replay after a crash.
    pub(super) hash: Option<u128>,
    /// Whether it is known to have been rolled back.
    pub(super) failed: bool,
    pub(super) transaction: Cow<'a, SqlTransaction>,
}

impl Record<'_> {
    pub(super) fn item(&self) -> Item<'_> {
        let (clock, seed, rules) = self.stamp;
        Item {
            index: self.index,
            stamp: Stamp { clock, seed, rules },
            transaction: &self.transaction,
            needs_reply: false,
        }
    }
}

/// Appends a frame.
pub(super) fn write(value: &impl Serialize, out: &mut Vec<u8>) -> io::Result<()> {
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    record::encode_into(VERSION, value, out).map_err(io::Error::other)?;
    let (header, body) = out[start..].split_at_mut(HEADER_BYTES);
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    header[..4].copy_from_slice(&length.to_le_bytes());
    header[4..].copy_from_slice(&xxh3_64(body).to_le_bytes());
    Ok(())
}

/// Takes the next frame. `None` at the end, and at a torn or damaged frame, which stays in `bytes`.
pub(super) fn read<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    let all = *bytes;
    let (length, rest) = all.split_first_chunk::<4>()?;
    let (sum, rest) = rest.split_first_chunk::<8>()?;
    let (body, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    if xxh3_64(body) != u64::from_le_bytes(*sum) {
        return None;
    }
    let value = record::decode(VERSION, body).ok()?;
    *bytes = rest;
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_damaged_file_yields_the_frames_before_the_damage(values: Vec<u64>, at: usize, torn: bool) {
            let mut bytes = Vec::new();
            let mut ends = Vec::new();
            for value in &values {
                write(value, &mut bytes).unwrap();
                ends.push(bytes.len());
            }
            let at = at % (bytes.len() + 1);
            match bytes.get_mut(at) {
                Some(byte) if !torn => *byte ^= 0x10,
                _ => bytes.truncate(at),
            }
            let mut rest = &bytes[..];
            let found: Vec<u64> = std::iter::from_fn(|| read(&mut rest)).collect();
            assert_eq!(found, values[..ends.partition_point(|end| *end <= at)]);
        }
    }
}
