//! Hashes and signatures. The JavaScript engine uses `crypto_sign` for random signatures, and `web_call` for the rest.
//! Scripts that were deployed before 0.2.13 use all of these functions.

use orama_proto::limits::MIB;
use orama_web::{Error, crypto};
use wasmtime::Caller;
use zeroize::Zeroizing;

use super::bytes::{give, warn};
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::split;

type HostResult = Result<u64, wasmtime::Error>;

/// Most bytes of one argument. The guest's thread does nothing else meanwhile.
const DATA_MAX_BYTES: usize = 16 * MIB;

pub(crate) const FAMILY: &[Import] = &[
    import!(bytes crypto_digest(name: u32, name_len: u32, data: u32, data_len: u32) = digest_of),
    import!(bytes crypto_sign(name: u32, name_len: u32, key: u32, key_len: u32, data: u32, data_len: u32) = signature_of),
    import!(crypto_verify(name: u32, name_len: u32, key: u32, key_len: u32, data: u32, data_len: u32, signature: u32, signature_len: u32) -> u32 = is_signed),
    import!(bytes crypto_generate_key(name: u32, name_len: u32) = new_key),
    import!(bytes crypto_ed25519_public_key(seed: u32, seed_len: u32) = public_key_of),
];

/// An algorithm's name. One that is not UTF-8 is unknown.
fn algorithm(name: &[u8]) -> &str {
    std::str::from_utf8(name).unwrap_or_default()
}

/// Computes something from ranges of the guest's memory. A failure is a line in its log.
fn compute<const N: usize, T>(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    ranges: [(u32, u32); N],
    work: impl FnOnce([&[u8]; N]) -> Result<T, Error>,
) -> Option<T> {
    let (memory, _) = split(caller);
    let mut arguments = [&[][..]; N];
    let read = arguments
        .iter_mut()
        .zip(ranges)
        .try_for_each(|(to, (ptr, len))| {
            if len as usize > DATA_MAX_BYTES {
                return Err(format!("{len} bytes, the limit is {DATA_MAX_BYTES}"));
            }
            let bytes = memory.read(ptr, len);
            *to = bytes.map_err(|_| "an argument is not within the function's memory")?;
            Ok(())
        });
    let computed = read.and_then(|()| work(arguments).map_err(|error| error.message));
    computed
        .inspect_err(|problem| warn(caller, &format!("{function}: {problem}")))
        .ok()
}

async fn answer(mut caller: Caller<'_, Guest>, bytes: Option<Vec<u8>>) -> HostResult {
    give(&mut caller, &Zeroizing::new(bytes.unwrap_or_default())).await
}

async fn digest_of(
    mut caller: Caller<'_, Guest>,
    name: u32,
    name_len: u32,
    data: u32,
    data_len: u32,
) -> HostResult {
    let ranges = [(name, name_len), (data, data_len)];
    let made = compute(&mut caller, "crypto_digest", ranges, |[name, data]| {
        crypto::digest(algorithm(name), data)
    });
    answer(caller, made).await
}

async fn signature_of(
    mut caller: Caller<'_, Guest>,
    name: u32,
    name_len: u32,
    key: u32,
    key_len: u32,
    data: u32,
    data_len: u32,
) -> HostResult {
    let ranges = [(name, name_len), (key, key_len), (data, data_len)];
    let made = compute(&mut caller, "crypto_sign", ranges, |[name, key, data]| {
        crypto::sign(algorithm(name), key, data)
    });
    answer(caller, made).await
}

#[allow(clippy::too_many_arguments, reason = "four strings of the guest")]
fn is_signed(
    caller: &mut Caller<'_, Guest>,
    name: u32,
    name_len: u32,
    key: u32,
    key_len: u32,
    data: u32,
    data_len: u32,
    signature: u32,
    signature_len: u32,
) -> u32 {
    let ranges = [
        (name, name_len),
        (key, key_len),
        (data, data_len),
        (signature, signature_len),
    ];
    let verified = compute(
        caller,
        "crypto_verify",
        ranges,
        |[name, key, data, signature]| crypto::verify(algorithm(name), key, data, signature),
    );
    u32::from(verified == Some(true))
}

async fn new_key(mut caller: Caller<'_, Guest>, name: u32, name_len: u32) -> HostResult {
    let ranges = [(name, name_len)];
    let made = compute(&mut caller, "crypto_generate_key", ranges, |[name]| {
        crypto::generate_key(algorithm(name))
    });
    answer(caller, made).await
}

async fn public_key_of(mut caller: Caller<'_, Guest>, seed: u32, seed_len: u32) -> HostResult {
    let (function, ranges) = ("crypto_ed25519_public_key", [(seed, seed_len)]);
    let made = compute(&mut caller, function, ranges, |[seed]| {
        crypto::ed25519_public_key(seed)
    });
    answer(caller, made).await
}
