//! PBKDF2, scrypt and bcrypt. They are slow by design, so validation is separate from computation, which runs on
//! another thread.
//!
//! The limits admit OWASP's recommendations, and keep one hash within a few seconds.

use std::num::NonZeroU32;

use serde::Deserialize;

use super::hash::Hash;
use super::{check_limit, failed};
use crate::call::{Error, Request};

const INPUT_MAX_BYTES: u64 = 16 * 1024;
const OUTPUT_MAX_BYTES: u64 = 4 * 1024;
/// Iterations times blocks of output. OWASP recommends up to 1,300,000 iterations, for SHA-1.
const PBKDF2_MAX_ROUNDS: u64 = 3_000_000;
/// 128 × N × r. OWASP recommends N = 2^17 and r = 8.
const SCRYPT_MAX_BYTES: u64 = 128 * 1024 * 1024;
/// N × r × p.
const SCRYPT_MAX_WORK: u64 = 1 << 21;
/// r × p, the number of 128-byte blocks that are derived from the password.
const SCRYPT_MAX_BLOCKS: u64 = 256;
const BCRYPT_MAX_COST: u64 = 14;
/// bcrypt ignores the rest of a password.
const BCRYPT_KEY_BYTES: usize = 72;

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Options {
    Pbkdf2 {
        hash: Hash,
        iterations: u64,
        length: u64,
    },
    Scrypt {
        n: u64,
        r: u32,
        p: u32,
        length: u64,
    },
    Bcrypt {
        cost: u32,
    },
}

enum Algorithm {
    Pbkdf2(Hash, NonZeroU32),
    Scrypt(scrypt::Params),
    Bcrypt(u32, [u8; 16]),
}

/// A password hash whose parameters are within the limits.
pub struct PasswordHash {
    algorithm: Algorithm,
    password: Vec<u8>,
    salt: Vec<u8>,
    length: usize,
}

impl PasswordHash {
    /// Reads the parameters from the options, the password from `first` and the salt from `second`.
    ///
    /// # Errors
    /// Invalid parameters, or a limit, which the message names.
    pub fn new(request: &Request<'_>) -> Result<Self, Error> {
        let password = request.first;
        let salt = request.second;
        let longest = password.len().max(salt.len()) as u64;
        check_limit("the size of the password or salt", longest, INPUT_MAX_BYTES)?;
        let (algorithm, length) = match request.options()? {
            Options::Pbkdf2 {
                hash,
                iterations,
                length,
            } => (pbkdf2(hash, iterations, length)?, length),
            Options::Scrypt { n, r, p, length } => (scrypt(n, r, p)?, length),
            Options::Bcrypt { cost } => (bcrypt(cost, salt)?, 24),
        };
        check_limit("the size of the derived key", length, OUTPUT_MAX_BYTES)?;
        Ok(Self {
            algorithm,
            password: password.to_vec(),
            salt: salt.to_vec(),
            length: length as usize,
        })
    }

    /// The bytes that [`Self::compute`] allocates.
    pub fn memory(&self) -> usize {
        match &self.algorithm {
            Algorithm::Scrypt(params) => {
                128 * params.r() as usize * (params.n() as usize + params.p() as usize + 1)
            }
            Algorithm::Pbkdf2(..) | Algorithm::Bcrypt(..) => 0,
        }
    }

    /// Computes the hash, which can take seconds.
    pub fn compute(mut self) -> Vec<u8> {
        let mut output = vec![0; self.length];
        match self.algorithm {
            Algorithm::Pbkdf2(hash, rounds) => {
                let algorithm = hash.pbkdf2();
                ring::pbkdf2::derive(algorithm, rounds, &self.salt, &self.password, &mut output);
            }
            Algorithm::Scrypt(params) => {
                // The only possible error is an empty output buffer, which needs no filling.
                let _ = scrypt::scrypt(&self.password, &self.salt, &params, &mut output);
            }
            Algorithm::Bcrypt(cost, salt) => {
                self.password.push(0);
                self.password.truncate(BCRYPT_KEY_BYTES);
                output = bcrypt::bcrypt(cost, salt, &self.password).to_vec();
            }
        }
        output
    }
}

fn pbkdf2(hash: Hash, iterations: u64, length: u64) -> Result<Algorithm, Error> {
    let blocks = length.div_ceil(hash.bytes() as u64).max(1);
    let parameter = "PBKDF2's iteration count times its blocks of output";
    let work = iterations.saturating_mul(blocks);
    check_limit(parameter, work, PBKDF2_MAX_ROUNDS)?;
    let rounds = u32::try_from(iterations)
        .ok()
        .and_then(NonZeroU32::new)
        .ok_or_else(|| failed("PBKDF2 needs at least one iteration"))?;
    Ok(Algorithm::Pbkdf2(hash, rounds))
}

fn scrypt(n: u64, r: u32, p: u32) -> Result<Algorithm, Error> {
    let blocks = u64::from(r) * u64::from(p);
    let memory = n.saturating_mul(128 * u64::from(r));
    check_limit("scrypt's memory (128 * N * r)", memory, SCRYPT_MAX_BYTES)?;
    check_limit("scrypt's r * p", blocks, SCRYPT_MAX_BLOCKS)?;
    let work = n.saturating_mul(blocks);
    check_limit("scrypt's N * r * p", work, SCRYPT_MAX_WORK)?;
    let log_n = (n > 1 && n.is_power_of_two()).then(|| n.trailing_zeros() as u8);
    let params = log_n.and_then(|log_n| scrypt::Params::new(log_n, r, p).ok());
    let invalid = || failed("scrypt's N must be a power of two above 1, and r and p at least 1");
    params.map(Algorithm::Scrypt).ok_or_else(invalid)
}

fn bcrypt(cost: u32, salt: &[u8]) -> Result<Algorithm, Error> {
    check_limit("bcrypt's cost", cost.into(), BCRYPT_MAX_COST)?;
    match salt.try_into() {
        Ok(salt) if cost >= 4 => Ok(Algorithm::Bcrypt(cost, salt)),
        _ => Err(failed(
            "bcrypt needs a cost of at least 4 and a salt of 16 bytes",
        )),
    }
}
