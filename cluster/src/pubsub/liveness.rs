//! Decides when subscribers are told that messages may be missing, because another node was lost or this one was away.

use std::time::Instant;

use super::follow::UNREACHABLE_TIMEOUT;
use crate::meta::MetaStore;

/// Notices the end of this node's pause or isolation. A node that has published and left meanwhile cannot be asked.
#[derive(Default)]
pub(super) struct Absence {
    resyncs: u64,
    last_seen: Option<Instant>,
}

impl Absence {
    /// Returns when an absence has ended, once.
    pub(super) fn ended(&mut self, meta: &MetaStore) -> Option<Instant> {
        let resyncs = meta.resync().requests();
        if resyncs == self.resyncs && !meta.resync().is_pending() && !meta.is_cut_off() {
            return self.last_seen.take();
        }
        self.resyncs = resyncs;
        self.last_seen = Some(Instant::now());
        None
    }
}

/// What is known about another node's process. An epoch is one run of it.
#[derive(Default)]
pub(super) struct Liveness {
    unlinked_since: Option<Instant>,
    /// The epoch that has ended in an orderly way.
    stopped_epoch: Option<u64>,
    /// Whether subscribers were notified since the node's last response.
    is_reported: bool,
}

impl Liveness {
    pub(super) fn stopped(&mut self, epoch: u64) {
        self.stopped_epoch = Some(epoch);
    }

    pub(super) fn responded(&mut self) {
        self.is_reported = false;
    }

    /// Returns whether the link is new, so that the node may have restarted.
    pub(super) fn linked(&mut self) -> bool {
        self.unlinked_since.take().is_some()
    }

    /// Returns whether to notify subscribers now.
    pub(super) fn unlinked(&mut self, epoch: u64, now: Instant, is_in_cluster: bool) -> bool {
        // A node that has left the cluster cannot announce its stop.
        if self.unlinked_since.is_none() && !is_in_cluster {
            self.stopped(epoch);
        }
        let since = *self.unlinked_since.get_or_insert(now);
        now - since >= UNREACHABLE_TIMEOUT && self.ended(epoch)
    }

    /// Returns whether to notify subscribers that this epoch is over.
    pub(super) fn ended(&mut self, epoch: u64) -> bool {
        self.stopped_epoch != Some(epoch) && !std::mem::replace(&mut self.is_reported, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unannounced_end_is_reported_and_only_once() {
        let now = Instant::now();
        let later = now + UNREACHABLE_TIMEOUT;
        let mut node = Liveness::default();
        assert!(!node.unlinked(1, now, true));
        assert!(node.unlinked(1, later, true));
        assert!(!node.unlinked(1, later, true));
        assert!(node.linked());
        assert!(!node.ended(1));
        node.responded();
        // A restart before the timeout.
        assert!(node.ended(2));
        node.responded();
        node.stopped(3);
        assert!(!node.unlinked(3, now, true));
        assert!(!node.unlinked(3, later, true));
        assert!(!node.ended(3));

        let mut removed = Liveness::default();
        assert!(!removed.unlinked(1, now, false));
        assert!(!removed.unlinked(1, later, false));
    }
}
