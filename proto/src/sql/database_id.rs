//! The id of a database.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Namespace, Timestamp};

/// Identifies a namespace's database. A namespace that is deleted and recreated gets a new id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "UnboundDatabaseId")]
pub struct DatabaseId {
    pub namespace: Namespace,
    /// When the namespace was created, since earlier ones may have had the same name.
    pub created_at: Timestamp,
}

#[derive(Deserialize)]
struct UnboundDatabaseId {
    namespace: Namespace,
    created_at: Timestamp,
}

impl From<UnboundDatabaseId> for DatabaseId {
    fn from(id: UnboundDatabaseId) -> Self {
        Self::new(id.namespace, id.created_at)
    }
}

impl DatabaseId {
    /// An id whose name is bound to `created_at`.
    pub fn new(namespace: Namespace, created_at: Timestamp) -> Self {
        Self {
            namespace: namespace.bound_to(created_at),
            created_at,
        }
    }

    /// The platform's own database, which holds usage and the audit log. Its creation time is 0, so it cannot collide
    /// with a tenant's namespace of the same name.
    pub fn platform() -> Self {
        Self {
            namespace: Namespace::of_platform_database(),
            created_at: Timestamp(0),
        }
    }

    /// Whether this is [`Self::platform`].
    pub fn is_platform(&self) -> bool {
        self.created_at == Timestamp(0) && *self == Self::platform()
    }
}

impl fmt::Display for DatabaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.namespace, self.created_at.0)
    }
}
