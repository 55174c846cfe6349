//! The entries of a replica, indexed by key, by expiry time and by last use.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};

use orama_proto::{ClientId, NodeId, Timestamp};

use serde::{Deserialize, Serialize};

use super::change::{DisconnectedClients, Effect};
use super::key::{LiveKey, LiveMap, RESPONSES};
use super::value::LiveValue;

/// The overhead of an entry beyond its key and value: its index entries and the allocator's bookkeeping.
const ENTRY_OVERHEAD_BYTES: u64 = 256;
/// When the total exceeds its limit, an extra 1/64 of the limit is evicted at once.
const FREED_SHIFT: u32 = 6;

/// How much memory there is for the live state of one group.
#[derive(Debug, Clone, Copy)]
pub(super) struct MemoryBudget {
    /// Bytes for all namespaces together.
    pub(super) total: u64,
    /// Bytes for one namespace.
    pub(super) per_namespace: u64,
}

pub(super) struct Entry {
    pub(super) value: LiveValue,
    pub(super) expires_at: Option<Timestamp>,
    /// The client that owns the entry, if one does.
    pub(super) client: Option<ClientId>,
    /// The entry's position in the LRU index. It is updated lazily, during eviction.
    lru_position: u64,
    /// The value of the use counter when the entry was last used.
    last_used: AtomicU64,
}

impl Entry {
    pub(super) fn has_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|expires_at| expires_at <= now)
    }
}

/// An entry in the listing of a map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedEntry {
    /// Its name within the map.
    pub name: String,
    pub value: LiveValue,
    /// When the entry expires, by the leader's clock.
    pub expires_at: Option<Timestamp>,
    /// The client that owns the entry, if one does.
    pub client: Option<ClientId>,
}

/// The memory use and the LRU index of one namespace.
#[derive(Default)]
struct NamespaceUsage {
    entries: usize,
    bytes: u64,
    /// Bytes of entries that clients own.
    owned: u64,
    /// The evictable entries, by their lazily updated LRU position.
    lru: BTreeMap<u64, LiveKey>,
}

#[derive(Default)]
pub(super) struct Contents {
    entries: BTreeMap<LiveKey, Entry>,
    by_expiry: BTreeSet<(Timestamp, LiveKey)>,
    owned: BTreeSet<(ClientId, LiveKey)>,
    namespaces: HashMap<Box<str>, NamespaceUsage>,
    /// Namespaces that have grown since their size was last checked.
    grown: HashSet<Box<str>>,
    bytes: u64,
    /// Bytes of entries that clients own.
    owned_bytes: u64,
    pub(super) response_bytes: u64,
    uses: AtomicU64,
}

fn size(key: &LiveKey, value: &LiveValue) -> u64 {
    (key.text().len() + value.len()) as u64 + ENTRY_OVERHEAD_BYTES
}

impl Contents {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns an entry unless it has expired, and marks it as used.
    pub(super) fn get(&self, key: &LiveKey, now: Timestamp) -> Option<&Entry> {
        let entry = self.entries.get(key)?;
        if entry.has_expired(now) {
            return None;
        }
        let tick = self.uses.fetch_add(1, Ordering::Relaxed);
        entry.last_used.store(tick, Ordering::Relaxed);
        Some(entry)
    }

    pub(super) fn apply(&mut self, effect: Effect) {
        match effect {
            Effect::Put {
                key,
                value,
                expires_at,
            } => self.put(key, value, expires_at, None),
            Effect::Own {
                key,
                value,
                expires_at,
                client,
                ..
            } => self.put(key, value, expires_at, Some(client)),
            Effect::Remove(key) | Effect::Disown { key, .. } => self.remove(&key),
            Effect::RemoveAll(prefix) => {
                for key in Vec::from_iter(self.keys_with(&prefix).cloned()) {
                    self.remove(&key);
                }
            }
        }
    }

    fn put(
        &mut self,
        key: LiveKey,
        value: LiveValue,
        expires_at: Option<Timestamp>,
        client: Option<ClientId>,
    ) {
        self.remove(&key);
        let tick = *self.uses.get_mut();
        *self.uses.get_mut() += 1;
        let bytes = size(&key, &value);
        if !self.namespaces.contains_key(key.namespace_prefix()) {
            self.namespaces
                .insert(key.namespace_prefix().into(), NamespaceUsage::default());
        }
        if let Some(usage) = self.namespaces.get_mut(key.namespace_prefix()) {
            usage.entries += 1;
            usage.bytes += bytes;
            match client {
                Some(_) => {
                    usage.owned += bytes;
                    self.owned_bytes += bytes;
                }
                None => {
                    usage.lru.insert(tick, key.clone());
                }
            }
        }
        if !self.grown.contains(key.namespace_prefix()) {
            self.grown.insert(key.namespace_prefix().into());
        }
        self.bytes += bytes;
        self.response_bytes += if key.is_response() { bytes } else { 0 };
        if let Some(expires_at) = expires_at {
            self.by_expiry.insert((expires_at, key.clone()));
        }
        if let Some(client) = client {
            self.owned.insert((client, key.clone()));
        }
        let entry = Entry {
            value,
            expires_at,
            client,
            lru_position: tick,
            last_used: AtomicU64::new(tick),
        };
        self.entries.insert(key, entry);
    }

