//! Delays a pod's DNS lookups until its name exists.
//!
//! The DNS name for peer discovery exists once Kubernetes knows the address of a pod, shortly after the pod starts.
//! DNS may cache an earlier negative response for 30 s, and serves it to all other pods too.

use std::time::Duration;

use super::statefulset;
use crate::config::Config;
use crate::metrics::MetricsServer;

/// How long to wait for the kubelet's first probe. A pod may have no probes configured.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it takes until an address that the kubelet has reported appears in DNS.
const PUBLISH_DELAY: Duration = Duration::from_secs(1);

/// Waits until peer discovery may start. The only pod of a StatefulSet skips discovery, because later pods find it.
pub(super) async fn prepare(config: &mut Config, metrics: &MetricsServer) {
    let is_pod = std::env::var_os(statefulset::API_HOST).is_some();
    let links = config.links.as_mut();
    let Some(links) = links.filter(|links| is_pod && !links.join.is_empty()) else {
        return;
    };
    if let Some(set) = &config.settings.statefulset
        && links.bootstrap_expect == 1
        && statefulset::is_only_pod(set, &config.node_name).await
    {
        links.join.clear();
        return;
    }
    // The first probe shows that the kubelet has reported this pod's address.
    let _ = tokio::time::timeout(PROBE_TIMEOUT, metrics.probed.notified()).await;
    tokio::time::sleep(PUBLISH_DELAY).await;
}
