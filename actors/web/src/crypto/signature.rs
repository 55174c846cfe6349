//! HMAC and signatures. Algorithms have their JSON Web Signature names where those exist.

use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair,
    UnparsedPublicKey, VerificationAlgorithm,
};

use super::{failed, unknown_algorithm, unsupported};
use crate::call::Error;

/// The size limit of a private key.
const KEY_MAX_BYTES: usize = 8 * 1024;

enum Algorithm {
    Hmac(hmac::Algorithm),
    Ecdsa(&'static EcdsaSigningAlgorithm, Verification),
    Ed25519,
    Rsa(&'static dyn RsaEncoding, Verification),
}

type Verification = &'static dyn VerificationAlgorithm;

fn algorithm(name: &str) -> Result<Algorithm, Error> {
    use Algorithm::{Ecdsa, Ed25519, Hmac, Rsa};
    use signature as s;
    Ok(match name {
        "HS1" => Hmac(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        "HS256" => Hmac(hmac::HMAC_SHA256),
        "HS384" => Hmac(hmac::HMAC_SHA384),
        "HS512" => Hmac(hmac::HMAC_SHA512),
        "ES256" => Ecdsa(
            &s::ECDSA_P256_SHA256_FIXED_SIGNING,
            &s::ECDSA_P256_SHA256_FIXED,
        ),
        "ES384" => Ecdsa(
            &s::ECDSA_P384_SHA384_FIXED_SIGNING,
            &s::ECDSA_P384_SHA384_FIXED,
        ),
        "Ed25519" => Ed25519,
        "RS256" => Rsa(&s::RSA_PKCS1_SHA256, &s::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => Rsa(&s::RSA_PKCS1_SHA384, &s::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => Rsa(&s::RSA_PKCS1_SHA512, &s::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => Rsa(&s::RSA_PSS_SHA256, &s::RSA_PSS_2048_8192_SHA256),
        "PS384" => Rsa(&s::RSA_PSS_SHA384, &s::RSA_PSS_2048_8192_SHA384),
        "PS512" => Rsa(&s::RSA_PSS_SHA512, &s::RSA_PSS_2048_8192_SHA512),
        _ => return Err(unknown_algorithm()),
    })
}

/// Signs with an HMAC key, or with a private key in PKCS #8.
///
/// # Errors
/// An unknown algorithm, or a key that does not fit it.
pub fn sign(name: &str, key: &[u8], data: &[u8]) -> Result<Vec<u8>, Error> {
    let random = SystemRandom::new();
    let key_error = |why| failed(format!("the key cannot be used: {why}"));
    let signing_error = |_| failed("signing failed");
    match algorithm(name)? {
        Algorithm::Hmac(hash) => Ok(hmac::sign(&hmac::Key::new(hash, key), data)
            .as_ref()
            .to_vec()),
        _ if key.len() > KEY_MAX_BYTES => Err(failed("the key is too long")),
        Algorithm::Ecdsa(curve, _) => {
            let pair = EcdsaKeyPair::from_pkcs8(curve, key, &random).map_err(key_error)?;
            let signature = pair.sign(&random, data).map_err(signing_error)?;
            Ok(signature.as_ref().to_vec())
        }
        Algorithm::Ed25519 => {
            let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(key).map_err(key_error)?;
            Ok(pair.sign(data).as_ref().to_vec())
        }
        Algorithm::Rsa(padding, _) => {
            let pair = RsaKeyPair::from_pkcs8(key).map_err(key_error)?;
            let mut signature = vec![0; pair.public().modulus_len()];
            let signed = pair.sign(padding, &random, data, &mut signature);
            signed.map(|()| signature).map_err(signing_error)
        }
    }
}

/// Like [`sign`], but without ECDSA and RSA-PSS, whose random signatures must not get into a snapshot.
pub(super) fn sign_deterministically(
    name: &str,
    key: &[u8],
    data: &[u8],
) -> Result<Vec<u8>, Error> {
    if name.starts_with("ES") || name.starts_with("PS") {
        Err(unsupported("this algorithm needs random numbers"))
    } else {
        sign(name, key, data)
    }
}

/// Whether the signature is valid for an HMAC key or a raw public key.
///
/// # Errors
/// An unknown algorithm.
pub fn verify(name: &str, key: &[u8], data: &[u8], signature: &[u8]) -> Result<bool, Error> {
    let verify_with = |algorithm| UnparsedPublicKey::new(algorithm, key).verify(data, signature);
    let verified = match algorithm(name)? {
        Algorithm::Hmac(hash) => hmac::verify(&hmac::Key::new(hash, key), data, signature),
        Algorithm::Ecdsa(_, algorithm) | Algorithm::Rsa(_, algorithm) => verify_with(algorithm),
        Algorithm::Ed25519 => verify_with(&signature::ED25519),
    };
    Ok(verified.is_ok())
}

/// A new private key in PKCS #8.
///
/// # Errors
/// An algorithm other than `ES256` and `ES384`.
pub fn generate_key(name: &str) -> Result<Vec<u8>, Error> {
    let Algorithm::Ecdsa(curve, _) = algorithm(name)? else {
        return Err(unsupported("only ES256 and ES384 keys can be generated"));
    };
    let key = EcdsaKeyPair::generate_pkcs8(curve, &SystemRandom::new())
        .map_err(|_| failed("the random number generator failed"))?;
    Ok(key.as_ref().to_vec())
}

/// The public key for a seed.
///
/// # Errors
/// A seed of the wrong length.
pub fn ed25519_public_key(seed: &[u8]) -> Result<Vec<u8>, Error> {
    let pair = Ed25519KeyPair::from_seed_unchecked(seed)
        .map_err(|_| Error::new("DataError", "a private key has 32 bytes"))?;
    Ok(pair.public_key().as_ref().to_vec())
}
