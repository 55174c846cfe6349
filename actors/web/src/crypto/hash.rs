//! Digests and HKDF.

use md5::{Digest, Md5};
use ring::{digest as sha, hkdf, pbkdf2};
use serde::Deserialize;

use super::{Base64, check_limit, failed, unknown_algorithm};
use crate::call::Error;

/// `info` is limited, because HKDF hashes it again for each of up to 255 blocks.
const INFO_MAX_BYTES: u64 = 16 * 1024;

#[derive(Clone, Copy, Deserialize)]
pub(super) enum Hash {
    #[serde(rename = "SHA-1")]
    Sha1,
    #[serde(rename = "SHA-256")]
    Sha256,
    #[serde(rename = "SHA-384")]
    Sha384,
    #[serde(rename = "SHA-512")]
    Sha512,
}

impl Hash {
    fn hkdf(self) -> hkdf::Algorithm {
        match self {
            Self::Sha1 => hkdf::HKDF_SHA1_FOR_LEGACY_USE_ONLY,
            Self::Sha256 => hkdf::HKDF_SHA256,
            Self::Sha384 => hkdf::HKDF_SHA384,
            Self::Sha512 => hkdf::HKDF_SHA512,
        }
    }

    pub(super) fn pbkdf2(self) -> pbkdf2::Algorithm {
        match self {
            Self::Sha1 => pbkdf2::PBKDF2_HMAC_SHA1,
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha384 => pbkdf2::PBKDF2_HMAC_SHA384,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        }
    }

    pub(super) fn bytes(self) -> usize {
        self.hkdf().hmac_algorithm().digest_algorithm().output_len()
    }
}

/// The `MD5`, `SHA-1`, `SHA-256`, `SHA-384` or `SHA-512` digest.
///
/// # Errors
/// Any other algorithm.
pub fn digest(algorithm: &str, data: &[u8]) -> Result<Vec<u8>, Error> {
    let algorithm = match algorithm {
        "MD5" => return Ok(Md5::digest(data).to_vec()),
        "SHA-1" => &sha::SHA1_FOR_LEGACY_USE_ONLY,
        "SHA-256" => &sha::SHA256,
        "SHA-384" => &sha::SHA384,
        "SHA-512" => &sha::SHA512,
        _ => return Err(unknown_algorithm()),
    };
    Ok(sha::digest(algorithm, data).as_ref().to_vec())
}

#[derive(Deserialize)]
pub(super) struct Hkdf {
    hash: Hash,
    salt: Base64,
    info: Base64,
    /// In bytes.
    length: usize,
}

impl hkdf::KeyType for &Hkdf {
    fn len(&self) -> usize {
        self.length
    }
}

pub(super) fn hkdf(options: &Hkdf, key: &[u8]) -> Result<Vec<u8>, Error> {
    let info = [options.info.0.as_slice()];
    check_limit("the size of info", info[0].len() as u64, INFO_MAX_BYTES)?;
    let too_long = |_| failed("HKDF derives at most 255 times the length of its hash");
    let key = hkdf::Salt::new(options.hash.hkdf(), &options.salt.0).extract(key);
    let expanded = key.expand(&info, options).map_err(too_long)?;
    let mut output = vec![0; options.length];
    expanded.fill(&mut output).map_err(too_long)?;
    Ok(output)
}
