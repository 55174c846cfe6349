//! The scopes and expiry of API keys.
//!
//! A key's limits are part of its public id, as in `key_3f9a12bc77de-deploy-read-until1767225600`. So everything that
//! refers to a key carries its limits: the stored record, a backup, a token issued for the key, and the principal of a
//! request. An id without limits belongs to a key that has the scope `admin` and never expires.

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The prefix of the expiry time in a key's id. The time is in Unix seconds.
const UNTIL: &str = "until";

/// A permission that an API key can have in its namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Display)]
#[serde(rename_all = "lowercase")]
#[display("{}", self.as_str())]
pub enum Scope {
    /// Everything in the namespace, except managing its API keys.
    Admin,
    /// Deploy and roll back functions, set their triggers, and run the statements of migrations.
    Deploy,
    /// Invoke functions that are not internal.
    Invoke,
    /// Publish messages and send push notifications.
    Publish,
    /// Read functions, logs, the database, the cache and files, and subscribe to topics.
    Read,
    /// Create and revoke API keys that have no more scopes than this key. `admin` does not imply it.
    Keys,
}

impl Scope {
    pub const ALL: [Self; 6] = [
        Self::Admin,
        Self::Deploy,
        Self::Invoke,
        Self::Publish,
        Self::Read,
        Self::Keys,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Deploy => "deploy",
            Self::Invoke => "invoke",
            Self::Publish => "publish",
            Self::Read => "read",
            Self::Keys => "keys",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|scope| scope.as_str() == text)
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// The scopes and expiry of an API key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyLimits {
    /// A bit for each scope.
    scopes: u8,
    /// The Unix second from which the key is rejected.
    expires_at: Option<u64>,
}

impl KeyLimits {
    /// The limits of a key that has the scope `admin` and never expires.
    pub const NONE: Self = Self {
        scopes: Scope::Admin.bit(),
        expires_at: None,
    };

    /// The expiry time is rounded up to a whole second.
    pub fn new(scopes: &[Scope], expires_at: Option<Timestamp>) -> Self {
        let given = scopes.iter().fold(0, |all, scope| all | scope.bit());
        Self {
            scopes: if scopes.contains(&Scope::Admin) {
                given & (Scope::Admin.bit() | Scope::Keys.bit())
            } else {
                given
            },
            expires_at: expires_at.map(|at| at.0.div_ceil(1_000_000)),
        }
    }

    /// Parses the limits in a key's id. An unknown word may be a restriction from a later release, so a key with such a
    /// word has no permissions here.
    pub fn from_id(id: &str) -> Self {
        let Some((_, words)) = id.split_once('-') else {
            return Self::NONE;
        };
        let mut limits = Self::new(&[], None);
        for word in words.split('-') {
            let expiry = word.strip_prefix(UNTIL).and_then(|at| at.parse().ok());
            match (Scope::parse(word), expiry) {
                (Some(scope), _) => limits.scopes |= scope.bit(),
                (None, Some(expiry)) => limits.expires_at = Some(expiry),
                (None, None) => return Self::new(&[], None),
            }
        }
        limits
    }

    /// The id of a key with these limits. `unique` has no hyphen.
    pub fn id(self, unique: &str) -> String {
        let mut words = vec![unique.to_owned()];
        if self != Self::NONE {
            let scopes: Vec<_> = self.scopes().into_iter().map(Scope::as_str).collect();
            words.push(scopes.join("-"));
            words.extend(self.expires_at.map(|expiry| format!("{UNTIL}{expiry}")));
        }
        words.join("-")
    }

    /// An id without its limits, as in `key_3f9a12bc77de`.
    pub fn unique_part(id: &str) -> &str {
        id.split_once('-').map_or(id, |(unique, _)| unique)
    }

    /// Whether the key has this scope. `admin` implies every scope but `keys`.
    pub fn allow(self, scope: Scope) -> bool {
        let sufficient = match scope {
            Scope::Keys => scope.bit(),
            _ => scope.bit() | Scope::Admin.bit(),
        };
        self.scopes & sufficient != 0
    }

    /// Whether this key has every scope of the other key.
    pub fn include_scopes_of(self, other: Self) -> bool {
        other.scopes().into_iter().all(|scope| self.allow(scope))
    }

    /// Whether the other key has no more scopes than this key, and expires no later.
    pub fn include(self, other: Self) -> bool {
        let expiry = |limits: Self| limits.expires_at.unwrap_or(u64::MAX);
        self.include_scopes_of(other) && expiry(other) <= expiry(self)
    }

    pub fn scopes(self) -> Vec<Scope> {
        let is_granted = |scope: &Scope| self.scopes & scope.bit() != 0;
        Scope::ALL.into_iter().filter(is_granted).collect()
    }

    pub fn expires_at(self) -> Option<Timestamp> {
        let micros = |seconds: u64| Timestamp(seconds.saturating_mul(1_000_000));
        self.expires_at.map(micros)
    }

    /// Whether the key has expired, by this machine's clock.
    pub fn have_expired(self) -> bool {
        self.expires_at()
            .is_some_and(|expiry| expiry <= Timestamp::now())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Key ids are stored, so their format must never change.
    #[test]
    fn key_id_format_is_stable() {
        assert_eq!(KeyLimits::from_id("key_3f9a12bc77de"), KeyLimits::NONE);
        let id = "key_3f9a12bc77de-deploy-read-until1767225600";
        let limits = KeyLimits::from_id(id);
        assert_eq!(limits.scopes(), [Scope::Deploy, Scope::Read]);
        assert_eq!(
            limits.expires_at(),
            Timestamp::parse("2026-01-01T00:00:00Z")
        );
        assert_eq!(limits.id("key_3f9a12bc77de"), id);
        for later in ["k-admin-from10.0.0.1", "k-read-untilnever", "k-"] {
            assert_eq!(KeyLimits::from_id(later).scopes(), [], "{later}");
        }
    }

    proptest! {
        #[test]
        fn key_id_grants_exactly_the_given_scopes(
            scopes in prop::sample::subsequence(Scope::ALL.to_vec(), 0..=6),
            expires_at in prop::option::of(0..u64::MAX / 2),
        ) {
            let limits = KeyLimits::new(&scopes, expires_at.map(Timestamp));
            let read = KeyLimits::from_id(&limits.id("key_1"));
            for scope in Scope::ALL {
                let given = scopes.contains(&scope) || (scope != Scope::Keys && scopes.contains(&Scope::Admin));
                prop_assert_eq!(read.allow(scope), given);
            }
            prop_assert!(scopes.is_empty() || read == limits);
        }
    }
}
