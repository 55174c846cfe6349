//! The audit log: stores records in the platform's database, and reads them. See `OVERVIEW.md`.

mod buffer;
mod metrics;
mod sampler;
mod table;
mod writer;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use orama_proto::audit::{AuditEvent, AuditRecord};
use orama_proto::{ApiError, ErrorCode, Namespace, NodeId, Timestamp};
use parking_lot::Mutex;
use prometheus::Registry;
use serde::de::IgnoredAny;

pub use orama_cluster::meta::AuditScope;
pub use table::AuditQuery;

use crate::database;
use crate::metadata::Metadata;
use crate::reports::platform_db::PlatformDb;
use buffer::Buffer;
use metrics::Metrics;
use sampler::Sampler;

/// How long a response waits for its record to be stored.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Sampled records of one actor and action, per minute and node.
const SAMPLES_PER_MINUTE: u32 = 60;
/// Records of rejected credentials, per minute, node and reason.
const REJECTIONS_PER_MINUTE: u32 = 10;

pub struct AuditLog {
    node: NodeId,
    meta: Metadata,
    db: PlatformDb,
    buffer: Mutex<Buffer>,
    sampler: Mutex<Sampler>,
    /// The last position of the outbox that this node has stored. Its lock admits one writer.
    stored_position: tokio::sync::Mutex<u64>,
    /// Whether the last write failed or was slow. Responses do not wait for the database then.
    stalled: AtomicBool,
    metrics: Metrics,
}

impl AuditLog {
    pub(crate) fn new(
        node: NodeId,
        meta: Metadata,
        db: PlatformDb,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self {
            node,
            meta,
            db,
            buffer: Mutex::default(),
            sampler: Mutex::new(Sampler::new(Instant::now())),
            stored_position: tokio::sync::Mutex::new(0),
            stalled: AtomicBool::new(false),
            metrics: Metrics::register(registry)?,
        })
    }

    /// Queues a record that is not in the outbox. [`Self::settle`] waits until it is stored.
    pub fn add(&self, record: AuditRecord) {
        self.queue(record, false);
    }

    /// Like [`Self::add`], for actions that can occur at a high rate. Returns whether the record was kept.
    pub fn add_sampled(&self, record: AuditRecord) -> bool {
        let namespace = record.namespace.as_ref().map_or("", |name| name.as_str());
        let kind = format!("{namespace} {} {}", record.actor, record.action);
        self.sample(&kind, SAMPLES_PER_MINUTE, || record)
    }

    /// Counts a request that was rejected for its credential, and keeps a few records.
    pub fn add_rejection(&self, code: ErrorCode, record: impl FnOnce() -> AuditRecord) {
        let (reason, counter) = match code {
            ErrorCode::Unauthorized => ("unauthorized", &self.metrics.unauthorized),
            ErrorCode::Forbidden => ("forbidden", &self.metrics.forbidden),
            _ => return,
        };
        counter.inc();
        self.sample(reason, REJECTIONS_PER_MINUTE, record);
    }

    fn sample(&self, kind: &str, per_minute: u32, record: impl FnOnce() -> AuditRecord) -> bool {
        let admitted = self.sampler.lock().admit(kind, per_minute, Instant::now());
        let Some(omitted) = admitted else {
            self.metrics.omitted.inc();
            return false;
        };
        let mut record = record();
        if omitted > 0 {
            record.detail("omitted_before", omitted);
        }
        self.queue(record, true);
        true
    }

    fn queue(&self, record: AuditRecord, is_sampled: bool) {
        let mut buffer = self.buffer.lock();
        if !buffer.push(record, is_sampled) {
            self.metrics.dropped.inc();
        }
        if !self.is_writable() {
            buffer.log_waiting();
        }
    }

    fn is_writable(&self) -> bool {
        !self.stalled.load(Ordering::Relaxed)
    }

    /// Waits briefly until the queued records are stored. If they cannot be, they are logged and stored later.
    pub async fn settle(&self) {
        if !self.is_writable() {
            return;
        }
        let flushed = tokio::time::timeout(SETTLE_TIMEOUT, self.flush()).await;
        if flushed.is_err() {
            self.stall();
        }
    }

    fn stall(&self) {
        self.stalled.store(true, Ordering::Relaxed);
        self.buffer.lock().log_waiting();
    }

    /// The records that match, and whether there are more. They include every acknowledged change.
    pub async fn read(&self, query: &AuditQuery) -> Result<(Vec<AuditEvent>, bool), ApiError> {
        self.meta.catch_up().await?;
        let to_api_error = |error| database::api_error(&error);
        self.flush().await.map_err(to_api_error)?;
        let creation_times = match &query.namespace {
            Some(namespace) if query.is_tenant_query => self.creation_times(namespace).await?,
            _ => Vec::new(),
        };
        let select = table::select(query, &creation_times);
        let mut events: Vec<AuditEvent> = self.db.rows(select).await.map_err(to_api_error)?;
        // Return `NOT_FOUND` for an unknown namespace, so that a typo does not look like an empty log.
        if let Some(namespace) = query.namespace.as_ref().filter(|_| events.is_empty())
            && let Err(not_found) = self.meta.existing_namespace(namespace)
        {
            let select = table::select_any_record(namespace);
            let any_record: Vec<IgnoredAny> = self.db.rows(select).await.map_err(to_api_error)?;
            if any_record.is_empty() {
                return Err(not_found);
            }
        }
        let has_more = events.len() > query.limit;
        events.truncate(query.limit);
        Ok((events, has_more))
    }

    /// The creation times of a namespace and of the namespaces that it was restored from.
    async fn creation_times(&self, namespace: &Namespace) -> Result<Vec<Timestamp>, ApiError> {
        let to_api_error = |error| database::api_error(&error);
        let created_at = self.meta.existing_namespace(namespace)?.created_at;
        let original = self
            .db
            .original_created_at(namespace, created_at)
            .await
            .map_err(to_api_error)?;
        if original == created_at {
            return Ok(vec![created_at]);
        }
        let select = table::restored_from(namespace, original);
        let restored: Vec<table::Restored> = self.db.rows(select).await.map_err(to_api_error)?;
        let restored = restored.iter().map(|row| Timestamp(row.born));
        Ok(restored.chain([original]).collect())
    }
}
