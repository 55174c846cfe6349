//! The records in a backup, apart from the bytes of databases, modules and files.
//!
//! A node produces a [`NamespaceRecord`] for a backup and accepts it in a restore. Only the CLI reads and writes the
//! other types. Backups are kept for years, so changing a type needs a new version, and the old version must stay
//! readable.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::command::ApiKeyRecord;
use crate::function::{FunctionOptions, FunctionVersion};
use crate::record::{self, RecordError};
use crate::sealed::{SealedValue, WrappedKey};
use crate::trigger::TriggerRecord;
use crate::{ContentId, GroupId, Namespace, SecretName, Timestamp};

/// Version of the records in a backup.
pub const BACKUP_VERSION: u8 = 1;

/// Reads a record of a backup, which may be as large as a namespace's metadata.
pub fn decode_record<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, RecordError> {
    record::decode_at_most::<T, { crate::limits::BACKUP_RECORD_MAX_BYTES }>(BACKUP_VERSION, bytes)
}

/// Version of a [`Manifest`], which is followed by the chunks of the platform's database. Releases before 0.3.13 cannot
/// read it, which keeps them from pruning chunks that they do not know.
const MANIFEST_VERSION: u8 = 3;
/// The same layout, which those releases wrote. Before it, a manifest had [`BACKUP_VERSION`] and no such chunks.
const EARLIER_MANIFEST_VERSION: u8 = 2;

/// Starts the version of a database whose copies pass an integrity check. So an unchecked copy never counts as current.
pub const CHECKED_VERSION_PREFIX: &str = "checked.";

/// The group and key of the register in which `orama backup` stores the start time of the last complete cluster backup,
/// in Unix microseconds. Group 1 is used because every cluster has it.
pub const LAST_BACKUP: (GroupId, &str) = (GroupId(1), "last-backup");

/// A consistent snapshot of a namespace's metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceRecord {
    /// The namespace's name. The key, the secrets and the settings are sealed for this name.
    pub name: Namespace,
    /// When the namespace was created.
    pub created_at: Timestamp,
    /// The key under which its secrets are sealed. In a backup it is wrapped by the backup's key, because
    /// the cluster's master key may be lost with the cluster.
    pub data_key: WrappedKey,
    /// Identifies the keys that the API keys were hashed with. Only a cluster with the same keys can accept them.
    pub key_issuer: [u8; 32],
    /// Its functions that have a version.
    pub functions: Vec<FunctionRecord>,
    /// Its secrets, sealed.
    pub secrets: Vec<(SecretName, SealedValue)>,
    /// The settings that the platform stores for the namespace. Secret values are sealed.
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
    /// The version, without its options.
    pub version: FunctionVersion,
    /// The options: see [`crate::function::FunctionOptions::text`].
    pub options: String,
}

impl VersionRecord {
    /// See [`FunctionVersion::blobs`].
    pub fn blobs(&self) -> impl Iterator<Item = (ContentId, u64)> + use<> {
        let options = FunctionOptions::read(self.options.clone());
        self.version.blobs_with(&options)
    }
}

/// The name of a chunk in a backup's directory: a keyed hash, which reveals nothing about the content.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChunkId(pub [u8; 32]);

impl fmt::Display for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The index of a backup. It is written last, so it exists only if everything that it refers to does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// When the backup began. It contains every write that was acknowledged before this time.
    pub begun_at: Timestamp,
    /// When it was complete.
    pub ended_at: Timestamp,
    /// The release of the binary that made the backup.
    pub release: String,
    /// The keys under which the cluster's API keys are hashed, wrapped by the backup's key. Only a backup of the
    /// whole cluster has them.
    pub cluster_keys: Option<WrappedKey>,
    /// The namespaces by name, each with the chunks of its [`NamespaceBackup`].
    pub namespaces: Vec<(Namespace, Vec<ChunkId>)>,
    /// The chunks of the platform's database, an SQLite file. Only a backup of the whole cluster has any.
    #[serde(skip)]
    pub platform_database: Vec<ChunkId>,
}

impl Manifest {
    pub fn encode(&self) -> Result<Vec<u8>, RecordError> {
        record::encode(MANIFEST_VERSION, &(self, &self.platform_database))
    }

    /// Decodes a manifest of any version.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let (manifest, platform_database) = match bytes.first() {
            Some(&BACKUP_VERSION) => return record::decode(BACKUP_VERSION, bytes),
            Some(&EARLIER_MANIFEST_VERSION) => record::decode(EARLIER_MANIFEST_VERSION, bytes)?,
            _ => record::decode(MANIFEST_VERSION, bytes)?,
        };
        Ok(Self {
            platform_database,
            ..manifest
        })
    }
}

/// The backup of one namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceBackup {
    /// Its [`NamespaceRecord`].
    pub record: NamespaceRecord,
    /// The chunks of its database, an SQLite file.
    pub database: Vec<ChunkId>,
    /// The length of that file.
    pub database_bytes: u64,
    /// The chunks that list the namespace's files. There may be millions of files, so each chunk decodes separately as
    /// a list of [`StoredFile`].
    pub files: Vec<ChunkId>,
}

/// A file of a namespace. Its content id names the chunks that have its bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredFile {
    /// Its content id.
    pub cid: String,
    /// Its name.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// Whether the file is kept until it is explicitly removed.
    pub pinned: bool,
}
