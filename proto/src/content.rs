//! Content ids: CIDv1, raw codec, sha2-256, base32 (`bafkrei…`). IPFS gives the same bytes the same id.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::file::{FileId, sha256};

/// The text is not a content id of this form.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a CIDv1 (raw, sha2-256, base32)")]
pub struct ContentIdError(pub String);

/// The content id of a blob.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ContentId([u8; 32]);

impl ContentId {
    pub fn of(bytes: &[u8]) -> Self {
        Self(sha256(bytes))
    }

    pub fn from_digest(digest: [u8; 32]) -> Self {
        Self(digest)
    }

    pub fn digest(&self) -> &[u8; 32] {
        &self.0
    }

    /// # Errors
    /// [`ContentIdError`] for anything but CIDv1, raw, sha2-256, in base32.
    pub fn parse(text: &str) -> Result<Self, ContentIdError> {
        // Accepts only the canonical spelling, because ids are used as file names and keys.
        match FileId::parse(text) {
            Ok(id) if !id.list => Ok(Self(id.digest)),
            _ => Err(ContentIdError(text.chars().take(100).collect())),
        }
    }
}

impl fmt::Display for ContentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A blob has the id of a file with one chunk.
        let list = false;
        let digest = self.0;
        fmt::Display::fmt(&FileId { list, digest }, f)
    }
}

impl fmt::Debug for ContentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl TryFrom<String> for ContentId {
    type Error = ContentIdError;
    fn try_from(text: String) -> Result<Self, ContentIdError> {
        Self::parse(&text)
    }
}

impl From<ContentId> for String {
    fn from(id: ContentId) -> String {
        id.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_id_matches_ipfs() {
        // base32 of 01 55 12 20 and the sha2-256 digest, worked out by hand.
        let id = ContentId::of(b"hello world");
        let text = "bafkreifzjut3te2nhyekklss27nh3k72ysco7y32koao5eei66wof36n5e";
        assert_eq!(id.to_string(), text);
        assert_eq!(ContentId::parse(text), Ok(id));
    }

    #[test]
    fn other_cid_formats_are_rejected() {
        for bad in [
            "",
            "bafk",
            "QmYwAPJzv5CZsnA625s3Xf2nemtYgPpHdWEz79ojWnPbdG",
            "../../etc/passwd",
        ] {
            assert!(ContentId::parse(bad).is_err(), "{bad}");
        }
    }
}
