//! An encrypted file of a backup: a version byte, a nonce, and the XChaCha20-Poly1305 ciphertext.
//!
//! The cipher is generic, so it gets the optimisation level of the crate that calls it. The CLI is not built for speed.

use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};

/// The length of a key.
pub const KEY_BYTES: usize = 32;
/// The length of a nonce.
pub const NONCE_BYTES: usize = 24;
/// The first byte of every encrypted file. One destination may hold files of several versions.
const VERSION: u8 = 1;

/// Encrypts bytes for a file with this name. They cannot be decrypted under another name. The nonce must be random.
/// Returns `None` if the bytes exceed the cipher's limit.
pub fn seal(
    key: &[u8; KEY_BYTES],
    nonce: &[u8; NONCE_BYTES],
    file_name: &str,
    bytes: &[u8],
) -> Option<Vec<u8>> {
    let payload = Payload {
        msg: bytes,
        aad: file_name.as_bytes(),
    };
    let cipher = XChaCha20Poly1305::new(key.into());
    let ciphertext = cipher.encrypt(nonce.into(), payload).ok()?;
    Some([&[VERSION][..], &nonce[..], &ciphertext[..]].concat())
}

/// Decrypts bytes that [`seal`] encrypted for this name. Returns `None` if they are damaged or were encrypted with a
/// different key.
pub fn open(key: &[u8; KEY_BYTES], file_name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
    let (&version, rest) = sealed.split_first()?;
    let (nonce, ciphertext) = rest.split_first_chunk::<NONCE_BYTES>()?;
    if version != VERSION {
        return None;
    }
    let payload = Payload {
        msg: ciphertext,
        aad: file_name.as_bytes(),
    };
    let cipher = XChaCha20Poly1305::new(key.into());
    cipher.decrypt(nonce.into(), payload).ok()
}
