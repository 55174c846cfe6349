//! `/v1/stats`, `/v1/admin/stats` and `/v1/admin/warnings`: statistics of the last hour, and cluster problems.

use std::time::Duration;

use orama_actors::reports::stats::StatsQuery;
use orama_proto::Timestamp;
use orama_proto::backup::LAST_BACKUP;
use orama_proto::cluster_health::{LastBackup, cluster_warnings};

use super::parameters::FUNCTION;
use super::parameters::reports::{MINUTES, STATS_NAMESPACE};
use super::{Api, HttpResult};
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// The timeout for reading the last backup's time. It is short because the read needs a leader, and warnings matter
/// most when there is none.
const LAST_BACKUP_TIMEOUT: Duration = Duration::from_secs(2);

impl Api {
    pub(super) async fn own_stats(&self, call: &Call) -> HttpResult {
        let gathered = self.platform.statistics().gather(StatsQuery {
            namespace: Some(call.namespace()?),
            function: call.get(&FUNCTION)?,
            minutes: call.get(&MINUTES)?,
        });
        respond::ok(&gathered.await.stats)
    }

    pub(super) async fn cluster_stats(&self, call: &Call) -> HttpResult {
        let gathered = self.platform.statistics().gather(StatsQuery {
            namespace: call.get(&STATS_NAMESPACE)?,
            function: None,
            minutes: call.get(&MINUTES)?,
        });
        respond::ok(&gathered.await)
    }

    pub(super) async fn affected(&self) -> HttpResult {
        respond::ok(&self.platform.admin().affected().await?)
    }

    pub(super) async fn warnings(&self) -> HttpResult {
        let admin = self.platform.admin();
        let (group, key) = LAST_BACKUP;
        let register = tokio::time::timeout(LAST_BACKUP_TIMEOUT, admin.register(group, key));
        let (status, register) = tokio::join!(admin.cluster_status(), register);
        let backup = match register {
            Ok(Ok(register)) => match register.value.and_then(|micros| micros.parse().ok()) {
                Some(micros) => LastBackup::At(Timestamp(micros)),
                None => LastBackup::Never,
            },
            _ => LastBackup::Unknown,
        };
        respond::ok(&cluster_warnings(&status, backup))
    }
}
