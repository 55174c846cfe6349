//! Finds out whether a StatefulSet's pod is being removed permanently, and whether it is the only pod.
//!
//! Kubernetes sends the same signal for an update, a node drain, `replicas: 0`, an uninstallation and a scale-down.
//! Only a scale-down means that the node's data must move. So the node reads its StatefulSet, and keeps its data when
//! in doubt.

use std::path::Path;
use std::time::Duration;

use reqwest::Certificate;
use serde::Deserialize;

/// The variable with the address of the API server, which every pod has.
pub(super) const API_HOST: &str = "KUBERNETES_SERVICE_HOST";
/// Where Kubernetes puts the credentials of a pod.
const SERVICE_ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// How long the API server may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The fields of a StatefulSet that the node needs.
#[derive(Debug, Deserialize)]
struct StatefulSet {
    metadata: Metadata,
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Debug, Default, Deserialize)]
struct Status {
    /// The number of existing pods, including terminating pods.
    #[serde(default)]
    replicas: u64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    deletion_timestamp: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Spec {
    replicas: Option<u64>,
    ordinals: Option<Ordinals>,
}

#[derive(Debug, Deserialize)]
struct Ordinals {
    start: u64,
}

impl StatefulSet {
    /// Whether the set was scaled down to exclude this ordinal.
    fn excludes(&self, ordinal: u64) -> bool {
        let replicas = self.spec.replicas.unwrap_or(0);
        let start = self.spec.ordinals.as_ref().map_or(0, |o| o.start);
        self.metadata.deletion_timestamp.is_none() && replicas > 0 && ordinal >= start + replicas
    }

    /// Whether this ordinal is the only existing and the only desired pod.
    fn has_only(&self, ordinal: u64) -> bool {
        let start = self.spec.ordinals.as_ref().map_or(0, |o| o.start);
        self.spec.replicas == Some(1) && self.status.replicas <= 1 && ordinal == start
    }
}

/// Parses the ordinal at the end of a pod's name.
pub fn ordinal(statefulset: &str, pod: &str) -> Option<u64> {
    let number = pod.strip_prefix(statefulset)?.strip_prefix('-')?;
    number.parse().ok()
}

/// Whether the StatefulSet has fewer replicas now, so that this pod does not come back. `None` if that is unknown.
pub(super) async fn is_scaled_down(statefulset: &str, pod: &str) -> Option<bool> {
    let Some(ordinal) = ordinal(statefulset, pod) else {
        tracing::warn!(pod, statefulset, "this pod belongs to another StatefulSet");
        return None;
    };
    match read(statefulset).await {
        Ok(set) => Some(set.excludes(ordinal)),
        Err(error) => {
            tracing::warn!(%error, statefulset, "the StatefulSet cannot be read, so this node cannot detect a scale-down");
            None
        }
    }
}

/// Whether this is the only pod of its StatefulSet. Returns false if that cannot be determined.
pub(super) async fn is_only_pod(statefulset: &str, pod: &str) -> bool {
    match read(statefulset).await {
        Ok(set) => ordinal(statefulset, pod).is_some_and(|ordinal| set.has_only(ordinal)),
        Err(error) => {
            tracing::info!(%error, statefulset, "the StatefulSet cannot be read, so this node looks for peers");
            false
        }
    }
}

async fn read(statefulset: &str) -> anyhow::Result<StatefulSet> {
    let file = |name: &str| std::fs::read(Path::new(SERVICE_ACCOUNT_DIR).join(name));
    let host = std::env::var(API_HOST)?;
    let port = std::env::var("KUBERNETES_SERVICE_PORT")?;
    let host = if host.contains(':') {
        format!("[{host}]")
    } else {
        host
    };
    let namespace = String::from_utf8(file("namespace")?)?;
    let token = String::from_utf8(file("token")?)?;
    let url = format!(
        "https://{host}:{port}/apis/apps/v1/namespaces/{}/statefulsets/{statefulset}",
        namespace.trim()
    );
    orama_proto::tls::install_provider();
    let client = reqwest::Client::builder()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .timeout(RESPONSE_TIMEOUT)
        .tls_certs_only(Certificate::from_pem_bundle(&file("ca.crt")?)?)
        .build()?;
    let response = client.get(url).bearer_auth(token.trim()).send().await?;
    Ok(response.error_for_status()?.json().await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_is_not_alone_while_others_exist_or_are_desired() {
        let is_only = |desired: u64, existing: u64, ordinal| {
            let set = serde_json::json!({"metadata": {}, "spec": {"replicas": desired}, "status": {"replicas": existing}});
            let set: StatefulSet = serde_json::from_value(set).unwrap();
            set.has_only(ordinal)
        };
        assert!(is_only(1, 0, 0) && is_only(1, 1, 0));
        assert!(!is_only(1, 3, 0) && !is_only(3, 1, 0) && !is_only(1, 1, 2));
    }

    #[test]
    fn only_a_scale_down_removes_a_pod_permanently() {
        let is_removed = |text: &str| {
            let set: StatefulSet = serde_json::from_str(text).unwrap();
            set.excludes(ordinal("orama", "orama-2").unwrap())
        };
        assert!(is_removed(r#"{"metadata":{},"spec":{"replicas":2}}"#));
        assert!(is_removed(r#"{"metadata":{},"spec":{"replicas":1}}"#));
        for json in [
            r#"{"metadata":{},"spec":{"replicas":3}}"#,
            r#"{"metadata":{},"spec":{"replicas":0}}"#,
            r#"{"metadata":{},"spec":{}}"#,
            r#"{"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"},"spec":{"replicas":1}}"#,
            r#"{"metadata":{},"spec":{"replicas":2,"ordinals":{"start":1}}}"#,
        ] {
            assert!(!is_removed(json), "{json}");
        }
        assert_eq!(ordinal("orama", "orama-workers-2"), None);
        assert_eq!(ordinal("orama", "orama"), None);
    }
}
