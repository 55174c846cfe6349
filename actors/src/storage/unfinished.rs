//! Counts the temporary bytes of functions' streaming uploads. These take no upload slot, so without a common count
//! each of them could fill the namespace's remaining quota.

use std::collections::HashMap;

use orama_proto::Namespace;
use parking_lot::Mutex;
use prometheus::IntGauge;

/// The bytes of each namespace's unfinished streams on this node.
pub(super) struct Unfinished {
    totals: Mutex<HashMap<Namespace, Count>>,
    gauge: IntGauge,
}

#[derive(Clone, Copy, Default)]
struct Count {
    /// Bytes on disk.
    written: u64,
    /// The part of them that exceeds the objects that they replace.
    growth: u64,
}

/// A namespace's quota when a stream began.
#[derive(Clone, Copy)]
pub(super) struct Room {
    pub(super) quota: u64,
    pub(super) used: u64,
    /// Bytes that the stream frees when it is stored.
    pub(super) replaced: u64,
}

impl Room {
    /// The bytes that a write may have if it is the only one.
    pub(super) fn for_one_write(self) -> u64 {
        let others = self.used.saturating_sub(self.replaced);
        self.quota.saturating_sub(others)
    }
}

/// The bytes of one stream. They count until this is dropped.
pub(super) struct Share<'a> {
    unfinished: &'a Unfinished,
    namespace: &'a Namespace,
    count: Count,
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
            count: Count::default(),
        }
    }
}

impl Share<'_> {
    /// Raises the count to `bytes`. Returns false if the namespace's streams would then add more than its remaining
    /// quota, or take more disk space than its whole quota.
    #[must_use]
    pub(super) fn grow_to(&mut self, bytes: u64, room: Room) -> bool {
        let added = bytes.saturating_sub(self.count.written);
        if added == 0 {
            return true;
        }
        let growth = bytes.saturating_sub(room.replaced);
        let mut totals = self.unfinished.totals.lock();
        let mut total = totals.get(self.namespace).copied().unwrap_or_default();
        total.written += added;
        total.growth = total.growth - self.count.growth + growth;
        let remaining = room.quota.saturating_sub(room.used);
        if total.written > room.quota || (growth > 0 && total.growth > remaining) {
            return false;
        }
        totals.insert(self.namespace.clone(), total);
        self.unfinished.gauge.add(added as i64);
        self.count = Count {
            written: bytes,
            growth,
        };
        true
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        let mut totals = self.unfinished.totals.lock();
        if let Some(total) = totals.get_mut(self.namespace) {
            total.written -= self.count.written;
            total.growth -= self.count.growth;
            if total.written == 0 {
                totals.remove(self.namespace);
            }
        }
        self.unfinished.gauge.sub(self.count.written as i64);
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
        let room = Room {
            quota: 500,
            used: 400,
            replaced: 0,
        };
        assert!(first.grow_to(30, room));
        assert!(first.grow_to(60, room));
        assert!(second.grow_to(40, room));
        assert!(!second.grow_to(41, room));
        assert!(other.grow_to(100, room));
        assert_eq!(gauge.get(), 200);

        drop(first);
        assert!(second.grow_to(100, room));
        drop(second);
        drop(other);
        assert_eq!(gauge.get(), 0);
        assert!(unfinished.totals.lock().is_empty());
    }

    #[test]
    fn overwrites_count_their_growth_and_together_stay_within_the_quota() {
        let unfinished = Unfinished::new(IntGauge::new("bytes", "Bytes.").unwrap());
        let shop = Namespace::parse("shop").unwrap();
        let new = Room {
            quota: 100,
            used: 90,
            replaced: 0,
        };
        let overwrite = Room {
            replaced: 45,
            ..new
        };
        let mut first = unfinished.share(&shop);
        let mut second = unfinished.share(&shop);
        let mut small = unfinished.share(&shop);
        assert!(first.grow_to(49, overwrite));
        assert!(small.grow_to(6, new));
        assert!(!small.grow_to(7, new));
        assert!(second.grow_to(45, overwrite));
        assert!(!unfinished.share(&shop).grow_to(1, overwrite));

        drop(first);
        assert!(small.grow_to(10, new));
    }
}
