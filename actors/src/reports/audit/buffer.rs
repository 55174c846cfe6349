//! Buffers audit records in memory. A crash would lose them, so records that cannot be stored soon are also logged.

use std::collections::VecDeque;

use orama_proto::audit::{AuditRecord, is_operator};

/// The maximum number of buffered records from one tenant, and from all tenants.
const PER_NAMESPACE: usize = 1_000;
const FOR_TENANTS: usize = 5_000;
/// The total limit. The capacity above `FOR_TENANTS` is reserved for the operator.
const MAX: usize = 10_000;
/// Sampled records are accepted only while the buffer is smaller than this, which leaves room for unsampled records.
const SAMPLED_MAX: usize = 500;

#[derive(Default)]
pub(super) struct Buffer {
    /// Oldest first, each with whether it is sampled.
    records: VecDeque<(AuditRecord, bool)>,
    /// How many of the oldest records have been logged.
    logged: usize,
}

impl Buffer {
    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    /// Returns `false` if there is no room. The record is then only logged.
    pub(super) fn push(&mut self, record: AuditRecord, is_sampled: bool) -> bool {
        let same_namespace = self
            .records
            .iter()
            .filter(|(other, _)| other.namespace == record.namespace);
        let has_room = if is_sampled {
            self.len() < SAMPLED_MAX
        } else if is_operator(&record.actor) {
            self.len() < MAX
        } else {
            self.len() < FOR_TENANTS && same_namespace.count() < PER_NAMESPACE
        };
        if has_room {
            self.records.push_back((record, is_sampled));
        } else {
            log(&record, false);
        }
        has_room
    }

    pub(super) fn oldest(&self, count: usize) -> Vec<(AuditRecord, bool)> {
        self.records.iter().take(count).cloned().collect()
    }

    pub(super) fn remove_oldest(&mut self, count: usize) {
        self.records.drain(..count.min(self.len()));
        self.logged = self.logged.saturating_sub(count);
    }

    /// Logs each waiting record once.
    pub(super) fn log_waiting(&mut self) {
        for (record, _) in self.records.iter().skip(self.logged) {
            log(record, true);
        }
        self.logged = self.len();
    }
}

fn log(record: &AuditRecord, buffered: bool) {
    tracing::warn!(
        buffered,
        id = record.id,
        at = %record.at,
        namespace = record.namespace.as_ref().map(|name| name.as_str()),
        actor = record.actor,
        actor_label = record.label,
        action = record.action,
        resource = record.resource,
        error = record.error,
        ip = record.ip,
        request_id = record.request_id,
        details = ?record.details,
        "an audit record cannot be stored now"
    );
}

#[cfg(test)]
mod tests {
    use orama_proto::Namespace;

    use super::*;

    #[test]
    fn buffer_limits_sampled_and_tenant_records_separately() {
        let mut buffer = Buffer::default();
        let mut fill = |namespace: &str, actor: &str, is_sampled| {
            let record = AuditRecord {
                namespace: Namespace::parse(namespace).ok(),
                actor: actor.into(),
                ..AuditRecord::default()
            };
            let pushed = (0..2 * MAX).take_while(|_| buffer.push(record.clone(), is_sampled));
            pushed.count()
        };
        assert_eq!(fill("", "anonymous", true), SAMPLED_MAX);
        for namespace in ["t1", "t2", "t3", "t4"] {
            assert_eq!(fill(namespace, "key", false), PER_NAMESPACE);
        }
        assert_eq!(fill("t5", "key", false), PER_NAMESPACE - SAMPLED_MAX);
        assert_eq!(fill("t1", "operator:ada", false), MAX - FOR_TENANTS);
        buffer.remove_oldest(SAMPLED_MAX);
        assert_eq!(buffer.oldest(1)[0].0.actor, "key");
    }
}
