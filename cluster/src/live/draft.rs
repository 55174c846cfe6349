//! Turns requested changes into effects, which every replica applies identically.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_proto::{ClientId, Timestamp};

use super::change::{
    Change, ChangeResult, DisconnectedClients, Effect, LeaderRequest, RemovalReason,
};
use super::contents::{Contents, MemoryBudget};
use super::key::LiveKey;
use super::value::LiveValue;

/// How many entries of disconnected clients are removed in one step.
pub(super) const LEAVING_MAX: usize = 10_000;

/// The state of an entry after the draft's earlier changes.
#[derive(Clone)]
struct DraftEntry {
    value: LiveValue,
    expires_at: Option<Timestamp>,
    client: Option<ClientId>,
}

/// A batch of changes, each of which sees the earlier changes. The contents stay unchanged until every replica has the
/// batch.
pub(super) struct Draft<'a> {
    contents: &'a Contents,
    now: Timestamp,
    budget: Option<MemoryBudget>,
    /// The entries changed so far. `None` marks a removed entry.
    changed: BTreeMap<LiveKey, Option<DraftEntry>>,
    /// The number of connections of each member who gained or lost one in this draft.
    connections: BTreeMap<String, usize>,
    effects: Vec<Effect>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(contents: &'a Contents, now: Timestamp) -> Self {
        Self {
            contents,
            now,
            budget: None,
            changed: BTreeMap::new(),
            connections: BTreeMap::new(),
            effects: Vec::new(),
        }
    }

    /// Limits the memory of entries that clients own.
    pub(super) fn limited(mut self, budget: MemoryBudget) -> Self {
        self.budget = Some(budget);
        self
    }

    fn lookup(&self, key: &LiveKey) -> Option<DraftEntry> {
        match self.changed.get(key) {
            Some(changed) => changed.clone(),
            None => self.contents.get(key, self.now).map(|entry| DraftEntry {
                value: entry.value.clone(),
                expires_at: entry.expires_at,
                client: entry.client,
            }),
        }
    }

    fn put(&mut self, key: LiveKey, value: LiveValue, expires_at: Option<Timestamp>) {
        let entry = DraftEntry {
            value: value.clone(),
            expires_at,
            client: None,
        };
        self.changed.insert(key.clone(), Some(entry));
        self.effects.push(Effect::Put {
            key,
            value,
            expires_at,
        });
    }

    /// Removes an entry that exists or has just expired.
    pub(super) fn remove(&mut self, key: LiveKey, reason: RemovalReason) {
        let client = match self.changed.get(&key) {
            Some(changed) => changed.as_ref().and_then(|entry| entry.client),
            None => self.contents.client_of(&key),
        };
        let notify = client.is_some() && self.should_notify(&key, false);
        self.changed.insert(key.clone(), None);
        self.effects.push(match client {
            None => Effect::Remove(key),
            Some(client) => Effect::Disown {
                notify,
                key,
                client,
                reason,
            },
        });
    }

    /// Removes entries of disconnected clients. Returns whether there were any.
    fn leave(&mut self, disconnected: &DisconnectedClients) -> bool {
        let mut keys = self.contents.owned(disconnected, LEAVING_MAX);
        let changed = self.changed.iter().filter_map(|(key, entry)| {
            let client = entry.as_ref()?.client?;
            disconnected.contains(&client).then(|| key.clone())
        });
        keys.extend(changed);
        let mut removed_any = false;
        for key in keys {
            let owner = self.lookup(&key).and_then(|entry| entry.client);
            if owner.is_some_and(|client| disconnected.contains(&client)) {
                self.remove(key, RemovalReason::Disconnect);
                removed_any = true;
            }
        }
        removed_any
    }

    /// Counts an added or removed entry, and returns whether to notify the topic's subscribers. For presence, only a
    /// member's first join and last leave are announced.
    fn should_notify(&mut self, key: &LiveKey, is_added: bool) -> bool {
        let Some(member) = key.member() else {
            return true;
        };
        let contents = self.contents;
        let stored_connections = || contents.keys_with(member).count();
        let connections = self
            .connections
            .entry(member.to_owned())
            .or_insert_with(stored_connections);
        if is_added {
            *connections += 1;
            return *connections == 1;
        }
        *connections = connections.saturating_sub(1);
        *connections == 0
    }

    /// Whether the memory budget allows a client-owned entry to be added or enlarged.
    fn fits_budget(&self, key: &LiveKey) -> bool {
        let prefix = key.namespace_prefix();
        self.budget
            .is_none_or(|budget| self.contents.has_budget_for_clients(prefix, budget))
    }

    pub(super) fn decide(&mut self, request: LeaderRequest) -> ChangeResult {
        match request {
            LeaderRequest::Change(change) => self.change(change),
            LeaderRequest::Leave(disconnected) => ChangeResult::Removed(self.leave(&disconnected)),
        }
    }

    pub(super) fn change(&mut self, change: Change) -> ChangeResult {
        match change {
            Change::PutIfAbsent { key, .. } if self.lookup(&key).is_some() => ChangeResult::Exists,
            Change::Put { key, value, ttl } | Change::PutIfAbsent { key, value, ttl } => {
                self.put(key, value, self.expiry(ttl));
                ChangeResult::Put
            }
            Change::Remove(key) => {
                let exists = self.lookup(&key).is_some();
                if exists {
                    self.remove(key, RemovalReason::Explicit);
                }
                ChangeResult::Removed(exists)
            }
            Change::Own {
                key,
                value,
                ttl,
                client,
            } => {
                let old_len = self.lookup(&key).map(|entry| entry.value.len());
                if old_len.is_none_or(|old_len| value.len() > old_len) && !self.fits_budget(&key) {
                    return ChangeResult::OutOfMemory;
                }
                let expires_at = self.expiry(ttl);
                let exists = match self.changed.get(&key) {
                    Some(changed) => changed.is_some(),
                    // This includes an expired entry whose removal has not been announced yet.
                    None => self.contents.client_of(&key).is_some(),
                };
                // Repeating a member's presence needs no notification.
                let notify = if exists {
                    key.member().is_none()
                } else {
                    self.should_notify(&key, true)
                };
                let entry = DraftEntry {
                    value: value.clone(),
                    expires_at,
                    client: Some(client),
                };
                self.changed.insert(key.clone(), Some(entry));
                self.effects.push(Effect::Own {
                    key,
                    value,
                    expires_at,
                    client,
                    notify,
                });
                ChangeResult::Put
            }
            Change::Disown { key, client } => {
                let owner = self.lookup(&key).and_then(|entry| entry.client);
                let is_owner = owner == Some(client);
                if is_owner {
                    self.remove(key, RemovalReason::Explicit);
                }
                ChangeResult::Removed(is_owner)
            }
            Change::Add { key, by } => self.add(key, by, None),
            Change::AddWithTtl { key, by, ttl } => self.add(key, by, Some(ttl)),
        }
    }

    /// Adds to a number. `ttl` applies only if this creates the entry.
    fn add(&mut self, key: LiveKey, by: i64, ttl: Option<Duration>) -> ChangeResult {
        let (value, expires_at) = match self.lookup(&key) {
            Some(entry) => (entry.value.number(), entry.expires_at),
            None => (Some(0), self.expiry(ttl)),
        };
        let Some(value) = value else {
            return ChangeResult::NotANumber;
        };
        let Some(sum) = value.checked_add(by) else {
            return ChangeResult::Overflow;
        };
        self.put(key, LiveValue::Number(sum), expires_at);
        ChangeResult::Number(sum)
    }

    fn expiry(&self, ttl: Option<Duration>) -> Option<Timestamp> {
        let micros = |ttl: Duration| u64::try_from(ttl.as_micros()).unwrap_or(u64::MAX);
        ttl.map(|ttl| Timestamp(self.now.0.saturating_add(micros(ttl))))
    }

    pub(super) fn effects(self) -> Vec<Effect> {
        self.effects
    }
}

#[cfg(test)]
mod tests;
