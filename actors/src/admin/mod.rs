//! Administration by the operator: namespaces, custom domains, members, master keys, usage, backup and restore.

mod affected;
mod backup;
mod backup_credentials;
mod data_keys;
mod database_file;
mod domains;
mod history;
mod limits;
mod master_key_check;
pub(crate) mod master_keys;
mod members;
pub(crate) mod namespaces;
mod restore;
mod restore_preview;
mod scrub;
mod usage;

use std::sync::Arc;

use orama_cluster::{BlobNet, Cluster, JournalStore};
use prometheus::IntCounter;
use tokio::sync::Semaphore;

use crate::admission::quotas::Quotas;
use crate::auth::Auth;
use crate::database::Sql;
use crate::durable_objects::store::Store;
use crate::instrumentation::journal::{Gather, Journal};
use crate::invoke::router::Router;
use crate::metadata::Metadata;
use crate::reports::platform_db::PlatformDb;
use crate::reports::storage_usage::StorageUsage;
use crate::secrets::vault::Vaults;
use crate::storage::Storage;

pub use restore::RestoreOptions;

pub struct Admin {
    pub(crate) cluster: Cluster,
    pub(crate) meta: Metadata,
    pub(crate) auth: Arc<Auth>,
    pub(crate) blobs: BlobNet,
    pub(crate) runtime: crate::runtime::Runtime,
    pub(crate) vaults: Vaults,
    pub(crate) sql: Sql,
    pub(crate) objects: Store,
    pub(crate) platform_db: PlatformDb,
    pub(crate) storage: Storage,
    pub(crate) storage_usage: StorageUsage,
    pub(crate) router: Router,
    pub(crate) quotas: Quotas,
    pub(crate) journal: Journal,
    pub(crate) journal_store: JournalStore,
    pub(crate) gather: Arc<Gather>,
    /// Permits one rotation of the master key at a time.
    pub(crate) rotation: Semaphore,
    pub(crate) rewrapped_total: IntCounter,
}
