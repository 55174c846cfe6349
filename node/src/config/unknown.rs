//! Finds environment variables that look like settings but are unknown. A typo would otherwise silently leave the
//! default in effect.

use orama_proto::manifest::nearest;
use orama_proto::node_settings::{SETTINGS, variable};

const PREFIX: &str = "ORAMA_";
/// The other variables that the binary reads, as a node or as the CLI.
const OTHER_VARIABLES: &[&str] = &[
    "config",
    "master_key",
    "admin_token",
    "cluster_secret",
    "metrics_token",
    "egress_proxy_auth",
    "push_ntfy_token",
    "push_expo_token",
    "api_url",
    "gateway_url",
    "token",
    "token_file",
    "backup_key",
    "backup_key_file",
    "home",
    "go",
];

/// Returns the unknown variables among `names`, each with the most similar known variable.
pub fn unknown_variables(names: impl Iterator<Item = String>) -> Vec<(String, Option<String>)> {
    let settings = SETTINGS.iter().map(|setting| setting.name);
    let known: Vec<_> = settings.chain(OTHER_VARIABLES.iter().copied()).collect();
    names
        .filter_map(|name| {
            let setting = name.strip_prefix(PREFIX)?.to_lowercase();
            if known.contains(&setting.as_str()) || is_kubernetes_service_variable(&name) {
                return None;
            }
            let similar = nearest(&setting, &known).map(variable);
            Some((name, similar))
        })
        .collect()
}

/// Kubernetes gives every pod the addresses of services, in variables that start with the service's name.
fn is_kubernetes_service_variable(name: &str) -> bool {
    name.ends_with("_PORT")
        || ["_PORT_", "_SERVICE_HOST", "_SERVICE_PORT"]
            .iter()
            .any(|part| name.contains(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_are_reported_and_kubernetes_variables_are_ignored() {
        let names = [
            "PATH",
            "ORAMA_DATA_DIR",
            "ORAMA_MASTER_KEY",
            "ORAMA_MASTER_KEY_FILE",
            "ORAMA_PORT_6001_TCP_ADDR",
            "ORAMA_MESH_SERVICE_HOST",
            "ORAMA_DATADIR",
            "ORAMA_BREAKFAST",
        ];
        let unknown = unknown_variables(names.iter().map(|&name| name.to_owned()));
        let expected = [
            (
                "ORAMA_DATADIR".to_owned(),
                Some("ORAMA_DATA_DIR".to_owned()),
            ),
            ("ORAMA_BREAKFAST".to_owned(), None),
        ];
        assert_eq!(unknown, expected);
    }
}
