//! A cache with a limit in bytes, which loads each value once however many requests wait for it.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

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
    values: LruCache<K, (Arc<V>, usize)>,
    bytes: usize,
    /// Evicted values that were still in use. Without them, each slow download could hold a copy of its own.
    in_use: HashMap<K, Weak<V>>,
}

impl<K: Hash + Eq + Clone, V> Lru<K, V> {
    pub(super) fn new(max_bytes: usize, gauge: IntGauge) -> Self {
        Self {
            entries: Mutex::new(Entries {
                values: LruCache::new_unbounded(),
                bytes: 0,
                in_use: HashMap::new(),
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
    ) -> Result<Arc<V>, ApiError> {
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
        let value = Arc::new(value);
        let mut entries = self.entries.lock();
        self.evict(&mut entries, bytes);
        entries.values.insert(key, (Arc::clone(&value), bytes));
        entries.bytes += bytes;
        self.gauge.add((bytes as u64).cast_signed());
        Ok(value)
    }

    fn get(&self, key: &K) -> Option<Arc<V>> {
        let mut entries = self.entries.lock();
        if let Some((value, _)) = entries.values.get(key) {
            return Some(Arc::clone(value));
        }
        entries.in_use.get(key)?.upgrade()
    }

    pub(super) fn make_room(&self, bytes: usize) {
        self.evict(&mut self.entries.lock(), bytes);
    }

    fn evict(&self, entries: &mut Entries<K, V>, needed: usize) {
        while entries.bytes.saturating_add(needed) > self.max_bytes
            && let Some((key, (value, bytes))) = entries.values.remove_lru()
        {
            if Arc::strong_count(&value) > 1 {
                entries.in_use.retain(|_, other| other.strong_count() > 0);
                entries.in_use.insert(key, Arc::downgrade(&value));
            }
            entries.bytes -= bytes;
            self.gauge.sub((bytes as u64).cast_signed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_evicted_value_is_shared_for_as_long_as_it_is_used() {
        let cache = Lru::new(10, IntGauge::new("bytes", "Bytes.").unwrap());
        let get = async |key, value| {
            cache
                .get_or_load(key, async { Ok((value, 10)) })
                .await
                .unwrap()
        };
        let held = get("a", 1).await;
        get("b", 2).await;
        assert_eq!(*get("a", 3).await, 1);
        drop(held);
        assert_eq!(*get("a", 4).await, 4);
    }
}
