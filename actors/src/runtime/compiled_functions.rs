//! Caches the machine code of individual functions between compilations.
//!
//! A snapshot has the same functions as its module, but different data. This cache makes it compile five times as fast.
//! The key is a hash of everything that a function's code depends on, so changed functions are recompiled.

use std::borrow::Cow;
use std::collections::HashMap;

use orama_proto::limits::KIB;
use orama_proto::record;
use parking_lot::Mutex;
use serde_bytes::ByteBuf;
use wasmtime::CacheStore;

/// The minimum module size for caching functions. Smaller modules are faster to recompile.
pub(super) const WORTH_KEEPING_BYTES: usize = 128 * KIB;
const VERSION: u8 = 1;

#[derive(Debug, Default)]
pub(super) struct CompiledFunctions(Mutex<HashMap<ByteBuf, ByteBuf>>);

impl CompiledFunctions {
    /// Decodes the output of [`Self::encode`]. Empty or invalid bytes give an empty cache.
    pub(super) fn decode(bytes: &[u8]) -> Self {
        Self(Mutex::new(
            record::decode(VERSION, bytes).unwrap_or_default(),
        ))
    }

    /// Returns no bytes if the cache is too large to be decoded.
    pub(super) fn encode(&self) -> Vec<u8> {
        let bytes = record::encode(VERSION, &*self.0.lock()).ok();
        let readable = bytes.filter(|bytes| bytes.len() <= record::DECODE_LIMIT);
        readable.unwrap_or_default()
    }
}

impl CacheStore for CompiledFunctions {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        let code = self.0.lock().get(&ByteBuf::from(key))?.to_vec();
        Some(Cow::Owned(code))
    }

    fn insert(&self, key: &[u8], code: Vec<u8>) -> bool {
        self.0.lock().insert(ByteBuf::from(key), code.into());
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::runtime::engine;

    const FUNCTIONS: usize = 20;

    /// Compiles a module with an encoded cache. Returns its machine code and the updated cache.
    fn compile(cache: &[u8], data: &str) -> (Vec<u8>, Arc<CompiledFunctions>) {
        let function = |at| format!("(func (result i32) (i32.load (i32.const {at})))");
        let functions: String = (0..FUNCTIONS).map(function).collect();
        let wat = format!(r#"(module (memory 1) (data (i32.const 0) "{data}") {functions})"#);
        let functions = Arc::new(CompiledFunctions::decode(cache));
        let engine = engine::compiling(Some(functions.clone()), engine::Tuning::FastCode).unwrap();
        let code = engine.precompile_module(&wat::parse_str(wat).unwrap());
        (code.unwrap(), functions)
    }

    #[test]
    fn module_with_different_data_reuses_compiled_functions() {
        let (_, first) = compile(&[], "one");
        let (code, second) = compile(&first.encode(), "two");
        let first = first.0.lock();
        let second = second.0.lock();
        assert!(first.len() >= FUNCTIONS && first.keys().all(|key| second.contains_key(key)));
        // Functions that the engine adds to a module may be new.
        assert!(second.len() - first.len() < FUNCTIONS / 4);
        assert!(code == compile(b"damaged", "two").0);
    }
}
