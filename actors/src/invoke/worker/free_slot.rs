//! The concurrency slots of nested calls that do not run in their caller's slot.

use std::time::Duration;

use orama_proto::Namespace;
use orama_proto::invocation::Principal;

use super::admission::Slot;
use super::invoke::Invoker;
use crate::admission::quotas::Running;

/// How often a waiting call looks for a free slot. It stays out of the admission queue, which is for clients.
pub(crate) const FREE_SLOT_INTERVAL: Duration = Duration::from_millis(20);

impl Invoker {
    /// Acquires a local slot with `memory` bytes without waiting, plus a cluster-wide slot if the namespace has a
    /// concurrency quota.
    pub(crate) fn free_slot(
        &self,
        namespace: &Namespace,
        principal: &Principal,
        memory: usize,
    ) -> Option<(Slot, Option<Running>)> {
        let slot = self.admission.try_acquire_slot(namespace, memory)?;
        let running = match principal {
            Principal::Admin => None,
            _ => self.quotas.try_start_invocation(namespace.as_str())?,
        };
        Some((slot, running))
    }
}
