//! AES in the modes GCM, CBC, CTR and KW.

use aes::cipher::array::ArraySize;
use aes::cipher::block_padding::{NoPadding, Pkcs7};
use aes::cipher::consts::{U12, U16, U32};
use aes::cipher::{
    BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt, BlockModeEncrypt, BlockSizeUser,
    KeyInit, KeyIvInit, StreamCipher,
};
use aes::{Aes128, Aes192, Aes256};
use aes_gcm::{AeadInOut, AesGcm, Nonce};
use aes_kw::AesKw;
use serde::Deserialize;

use super::{Base64, check_limit, failed, is_equal, unknown_algorithm, unsupported};
use crate::call::{Error, Request};

const BLOCK_BYTES: usize = 16;
/// AES-KW input is limited, because it needs twelve times as many block encryptions as other modes, all sequential.
const WRAPPED_MAX_BYTES: u64 = 64 * 1024;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Direction {
    Encrypt,
    Decrypt,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Options {
    name: String,
    /// For CTR, the first counter block.
    iv: Base64,
    additional_data: Base64,
    /// In bits.
    tag_length: usize,
    /// How many bits of the counter block are incremented.
    counter_length: u32,
    /// CBC without PKCS #7 padding.
    unpadded: bool,
}

trait Aes: BlockSizeUser<BlockSize = U16> + BlockCipherEncrypt + BlockCipherDecrypt + KeyInit {}

impl Aes for Aes128 {}
impl Aes for Aes192 {}
impl Aes for Aes256 {}

/// One encryption or decryption.
struct Job<'a> {
    direction: Direction,
    options: Options,
    key: &'a [u8],
    data: &'a [u8],
}

pub(super) fn run(direction: Direction, request: &Request<'_>) -> Result<Vec<u8>, Error> {
    let job = Job {
        direction,
        options: request.options()?,
        key: request.first,
        data: request.second,
    };
    match job.key.len() {
        16 => job.run::<Aes128>(),
        24 => job.run::<Aes192>(),
        32 => job.run::<Aes256>(),
        _ => Err(failed("an AES key has 128, 192 or 256 bits")),
    }
}

fn wrong_size<E>(_: E) -> Error {
    failed("the IV or counter must have 16 bytes")
}

fn decryption_error<E>(_: E) -> Error {
    failed("decryption failed: the key or a parameter is wrong, or the data was changed")
}

