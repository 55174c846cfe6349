//! Whether a pod of a StatefulSet stops for good, and whether it is the only one.
//!
//! Kubernetes sends the same signal for an update, for a machine that is emptied, for `replicas: 0`, for an
//! uninstallation, and for fewer replicas. Only the last of them means that the node's data must go elsewhere. So
//! the node reads its StatefulSet, and keeps its data whenever there is a doubt.

use std::path::Path;
use std::time::Duration;

use reqwest::Certificate;
use serde::Deserialize;

/// The variable with the address of the API server, which every pod has.
pub(super) const API_HOST: &str = "KUBERNETES_SERVICE_HOST";
/// Where Kubernetes puts the credentials of a pod.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// How long the API server may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A StatefulSet, as far as it matters here.
#[derive(Debug, Deserialize)]
struct StatefulSet {
    metadata: Metadata,
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Debug, Default, Deserialize)]
struct Status {
    /// The pods that exist, also those that are stopping.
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
    /// Whether it continues without the pod of this number.
    fn does_without(&self, ordinal: u64) -> bool {
        let replicas = self.spec.replicas.unwrap_or(0);
        let start = self.spec.ordinals.as_ref().map_or(0, |o| o.start);
        self.metadata.deletion_timestamp.is_none() && replicas > 0 && ordinal >= start + replicas
    }

    /// Whether it has no other pod than the one of this number, and wants none.
    fn has_only(&self, ordinal: u64) -> bool {
        let start = self.spec.ordinals.as_ref().map_or(0, |o| o.start);
        self.spec.replicas == Some(1) && self.status.replicas <= 1 && ordinal == start
    }
}

/// The number of a pod of this StatefulSet, which its name ends with.
pub fn ordinal(statefulset: &str, pod: &str) -> Option<u64> {
    pod.strip_prefix(statefulset)?
        .strip_prefix('-')?
        .parse()
        .ok()
}

/// Whether the StatefulSet has fewer replicas now, so that this pod does not come back.
pub(super) async fn is_scaled_away(statefulset: &str, pod: &str) -> bool {
    let Some(ordinal) = ordinal(statefulset, pod) else {
        tracing::warn!(pod, statefulset, "this pod belongs to another StatefulSet");
        return false;
    };
    match read(statefulset).await {
        Ok(found) => found.does_without(ordinal),
        Err(error) => {
            tracing::warn!(%error, statefulset, "the StatefulSet cannot be read, so this node keeps its data");
            false
        }
    }
}

/// Whether this is the only pod of its StatefulSet. In doubt it is not.
pub(super) async fn is_only_pod(statefulset: &str, pod: &str) -> bool {
    match read(statefulset).await {
        Ok(found) => ordinal(statefulset, pod).is_some_and(|ordinal| found.has_only(ordinal)),
        Err(error) => {
            tracing::info!(%error, statefulset, "the StatefulSet cannot be read, so this node looks for peers");
            false
        }
    }
}

async fn read(statefulset: &str) -> anyhow::Result<StatefulSet> {
    let file = |name: &str| std::fs::read(Path::new(ACCOUNT).join(name));
    let (host, port) = (
        std::env::var(API_HOST)?,
        std::env::var("KUBERNETES_SERVICE_PORT")?,
    );
    let host = match host.contains(':') {
        true => format!("[{host}]"),
        false => host,
    };
    let (namespace, token) = (
        String::from_utf8(file("namespace")?)?,
        String::from_utf8(file("token")?)?,
    );
    let url = format!(
        "https://{host}:{port}/apis/apps/v1/namespaces/{}/statefulsets/{statefulset}",
        namespace.trim()
    );
    // This fails only if a provider is installed already, which is fine.
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = reqwest::Client::builder()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .timeout(RESPONSE_TIMEOUT)
        .tls_certs_only(Certificate::from_pem_bundle(&file("ca.crt")?)?)
        .build()?;
    let answer = client.get(url).bearer_auth(token.trim()).send().await?;
    Ok(answer.error_for_status()?.json().await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_is_not_the_only_one_while_others_stop_or_are_to_come() {
        let is_only = |wanted: u64, there: u64, ordinal| {
            let set = serde_json::json!({"metadata": {}, "spec": {"replicas": wanted}, "status": {"replicas": there}});
            let set: StatefulSet = serde_json::from_value(set).unwrap();
            set.has_only(ordinal)
        };
        assert!(is_only(1, 0, 0) && is_only(1, 1, 0));
        assert!(!is_only(1, 3, 0) && !is_only(3, 1, 0) && !is_only(1, 1, 2));
    }

    #[test]
    fn only_fewer_replicas_mean_for_good() {
        let goes = |text: &str| {
            let set: StatefulSet = serde_json::from_str(text).unwrap();
            set.does_without(ordinal("orama", "orama-2").unwrap())
        };
        assert!(goes(r#"{"metadata":{},"spec":{"replicas":2}}"#));
        assert!(goes(r#"{"metadata":{},"spec":{"replicas":1}}"#));
        for stays in [
            r#"{"metadata":{},"spec":{"replicas":3}}"#,
            r#"{"metadata":{},"spec":{"replicas":0}}"#,
            r#"{"metadata":{},"spec":{}}"#,
            r#"{"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"},"spec":{"replicas":1}}"#,
            r#"{"metadata":{},"spec":{"replicas":2,"ordinals":{"start":1}}}"#,
        ] {
            assert!(!goes(stays), "{stays}");
        }
        assert_eq!(ordinal("orama", "orama-workers-2"), None);
        assert_eq!(ordinal("orama", "orama"), None);
    }
}
