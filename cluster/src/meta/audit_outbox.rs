//! The outbox of audit records. A record is added by the same log entry as its change, and stays until it has been
//! copied to the platform's database.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_proto::Timestamp;
use orama_proto::audit::AuditRecord;
use orama_proto::command::{MetaCommand, MetaResponse};

use super::MetaStore;
use super::apply::{Applier, Outcome, put, remove};
use super::catalog::Catalog;
use super::keys;

#[derive(Debug, Clone, Default)]
pub(super) struct Outbox {
    /// The pending records by position. Positions start at 1, have no gaps, and are never reused.
    pub(super) records: BTreeMap<u64, Arc<AuditRecord>>,
    /// The last position that was removed.
    pub(super) drained: u64,
}

impl Outbox {
    fn last(&self) -> u64 {
        self.drained.saturating_add(self.records.len() as u64)
    }
}

impl Catalog {
    /// When the namespace of a record was created, if it exists.
    pub(super) fn namespace_created_at(&self, record: &AuditRecord) -> Option<Timestamp> {
        let contents = self.contents(record.namespace.as_ref()?)?;
        Some(contents.entry.created_at)
    }
}

impl Applier<'_> {
    pub(super) fn run_audited(self, command: MetaCommand, mut record: AuditRecord) -> Outcome {
        let created_at_before = self.catalog.namespace_created_at(&record);
        let applier = Applier {
            catalog: &mut *self.catalog,
            at: self.at,
            changes: &mut *self.changes,
        };
        let response = applier.run(command)?;
        let created_at = created_at_before.or_else(|| self.catalog.namespace_created_at(&record));
        record.namespace_created_at = created_at.unwrap_or_default();
        let outbox = &mut self.catalog.outbox;
        for record in record.for_response(&response) {
            let position = outbox.last().saturating_add(1);
            put(self.changes, keys::audit_record(position), &record)?;
            outbox.records.insert(position, Arc::new(record));
        }
        Ok(response)
    }

    pub(super) fn drain_outbox(self, through: u64) -> Outcome {
        let outbox = &mut self.catalog.outbox;
        let through = through.min(outbox.last());
        if through <= outbox.drained {
            return Ok(MetaResponse::Unchanged);
        }
        for position in outbox.drained + 1..=through {
            outbox.records.remove(&position);
            remove(self.changes, keys::audit_record(position));
        }
        outbox.drained = through;
        put(self.changes, keys::AUDIT_DRAINED.to_vec(), &through)?;
        Ok(MetaResponse::Done)
    }
}

impl MetaStore {
    /// At most `limit` records of the outbox after a position, with their positions, oldest first.
    pub fn audit_outbox(&self, after: u64, limit: usize) -> Vec<(u64, Arc<AuditRecord>)> {
        self.read(|catalog| {
            let records = catalog
                .outbox
                .records
                .range(after.saturating_add(1)..)
                .map(|(position, record)| (*position, Arc::clone(record)));
            records.take(limit).collect()
        })
    }

    pub fn audit_outbox_len(&self) -> usize {
        self.read(|catalog| catalog.outbox.records.len())
    }
}
