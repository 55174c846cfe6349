//! A stopping worker gives its statistics to a member, so that scaling in loses none.

use std::time::{Duration, Instant};

use orama_cluster::{Lane, Service};
use serde::{Deserialize, Serialize};

use super::{CanaryId, Statistics};
use crate::instrumentation::metering::canaries::VersionCounts;
use crate::instrumentation::metering::history::MinuteRecord;

const TIMEOUT: Duration = Duration::from_secs(5);

/// One message of a handover.
#[derive(Serialize, Deserialize)]
pub(super) enum Part {
    Minute(MinuteRecord),
    Canary(CanaryId, Box<[VersionCounts; 2]>),
}

impl Statistics {
    /// Does nothing on a member.
    pub(crate) async fn hand_over(&self) {
        let Some(mesh) = self.cluster.mesh().filter(|_| self.cluster.is_worker()) else {
            return;
        };
        let mut members = self.cluster.linked();
        members.sort_by_key(|member| {
            (
                !mesh.is_healthy(member.id),
                member.id.0 ^ self.cluster.node_id().0,
            )
        });
        let mut parts = Vec::from_iter(self.metering.take_history().into_iter().map(Part::Minute));
        for (id, counts) in self.metering.canaries().take() {
            parts.push(Part::Canary(id, Box::new(counts)));
        }
        let deadline = Instant::now() + TIMEOUT;
        for member in members {
            while let Some(Ok(body)) = parts.last().map(serde_json::to_vec) {
                let result = mesh
                    .call(
                        member.id,
                        Lane::Calls,
                        Service::Stats,
                        body.into(),
                        deadline,
                    )
                    .await;
                // A part that may have arrived is not sent again, or it would count twice.
                if result
                    .as_ref()
                    .err()
                    .is_none_or(|error| error.maybe_handled())
                {
                    parts.pop();
                }
                if result.is_err() {
                    break;
                }
            }
        }
        if !parts.is_empty() {
            tracing::warn!("no member took this worker's statistics of the last hour");
        }
    }

    pub(super) fn take_over(&self, part: Part) {
        match part {
            Part::Minute(record) => self.metering.add_history(record),
            Part::Canary(id, counts) => self.metering.canaries().update(id, |own| {
                for (own, other) in own.iter_mut().zip(*counts) {
                    own.merge(other);
                }
            }),
        }
    }
}