    fn remove(&mut self, key: &LiveKey) {
        let Some((key, entry)) = self.entries.remove_entry(key) else {
            return;
        };
        let bytes = size(&key, &entry.value);
        self.bytes -= bytes;
        self.response_bytes -= if key.is_response() { bytes } else { 0 };
        if let Some(expires_at) = entry.expires_at {
            self.by_expiry.remove(&(expires_at, key.clone()));
        }
        if let Some(client) = entry.client {
            self.owned.remove(&(client, key.clone()));
        }
        if let Some(usage) = self.namespaces.get_mut(key.namespace_prefix()) {
            usage.entries -= 1;
            usage.bytes -= bytes;
            match entry.client {
                Some(_) => {
                    usage.owned -= bytes;
                    self.owned_bytes -= bytes;
                }
                None => {
                    usage.lru.remove(&entry.lru_position);
                }
            }
            if usage.entries == 0 {
                self.namespaces.remove(key.namespace_prefix());
            }
        }
    }

    /// Whether a namespace's clients may own more entries. Their entries are never evicted, so they must leave some
    /// memory for caches.
    pub(super) fn has_budget_for_clients(&self, prefix: &str, budget: MemoryBudget) -> bool {
        let owned = self.namespaces.get(prefix).map_or(0, |usage| usage.owned);
        owned < budget.per_namespace && self.owned_bytes < budget.total / 4 * 3
    }

    /// The client that owns an entry, even if the entry has expired.
    pub(super) fn client_of(&self, key: &LiveKey) -> Option<ClientId> {
        self.entries.get(key)?.client
    }

    /// Up to `max` entries of disconnected clients.
    pub(super) fn owned(&self, disconnected: &DisconnectedClients, max: usize) -> Vec<LiveKey> {
        let (first, last) = disconnected.span();
        let owned = self
            .owned
            .range((first, LiveKey::from_text(""))..)
            .take_while(|(client, _)| *client <= last)
            .filter(|(client, _)| disconnected.contains(client));
        owned.take(max).map(|(_, key)| key.clone()).collect()
    }

    /// Nodes whose clients own entries.
    pub(super) fn nodes_of_clients(&self) -> Vec<NodeId> {
        let mut nodes = Vec::new();
        let mut next = self.owned.first();
        while let Some((client, _)) = next {
            nodes.push(client.node);
            let (_, last) = DisconnectedClients::Node(client.node).span();
            let after = self.owned.range((last, LiveKey::from_text(""))..);
            next = after.into_iter().find(|(other, _)| *other > last);
        }
        nodes
    }

    pub(super) fn owned_len(&self) -> usize {
        self.owned.len()
    }

    /// Up to `max` entries that have expired.
    pub(super) fn expired(&self, now: Timestamp, max: usize) -> Vec<LiveKey> {
        let entries = self.by_expiry.iter();
        let expired = entries.take_while(|(expires_at, _)| *expires_at <= now);
        expired.take(max).map(|(_, key)| key.clone()).collect()
    }

    /// Chooses up to `max` entries to evict, least recently used first. They come from namespaces over their limit, and
    /// from the largest namespace if the total is over its limit.
    pub(super) fn evictions(&mut self, budget: MemoryBudget, max: usize) -> Vec<LiveKey> {
        let other_bytes = self.bytes - self.response_bytes;
        let unused = budget.total.saturating_sub(other_bytes);
        let for_responses = MemoryBudget {
            total: unused.clamp(budget.total / 16, budget.total / 2),
            per_namespace: budget.per_namespace / 2,
        };
        let mut evictions = self.choose_pool_evictions(false, other_bytes, budget);
        evictions.extend(self.choose_pool_evictions(true, self.response_bytes, for_responses));
        if evictions.len() > max {
            evictions.truncate(max);
            self.grown.extend(self.namespaces.keys().cloned());
        }
        evictions
    }

    /// Chooses the keys to evict so that one pool fits its `budget`, first per namespace and then in total. There are
    /// two pools: cached responses, and all other entries. `pool_bytes` is the pool's current size.
    fn choose_pool_evictions(
        &mut self,
        is_response_pool: bool,
        pool_bytes: u64,
        budget: MemoryBudget,
    ) -> Vec<LiveKey> {
        let is_in_pool = |prefix: &str| prefix.ends_with(RESPONSES) == is_response_pool;
        let mut evictions = Vec::new();
        let mut freed = HashMap::new();
        for prefix in Vec::from_iter(self.grown.extract_if(|prefix| is_in_pool(prefix))) {
            let used = self.namespaces.get(&prefix).map_or(0, |usage| usage.bytes);
            if used > budget.per_namespace {
                let excess = used - budget.per_namespace;
                let bytes = self.least_recently_used(&prefix, 0, excess, &mut evictions);
                freed.insert(prefix, bytes);
            }
        }
        let used = pool_bytes - freed.values().sum::<u64>();
        if used > budget.total {
            let freed_in = |prefix: &str| freed.get(prefix).copied().unwrap_or(0);
            let largest = self
                .namespaces
                .iter()
                .filter(|(prefix, _)| is_in_pool(prefix))
                .max_by_key(|(prefix, usage)| usage.bytes - usage.owned - freed_in(prefix));
            if let Some(name) = largest.map(|(name, _)| name.clone()) {
                let to_free = used - budget.total + (budget.total >> FREED_SHIFT);
                self.least_recently_used(&name, freed_in(&name), to_free, &mut evictions);
                // The next call checks again, because another namespace may be the largest by then.
                self.grown.insert(name);
            }
        }
        evictions
    }

