//! The backup key. Three subkeys are derived from it: one names chunks, one encrypts them, and nodes use the third to
//! wrap their keys. A node therefore never sees the backup key itself.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::backup::ChunkId;
use orama_proto::backup_file::{self, KEY_BYTES, NONCE_BYTES};
use reqwest::header::HeaderValue;
use ring::hmac;
use zeroize::Zeroizing;

use crate::error::{CliError, Result};
use crate::target::{Token, Variables};

/// The subkeys of a backup. `Debug` does not print them.
pub struct BackupKey {
    names: hmac::Key,
    seal: Zeroizing<[u8; KEY_BYTES]>,
    wrap: Zeroizing<[u8; KEY_BYTES]>,
}

impl fmt::Debug for BackupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BackupKey")
    }
}

impl BackupKey {
    /// Reads `ORAMA_BACKUP_KEY`.
    ///
    /// # Errors
    /// When the variable is unset or invalid.
    pub fn from_variables(vars: &Variables) -> Result<Self> {
        let text = vars.backup_key.as_ref().ok_or_else(|| {
            CliError::Usage(
                "set ORAMA_BACKUP_KEY to the backup key. For a first backup, `openssl rand -base64 32` generates \
                 one, which you should store outside the cluster"
                    .into(),
            )
        })?;
        Self::parse(text).ok_or_else(|| {
            CliError::Usage(format!(
                "ORAMA_BACKUP_KEY must be {KEY_BYTES} bytes in base64; `openssl rand -base64 32` generates such a key"
            ))
        })
    }

    fn parse(text: &str) -> Option<Self> {
        let bytes = Zeroizing::new(STANDARD.decode(text.trim()).ok()?);
        if bytes.len() != KEY_BYTES {
            return None;
        }
        let root = hmac::Key::new(hmac::HMAC_SHA256, &bytes);
        let derived = |purpose: &str| {
            let tag = hmac::sign(&root, purpose.as_bytes());
            let mut key = Zeroizing::new([0; KEY_BYTES]);
            key.copy_from_slice(tag.as_ref());
            key
        };
        Some(Self {
            names: hmac::Key::new(hmac::HMAC_SHA256, &*derived("orama backup: names")),
            seal: derived("orama backup: contents"),
            wrap: derived("orama backup: keys"),
        })
    }

    /// The key with which nodes wrap other keys, in base64.
    fn wrapping_key_base64(&self) -> Token {
        Zeroizing::new(STANDARD.encode(self.wrap.as_slice()))
    }

    /// The same key as a header value, which `Debug` does not show.
    ///
    /// # Errors
    /// Never fails in practice, because base64 is valid in a header.
    pub fn header(&self) -> Result<HeaderValue> {
        let mut value = HeaderValue::from_str(&self.wrapping_key_base64())
            .map_err(|error| CliError::Failed(format!("the backup's key: {error}")))?;
        value.set_sensitive(true);
        Ok(value)
    }

    /// Derives a chunk's name as a keyed hash of `kind` and `parts`.
    pub fn name(&self, kind: &str, parts: &[&[u8]]) -> ChunkId {
        let mut context = hmac::Context::with_key(&self.names);
        for part in [kind.as_bytes()].iter().chain(parts) {
            context.update(&(part.len() as u64).to_le_bytes());
            context.update(part);
        }
        let mut id = [0; KEY_BYTES];
        id.copy_from_slice(context.sign().as_ref());
        ChunkId(id)
    }

    /// Encrypts bytes for a file with this name. They cannot be decrypted under another name.
    pub fn seal(&self, file_name: &str, bytes: &[u8]) -> Result<Vec<u8>> {
        let mut nonce = [0; NONCE_BYTES];
        getrandom::fill(&mut nonce).map_err(|error| {
            CliError::Failed(format!("the system has no random numbers: {error}"))
        })?;
        backup_file::seal(&self.seal, &nonce, file_name, bytes)
            .ok_or_else(|| CliError::Failed(format!("{file_name} cannot be encrypted")))
    }

    /// Decrypts bytes that [`Self::seal`] encrypted for this name. Returns `None` if they are damaged or were encrypted
    /// with a different key.
    pub fn open(&self, file_name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        backup_file::open(&self.seal, file_name, sealed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> BackupKey {
        BackupKey::parse(&STANDARD.encode([byte; KEY_BYTES])).unwrap()
    }

    #[test]
    fn derived_names_depend_on_key_and_part_boundaries() {
        // Backups of earlier releases have these names.
        let name = key(7).name("module", &[b"a", b"b"]).to_string();
        assert_eq!(name.len(), 64);
        assert_ne!(name, key(7).name("module", &[b"ab", b""]).to_string());
        assert_ne!(name, key(8).name("module", &[b"a", b"b"]).to_string());
        assert_ne!(
            *key(7).wrapping_key_base64(),
            STANDARD.encode([7; KEY_BYTES])
        );
    }

    #[test]
    fn decryption_fails_for_flipped_bit_or_other_file_name() {
        let sealed = key(7).seal("a", b"text").unwrap();
        assert_eq!(key(7).open("a", &sealed).unwrap(), b"text");
        assert!(key(7).open("b", &sealed).is_none() && key(8).open("a", &sealed).is_none());
        for at in 0..sealed.len() {
            let mut bad = sealed.clone();
            bad[at] ^= 1;
            assert!(key(7).open("a", &bad).is_none(), "{at}");
        }
        assert!(key(7).open("a", &sealed[..20]).is_none());
    }

    #[test]
    fn invalid_key_is_rejected_without_being_printed() {
        let vars = |text: &str| Variables {
            backup_key: Some(Zeroizing::new(text.to_owned())),
            ..Variables::default()
        };
        let error = BackupKey::from_variables(&vars("c2VjcmV0"))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("32 bytes") && !error.contains("c2VjcmV0"),
            "{error}"
        );
        assert!(BackupKey::from_variables(&Variables::default()).is_err());
        assert_eq!(format!("{:?}", key(7)), "BackupKey");
    }
}
