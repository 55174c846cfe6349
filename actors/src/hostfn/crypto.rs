//! Hashes and signatures. The JavaScript engine uses `crypto_sign` for randomized signatures, and `web_call` for the
//! rest. Scripts that were deployed before 0.2.13 use all of these functions.

use orama_proto::host_error::HostError;
use orama_proto::limits::MIB;
use orama_web::{Error, crypto};
use wasmtime::Caller;
use zeroize::Zeroizing;

use super::bytes::return_bytes;
use super::last_error::or_fail;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::{Slice, split};

/// The size limit of an argument, which bounds how long a call blocks the guest's thread.
const DATA_MAX_BYTES: usize = 16 * MIB;

pub(crate) const FAMILY: &[Import] = &[
    // The `MD5`, `SHA-1`, `SHA-256`, `SHA-384` or `SHA-512` digest, as `name` selects.
    import!([no_effect, last_error: retired] bytes crypto_digest(name: Slice, data: Slice) = digest),
    // A [signature](#signature-algorithms). `name` is the algorithm.
    import!([no_effect, last_error: js] bytes crypto_sign(name: Slice, key: Slice, data: Slice) = sign),
    // 1 if the signature is valid. `name` is the algorithm.
    import!([no_effect, last_error: retired] crypto_verify(name: Slice, key: Slice, data: Slice, signature: Slice) -> u32 = verify),
    // A new private key for `ES256` or `ES384`. `name` is the algorithm.
    import!([no_effect, last_error: retired] bytes crypto_generate_key(name: Slice) = generate_key),
    // The public key for a 32-byte seed.
    import!([no_effect, last_error: retired] bytes crypto_ed25519_public_key(seed: Slice) = public_key),
];

/// Decodes an algorithm's name. Invalid UTF-8 counts as an unknown algorithm.
fn algorithm(name: &[u8]) -> &str {
    std::str::from_utf8(name).unwrap_or_default()
}

/// Runs `work` on slices of the guest's memory. Returns `None` if the function has failed.
fn compute<const N: usize, T>(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    ranges: [Slice; N],
    work: impl FnOnce([&[u8]; N]) -> Result<T, Error>,
) -> Option<T> {
    let (memory, _) = split(caller);
    let mut arguments = [&[][..]; N];
    let read = arguments
        .iter_mut()
        .zip(ranges)
        .try_for_each(|(argument, slice)| {
            if slice.len as usize > DATA_MAX_BYTES {
                return Err(format!(
                    "{} bytes, the limit is {DATA_MAX_BYTES}",
                    slice.len
                ));
            }
            let bytes = memory.get(slice);
            *argument = bytes.map_err(|_| "an argument is not within the function's memory")?;
            Ok(())
        });
    let computed = read.and_then(|()| work(arguments).map_err(|error| error.message));
    or_fail(caller, function, computed.map_err(HostError::invalid))
}

async fn return_output(mut caller: Caller<'_, Guest>, bytes: Option<Vec<u8>>) -> HostResult {
    return_bytes(&mut caller, &Zeroizing::new(bytes.unwrap_or_default())).await
}

async fn digest(mut caller: Caller<'_, Guest>, name: Slice, data: Slice) -> HostResult {
    let ranges = [name, data];
    let output = compute(&mut caller, "crypto_digest", ranges, |[name, data]| {
        crypto::digest(algorithm(name), data)
    });
    return_output(caller, output).await
}

async fn sign(mut caller: Caller<'_, Guest>, name: Slice, key: Slice, data: Slice) -> HostResult {
    let ranges = [name, key, data];
    let output = compute(&mut caller, "crypto_sign", ranges, |[name, key, data]| {
        crypto::sign(algorithm(name), key, data)
    });
    return_output(caller, output).await
}

fn verify(
    caller: &mut Caller<'_, Guest>,
    name: Slice,
    key: Slice,
    data: Slice,
    signature: Slice,
) -> u32 {
    let verified = compute(
        caller,
        "crypto_verify",
        [name, key, data, signature],
        |[name, key, data, signature]| crypto::verify(algorithm(name), key, data, signature),
    );
    u32::from(verified == Some(true))
}

async fn generate_key(mut caller: Caller<'_, Guest>, name: Slice) -> HostResult {
    let output = compute(&mut caller, "crypto_generate_key", [name], |[name]| {
        crypto::generate_key(algorithm(name))
    });
    return_output(caller, output).await
}

async fn public_key(mut caller: Caller<'_, Guest>, seed: Slice) -> HostResult {
    let function = "crypto_ed25519_public_key";
    let ranges = [seed];
    let output = compute(&mut caller, function, ranges, |[seed]| {
        crypto::ed25519_public_key(seed)
    });
    return_output(caller, output).await
}
