//! Tracks when functions, secrets, files and API keys were last used, so that owners can find unused ones.

use std::collections::HashMap;

use orama_proto::journal::UsedResource;
use orama_proto::{Namespace, Timestamp};
use parking_lot::Mutex;

/// The maximum number of entries that wait for the journal, which writes them every minute. Further entries are
/// dropped.
const WAITING_MAX: usize = 50_000;

/// The last-use times of the past minute. Recording a use costs a map insert, not a disk write.
#[derive(Default)]
pub(crate) struct LastUses(Mutex<HashMap<(Namespace, UsedResource), Timestamp>>);

impl LastUses {
    pub(crate) fn record(&self, namespace: &Namespace, used: UsedResource) {
        self.record_at(namespace, used, Timestamp::now());
    }

    pub(crate) fn record_at(&self, namespace: &Namespace, used: UsedResource, at: Timestamp) {
        let mut waiting = self.0.lock();
        let is_full = waiting.len() >= WAITING_MAX;
        let key = (namespace.clone(), used);
        match waiting.get_mut(&key) {
            Some(last) => *last = at.max(*last),
            None if is_full => {}
            None => {
                waiting.insert(key, at);
            }
        }
    }

    /// The entries that are not written yet.
    pub(crate) fn waiting(&self) -> Vec<(Namespace, UsedResource, Timestamp)> {
        let waiting = self.0.lock();
        let rows = waiting.iter();
        rows.map(|((namespace, used), at)| (namespace.clone(), used.clone(), *at))
            .collect()
    }

    /// Removes written entries, unless they were updated in the meantime.
    pub(crate) fn written(&self, rows: Vec<(Namespace, UsedResource, Timestamp)>) {
        let mut waiting = self.0.lock();
        for (namespace, used, at) in rows {
            let key = (namespace, used);
            if waiting.get(&key) == Some(&at) {
                waiting.remove(&key);
            }
        }
    }
}
