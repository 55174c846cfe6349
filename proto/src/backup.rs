//! What a backup consists of, apart from the bytes of databases, modules and files.
//!
//! A node writes a [`NamespaceRecord`] and takes it back at a restore. Everything else here is
//! written and read by the command line alone. Every record is stored for years, so a changed type
//! needs a new version, and the old one stays readable.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::command::ApiKeyRecord;
use crate::function::{FunctionOptions, FunctionVersion};
use crate::sealed::{SealedValue, WrappedKey};
use crate::sql::SqlValue;
use crate::trigger::TriggerRecord;
use crate::{ContentId, GroupId, Namespace, SecretName, Timestamp};

/// Version of the records in a backup.
pub const BACKUP_VERSION: u8 = 1;

/// The group and the key of the register in which `orama backup` notes when the last complete backup of the whole
/// cluster began, in microseconds since 1970. Every cluster has that group.
pub const LAST_BACKUP: (GroupId, &str) = (GroupId(1), "last-backup");

/// What the metadata has of a namespace, as of one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceRecord {
    /// Its name. The key, the secrets and the settings are sealed for it.
    pub name: Namespace,
    /// When it was made.
    pub created_at: Timestamp,
    /// The key under which its secrets are sealed. In a backup it is wrapped by the backup's key, because
    /// the cluster's master key may be lost with the cluster.
    pub data_key: WrappedKey,
    /// Says under which keys the API keys were hashed. Only a cluster with the same ones can accept them.
    pub key_issuer: [u8; 32],
    /// Its functions that have a version.
    pub functions: Vec<FunctionRecord>,
    /// Its secrets, sealed.
    pub secrets: Vec<(SecretName, SealedValue)>,
    /// What the platform keeps for it, sealed where it is secret.
    pub settings: Vec<(SecretName, SealedValue)>,
    /// Its triggers.
    pub triggers: Vec<TriggerRecord>,
    /// Its API keys, as hashes.
    pub api_keys: Vec<ApiKeyRecord>,
}

/// A function with its versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionRecord {
    /// The number of the next version. No number is used twice.
    pub next_version: u64,
    /// From the oldest to the newest.
    pub versions: Vec<VersionRecord>,
}

/// A version of a function.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRecord {
    /// The version without the settings that came after the first release.
    pub version: FunctionVersion,
    /// Those settings: see [`crate::function::FunctionOptions::text`].
    pub options: String,
}

impl VersionRecord {
    /// See [`FunctionVersion::blobs`].
    pub fn blobs(&self) -> impl Iterator<Item = (ContentId, u64)> + use<> {
        let options = FunctionOptions::read(self.options.clone());
        self.version.blobs_with(&options)
    }
}

/// Rows of tables that the platform keeps in a namespace's database.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OwnRows {
    /// In the order in which they are to be written.
    pub rows: Vec<OwnRow>,
}

/// One such row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OwnRow {
    /// The table.
    pub table: String,
    /// The values of the columns that a backup keeps.
    pub values: Vec<SqlValue>,
}

/// The name of a piece in a backup's directory: a keyed hash, which tells nothing of what is in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PieceId(pub [u8; 32]);

impl fmt::Display for PieceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for PieceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A backup: written last, so that there is none without everything that it names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// When it was begun. Everything that was acknowledged before is in it.
    pub begun_at: Timestamp,
    /// When it was complete.
    pub ended_at: Timestamp,
    /// The release of the program that made it.
    pub release: String,
    /// The keys under which the cluster's API keys are hashed, wrapped by the backup's key. Only a backup of the
    /// whole cluster has them.
    pub cluster_keys: Option<WrappedKey>,
    /// The namespaces by name, each with the pieces of its [`NamespaceBackup`].
    pub namespaces: Vec<(Namespace, Vec<PieceId>)>,
}

/// Everything of one namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceBackup {
    /// Its [`NamespaceRecord`].
    pub record: NamespaceRecord,
    /// The pieces of its database, an SQLite file.
    pub database: Vec<PieceId>,
    /// The length of that file.
    pub database_bytes: u64,
    /// The pieces of a list of [`StoredFile`]. Each piece is a list by itself, since there may be millions of files.
    pub files: Vec<PieceId>,
}

/// A file of a namespace. Its content id names the pieces that have its bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredFile {
    /// Its content id.
    pub cid: String,
    /// Its name.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// Whether it is kept until somebody removes it.
    pub pinned: bool,
}
