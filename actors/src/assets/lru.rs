//! A cache with a limit in bytes, which loads each value once however many requests wait for it.

use std::hash::Hash;

use hashlink::LruCache;
use orama_proto::ApiError;
use parking_lot::Mutex;
use prometheus::IntGauge;

use crate::keyed_semaphore::KeyedSemaphore;

pub(super) struct Lru<K, V> {
    entries: Mutex<Entries<K, V>>,
    loading: KeyedSemaphore<K>,
    /// A single value may exceed it.
    max_bytes: usize,
    gauge: IntGauge,
}

struct Entries<K, V> {
    values: LruCache<K, (V, usize)>,
    bytes: usize,
}

impl<K: Hash + Eq + Clone, V: Clone> Lru<K, V> {
    pub(super) fn new(max_bytes: usize, gauge: IntGauge) -> Self {
        Self {
            entries: Mutex::new(Entries {
                values: LruCache::new_unbounded(),
                bytes: 0,
            }),
            loading: KeyedSemaphore::new(1),
            max_bytes,
            gauge,
        }
    }

    /// `load` returns the value with its size.
    pub(super) async fn get_or_load(
        &self,
        key: K,
        load: impl Future<Output = Result<(V, usize), ApiError>>,
    ) -> Result<V, ApiError> {
        if let Some(value) = self.get(&key) {
            return Ok(value);
        }
        let lock = self.loading.for_key(&key);
        let _permit = lock.acquire().await;
        // A concurrent request may have loaded it in the meantime.
        if let Some(value) = self.get(&key) {
            return Ok(value);
        }
        let (value, bytes) = Box::pin(load).await?;
        let mut entries = self.entries.lock();
        self.evict(&mut entries, bytes);
        entries.values.insert(key, (value.clone(), bytes));
        entries.bytes += bytes;
        self.gauge.add((bytes as u64).cast_signed());
        Ok(value)
    }

    fn get(&self, key: &K) -> Option<V> {
        Some(self.entries.lock().values.get(key)?.0.clone())
    }

    pub(super) fn make_room(&self, bytes: usize) {
        self.evict(&mut self.entries.lock(), bytes);
    }

    fn evict(&self, entries: &mut Entries<K, V>, needed: usize) {
        while entries.bytes.saturating_add(needed) > self.max_bytes
            && let Some((_, (_, bytes))) = entries.values.remove_lru()
        {
            entries.bytes -= bytes;
            self.gauge.sub((bytes as u64).cast_signed());
        }
    }
}
