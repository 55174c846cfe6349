//! Encrypted values as they are replicated and stored.
//!
//! They have only the ciphertext and what is needed to find the right key. The vault decides who may decrypt
//! them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A namespace's data key, or the platform's keys, wrapped by a master key with XChaCha20-Poly1305.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedKey {
    /// The id of the master key that wrapped it.
    pub master_key_id: String,
    /// 24 bytes.
    #[serde(with = "serde_bytes")]
    pub nonce: Vec<u8>,
    /// The key and the authentication tag.
    #[serde(with = "serde_bytes")]
    pub ciphertext: Vec<u8>,
}

impl WrappedKey {
    /// Whether a namespace's data key has been rotated. The original is just a key of 32 bytes with a tag of 16, and
    /// every later one is longer.
    pub fn has_rotated(&self) -> bool {
        self.ciphertext.len() > 48
    }
}

impl fmt::Debug for WrappedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WrappedKey(by {})", self.master_key_id)
    }
}

/// A secret value, encrypted with AES-256-GCM and its namespace's data key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedValue {
    /// A random number for each value. It is part of the associated data, so that an old ciphertext cannot
    /// replace a newer one.
    pub version: u64,
    /// 12 bytes.
    #[serde(with = "serde_bytes")]
    pub nonce: Vec<u8>,
    /// The value and the authentication tag.
    #[serde(with = "serde_bytes")]
    pub ciphertext: Vec<u8>,
}

impl SealedValue {
    /// The value of a setting that is a flag: only its presence counts.
    pub fn flag() -> Self {
        Self {
            version: 0,
            nonce: Vec::new(),
            ciphertext: Vec::new(),
        }
    }
}

impl fmt::Debug for SealedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealedValue({} bytes)", self.ciphertext.len())
    }
}
