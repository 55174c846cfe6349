//! Random bytes for keys and nonces.

/// Returns bytes from the operating system's generator.
///
/// The generator fails only during boot, before the machine has entropy. There is no fallback, so this retries until it
/// succeeds.
pub(crate) fn bytes<const N: usize>() -> [u8; N] {
    let mut out = [0; N];
    while getrandom::fill(&mut out).is_err() {
        std::thread::yield_now();
    }
    out
}

pub(crate) fn number() -> u64 {
    u64::from_le_bytes(bytes())
}
