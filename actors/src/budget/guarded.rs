//! Bytes that count against a limit for as long as they exist.

use bytes::Bytes;

/// Wraps `bytes` so that a guard, such as a reservation, is held until their last clone or slice is dropped.
pub(crate) fn with_guard(
    bytes: impl AsRef<[u8]> + Send + 'static,
    _guard: impl Send + 'static,
) -> Bytes {
    Bytes::from_owner(Guarded { bytes, _guard })
}

struct Guarded<B, G> {
    bytes: B,
    _guard: G,
}

impl<B: AsRef<[u8]>, G> AsRef<[u8]> for Guarded<B, G> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}