impl Job<'_> {
    fn run<C: Aes>(&self) -> Result<Vec<u8>, Error> {
        match (self.options.name.as_str(), self.options.iv.0.len()) {
            ("AES-GCM", 12) => self.gcm::<C, U12>(),
            ("AES-GCM", 16) => self.gcm::<C, U16>(),
            ("AES-GCM", 32) => self.gcm::<C, U32>(),
            ("AES-GCM", 0) => Err(failed("the IV is empty")),
            ("AES-GCM", _) => Err(unsupported("an AES-GCM IV must have 12, 16 or 32 bytes")),
            ("AES-CBC", _) => self.cbc::<C>(),
            ("AES-CTR", _) => self.ctr::<C>(),
            ("AES-KW", _) => self.key_wrap::<C>(),
            _ => Err(unknown_algorithm()),
        }
    }

    fn gcm<C: Aes, IvSize: ArraySize>(&self) -> Result<Vec<u8>, Error> {
        let tag_bytes = match self.options.tag_length {
            bits @ (32 | 64 | 96 | 104 | 112 | 120 | 128) => bits / 8,
            _ => return Err(failed("tagLength must be 32, 64, 96, 104, 112, 120 or 128")),
        };
        let cipher = AesGcm::<C, IvSize>::new_from_slice(self.key).map_err(wrong_size)?;
        let iv = Nonce::<IvSize>::try_from(self.options.iv.0.as_slice()).map_err(wrong_size)?;
        let additional = self.options.additional_data.0.as_slice();
        let seal = |data: &[u8]| {
            let mut sealed = Vec::with_capacity(data.len() + BLOCK_BYTES);
            sealed.extend_from_slice(data);
            let tag = cipher
                .encrypt_inout_detached(&iv, additional, sealed.as_mut_slice().into())
                .map_err(|_| failed("the data is too long"))?;
            sealed.extend_from_slice(&tag.as_slice()[..tag_bytes]);
            Ok::<_, Error>(sealed)
        };
        if self.direction == Direction::Encrypt {
            return seal(self.data);
        }
        let length = self.data.len().checked_sub(tag_bytes);
        let (encrypted, tag) = self
            .data
            .split_at(length.ok_or_else(|| decryption_error(()))?);
        if let Ok(tag) = aes_gcm::Tag::<U16>::try_from(tag) {
            let mut plain = encrypted.to_vec();
            cipher
                .decrypt_inout_detached(&iv, additional, plain.as_mut_slice().into(), &tag)
                .map_err(decryption_error)?;
            return Ok(plain);
        }
        // Verify a truncated tag manually, because the library does not support all tag lengths. GCM is a stream
        // cipher: encrypting the ciphertext gives the plaintext, and encrypting the plaintext gives the expected tag.
        let mut plain = seal(encrypted)?;
        plain.truncate(encrypted.len());
        if is_equal(&seal(&plain)?[encrypted.len()..], tag) {
            Ok(plain)
        } else {
            Err(decryption_error(()))
        }
    }

    fn cbc<C: Aes>(&self) -> Result<Vec<u8>, Error> {
        let iv = self.options.iv.0.as_slice();
        let data = self.data;
        if self.options.unpadded && !data.len().is_multiple_of(BLOCK_BYTES) {
            return Err(failed(
                "data without padding must be a multiple of 16 bytes",
            ));
        }
        if self.direction == Direction::Encrypt {
            let cipher = cbc::Encryptor::<C>::new_from_slices(self.key, iv).map_err(wrong_size)?;
            return Ok(if self.options.unpadded {
                cipher.encrypt_padded_vec::<NoPadding>(data)
            } else {
                cipher.encrypt_padded_vec::<Pkcs7>(data)
            });
        }
        let cipher = cbc::Decryptor::<C>::new_from_slices(self.key, iv).map_err(wrong_size)?;
        let plain = if self.options.unpadded {
            cipher.decrypt_padded_vec::<NoPadding>(data)
        } else {
            cipher.decrypt_padded_vec::<Pkcs7>(data)
        };
        plain.map_err(decryption_error)
    }

    fn ctr<C: Aes>(&self) -> Result<Vec<u8>, Error> {
        let first = self.options.iv.0.as_slice().try_into();
        let first = u128::from_be_bytes(first.map_err(wrong_size)?);
        let mask = match self.options.counter_length {
            bits @ 1..=128 => u128::MAX >> (128 - bits),
            _ => return Err(failed("the counter's length must be from 1 to 128 bits")),
        };
        if self.data.len().div_ceil(BLOCK_BYTES).saturating_sub(1) as u128 > mask {
            return Err(failed("the counter is too short for this much data"));
        }
        // The counter wraps around within its bits, and leaves the rest of the block as it is.
        let blocks_before_wrap = usize::try_from(mask - (first & mask)).unwrap_or(usize::MAX);
        let bytes_before_wrap = blocks_before_wrap
            .saturating_add(1)
            .saturating_mul(BLOCK_BYTES);
        let mut output = self.data.to_vec();
        let (before, after) = output.split_at_mut(bytes_before_wrap.min(self.data.len()));
        for (counter, part) in [(first, before), (first & !mask, after)] {
            ctr::Ctr128BE::<C>::new_from_slices(self.key, &counter.to_be_bytes())
                .map_err(wrong_size)?
                .apply_keystream(part);
        }
        Ok(output)
    }

    fn key_wrap<C: Aes>(&self) -> Result<Vec<u8>, Error> {
        let length = self.data.len();
        check_limit("the size of the key", length as u64, WRAPPED_MAX_BYTES)?;
        let cipher = AesKw::<C>::new_from_slice(self.key).map_err(wrong_size)?;
        let mut buffer = vec![0; length + 8];
        let output = match self.direction {
            Direction::Encrypt if length >= 16 => cipher.wrap_key(self.data, &mut buffer).ok(),
            Direction::Decrypt if length >= 24 => cipher.unwrap_key(self.data, &mut buffer).ok(),
            _ => None,
        };
        match (output, self.direction) {
            (Some(output), _) => Ok(output.to_vec()),
            (None, Direction::Encrypt) => Err(failed(
                "AES-KW wraps 16, 24, 32 or more bytes, in steps of 8",
            )),
            (None, Direction::Decrypt) => Err(decryption_error(())),
        }
    }
}
