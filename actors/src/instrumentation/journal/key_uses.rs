//! When each API key was last used, on any node.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use orama_cluster::Cluster;
use orama_proto::journal::UsedResource;
use orama_proto::{KeyLimits, Namespace, Timestamp};

use super::{Gather, Journal};

/// The number of keys that [`RecentKeys`] can remember. Keys that share a slot are only recorded more often.
const SLOTS: usize = 4_096;

/// Records and lists the last uses of API keys.
pub struct KeyUses {
    cluster: Cluster,
    journal: Journal,
    gather: Arc<Gather>,
    recent: RecentKeys,
}

/// The result of [`KeyUses::list`].
#[derive(Default)]
pub struct LastKeyUses {
    /// The times, by namespace and key id.
    pub times: HashMap<(Namespace, String), Timestamp>,
    /// Whether the uses on some member are missing.
    pub is_incomplete: bool,
}

impl KeyUses {
    pub(crate) fn new(cluster: Cluster, journal: Journal, gather: Arc<Gather>) -> Self {
        Self {
            cluster,
            journal,
            gather,
            recent: RecentKeys::new(),
        }
    }

    /// Records that a request used a key. Only the key's first use in each minute takes a lock or allocates.
    pub fn record(&self, namespace: &Namespace, key_id: &str) {
        let now = Timestamp::now();
        if self.recent.insert(namespace, key_id, now) {
            let key = UsedResource::ApiKey(key_id.to_owned());
            self.journal.note_uses(vec![(namespace.clone(), key, now)]);
        }
    }

    /// The last uses of the keys of one namespace, or of all. It never fails, because keys must be listed even when a
    /// journal cannot be read.
    pub async fn list(&self, namespace: Option<&Namespace>) -> LastKeyUses {
        let mut result = LastKeyUses::default();
        match self.gather.key_uses(&self.cluster, namespace).await {
            Ok((uses, silent)) => {
                result.is_incomplete = !silent.is_empty();
                for used in uses {
                    let key = (used.namespace, used.key_id);
                    let last = result.times.entry(key).or_default();
                    *last = used.at.max(*last);
                }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to read the last uses of API keys");
                result.is_incomplete = true;
            }
        }
        result
    }
}

/// A lock-free set of the keys that were used in the current minute. It may forget a key.
struct RecentKeys(Box<[AtomicU64]>);

impl RecentKeys {
    fn new() -> Self {
        Self((0..SLOTS).map(|_| AtomicU64::new(0)).collect())
    }

    /// Returns whether the key was not in the set.
    fn insert(&self, namespace: &Namespace, key_id: &str, now: Timestamp) -> bool {
        // FNV-1a is enough, because key ids are random.
        let unique = KeyLimits::unique_part(key_id);
        let bytes = namespace.as_str().bytes().chain(unique.bytes());
        let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        let slot = &self.0[hash as usize % SLOTS];
        let stamp = hash.wrapping_add(now.secs() / 60);
        let is_new = slot.load(Ordering::Relaxed) != stamp;
        if is_new {
            slot.store(stamp, Ordering::Relaxed);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_recorded_once_a_minute() {
        let recent = RecentKeys::new();
        let shop = Namespace::parse("shop").unwrap();
        let at = |seconds: u64| Timestamp(seconds * 1_000_000);
        // More keys than slots: a key that shares a slot must still be recorded.
        for n in 0..2 * SLOTS {
            let id = format!("key_{n:012x}-read");
            assert!(recent.insert(&shop, &id, at(60)));
            assert!(!recent.insert(&shop, &id, at(119)));
            assert!(recent.insert(&shop, &id, at(120)));
        }
    }
}
