//! Adds audit records to proposed commands. The gateway runs a request's handler in an [`AuditScope`], which names the
//! actor, so the features that change the metadata need no audit code.

use std::sync::Arc;

use orama_proto::audit::{AuditRecord, SYSTEM, is_operator};
use orama_proto::command::{MetaCommand, MetaResponse};
use orama_proto::{RequestId, Timestamp, boxed_future};
use parking_lot::Mutex;

use super::audit_subject::{membership_record, request_record};
use super::{MetaStore, ProposeError};

/// The outbox limits per namespace and for all tenants together. At either limit, a tenant's changes are rejected. The
/// check runs before proposing, so concurrent requests can slightly exceed the limits.
const OUTBOX_PER_NAMESPACE: usize = if cfg!(test) { 3 } else { 1_000 };
const OUTBOX_FOR_TENANTS: usize = 5 * OUTBOX_PER_NAMESPACE;
/// From this size on, the operator's changes bypass the outbox: repairing the cluster must remain possible.
const OUTBOX_MAX: usize = 2 * OUTBOX_FOR_TENANTS;

tokio::task_local! {
    static CURRENT: AuditScope;
}

/// The audit state of one request. A task that the handler spawns is outside the scope.
#[derive(Clone)]
pub struct AuditScope(Arc<Mutex<RequestAudit>>);

/// The audit data that a request has collected so far.
#[derive(Debug, Default)]
pub struct RequestAudit {
    /// The actor and the action, from which each record starts.
    pub draft: AuditRecord,
    /// Whether only the request's first change is audited, as in a restore.
    pub first_change_only: bool,
    /// The record of the last command that was proposed, whatever its outcome.
    pub attempted: Option<AuditRecord>,
    /// Whether a change has a record, in the outbox or in `unstored`.
    pub recorded: bool,
    /// Records of changes that could not use the outbox. The owner of the scope must store them.
    pub unstored: Vec<AuditRecord>,
}

impl AuditScope {
    pub fn new(draft: AuditRecord, first_change_only: bool) -> Self {
        Self(Arc::new(Mutex::new(RequestAudit {
            draft,
            first_change_only,
            ..RequestAudit::default()
        })))
    }

    /// Runs a handler in this scope.
    pub fn run<F: Future>(self, handler: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, handler)
    }

    /// Lets the handler add details to the draft of the current request. Does nothing outside a scope.
    pub fn describe(edit: impl FnOnce(&mut AuditRecord)) {
        let _ = CURRENT.try_with(|scope| edit(&mut scope.0.lock().draft));
    }

    /// Ends the scope. A second call returns an empty draft.
    pub fn take(&self) -> RequestAudit {
        std::mem::take(&mut self.0.lock())
    }

    fn draft(&self) -> Option<AuditRecord> {
        let request = self.0.lock();
        let is_covered = request.first_change_only && request.recorded;
        (!is_covered).then(|| request.draft.clone())
    }
}

impl MetaStore {
    /// Proposes a change. When this returns, the change and its audit record are durable on a quorum and visible on
    /// this node. A rejection is returned as an error, never as a response.
    #[boxed_future]
    pub async fn propose(
        &self,
        request_id: &RequestId,
        command: MetaCommand,
    ) -> Result<MetaResponse, ProposeError> {
        self.check_size(&command)?;
        let now = Timestamp::now();
        let scope = CURRENT.try_with(AuditScope::clone).ok();
        let draft = scope.as_ref().map(AuditScope::draft);
        let record = self.read(|catalog| match draft {
            Some(draft) => request_record(catalog, &command, draft?),
            None => membership_record(&catalog.topology, &command),
        });
        let Some(mut record) = record.map(AuditRecord::stamped) else {
            return self.propose_at(request_id, now, command).await;
        };
        if let Some(scope) = &scope {
            scope.0.lock().attempted = Some(record.clone());
        }
        let uses_outbox = self.uses_outbox(&record)?;
        let command = if uses_outbox {
            MetaCommand::Audited {
                command: Box::new(command),
                record: Box::new(record.clone()),
            }
        } else {
            command
        };
        let created_at_before = self.read(|catalog| catalog.namespace_created_at(&record));
        let response = self.propose_at(request_id, now, command).await?;
        let created_at = created_at_before
            .or_else(|| self.read(|catalog| catalog.namespace_created_at(&record)));
        record.namespace_created_at = created_at.unwrap_or_default();
        if let Some(scope) = scope {
            let records = record.for_response(&response);
            let mut request = scope.0.lock();
            request.recorded |= !records.is_empty();
            if !uses_outbox {
                request.unstored.extend(records);
            }
        }
        Ok(response)
    }

    /// Whether the record goes into the outbox. An error rejects the change.
    fn uses_outbox(&self, record: &AuditRecord) -> Result<bool, ProposeError> {
        self.read(|catalog| {
            let waiting = &catalog.outbox.records;
            if is_operator(&record.actor) || record.actor == SYSTEM {
                return Ok(waiting.len() < OUTBOX_MAX);
            }
            let in_namespace = waiting.values().filter(|r| r.namespace == record.namespace);
            if waiting.len() < OUTBOX_FOR_TENANTS && in_namespace.count() < OUTBOX_PER_NAMESPACE {
                Ok(true)
            } else {
                Err(ProposeError::AuditBacklog)
            }
        })
    }
}
