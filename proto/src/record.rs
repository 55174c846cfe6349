//! Encodes stored records and messages: one version byte, then bincode.
//!
//! bincode cannot skip unknown fields or fill missing ones, so a changed type gets a new version and a
//! conversion from the old one. A record is decoded only as the version that it was written with. A corrupt length
//! cannot make decoding allocate more than [`DECODE_LIMIT`].

use serde::{Serialize, de::DeserializeOwned};

/// The largest record. Decoding stops before it allocates more.
pub const DECODE_LIMIT: usize = 64 * 1024 * 1024;

/// A record cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// It is empty.
    #[error("the record is empty")]
    Empty,
    /// It was written with a version that is not known here.
    #[error("the record has version {found}, this binary reads version {known}")]
    Version {
        found: u8,
        /// The version that was expected.
        known: u8,
    },
    /// The bytes cannot be decoded.
    #[error("the record cannot be decoded: {0}")]
    Decode(String),
    /// The value cannot be encoded.
    #[error("the record cannot be encoded: {0}")]
    Encode(String),
    /// There are bytes after the record.
    #[error("the record has {0} bytes after its end")]
    Trailing(usize),
}

fn config<const LIMIT: usize>() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<LIMIT>()
}

/// Writes a version byte and the value.
pub fn encode<T: Serialize>(version: u8, value: &T) -> Result<Vec<u8>, RecordError> {
    let mut out = Vec::new();
    encode_into(version, value, &mut out)?;
    Ok(out)
}

/// Appends what [`encode`] returns to a buffer.
pub fn encode_into<T: Serialize>(
    version: u8,
    value: &T,
    out: &mut Vec<u8>,
) -> Result<(), RecordError> {
    out.push(version);
    bincode::serde::encode_into_std_write(value, out, config::<DECODE_LIMIT>())
        .map(drop)
        .map_err(|e| RecordError::Encode(e.to_string()))
}

/// Reads a value that [`encode`] wrote with the same `version`.
pub fn decode<T: DeserializeOwned>(version: u8, bytes: &[u8]) -> Result<T, RecordError> {
    decode_at_most::<T, DECODE_LIMIT>(version, bytes)
}

/// Like [`decode`], for a record of at most `LIMIT` bytes.
pub fn decode_at_most<T: DeserializeOwned, const LIMIT: usize>(
    version: u8,
    bytes: &[u8],
) -> Result<T, RecordError> {
    let (&found, body) = bytes.split_first().ok_or(RecordError::Empty)?;
    if found != version {
        return Err(RecordError::Version {
            found,
            known: version,
        });
    }
    let (value, used) = bincode::serde::decode_from_slice(body, config::<LIMIT>())
        .map_err(|e| RecordError::Decode(e.to_string()))?;
    match body.len() - used {
        0 => Ok(value),
        left => Err(RecordError::Trailing(left)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_version_and_trailing_bytes_are_rejected() {
        let bytes = encode(3, &("a", 7u64)).unwrap();
        assert_eq!(decode::<(String, u64)>(3, &bytes).unwrap(), ("a".into(), 7));
        assert!(matches!(
            decode::<(String, u64)>(4, &bytes),
            Err(RecordError::Version { found: 3, known: 4 })
        ));
        let mut longer = bytes.clone();
        longer.push(0);
        assert!(matches!(
            decode::<(String, u64)>(3, &longer),
            Err(RecordError::Trailing(1))
        ));
        assert!(matches!(decode::<u8>(1, &[]), Err(RecordError::Empty)));
    }

    #[test]
    fn a_hostile_length_does_not_allocate() {
        // Varint marker 253 announces a u64 length of 2^63-1.
        let bytes = [1, 253, 255, 255, 255, 255, 255, 255, 255, 127];
        assert!(decode::<serde_bytes::ByteBuf>(1, &bytes).is_err());
        assert!(decode::<Vec<u64>>(1, &bytes).is_err());
    }

    proptest::proptest! {
        #[test]
        fn decoding_arbitrary_bytes_does_not_panic(bytes: Vec<u8>) {
            let _ = decode::<Vec<(String, Option<u64>)>>(1, &bytes);
        }
    }
}