    /// Chooses a namespace's least recently used entries until their size reaches `bytes`. It passes over the first
    /// `skip` bytes, which an earlier call has chosen.
    fn least_recently_used(
        &mut self,
        prefix: &str,
        mut skip: u64,
        bytes: u64,
        chosen: &mut Vec<LiveKey>,
    ) -> u64 {
        let Some(usage) = self.namespaces.get_mut(prefix) else {
            return 0;
        };
        let mut chosen_bytes = 0;
        let mut from = 0;
        while chosen_bytes < bytes
            && let Some((&lru_position, key)) = usage.lru.range(from..).next()
            && let Some(entry) = self.entries.get_mut(key)
        {
            let last_used = *entry.last_used.get_mut();
            if last_used > lru_position {
                // The entry was used since it was indexed, so move it to its real position.
                entry.lru_position = last_used;
                let key = key.clone();
                usage.lru.remove(&lru_position);
                usage.lru.insert(last_used, key);
                continue;
            }
            if skip > 0 {
                skip = skip.saturating_sub(size(key, &entry.value));
            } else {
                chosen_bytes += size(key, &entry.value);
                chosen.push(key.clone());
            }
            from = lru_position + 1;
        }
        chosen_bytes
    }

    /// The prefix of each namespace's keys.
    pub(super) fn namespaces(&self) -> Vec<String> {
        self.namespaces
            .keys()
            .map(|prefix| prefix.trim_end_matches(RESPONSES).to_owned())
            .collect()
    }

    /// Keys with this prefix.
    pub(super) fn keys_with(&self, prefix: &str) -> impl Iterator<Item = &LiveKey> {
        let from = LiveKey::from_text(prefix);
        let keys = self.entries.range(from..).map(|(key, _)| key);
        keys.take_while(move |key| key.text().starts_with(prefix))
    }

    /// About `bytes` of a map's entries that follow `after`. Empty at the end of the map.
    pub(super) fn listed(
        &self,
        map: &LiveMap,
        after: Option<&str>,
        bytes: usize,
        now: Timestamp,
    ) -> Vec<ListedEntry> {
        let names = self.names(map, after, bytes, now).into_iter();
        let mut bytes_left = bytes;
        let listed = names.filter_map(|name| {
            let entry = self.get(&map.key(&name), now)?;
            Some(ListedEntry {
                name,
                value: entry.value.clone(),
                expires_at: entry.expires_at,
                client: entry.client,
            })
        });
        listed
            .take_while(|listed| {
                let left_before = bytes_left;
                bytes_left = bytes_left.saturating_sub(listed.value.len());
                left_before > 0
            })
            .collect()
    }

    /// About `bytes` of a map's entry names that follow `after`. Empty at the end of the map.
    pub(super) fn names(
        &self,
        map: &LiveMap,
        after: Option<&str>,
        bytes: usize,
        now: Timestamp,
    ) -> Vec<String> {
        let from = match after {
            Some(after) => Bound::Excluded(map.key(after)),
            None => Bound::Included(map.key("")),
        };
        let mut bytes_left = bytes;
        let entries = self.entries.range((from, Bound::Unbounded));
        entries
            .take_while(|(key, _)| key.text().starts_with(map.text()))
            .filter(|(_, entry)| !entry.has_expired(now))
            .map(|(key, _)| key.name().to_owned())
            .take_while(|name| {
                let left_before = bytes_left;
                bytes_left = bytes_left.saturating_sub(name.len() + 8);
                left_before > 0
            })
            .collect()
    }

    /// About `bytes` of the entries that follow `after`, as effects, and the last key among them. Both are empty at the
    /// end.
    pub(super) fn chunk(
        &self,
        after: Option<&LiveKey>,
        bytes: u64,
    ) -> (Vec<Effect>, Option<LiveKey>) {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut total = 0;
        let mut last = None;
        let mut chunk = Vec::new();
        let entries = (from, Bound::<&LiveKey>::Unbounded);
        for (key, entry) in self.entries.range::<LiveKey, _>(entries) {
            if total >= bytes {
                break;
            }
            total += size(key, &entry.value);
            last = Some(key.clone());
            let key = key.clone();
            let value = entry.value.clone();
            let expires_at = entry.expires_at;
            chunk.push(match entry.client {
                None => Effect::Put {
                    key,
                    value,
                    expires_at,
                },
                Some(client) => Effect::Own {
                    key,
                    value,
                    expires_at,
                    client,
                    notify: false,
                },
            });
        }
        (chunk, last)
    }
}

#[cfg(test)]
mod tests;
