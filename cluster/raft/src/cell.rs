//! A checksummed record: eight bytes of xxh3 over key and record, then the
//! record with its version byte. A cell that does not match its checksum is
//! never decoded.

use orama_proto::record::{self, RecordError};
use serde::{Serialize, de::DeserializeOwned};
use xxhash_rust::xxh3::Xxh3;

const CHECKSUM_BYTES: usize = 8;

/// Why a cell cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum CellError {
    /// Bytes changed since they were written, or belong to another key.
    #[error("its checksum does not match")]
    Checksum,
    /// The checksum matches, but this release cannot decode the record.
    #[error(transparent)]
    Record(#[from] RecordError),
}

fn checksum(key: &[u8], record: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut hash = Xxh3::new();
    hash.update(&(key.len() as u64).to_be_bytes());
    hash.update(key);
    hash.update(record);
    hash.digest().to_be_bytes()
}

/// Encodes `value` with a checksum that also covers `key`.
pub fn seal<T: Serialize>(key: &[u8], version: u8, value: &T) -> Result<Vec<u8>, RecordError> {
    let record = record::encode(version, value)?;
    let mut cell = Vec::with_capacity(CHECKSUM_BYTES + record.len());
    cell.extend_from_slice(&checksum(key, &record));
    cell.extend_from_slice(&record);
    Ok(cell)
}

/// Verifies and decodes a cell that [`seal`] wrote with the same key and version.
pub fn open<T: DeserializeOwned>(key: &[u8], version: u8, cell: &[u8]) -> Result<T, CellError> {
    let (stored_checksum, record) = cell
        .split_at_checked(CHECKSUM_BYTES)
        .ok_or(CellError::Checksum)?;
    if stored_checksum != checksum(key, record) {
        return Err(CellError::Checksum);
    }
    Ok(record::decode(version, record)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flipped_bits_and_a_wrong_key_fail_the_checksum() {
        let cell = seal(b"key", 1, &("value", 7u64)).unwrap();
        assert_eq!(open::<(String, u64)>(b"key", 1, &cell).unwrap().1, 7);
        for at in 0..cell.len() * 8 {
            let mut bad = cell.clone();
            bad[at / 8] ^= 1 << (at % 8);
            assert!(matches!(
                open::<(String, u64)>(b"key", 1, &bad),
                Err(CellError::Checksum)
            ));
        }
        assert!(open::<(String, u64)>(b"kez", 1, &cell).is_err());
        assert!(open::<(String, u64)>(b"key", 1, &cell[..5]).is_err());
        assert!(matches!(
            open::<(String, u64)>(b"key", 2, &cell),
            Err(CellError::Record(RecordError::Version { .. }))
        ));
    }
}
