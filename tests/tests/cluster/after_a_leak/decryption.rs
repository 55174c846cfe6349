//! Decrypts secrets from the files of a stopped node. It tries every run of bytes that has the shape of an encrypted
//! key or value, so it also finds those that were replaced but not yet erased.

use std::collections::BTreeSet;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

/// The byte with which bincode starts a large `u64`, such as the random version of a value.
const U64_MARKER: u8 = 253;

type Key = [u8; 32];

/// The contents of the files that hold a node's metadata.
pub struct Disk(Vec<Vec<u8>>);

impl Disk {
    pub fn read(data_dir: &Path) -> Self {
        let mut pending = vec![data_dir.join("raft"), data_dir.join("state")];
        let mut files = Vec::new();
        while let Some(path) = pending.pop() {
            match path.read_dir() {
                Ok(entries) => pending.extend(entries.map(|entry| entry.unwrap().path())),
                Err(_) => files.push(std::fs::read(path).unwrap()),
            }
        }
        Self(files)
    }

    /// The rest of a file after each occurrence of a byte.
    fn after(&self, marker: u8) -> impl Iterator<Item = &[u8]> {
        self.0.iter().flat_map(move |file| {
            let positions = (0..file.len()).filter(move |at| file[*at] == marker);
            positions.map(move |at| &file[at + 1..])
        })
    }

    /// Any 32 bytes of the namespace's key records that a master key (`id:base64`) opens.
    pub fn data_keys(&self, master_key: &str, namespace: &str) -> BTreeSet<Key> {
        let (_, encoded) = master_key.split_once(':').unwrap();
        let master_key: Key = STANDARD.decode(encoded).unwrap().try_into().unwrap();
        let cipher = XChaCha20Poly1305::new(&master_key.into());
        let aad = associated_data(&[b"data-key", namespace.as_bytes()]);
        let mut keys = BTreeSet::new();
        for (nonce, msg) in self.after(24).filter_map(nonce_and_ciphertext::<24>) {
            if let Ok(record) = cipher.decrypt(&nonce.into(), Payload { msg, aad: &aad }) {
                keys.extend(record.windows(32).map(|key| Key::try_from(key).unwrap()));
            }
        }
        keys
    }

    /// A value of the secret that one of the keys opens.
    pub fn secret(&self, keys: &BTreeSet<Key>, namespace: &str, name: &str) -> Option<String> {
        self.after(U64_MARKER).find_map(|bytes| {
            let (version, rest) = bytes.split_first_chunk::<8>()?;
            let (nonce, ciphertext) = nonce_and_ciphertext::<12>(rest.strip_prefix(&[12])?)?;
            let aad = associated_data(&[b"secret", namespace.as_bytes(), name.as_bytes(), version]);
            keys.iter().find_map(|key| {
                let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).unwrap());
                let nonce = Nonce::assume_unique_for_key(nonce);
                let mut buffer = ciphertext.to_vec();
                let value = key
                    .open_in_place(nonce, Aad::from(&aad), &mut buffer)
                    .ok()?;
                Some(String::from_utf8_lossy(value).into_owned())
            })
        })
    }
}

/// Reads a nonce, and a short ciphertext with its length.
fn nonce_and_ciphertext<const N: usize>(bytes: &[u8]) -> Option<([u8; N], &[u8])> {
    let (nonce, rest) = bytes.split_first_chunk::<N>()?;
    let (length, rest) = rest.split_first()?;
    Some((*nonce, rest.get(..usize::from(*length))?))
}

fn associated_data(parts: &[&[u8]]) -> Vec<u8> {
    let mut data = b"orama/1".to_vec();
    for part in parts {
        data.extend((part.len() as u64).to_le_bytes());
        data.extend_from_slice(part);
    }
    data
}
