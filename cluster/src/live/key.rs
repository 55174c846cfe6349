//! Keys of entries: the namespace, the map, and the name within the map.

use std::fmt;
use std::sync::Arc;

use orama_proto::sql::DatabaseId;
use orama_proto::{ClientId, Namespace, Timestamp, Topic};
use serde::{Deserialize, Serialize};

/// Separates the parts of a key. It cannot occur in the name of a namespace or of a map.
const SEPARATOR: char = '\0';
/// The letter of [`MapKind::Responses`].
pub(super) const RESPONSES: char = 'r';

/// The purpose of a map. Maps of different kinds are distinct even if they have the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MapKind {
    /// A cache. Its least recently used entries are evicted when memory is short.
    Cache,
    /// Ephemeral state that clients set on a topic, which has the map's name. It is removed when
    /// they disconnect.
    Ephemeral,
    /// The members present on a topic, with one entry per connection. See [`LiveMap::member`].
    Presence,
    /// Cached HTTP responses. They have their own share of the memory, so they never cause other evictions.
    Responses,
}

impl MapKind {
    fn letter(self) -> char {
        match self {
            Self::Cache => 'c',
            Self::Ephemeral => 'e',
            Self::Presence => 'p',
            Self::Responses => RESPONSES,
        }
    }

    fn from_letter(letter: char) -> Option<Self> {
        let all = [
            Self::Cache,
            Self::Ephemeral,
            Self::Presence,
            Self::Responses,
        ];
        all.into_iter().find(|kind| kind.letter() == letter)
    }
}

/// A map of a namespace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LiveMap(String);

impl LiveMap {
    /// The map with this name. NUL characters are removed from the name.
    pub fn new(database: &DatabaseId, kind: MapKind, name: &str) -> Self {
        let name = name.replace(SEPARATOR, "");
        let kind = kind.letter();
        Self(format!("{database}{SEPARATOR}{kind}{name}{SEPARATOR}"))
    }

    /// The key of an entry in this map.
    pub fn key(&self, key: &str) -> LiveKey {
        LiveKey(format!("{}{key}", self.0).into())
    }

    /// The key of a member's connection in a presence map.
    pub fn member(&self, member: &str, client: ClientId) -> LiveKey {
        self.key(&format!("{member}{SEPARATOR}{client}"))
    }

    pub(super) fn text(&self) -> &str {
        &self.0
    }

    /// Parses the text of a map that another node sent.
    pub(super) fn from_text(text: &str) -> Option<Self> {
        let complete = text.ends_with(SEPARATOR) && text.matches(SEPARATOR).count() == 2;
        complete.then(|| Self(text.to_owned()))
    }
}

/// The full name of an entry. Keys sort by namespace, then by map.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LiveKey(Arc<str>);

impl LiveKey {
    /// The prefix of all keys of its namespace. For a cached response it includes [`RESPONSES`], so that a namespace's
    /// responses are counted and evicted like a separate namespace.
    pub(super) fn namespace_prefix(&self) -> &str {
        match self.0.find(SEPARATOR) {
            Some(end) if self.0[end + 1..].starts_with(RESPONSES) => &self.0[..=end + 1],
            Some(end) => &self.0[..=end],
            None => &self.0,
        }
    }

    pub(super) fn is_response(&self) -> bool {
        self.namespace_prefix().ends_with(RESPONSES)
    }

    /// Its name within its map.
    pub(super) fn name(&self) -> &str {
        self.0.splitn(3, SEPARATOR).nth(2).unwrap_or_default()
    }

    /// The kind of its map, and the map's name.
    fn map(&self) -> Option<(MapKind, &str)> {
        let mut map = self.0.split(SEPARATOR).nth(1)?.chars();
        let kind = MapKind::from_letter(map.next()?)?;
        Some((kind, map.as_str()))
    }

    /// The part of the key that selects the data group. A cache's entries are spread over all groups. Other maps are
    /// listed and watched as a whole, so each stays in one group.
    pub(super) fn shard_key(&self) -> &str {
        match self.map() {
            Some((MapKind::Ephemeral | MapKind::Presence, _)) => {
                &self.0[..self.0.len() - self.name().len()]
            }
            _ => &self.0,
        }
    }

    /// For a presence key, the prefix shared by all connections of the same member.
    pub(super) fn member(&self) -> Option<&str> {
        let (kind, _) = self.map()?;
        let end = self.0.rfind(SEPARATOR)?;
        (kind == MapKind::Presence).then(|| &self.0[..=end])
    }

    /// The namespace, map kind, topic and name of an entry that a client owns.
    pub(super) fn notice_subject(&self) -> Option<(Namespace, MapKind, Topic, &str)> {
        let (name, created_at) = self.0.split(SEPARATOR).next()?.split_once('@')?;
        let namespace = Namespace::parse(name)
            .ok()?
            .bound_to(Timestamp(created_at.parse().ok()?));
        let (kind, topic) = self.map()?;
        let name = match kind {
            MapKind::Presence => self.name().rsplit_once(SEPARATOR)?.0,
            _ => self.name(),
        };
        Some((namespace, kind, Topic::parse(topic).ok()?, name))
    }

    pub(super) fn text(&self) -> &str {
        &self.0
    }

    pub(super) fn from_text(text: &str) -> Self {
        Self(text.into())
    }
}

// Tenants' keys must not appear in logs.
impl fmt::Debug for LiveKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LiveKey({} bytes)", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::{NodeId, Timestamp};

    use super::*;

    #[test]
    fn a_key_splits_into_its_original_parts() {
        let database = DatabaseId {
            namespace: Namespace::parse("shop").unwrap(),
            created_at: Timestamp(7),
        };
        let map = LiveMap::new(&database, MapKind::Cache, "carts");
        for name in ["", "a", "with\0nul", "ümläut"] {
            let key = map.key(name);
            assert_eq!(key.name(), name);
            assert_eq!(key.namespace_prefix(), "shop@7\0");
            assert!(key.text().starts_with(map.text()));
        }
        assert_eq!(LiveMap::new(&database, MapKind::Cache, "car\0ts"), map);
    }

    #[test]
    fn entries_of_a_topic_share_a_shard_key() {
        let database = DatabaseId {
            namespace: Namespace::parse("shop").unwrap(),
            created_at: Timestamp(7),
        };
        let topic = Topic::parse("room@1").unwrap();
        let subject = |key: &LiveKey| {
            let (namespace, kind, on, name) = key.notice_subject().unwrap();
            assert_eq!((&namespace, &on), (&database.namespace, &topic));
            (kind, name.to_owned())
        };
        let state = LiveMap::new(&database, MapKind::Ephemeral, topic.as_str());
        assert_eq!(
            subject(&state.key("a\0b")),
            (MapKind::Ephemeral, "a\0b".into())
        );
        assert_eq!(state.key("a").shard_key(), state.key("b\0").shard_key());
        assert_eq!(state.key("a").member(), None);
        let present = LiveMap::new(&database, MapKind::Presence, topic.as_str());
        let client = |number| ClientId {
            node: NodeId(1),
            start: 2,
            number,
        };
        let first = present.member("ada", client(1));
        let second = present.member("ada", client(2));
        assert_eq!(subject(&first), (MapKind::Presence, "ada".into()));
        assert_eq!(first.member(), second.member());
        assert_ne!(first.member(), present.member("ad", client(1)).member());
        assert_eq!(first.shard_key(), second.shard_key());
    }
}
