//! The identifiers of Durable Objects, and the changes that a deploy makes to their classes.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::ApiError;
use crate::limits::{DURABLE_CLASS_NAME_MAX_BYTES, DURABLE_CLASSES_MAX, DURABLE_MIGRATIONS_MAX};

/// The number of shards of a namespace. Stored rows name their shard, so it never changes.
pub const SHARDS: u8 = 64;

/// The name of the setting that marks a namespace whose database may hold classes.
pub const CLASSES_FLAG: &str = "durable_objects";

/// A class in its namespace's database: a random positive number, which a rename keeps.
#[derive(
    Debug, Display, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ClassId(pub i64);

/// A part of a namespace's objects that has one owner. It is less than [`SHARDS`].
#[derive(
    Debug, Display, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Shard(pub u8);

impl Shard {
    pub fn all() -> impl Iterator<Item = Self> {
        (0..SHARDS).map(Self)
    }
}

/// The id of an object in its class. Its text is 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectId(pub [u8; 32]);

impl ObjectId {
    /// An id is random or a keyed hash, so any of its bytes spreads objects evenly.
    pub fn shard(&self) -> Shard {
        Shard(self.0[0] % SHARDS)
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

impl fmt::Debug for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("Invalid Durable Object ID: must be 64 hex digits")]
pub struct InvalidObjectId;

impl FromStr for ObjectId {
    type Err = InvalidObjectId;

    fn from_str(text: &str) -> Result<Self, InvalidObjectId> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok();
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or(InvalidObjectId)
    }
}

/// An object in its namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectKey {
    pub class: ClassId,
    pub id: ObjectId,
}

/// How a deploy changes the Durable Object classes of its function. A class in `durable_objects` that does not exist
/// afterwards is created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ClassMigrations {
    /// The function's migrations, oldest first. Those whose tags were applied before are skipped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<ClassMigration>,
    /// The classes to rename if they exist, as in a Worker's `exports`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub renamed: Vec<ClassRename>,
    /// The classes to delete if they exist, as in a Worker's `exports`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deleted: Vec<String>,
    /// The classes whose deletion is confirmed. Deleting a class that exists also needs the scope `admin`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub confirm_delete: Vec<String>,
}

impl ClassMigrations {
    /// Whether they name no change.
    pub fn is_empty(&self) -> bool {
        self.history.is_empty() && self.renamed.is_empty() && self.deleted.is_empty()
    }

    /// Every class that they delete, whether or not that has been applied.
    pub fn deletions(&self) -> impl Iterator<Item = &String> {
        let in_history = self.history.iter().flat_map(|migration| &migration.deleted);
        in_history.chain(&self.deleted)
    }

    /// Checks the tags, the names and their numbers.
    pub fn validate(&self) -> Result<(), ApiError> {
        if self.history.len() > DURABLE_MIGRATIONS_MAX {
            return Err(ApiError::validation(format!(
                "there are {} migrations, the limit is {DURABLE_MIGRATIONS_MAX}",
                self.history.len()
            )));
        }
        let mut tags = BTreeSet::new();
        for migration in &self.history {
            let tag = &migration.tag;
            if !(1..=DURABLE_CLASS_NAME_MAX_BYTES).contains(&tag.len())
                || tag.contains(char::is_control)
            {
                return Err(ApiError::validation(format!(
                    "the tag of a migration must be 1 to {DURABLE_CLASS_NAME_MAX_BYTES} bytes of printable text"
                )));
            }
            if !tags.insert(tag) {
                let message = format!("two migrations have the tag {tag:?}");
                return Err(ApiError::validation(message));
            }
            validate_classes(&migration.new)?;
            validate_renames(&migration.renamed)?;
            validate_classes(&migration.deleted)?;
        }
        validate_renames(&self.renamed)?;
        validate_classes(&self.deleted)
    }
}

