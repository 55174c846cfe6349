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

/// An entry as the earlier changes of the draft have left it.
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

    fn entry_state(&self, key: &LiveKey) -> Option<DraftEntry> {
        match self.changed.get(key) {
            Some(changed) => changed.clone(),
            None => {
                let entry = self.contents.get(key, self.now)?;
                Some(DraftEntry {
                    value: entry.value.clone(),
                    expires_at: entry.expires_at,
                    client: entry.client,
                })
            }
        }
    }

    fn put(&mut self, key: LiveKey, value: LiveValue, expires_at: Option<Timestamp>) {
        let entry_state = DraftEntry {
            value: value.clone(),
            expires_at,
            client: None,
        };
        self.changed.insert(key.clone(), Some(entry_state));
        self.effects.push(Effect::Put {
            key,
            value,
            expires_at,
        });
    }

    /// Removes an entry that exists or has just expired.
    pub(super) fn remove(&mut self, key: LiveKey, reason: RemovalReason) {
        let client = match self.changed.get(&key) {
            Some(changed) => changed.as_ref().and_then(|entry_state| entry_state.client),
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
        let changed = self.changed.iter().filter_map(|(key, now)| {
            let client = now.as_ref()?.client?;
            disconnected.contains(&client).then(|| key.clone())
        });
        keys.extend(changed);
        let mut left = false;
        for key in keys {
            let owner = self
                .entry_state(&key)
                .and_then(|entry_state| entry_state.client);
            if owner.is_some_and(|client| disconnected.contains(&client)) {
                self.remove(key, RemovalReason::Disconnect);
                left = true;
            }
        }
        left
    }

    /// Counts an added or removed entry, and returns whether to notify the topic's subscribers. For presence, only a
    /// member's first join and last leave are announced.
    fn should_notify(&mut self, key: &LiveKey, is_added: bool) -> bool {
        let Some(member) = key.member() else {
            return true;
        };
        let contents = self.contents;
        let before = || contents.keys_with(member).count();
        let connections = self.connections.entry(member.to_owned());
        let connections = connections.or_insert_with(before);
        if is_added {
            *connections += 1;
            return *connections == 1;
        }
        *connections = connections.saturating_sub(1);
        *connections == 0
    }

    /// Whether clients may own an entry that is new, or larger than before.
    fn fits_budget(&self, key: &LiveKey) -> bool {
        let prefix = key.namespace_prefix();
        self.budget
            .is_none_or(|budget| self.contents.has_budget_for_clients(prefix, budget))
    }

    pub(super) fn remove_all(&mut self, prefix: String) {
        self.effects.push(Effect::RemoveAll(prefix));
    }

    pub(super) fn decide(&mut self, request: LeaderRequest) -> ChangeResult {
        match request {
            LeaderRequest::Change(change) => self.change(change),
            LeaderRequest::Leave(disconnected) => ChangeResult::Removed(self.leave(&disconnected)),
        }
    }

    pub(super) fn change(&mut self, change: Change) -> ChangeResult {
        match change {
            Change::Put {
                key,
                value,
                lives: ttl,
            } => {
                self.put(key, value, self.expiry(ttl));
                ChangeResult::Put
            }
            Change::Remove(key) => {
                let exists = self.entry_state(&key).is_some();
                if exists {
                    self.remove(key, RemovalReason::Explicit);
                }
                ChangeResult::Removed(exists)
            }
            Change::Own {
                key,
                value,
                lives: ttl,
                client,
            } => {
                let before = self
                    .entry_state(&key)
                    .map(|entry_state| entry_state.value.len());
                if before.is_none_or(|before| value.len() > before) && !self.fits_budget(&key) {
                    return ChangeResult::NoRoom;
                }
                let expires_at = self.expiry(ttl);
                let exists = match self.changed.get(&key) {
                    Some(changed) => changed.is_some(),
                    // This includes an expired entry whose removal has not been announced yet.
                    None => self.contents.client_of(&key).is_some(),
                };
                // Repeating a member's presence needs no notification.
                let notify = match exists {
                    true => key.member().is_none(),
                    false => self.should_notify(&key, true),
                };
                let entry_state = DraftEntry {
                    value: value.clone(),
                    expires_at,
                    client: Some(client),
                };
                self.changed.insert(key.clone(), Some(entry_state));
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
                let owner = self
                    .entry_state(&key)
                    .and_then(|entry_state| entry_state.client);
                let own = owner == Some(client);
                if own {
                    self.remove(key, RemovalReason::Explicit);
                }
                ChangeResult::Removed(own)
            }
            Change::Add { key, by } => self.add(key, by, None),
            Change::AddFor {
                key,
                by,
                lives: ttl,
            } => self.add(key, by, Some(ttl)),
            Change::PutIfAbsent {
                key,
                value,
                lives: ttl,
            } => {
                if self.entry_state(&key).is_some() {
                    return ChangeResult::Exists;
                }
                self.put(key, value, self.expiry(ttl));
                ChangeResult::Put
            }
        }
    }

    /// Adds to a number. `ttl` applies only if this creates the entry.
    fn add(&mut self, key: LiveKey, by: i64, ttl: Option<Duration>) -> ChangeResult {
        let (value, expires_at) = match self.entry_state(&key) {
            Some(entry_state) => (entry_state.value.number(), entry_state.expires_at),
            None => (Some(0), self.expiry(ttl)),
        };
        let Some(value) = value else {
            return ChangeResult::NoNumber;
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
mod tests {
    use orama_proto::NodeId;

    use super::*;

    #[test]
    fn changes_of_one_draft_see_each_other() {
        let key = |name: &str| LiveKey::from_text(name);
        let mut contents = Contents::default();
        contents.apply(Effect::Put {
            key: key("n"),
            value: LiveValue::bytes("41"),
            expires_at: Some(Timestamp(50)),
        });
        let add = |key, by| Change::Add { key, by };
        let mut draft = Draft::new(&contents, Timestamp(9));
        assert_eq!(draft.change(add(key("n"), 1)), ChangeResult::Number(42));
        assert_eq!(
            draft.change(add(key("n"), i64::MAX)),
            ChangeResult::Overflow
        );
        assert_eq!(draft.change(add(key("n"), 1)), ChangeResult::Number(43));
        assert_eq!(
            draft.change(Change::Remove(key("n"))),
            ChangeResult::Removed(true)
        );
        assert_eq!(
            draft.change(Change::Remove(key("n"))),
            ChangeResult::Removed(false)
        );
        assert_eq!(draft.change(add(key("n"), -3)), ChangeResult::Number(-3));
        let put = Change::Put {
            key: key("t"),
            value: LiveValue::bytes("text"),
            lives: Some(Duration::from_micros(2)),
        };
        assert_eq!(draft.change(put), ChangeResult::Put);
        assert_eq!(draft.change(add(key("t"), 1)), ChangeResult::NoNumber);
        for effect in draft.effects() {
            contents.apply(effect);
        }
        let now = |at| contents.get(&key("t"), Timestamp(at)).is_some();
        assert!(now(10) && !now(11));
        let number = contents.get(&key("n"), Timestamp(99)).unwrap();
        assert_eq!(
            (number.value.clone(), number.expires_at),
            (LiveValue::Number(-3), None)
        );
    }

    #[test]
    fn a_ttl_starts_when_the_entry_is_created() {
        let key = LiveKey::from_text("n");
        let mut contents = Contents::default();
        let count = |ttl| Change::AddFor {
            key: key.clone(),
            by: 1,
            lives: Duration::from_micros(ttl),
        };
        let put = |ttl: u64| Change::PutIfAbsent {
            key: key.clone(),
            value: LiveValue::Number(5),
            lives: Some(Duration::from_micros(ttl)),
        };
        // The first entry expires at 30, and the second at 50.
        for (now, change, expected) in [
            (10, count(20), ChangeResult::Number(1)),
            (29, count(20), ChangeResult::Number(2)),
            (29, put(20), ChangeResult::Exists),
            (30, put(20), ChangeResult::Put),
            (49, count(20), ChangeResult::Number(6)),
            (50, count(20), ChangeResult::Number(1)),
        ] {
            let mut draft = Draft::new(&contents, Timestamp(now));
            assert_eq!(draft.change(change), expected, "at {now}");
            for effect in draft.effects() {
                contents.apply(effect);
            }
        }
    }

    fn client(number: u64) -> ClientId {
        ClientId {
            node: NodeId(1),
            start: 5,
            number,
        }
    }

    /// Applies the requests as one frame, and returns the notifications for subscribers.
    fn notifications(contents: &mut Contents, requests: Vec<LeaderRequest>) -> Vec<String> {
        let mut draft = Draft::new(contents, Timestamp(9));
        for request in requests {
            draft.decide(request);
        }
        let effects = draft.effects();
        let notifications = effects.iter().filter_map(|effect| match effect {
            Effect::Own {
                key, notify: true, ..
            } => Some(format!("+{}", key.name())),
            Effect::Disown {
                key,
                reason,
                notify: true,
                ..
            } => Some(format!("-{} {reason:?}", key.name())),
            _ => None,
        });
        let notifications = notifications
            .map(|text| text.split('\0').next().unwrap().to_owned())
            .collect();
        for effect in effects {
            contents.apply(effect);
        }
        notifications
    }

    #[test]
    fn presence_announces_only_the_first_join_and_the_last_leave() {
        let mut contents = Contents::default();
        let key = |member: &str, number| {
            LiveKey::from_text(&format!("shop@1\0proom\0{member}\0{}", client(number)))
        };
        let join = |member, number| {
            LeaderRequest::Change(Change::Own {
                key: key(member, number),
                value: LiveValue::Number(0),
                lives: None,
                client: client(number),
            })
        };
        let disconnect = |number| LeaderRequest::Leave(DisconnectedClients::Client(client(number)));
        let mut notifications = |requests| notifications(&mut contents, requests);
        assert_eq!(
            notifications(vec![join("ada", 1), join("ada", 2)]),
            ["+ada"]
        );
        assert_eq!(notifications(vec![join("ad", 3), join("ada", 4)]), ["+ad"]);
        assert_eq!(notifications(vec![join("ada", 1)]), [""; 0]);
        assert_eq!(notifications(vec![disconnect(1), disconnect(4)]), [""; 0]);
        assert_eq!(
            notifications(vec![disconnect(2), join("ada", 5)]),
            ["-ada", "+ada"]
        );
        let rest = LeaderRequest::Leave(DisconnectedClients::Node(NodeId(1)));
        assert_eq!(notifications(vec![rest]), ["-ad", "-ada"]);
        assert_eq!(contents.len(), 0);
    }

    #[test]
    fn an_entry_belongs_to_the_client_that_set_it_last() {
        let mut contents = Contents::default();
        let key = LiveKey::from_text("shop@1\0eroom\0k");
        let own = |number| {
            LeaderRequest::Change(Change::Own {
                key: key.clone(),
                value: LiveValue::bytes("v"),
                lives: None,
                client: client(number),
            })
        };
        let disown = |number| {
            LeaderRequest::Change(Change::Disown {
                key: key.clone(),
                client: client(number),
            })
        };
        let before = |start| {
            let node = NodeId(1);
            LeaderRequest::Leave(DisconnectedClients::Before { node, start })
        };
        let mut notifications = |requests| notifications(&mut contents, requests);
        assert_eq!(notifications(vec![own(1), own(2)]), ["+k", "+k"]);
        let disconnected = LeaderRequest::Leave(DisconnectedClients::Client(client(1)));
        assert_eq!(
            notifications(vec![disconnected, disown(1), before(5)]),
            [""; 0]
        );
        assert_eq!(notifications(vec![disown(2)]), ["-k Explicit"]);
        assert_eq!(notifications(vec![own(3)]), ["+k"]);
        assert_eq!(notifications(vec![before(6)]), ["-k Disconnect"]);
        // Clients' entries are never evicted, so new entries are limited. Existing entries can still be updated.
        notifications(vec![own(1)]);
        let other = LeaderRequest::Change(Change::Own {
            key: LiveKey::from_text("shop@1\0eroom\0l"),
            value: LiveValue::bytes(""),
            lives: None,
            client: client(2),
        });
        for (per_namespace, total) in [(100, 1_000), (1_000, 100)] {
            let budget = MemoryBudget {
                total,
                per_namespace,
            };
            let mut draft = Draft::new(&contents, Timestamp(9)).limited(budget);
            assert_eq!(draft.decide(other.clone()), ChangeResult::NoRoom);
            assert_eq!(draft.decide(own(2)), ChangeResult::Put);
        }
    }

    #[test]
    fn an_increment_keeps_the_expiry_and_restarts_an_expired_counter() {
        let key = LiveKey::from_text("n");
        let mut contents = Contents::default();
        let expires_at = Some(Timestamp(50));
        contents.apply(Effect::Put {
            key: key.clone(),
            value: LiveValue::Number(7),
            expires_at,
        });
        let add = Change::Add {
            key: key.clone(),
            by: 1,
        };
        let mut before = Draft::new(&contents, Timestamp(49));
        assert_eq!(before.change(add.clone()), ChangeResult::Number(8));
        assert!(
            matches!(&before.effects()[..], [Effect::Put { expires_at: e, .. }] if *e == expires_at)
        );
        let mut after = Draft::new(&contents, Timestamp(50));
        assert_eq!(after.change(add), ChangeResult::Number(1));
        assert!(matches!(
            &after.effects()[..],
            [Effect::Put {
                expires_at: None,
                ..
            }]
        ));
    }
}
