//! The order of the waiters in a queue. It reads no clock, and every operation takes logarithmic time.
//!
//! Places are always served first in, first out. Only the invocations of one function trade places, so the behaviour
//! of its clients gains it nothing over other functions and namespaces.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use super::patience::Patience;

/// Identifies a waiter, and sorts the waiters of a group by age.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// The address of the function's `Patience`, which its group keeps alive; 0 for waiters without a client.
    group: usize,
    since: Instant,
    id: u64,
}

/// The times that decide when a waiter is served.
#[derive(Clone, Copy)]
pub(super) struct Timing {
    /// When the invocation first had to wait on this node, in any queue.
    pub(super) since: Instant,
    /// When this wait ends with a rejection.
    pub(super) deadline: Instant,
}

/// The waiter that is served next.
pub(super) struct Next<T> {
    pub(super) value: T,
    /// Whether it goes ahead of older invocations of its function.
    pub(super) overtakes: bool,
}

struct Entry<T> {
    place: u64,
    /// From this time on, nobody overtakes it.
    due: Instant,
    value: T,
}

struct Group<T> {
    patience: Option<Arc<Patience>>,
    entries: BTreeMap<Key, Entry<T>>,
}

pub(super) struct Line<T> {
    next_place: u64,
    places: BTreeMap<u64, Key>,
    /// Has no empty groups.
    groups: BTreeMap<usize, Group<T>>,
}

impl<T> Default for Line<T> {
    fn default() -> Self {
        Self {
            next_place: 0,
            places: BTreeMap::new(),
            groups: BTreeMap::new(),
        }
    }
}

impl<T> Line<T> {
    /// Adds a waiter in the last place. Without `patience`, it keeps that place.
    pub(super) fn push(
        &mut self,
        patience: Option<&Arc<Patience>>,
        timing: Timing,
        value: T,
        now: Instant,
    ) -> Key {
        let place = self.next_place;
        self.next_place += 1;
        let key = Key {
            group: patience.map_or(0, |patience| Arc::as_ptr(patience).addr()),
            since: timing.since,
            id: place,
        };
        // The last quarter of the time is left for serving the older waiters.
        let due = now + timing.deadline.saturating_duration_since(now) * 3 / 4;
        let group = self.groups.entry(key.group).or_insert_with(|| Group {
            patience: patience.cloned(),
            entries: BTreeMap::new(),
        });
        group.entries.insert(key, Entry { place, due, value });
        self.places.insert(place, key);
        key
    }

    /// Removes a waiter with its place. Returns `None` if it was already served.
    pub(super) fn remove(&mut self, key: Key) -> Option<T> {
        let group = self.groups.get_mut(&key.group)?;
        let entry = group.entries.remove(&key)?;
        if group.entries.is_empty() {
            self.groups.remove(&key.group);
        }
        self.places.remove(&entry.place);
        Some(entry.value)
    }

    /// Serves the first place: with the oldest waiter of its function, or the newest if the oldest is at risk.
    pub(super) fn pop(&mut self, now: Instant) -> Option<Next<T>> {
        let (&first_place, &first) = self.places.first_key_value()?;
        let group = self.groups.get_mut(&first.group)?;
        let mut chosen = first;
        let mut overtakes = false;
        if let Some(patience) = &group.patience {
            let (&oldest, entry) = group.entries.first_key_value()?;
            let (&newest, _) = group.entries.last_key_value()?;
            let age = now.saturating_duration_since(oldest.since);
            overtakes = oldest != newest && now < entry.due && patience.is_at_risk(age, now);
            chosen = if overtakes { newest } else { oldest };
        }
        if chosen != first {
            let place = std::mem::replace(&mut group.entries.get_mut(&chosen)?.place, first_place);
            group.entries.get_mut(&first)?.place = place;
            self.places.insert(place, first);
        }
        let value = self.remove(chosen)?;
        Some(Next { value, overtakes })
    }
}

#[cfg(test)]
#[path = "line_tests.rs"]
mod tests;