/// Checks that a list has distinct class names, and not too many.
pub fn validate_classes<'a>(names: impl IntoIterator<Item = &'a String>) -> Result<(), ApiError> {
    let is_allowed = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
    let mut seen = BTreeSet::new();
    for name in names {
        if !(1..=DURABLE_CLASS_NAME_MAX_BYTES).contains(&name.len())
            || !name.chars().all(is_allowed)
        {
            let excerpt: String = name.chars().take(80).collect();
            return Err(ApiError::validation(format!(
                "the name of a Durable Object class must be 1 to {DURABLE_CLASS_NAME_MAX_BYTES} bytes of letters, \
                 digits, `_` and `$` (got {excerpt:?})"
            )));
        }
        if !seen.insert(name) {
            let message = format!("the Durable Object class {name} is listed twice");
            return Err(ApiError::validation(message));
        }
        if seen.len() > DURABLE_CLASSES_MAX {
            return Err(ApiError::validation(format!(
                "a function can have at most {DURABLE_CLASSES_MAX} Durable Object classes"
            )));
        }
    }
    Ok(())
}

fn validate_renames(renames: &[ClassRename]) -> Result<(), ApiError> {
    validate_classes(renames.iter().map(|rename| &rename.from))?;
    validate_classes(renames.iter().map(|rename| &rename.to))?;
    match renames.iter().find(|rename| rename.from == rename.to) {
        Some(ClassRename { from, .. }) => Err(ApiError::validation(format!(
            "the Durable Object class {from} cannot be renamed to its own name"
        ))),
        None => Ok(()),
    }
}

/// The changes that a deploy made to the Durable Object classes of a function.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct AppliedClassChanges {
    /// The function's name.
    pub function: String,
    /// The tags of the migrations that were applied.
    pub tags: Vec<String>,
    /// The classes that were created.
    pub created: Vec<String>,
    /// The classes that were renamed.
    pub renamed: Vec<ClassRename>,
    /// The classes that were deleted, with all their objects.
    pub deleted: Vec<String>,
}

/// One entry of a Worker's `migrations`. It is applied once, by its tag.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClassMigration {
    /// Identifies the migration among those of its function.
    pub tag: String,
    /// The classes to create.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new: Vec<String>,
    /// The classes that get a new name, and keep their objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub renamed: Vec<ClassRename>,
    /// The classes to delete, with all their objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted: Vec<String>,
}

/// A new name for a class.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClassRename {
    /// The name that the class has.
    pub from: String,
    /// The name that it gets.
    pub to: String,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn invalid_migrations_are_rejected() {
        let too_many = Vec::from_iter((0..=DURABLE_CLASSES_MAX).map(|n| format!("C{n}")));
        let too_long =
            Vec::from_iter((0..=DURABLE_MIGRATIONS_MAX).map(|n| json!({"tag": n.to_string()})));
        for (migrations, expected) in [
            (json!({"history": [{"tag": ""}]}), "printable text"),
            (
                json!({"history": [{"tag": "a"}, {"tag": "a"}]}),
                "two migrations",
            ),
            (json!({"history": too_long}), "the limit is"),
            (
                json!({"history": [{"tag": "a", "new": ["a b"]}]}),
                "letters",
            ),
            (json!({"deleted": ["A", "A"]}), "listed twice"),
            (json!({"deleted": too_many}), "at most"),
            (
                json!({"renamed": [{"from": "A", "to": "A"}]}),
                "its own name",
            ),
        ] {
            let migrations: ClassMigrations = serde_json::from_value(migrations).unwrap();
            let message = migrations.validate().unwrap_err().message;
            assert!(message.contains(expected), "{message}");
        }
    }

    proptest! {
        #[test]
        fn id_is_parsed_from_its_text_in_either_case(bytes: [u8; 32]) {
            let id = ObjectId(bytes);
            prop_assert_eq!(id.to_string().parse(), Ok(id));
            prop_assert_eq!(id.to_string().to_uppercase().parse(), Ok(id));
        }

        #[test]
        fn only_64_hex_digits_are_an_id(text in "[0-9a-f]{60,63}[0-9a-z+ é]{0,3}") {
            let is_id = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
            prop_assert_eq!(text.parse::<ObjectId>().is_ok(), is_id);
        }
    }
}
