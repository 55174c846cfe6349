//! Counts the temporary bytes of functions' streaming uploads. These take no upload slot, so without a common count
//! each of them could fill the namespace's remaining quota.

use std::collections::HashMap;

use orama_proto::Namespace;
use parking_lot::Mutex;
use prometheus::IntGauge;

/// The bytes of each namespace's unfinished streams on this node.
pub(super) struct Unfinished {
    totals: Mutex<HashMap<Namespace, u64>>,
    gauge: IntGauge,
}

/// The bytes of one stream. They count until this is dropped.
pub(super) struct Share<'a> {
    unfinished: &'a Unfinished,
    namespace: &'a Namespace,
    bytes: u64,
}

impl Unfinished {
    pub(super) fn new(gauge: IntGauge) -> Self {
        Self {
            totals: Mutex::default(),
            gauge,
        }
    }

    pub(super) fn share<'a>(&'a self, namespace: &'a Namespace) -> Share<'a> {
        Share {
            unfinished: self,
            namespace,
            bytes: 0,
        }
    }
}

impl Share<'_> {
    /// Raises the count to `bytes`. Returns false if the namespace's streams would then exceed `room` together.
    #[must_use]
    pub(super) fn grow_to(&mut self, bytes: u64, room: u64) -> bool {
        let added = bytes.saturating_sub(self.bytes);
        if added == 0 {
            return true;
        }
        let mut totals = self.unfinished.totals.lock();
        let total = totals.get(self.namespace).copied().unwrap_or(0) + added;
        if total > room {
            return false;
        }
        totals.insert(self.namespace.clone(), total);
        self.unfinished.gauge.add(added as i64);
        self.bytes = bytes;
        true
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        let mut totals = self.unfinished.totals.lock();
        if let Some(total) = totals.get_mut(self.namespace) {
            *total -= self.bytes;
            if *total == 0 {
                totals.remove(self.namespace);
            }
        }
        self.unfinished.gauge.sub(self.bytes as i64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_of_a_namespace_share_its_room_until_they_are_dropped() {
        let gauge = IntGauge::new("bytes", "Bytes.").unwrap();
        let unfinished = Unfinished::new(gauge.clone());
        let shop = Namespace::parse("shop").unwrap();
        let blog = Namespace::parse("blog").unwrap();
        let mut first = unfinished.share(&shop);
        let mut second = unfinished.share(&shop);
        let mut other = unfinished.share(&blog);
        assert!(first.grow_to(30, 100));
        assert!(first.grow_to(60, 100));
        assert!(second.grow_to(40, 100));
        assert!(!second.grow_to(41, 100));
        assert!(other.grow_to(100, 100));
        assert_eq!(gauge.get(), 200);

        drop(first);
        assert!(second.grow_to(100, 100));
        drop(second);
        drop(other);
        assert_eq!(gauge.get(), 0);
        assert!(unfinished.totals.lock().is_empty());
    }
}
