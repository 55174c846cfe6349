//! The hashes of a group's latest states, for comparing replicas.

use std::collections::VecDeque;

/// The number of hashes retained. Peers request the hash of their current state, so this only has to cover the entries
/// applied during a few round trips.
const HASHES_MAX: usize = 1024;

/// The hashes of a group's latest states, by applied index.
#[derive(Debug, Default)]
pub struct RecentHashes(VecDeque<(u64, u128)>);

impl RecentHashes {
    pub(super) fn push(&mut self, after: u64, hash: u128) {
        // Installing a snapshot can move the applied index back, so drop the hashes from that index on.
        while self.0.back().is_some_and(|(index, _)| *index >= after) {
            self.0.pop_back();
        }
        if self.0.len() == HASHES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((after, hash));
    }

    pub fn last(&self) -> (u64, u128) {
        self.0.back().copied().unwrap_or_default()
    }

    pub fn after(&self, entry: u64) -> Option<u128> {
        let position = self.0.binary_search_by_key(&entry, |(after, _)| *after);
        position.ok().map(|i| self.0[i].1)
    }
}
