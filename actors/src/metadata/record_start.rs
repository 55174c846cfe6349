//! The time from which logs, last uses and statistics under a namespace's name are its own, and not those of a deleted
//! namespace of that name.
//!
//! That is its creation time, unless a wrong clock has put that in the future. The creation time also identifies the
//! namespace and cannot change, so a flag then holds the corrected time.

use std::time::Duration;

use orama_cluster::{Cluster, MetaStore, NamespaceEntry, ProposeError};
use orama_proto::command::MetaCommand;
use orama_proto::limits::CLOCK_SKEW_MAX_MS;
use orama_proto::sealed::SealedValue;
use orama_proto::{Namespace, RequestId, Timestamp};

use super::NamespaceFlag;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// `None` if the namespace does not exist.
pub(crate) fn of(meta: &MetaStore, namespace: &Namespace) -> Option<Timestamp> {
    let entry = meta.namespace(namespace)?;
    Some(of_entry(meta, &entry))
}

fn of_entry(meta: &MetaStore, entry: &NamespaceEntry) -> Timestamp {
    let name = NamespaceFlag::RECORD_START.name();
    let corrected = name.and_then(|name| meta.setting(&entry.name, &name));
    corrected.map_or(entry.created_at, |flag| Timestamp(flag.version))
}

/// Makes a namespace's records start now, if they would start in the future.
pub(crate) async fn correct(meta: &MetaStore, entry: &NamespaceEntry) -> Result<(), ProposeError> {
    let now = Timestamp::now();
    let is_ahead = |at: Timestamp| at.0.saturating_sub(now.0) > CLOCK_SKEW_MAX_MS * 1_000;
    if !is_ahead(entry.created_at) || !is_ahead(of_entry(meta, entry)) {
        return Ok(());
    }
    let Some(name) = NamespaceFlag::RECORD_START.name() else {
        return Ok(());
    };
    let command = MetaCommand::PutSetting {
        namespace: entry.name.clone(),
        name,
        value: SealedValue {
            version: now.0,
            ..SealedValue::flag()
        },
    };
    meta.propose(&RequestId::random(), command).await.map(drop)
}

/// Corrects the namespaces that were created while the clock was ahead. Runs as long as the node.
pub(crate) async fn correct_all(cluster: Cluster) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        // A member with a wrong clock does not stay the leader.
        if !cluster.leads_metadata() || cluster.wrong_clocks().contains(&cluster.node_id()) {
            continue;
        }
        for entry in cluster.meta().namespace_entries() {
            if let Err(error) = correct(cluster.meta(), &entry).await {
                tracing::debug!(namespace = %entry.name, %error, "cannot correct the start of its logs; will retry");
                break;
            }
        }
    }
}
