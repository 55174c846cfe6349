//! A tenant's name, which can be bound to one creation of that name.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::num::NonZeroU64;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{NameError, Timestamp};

/// A tenant. `[a-z0-9][a-z0-9-]{0,38}[a-z0-9]`, 2 to 40 characters.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(inline)]
pub struct Namespace {
    name: Arc<str>,
    /// See [`Self::bound_to`].
    created_at: Option<NonZeroU64>,
}

impl Namespace {
    /// Validates a name. The result is unbound.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        let bytes = text.as_bytes();
        let is_alphanumeric = |b: &u8| b.is_ascii_lowercase() || b.is_ascii_digit();
        let has_valid_bytes = bytes.iter().all(|b| is_alphanumeric(b) || *b == b'-');
        let has_valid_ends =
            bytes.first().is_some_and(is_alphanumeric) && bytes.last().is_some_and(is_alphanumeric);
        if (2..=40).contains(&bytes.len()) && has_valid_bytes && has_valid_ends {
            return Ok(Self::unchecked(text));
        }
        let rule = "it must be 2 to 40 lower-case letters, digits or hyphens, and neither start nor end with a hyphen";
        Err(NameError::new("namespace", text, rule.to_owned()))
    }

    fn unchecked(name: &str) -> Self {
        Self {
            name: name.into(),
            created_at: None,
        }
    }

    /// The name in [`crate::sql::DatabaseId::platform`]. It selects the data group, so it must never change.
    pub(crate) fn of_platform_database() -> Self {
        Self::unchecked("orama-platform-database")
    }

    pub fn as_str(&self) -> &str {
        &self.name
    }

    /// Binds the name to the namespace that was created at this time. The metadata never resolves a bound name to a
    /// later namespace, and every name that comes from the metadata is bound.
    ///
    /// Comparison, hashing and serialization ignore the binding.
    #[must_use]
    pub fn bound_to(mut self, created_at: Timestamp) -> Self {
        self.created_at = NonZeroU64::new(created_at.0);
        self
    }

    /// The name of whichever namespace has it at the time of a lookup.
    #[must_use]
    pub fn unbound(&self) -> Self {
        Self {
            name: Arc::clone(&self.name),
            created_at: None,
        }
    }

    /// The creation time that the name is bound to.
    pub fn binding(&self) -> Option<Timestamp> {
        self.created_at.map(|micros| Timestamp(micros.get()))
    }

    /// Whether the name can refer to a namespace that was created at this time.
    pub fn matches_creation(&self, created_at: Timestamp) -> bool {
        self.binding().is_none_or(|bound| bound == created_at)
    }
}

impl PartialEq for Namespace {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Namespace {}

impl PartialOrd for Namespace {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Namespace {
    fn cmp(&self, other: &Self) -> Ordering {
        self.name.cmp(&other.name)
    }
}

impl Hash for Namespace {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

crate::name::text_traits!(Namespace);

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::record;
    use crate::sql::DatabaseId;

    #[test]
    fn a_binding_changes_neither_keys_nor_bytes() {
        let plain = Namespace::parse("shop").unwrap();
        let bound = plain.clone().bound_to(Timestamp(7));
        assert!(bound.matches_creation(Timestamp(7)) && !bound.matches_creation(Timestamp(8)));
        assert!(bound.unbound().matches_creation(Timestamp(8)));
        assert_eq!(
            record::encode(1, &bound).unwrap(),
            record::encode(1, &plain).unwrap()
        );
        let set = HashSet::from([bound]);
        assert!(set.contains(&plain) && set.contains("shop"));
    }

    #[test]
    fn a_database_id_from_a_peer_is_bound() {
        let id = DatabaseId::new(Namespace::parse("shop").unwrap(), Timestamp(7));
        let received: DatabaseId = record::decode(1, &record::encode(1, &id).unwrap()).unwrap();
        assert_eq!(received.namespace.binding(), Some(Timestamp(7)));
    }
}
