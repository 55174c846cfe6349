//! The metric for the age of the last backup. `orama backup` stores its time in a register, which is read from this
//! node's replica at every scrape.

use std::sync::{Arc, Weak};

use orama_proto::Timestamp;
use orama_proto::backup::LAST_BACKUP;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts, Registry};

use super::core::Core;

/// The value when no backup is known.
const UNKNOWN: i64 = -1;

struct BackupAge {
    /// Weak, because the registry outlives the node's part in the cluster.
    core: Weak<Core>,
    seconds: IntGaugeVec,
}

pub(super) fn register(core: &Arc<Core>, registry: &Registry) -> Result<(), prometheus::Error> {
    let options = Opts::new(
        "orama_backup_age_seconds",
        "Time since the last complete backup of the whole cluster started. -1 if there is none, \
         and on nodes without a replica of data-1.",
    );
    registry.register(Box::new(BackupAge {
        core: Arc::downgrade(core),
        seconds: IntGaugeVec::new(options, &["cluster_id"])?,
    }))
}

impl Collector for BackupAge {
    fn desc(&self) -> Vec<&Desc> {
        self.seconds.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        if let Some(core) = self.core.upgrade()
            && let Some(cluster) = core.meta.topology().cluster
        {
            let (group, key) = LAST_BACKUP;
            let register = core.data.known_register(group, key);
            let began = register
                .and_then(|micros| micros.parse().ok())
                .map(Timestamp);
            let age = began
                .map(|began| Timestamp::now().secs().saturating_sub(began.secs()))
                .and_then(|age| i64::try_from(age).ok());
            self.seconds
                .with_label_values(&[cluster.to_string()])
                .set(age.unwrap_or(UNKNOWN));
        }
        self.seconds.collect()
    }
}
